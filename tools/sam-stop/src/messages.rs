//! What the command tells the user.

use sam_restart::common::command::print_warning;
use sam_restart::common::shutdown::waiting_for;
use sam_status::found::Found;
use sam_status::report::Report;

use crate::decision::Request;

pub const NEVER_KILLS: &str = "This command never kills. See \"Stopping by force\" in sam-stop(8)";

pub fn warn(message: &str) {
    print_warning("sam-stop", message);
}

pub fn success(report: &Report) -> String {
    format!("{} has stopped", report.program)
}

pub fn not_repeated(report: &Report) -> String {
    format!(
        "{} is stopping already, so nothing was sent except SIGCONT. If the earlier request has had \
         no effect, repeat it with `kill {}`",
        report.program, report.supervisor
    )
}

pub fn supervisor_killed(report: &Report, pid: u32) -> String {
    format!(
        "the supervisor of {} (pid {pid}) was killed during the stop, so the program may still be \
         running",
        report.program
    )
}

/// Returns the message of a command that stops waiting for this `cause`.
pub fn unfinished(cause: &str, request: Option<Request>, report: &Report) -> String {
    let name = &report.program;
    if request == Some(Request::Postpone) {
        format!(
            "{cause}, and the stop has not been requested: {name} is still shutting down for \
             sam-restart, and will start again"
        )
    } else {
        format!("{cause}, but the stop continues for {name}")
    }
}

/// Says that the program `found` is still there because of `pids`.
pub fn slow_shutdown(found: &Found, pids: &[u32], request: Option<Request>) -> String {
    let mut message = waiting_for(pids, found);
    if request == Some(Request::Postpone) {
        message += " for sam-restart, before the stop is requested";
    }
    if let Some(last) = Report::new(found).last {
        message += &format!(". The supervisor's last log line is \"{}\"", last.what);
    }
    format!("{message}. {NEVER_KILLS}")
}
