//! The supervisor is killed. The instance receives one SIGTERM, and its calls return
//! `CS_ERR_LIBRARY`.

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::KilledBy;
use crate::common::constants::CS_ERR_LIBRARY;
use crate::common::host::NOBODY;
use crate::common::rows::{Row, row};

/// Returns the rows of this file. The interval is 2500 ms, so `sleep 2500` gives the callback time
/// to be called before the supervisor is killed.
pub fn rows() -> Vec<Row> {
    vec![
        // With corosync's libsam, the instance keeps running and each call raises SIGPIPE.
        supervisor_is_killed("after sam_start", "start").corosync_misbehaves(),
        supervisor_is_killed("in callback mode", "callback; start; sleep 2500"),
        // The kernel clears the parent-death signal when a process changes its user.
        supervisor_is_killed("after setuid", &format!("user {NOBODY}; start")),
        supervisor_is_killed(
            "in callback mode after setuid",
            &format!("callback; start; sleep 1000; user {NOBODY}; sleep 2500"),
        ),
        supervisor_is_killed(
            "in callback mode right after setuid",
            &format!("callback; start; sleep 1000; user {NOBODY}"),
        ),
        supervisor_is_killed_before_start(),
    ]
}

/// The instance runs `setup`, and then has a child kill the supervisor (event `K`). The child is
/// forked first, so that it keeps the privileges to do so.
///
/// The instance then waits for more than an interval, to show that it is warned only once, and
/// makes four calls that must all fail.
fn supervisor_is_killed(when: &str, setup: &str) -> Row {
    let output = format!(
        "instance 1, warned, \
         sam_hc_send: {CS_ERR_LIBRARY}, \
         sam_data_store: {CS_ERR_LIBRARY}, \
         sam_warn_signal_set: {CS_ERR_LIBRARY}, \
         sam_stop: {CS_ERR_LIBRARY}"
    );

    row(format!("the supervisor is killed {when}"))
        .script(format!(
            "on TERM say warned; on PIPE say SIGPIPE; initialize 2500; register; \
             fork {{ await K; kill supervisor KILL }}; \
             {setup}; heartbeat; \
             set K; orphan; sleep 3000; \
             try heartbeat; try store x; try warn_signal USR1; try stop"
        ))
        .libsam_rs(KilledBy(SIGKILL), output)
}

/// The instance kills its supervisor and waits until it is an orphan. Its next three calls must
/// fail.
fn supervisor_is_killed_before_start() -> Row {
    let output = format!(
        "instance 1, \
         sam_mark_failed: {CS_ERR_LIBRARY}, \
         sam_hc_callback_register: {CS_ERR_LIBRARY}, \
         sam_start: {CS_ERR_LIBRARY}"
    );

    row("the supervisor is killed before sam_start")
        .script(
            "ignore TERM; initialize 2500; register; \
             kill supervisor KILL; orphan; \
             try mark_failed; try callback; try start",
        )
        .libsam_rs(KilledBy(SIGKILL), output)
}
