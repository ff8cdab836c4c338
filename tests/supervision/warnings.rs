//! The warning signal that a silent instance receives before it is killed.

use crate::common::Status::Exit;
use crate::common::rows::{Row, row};

/// Prints which of the possible warning signals arrives.
const HANDLERS: &str = "on TERM say TERM; on USR1 say USR1";

pub fn rows() -> Vec<Row> {
    [
        choice_of_signal(),
        unhandled_warnings(),
        cancelled_recovery(),
    ]
    .concat()
}

/// The signal that `sam_warn_signal_set` selects also applies to later instances.
fn choice_of_signal() -> Vec<Row> {
    let warned_by_usr1 = "instance 1, USR1, instance 2, USR1, instance 3";
    let no_handler_runs = "instance 1, instance 2, instance 3";
    vec![
        set_before_register("USR1").both(Exit(0), warned_by_usr1),
        set_by_first_instance("USR1").both(Exit(0), warned_by_usr1),
        // Signal 0 disables the warning, and SIGKILL cannot be handled.
        set_before_register("0").both(Exit(0), no_handler_runs),
        set_by_first_instance("KILL").both(Exit(0), no_handler_runs),
    ]
}

/// The program selects `signal` before `sam_register`, and two instances hang.
fn set_before_register(signal: &str) -> Row {
    let name = format!("warning signal {signal}, set before sam_register, is kept");
    row(name)
        .script(format!(
            "{HANDLERS}; initialize 1200; warn_signal {signal}; register"
        ))
        .instance(1, "start; hang")
        .instance(2, "start; hang")
        .instance(3, "exit 0")
}

/// Instance 1 selects `signal`, and two instances hang.
fn set_by_first_instance(signal: &str) -> Row {
    let name = format!("warning signal {signal}, set by an instance, is kept");
    row(name)
        .script(format!("{HANDLERS}; initialize 1200; register"))
        .instance(1, format!("warn_signal {signal}; start; hang"))
        .instance(2, "start; hang")
        .instance(3, "exit 0")
}

/// The instance has no handler for the warning.
fn unhandled_warnings() -> Vec<Row> {
    vec![
        row("an instance that its warning kills is restarted")
            .script("initialize 300; register")
            .instance(1, "start; hang")
            .instance(2, "exit 0")
            .both(Exit(0), "instance 1, instance 2"),
        row("a stopped instance is killed and restarted")
            .script("initialize 300; register")
            .instance(1, "start; raise STOP")
            .instance(2, "exit 0")
            .both(Exit(0), "instance 1, instance 2"),
    ]
}

/// The instance reacts to the warning (event `W`), and is still alive three intervals later.
fn cancelled_recovery() -> Vec<Row> {
    vec![
        row("a heartbeat after the warning cancels the kill")
            .script("on TERM { say warned; set W }; initialize 1500; register; start")
            .instance(1, "await W; beat; sleep 4500; stop")
            .both(Exit(0), "instance 1, warned"),
        row("sam_stop in the warning handler cancels the recovery")
            .script(
                "on TERM { say warned; stop; set W }; initialize 1500; register; start; \
                 within 6000 await W; sleep 4500; exit 3",
            )
            .both(Exit(3), "instance 1, warned"),
    ]
}
