//! The supervisor is killed. The instance receives one SIGTERM, and its calls return
//! `CS_ERR_LIBRARY`.

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::KilledBy;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    let killed = |name: &str, before: &str| {
        let program = format!(
            "note; on PIPE say SIGPIPE; initialize 2500; register; fork {{ await A; kill supervisor KILL }}; \
             {before}; heartbeat; set A; orphan; sleep 3000; try heartbeat; try store x; \
             try warn_signal USR1; try stop"
        );
        let says = "instance 1, warned, sam_hc_send: 2, sam_data_store: 2, sam_warn_signal_set: 2, sam_stop: 2";
        row(format!("the supervisor is killed{name}"))
            .steps(&[&program])
            .libsam_rs(KilledBy(SIGKILL), says)
    };
    vec![
        // Theirs goes on without a supervisor, and each call raises a SIGPIPE.
        killed("", "start").corosync_misbehaves(),
        // The kernel forgets the request for a signal with the privileges.
        killed(" after setuid", "user 65534; start"),
        killed(" in callback mode", "callback; start; sleep 2500"),
        killed(" in callback mode after setuid", "callback; start; sleep 1000; user 65534; sleep 2500"),
        killed(" in callback mode right after setuid", "callback; start; sleep 1000; user 65534"),
        row("the supervisor is killed before sam_start")
            .steps(&[
                "ignore TERM; initialize 2500; register; kill supervisor KILL; orphan; try mark_failed; \
                 try callback; try start",
            ])
            .libsam_rs(KilledBy(SIGKILL), "instance 1, sam_mark_failed: 2, sam_hc_callback_register: 2, sam_start: 2"),
    ]
}
