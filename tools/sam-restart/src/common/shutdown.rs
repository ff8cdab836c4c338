//! What a supervisor's pages say about the shutdown of an instance.

use libsam::engine::control_page::Phase;
use libsam::engine::signal::Signal;
use libsam::engine::status_page::{Activity, Status};
use libsam::engine::text::printable;
use sam_status::found::Found;
use sam_status::report::Report;

pub fn starts_no_more_instances(status: &Status<String>) -> bool {
    status.end_is_final == Some(true) || status.activity == Some(Activity::Over)
}

pub fn is_stopping_for_good(found: &Found) -> bool {
    // After Ctrl-C or a final exit code, only the control page of sam-run shows it. A program that
    // uses the library can call `sam_stop` and keep running.
    let has_stopped = found.view.is_some_and(|view| view.phase == Phase::Stopped);
    starts_no_more_instances(&found.status) || (found.status.is_under_sam_run() && has_stopped)
}

/// Returns a warning if the instance that was running `before` has crashed or was killed.
pub fn unclean_shutdown(status: &Status<String>, before: &Report) -> Option<String> {
    if status.end_instance != before.instance {
        return None;
    }
    let signal = printable(status.end_signal.as_ref()?);

    let old = format!("{} of {}", instance(before), before.program);
    if signal == "SIGKILL" {
        // Only in a restart does sam-run report the kill of a leftover process in this way.
        let is_restart = status.is_under_sam_run() && status.end_is_final != Some(true);
        let or_leftover = if is_restart {
            ", or a process that it left behind,"
        } else {
            ""
        };
        Some(format!(
            "{old}{or_leftover} was killed before it had shut down"
        ))
    } else if is_clean_death(status, &signal) {
        None
    } else {
        Some(format!("{old} died of {signal} before it had shut down"))
    }
}

/// Returns `true` if the last instance, which has died of `signal`, has only obeyed a request.
fn is_clean_death(status: &Status<String>, signal: &str) -> bool {
    if status.is_under_sam_run() {
        // Only sam-run knows the stop signal.
        return status.end_is_clean != Some(false);
    }

    // The warning for a hang is usually SIGTERM too, but then the page has another reason.
    let is_termination =
        Signal::from_name(signal).is_some_and(|signal| Signal::TERMINATION.contains(&signal));
    is_termination && status.end_reason.as_deref() == Some("signal")
}

/// Names the instance as the log does, such as `instance 4 (pid 456)`.
pub fn instance(report: &Report) -> String {
    let id = report.instance.unwrap_or_default();
    match report.pid {
        Some(pid) => format!("instance {id} (pid {pid})"),
        None => format!("instance {id}"),
    }
}

/// Says that the command waits for `pids`, which belong to the program `found`.
pub fn waiting_for(pids: &[u32], found: &Found) -> String {
    format!(
        "waiting for pid {} of {} to exit",
        join(pids, ", "),
        printable(&found.program)
    )
}

pub fn join(pids: &[u32], separator: &str) -> String {
    let pids: Vec<String> = pids.iter().map(u32::to_string).collect();
    pids.join(separator)
}
