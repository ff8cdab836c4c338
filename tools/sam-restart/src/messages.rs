//! What the command tells the user.

use libsam::engine::status_page::{Activity, Status};
use libsam::engine::text::printable;
use libsam::engine::time::MonotonicTime;
use libsam::engine::wrapper::StartEvidence;
use sam_restart::common::command::print_warning;
use sam_restart::common::shutdown::{instance, join, waiting_for};
use sam_status::clocks::ns_to_ms;
use sam_status::found::Found;
use sam_status::report::Report;

use crate::progress::{ANSWER_TIME, Failure, Progress, Refusal, start_evidence};

pub fn warn(message: &str) {
    print_warning("sam-restart", message);
}

pub fn refusal(refusal: Refusal, report: &Report) -> String {
    let policy = report.policy.as_deref().unwrap_or_default();
    let reason = match refusal {
        Refusal::NotAnnounced => "it uses the library, or a sam-run that takes no such requests",
        Refusal::Disabled if policy.starts_with("quit") => "it runs with --restart never",
        Refusal::Disabled => "its --end-signal names the signal that this command needs",
        Refusal::Stopping => "it is stopping for good",
    };
    let remedy = match refusal {
        Refusal::Stopping => "Start it again once it has exited".to_owned(),
        _ => format!(
            "Restart it through its service manager, or stop it with `sam-stop {}` and start it again",
            report.supervisor
        ),
    };
    let recipe = match refusal {
        Refusal::NotAnnounced => {
            ". For a graceful restart with the library, see \"Restart a program\" in operations.md"
        }
        _ => "",
    };
    format!(
        "cannot restart {}: {reason}. {remedy}{recipe}",
        report.program
    )
}

pub fn success(found: &Found) -> String {
    let report = Report::new(found);
    let line = format!("{} is running as {}", report.program, instance(&report));
    if start_evidence(&found.status) == Some(StartEvidence::Health) {
        return line;
    }
    format!("{line}, but its health was not checked: sam-run has no check, --ready or --watchdog")
}

pub fn failure(failure: Failure, status: &Status<String>, report: &Report) -> String {
    let name = &report.program;
    let pid = report.supervisor;
    match failure {
        Failure::NotTaken => format!(
            "the supervisor of {name} (pid {pid}) has not taken the request within {} s. If it is \
             stopped or frozen, the restart begins when it continues",
            ANSWER_TIME.as_secs()
        ),
        Failure::Stopped => format!("{name} was stopped before the restart was complete"),
        Failure::SupervisorKilled => {
            format!("the supervisor of {name} (pid {pid}) was killed during the restart")
        }
        Failure::CannotFork => format!(
            "{name} is not running: no process could be created. sam-run keeps trying, see its log"
        ),
        Failure::Retrying => format!(
            "the restart of {name} has failed: {}. sam-run keeps trying, see its log",
            last_exit(status)
        ),
        Failure::GaveUp => format!(
            "the restart of {name} has failed: {}. sam-run has exited and does not try again, see its log",
            last_exit(status)
        ),
    }
}

/// Describes how the last instance has exited, with the diagnosis of its hang if there is one.
fn last_exit(status: &Status<String>) -> String {
    let id = status.end_instance.unwrap_or_default();
    let mut text = match (status.end_exit_code, &status.end_signal) {
        (Some(code), _) => format!("instance {id} exited {code}"),
        (None, Some(signal)) => format!("instance {id} died of {signal}"),
        (None, None) => format!("instance {id} exited"),
    };

    text += match status.end_reason.as_deref() {
        Some("silent") => " after it gave no sign of health in time",
        Some("unhealthy") => " after it reported a failure",
        Some("no-quorum") => " after the loss of quorum",
        _ => "",
    };
    if let Some(diagnosis) = &status.diagnosis {
        if status.diagnosis_instance == status.end_instance {
            text += &format!(" ({diagnosis})");
        }
    }
    printable(text)
}

/// Returns the message of a command that stops waiting for this `cause`.
pub fn unfinished(cause: &str, progress: Progress, report: &Report) -> String {
    let stage = match progress {
        Progress::Sent => "the supervisor has not taken the request yet",
        Progress::ShuttingDown => "the old instance is still shutting down",
        Progress::Starting | Progress::OnProbation | Progress::Complete => {
            "the new instance is still starting"
        }
    };
    format!(
        "{cause}, but the restart continues for {}: {stage}",
        report.program
    )
}

/// Says that the old instance is still there because of `pids`, and what ends the wait.
pub fn slow_shutdown(found: &Found, pids: &[u32]) -> String {
    format!(
        "{}, {}. To kill it now, and lose what it has not saved: kill -KILL {}",
        waiting_for(pids, found),
        shutdown_limit(found),
        join(pids, " ")
    )
}

fn shutdown_limit(found: &Found) -> String {
    let status = &found.status;
    if status.activity == Some(Activity::Ending) && status.until_ns.is_none() {
        return "although sam-run has tried to kill it".to_owned();
    }

    let late_start_until = found.view.and_then(|view| view.late_start_until);
    let deadlines = [
        (
            late_start_until.map(MonotonicTime::as_ns),
            "its start has timed out",
        ),
        (status.until_ns, "it has failed"),
        (status.shutdown_until_ns, "--stop-timeout"),
    ];
    let earliest = deadlines
        .into_iter()
        .filter_map(|(until_ns, cause)| Some((until_ns?, cause)))
        .min();
    match (earliest, found.clocks) {
        (Some((until_ns, cause)), Some(offsets)) => {
            let now_ns = found.seen_at.shifted_by(offsets).monotonic;
            let seconds = ns_to_ms(until_ns.saturating_sub(now_ns)).div_ceil(1000);
            if seconds == 0 {
                format!("although its time is up ({cause})")
            } else {
                format!("for up to {seconds} s more ({cause})")
            }
        }
        (Some((_, cause)), None) => format!("until sam-run kills it ({cause})"),
        (None, _) if found.instance.is_none() => {
            "until the time for leftover processes is up".to_owned()
        }
        (None, _) => "with no limit (there is no --stop-timeout)".to_owned(),
    }
}

pub fn slow_start(found: &Found) -> String {
    let report = Report::new(found);
    format!(
        "waiting for {} of {}, whose state is \"{}\"",
        instance(&report),
        report.program,
        report.state.name()
    )
}
