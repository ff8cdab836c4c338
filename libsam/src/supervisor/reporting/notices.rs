//! The log entries that do not come from the state machine.

use super::log_fields::instance_fields;
use super::log_text::{InstanceLabel, Millis, describe_limit};
use crate::log::{Entry, LogId, Priority};
use crate::policy::Recovery;
use crate::settings::{Rules, Settings};
use crate::signal::Pid;
use crate::supervisor::crash_loop::can_exceed;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns a supervisor's first entry, with its policy and settings. `pid` is the first instance.
pub fn started(rules: &Rules, pid: Pid) -> Entry {
    // A wrapper's pid is of no interest, and its program does not have one yet.
    let pid = rules.settings.wrapper.is_none().then_some(pid);
    let policy = rules.policy;

    let instance = InstanceLabel(Some(1), pid);
    let mut text = format!("supervising {instance}: policy {policy}, ");
    match rules.interval {
        Some(interval) => text += &format!("interval {}", Millis(interval)),
        None => text += "no interval",
    }
    if policy.recovery == Recovery::Restart {
        text += &describe_restarts(&rules.settings);
    }
    text += &format!(", libsam-rs {VERSION}");

    let interval_ms = rules.interval.unwrap_or_default().as_millis();
    let mut fields = instance_fields(Some(1), pid);
    fields.extend([
        ("POLICY", policy.to_string()),
        ("INTERVAL_MS", interval_ms.to_string()),
        ("VERSION", VERSION.to_owned()),
    ]);

    Entry {
        priority: Priority::Info,
        id: LogId::Started,
        text,
        fields,
    }
}

/// Describes the restart limit and the restart delay, unless they are the defaults.
fn describe_restarts(settings: &Settings) -> String {
    let mut text = String::new();
    if let Some(limit) = settings.restart_limit {
        text += &format!(", at most {}", describe_limit(limit));
    }

    let delay = settings.restart_delay;
    let delays_every_restart = !delay.only_loops && !delay.last.is_zero();
    if !delays_every_restart {
        return text;
    }

    text += &format!(
        ", restart delay {}..{}",
        delay.first.as_millis(),
        Millis(delay.last)
    );
    let mut limit = settings.restart_limit;
    if settings
        .wrapper
        .is_some_and(|wrapper| wrapper.has_default_delay)
    {
        text += " after the first restart";
        if let Some(limit) = &mut limit {
            limit.restarts -= 1;
        }
    }
    if limit.is_some_and(|limit| !can_exceed(limit, delay)) {
        text += " (too long to ever reach the limit)";
    }
    text
}

/// Returns the entry with the diagnosis of a silent instance.
pub fn diagnosis(id: u32, pid: Option<Pid>, text: &str) -> Entry {
    Entry {
        priority: Priority::Warning,
        id: LogId::Diagnosis,
        text: format!("instance {id} was stuck: {text}"),
        fields: instance_fields(Some(id), pid),
    }
}

/// Returns the entry about threads that were started before `sam_register`, and so remain in the
/// supervisor.
pub fn threads_left(threads: usize) -> Entry {
    let (were, do_not) = if threads == 1 {
        ("thread was", "does not")
    } else {
        ("threads were", "do not")
    };
    let text = format!(
        "{threads} {were} started before sam_register and {do_not} exist in the instances: the \
         program should start threads after sam_register"
    );

    Entry {
        priority: Priority::Notice,
        id: LogId::Threads,
        text,
        fields: vec![("THREADS", threads.to_string())],
    }
}
