//! Recognises signals that reached the instance as well as the supervisor, because they were sent
//! to the whole process group. Forwarding them would deliver them twice.

use super::children::Child;
use super::upgrade;
use crate::shared::control_page::Phase;
use crate::signal::{Received, Signal};
use crate::sys::process;

const TERMINAL_SIGNALS: [Signal; 8] = [
    Signal::CONT,
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TSTP,
    Signal::TTIN,
    Signal::TTOU,
    Signal::WINCH,
];

/// Returns `true` if `instance` has its own copy of the signal, so that it must not be forwarded.
pub fn is_duplicate(received: Received, instance: &Child) -> bool {
    is_from_shared_terminal(received, instance) || is_echo(received, instance)
}

/// Returns `true` if a terminal has sent the signal to a process group that includes the instance.
fn is_from_shared_terminal(received: Received, instance: &Child) -> bool {
    let is_from_terminal = received.by_kernel && TERMINAL_SIGNALS.contains(&received.signal);
    if !is_from_terminal {
        return false;
    }

    // When a terminal hangs up, these two go to the session leader alone
    // (tty_signal_session_leader() in Linux).
    if [Signal::HUP, Signal::CONT].contains(&received.signal) && process::leads_session() {
        return false;
    }
    process::shares_group_with(instance.process.pid)
}

/// Returns `true` if the instance has sent the signal itself, as a master does with kill(0,
/// SIGHUP).
///
/// Two kinds of signal are never echoes. One with its default action would have killed the parent
/// process of corosync's libsam, so the instance must have meant it for the supervisor. A
/// termination signal is how programs shut themselves down.
fn is_echo(received: Received, instance: &Child) -> bool {
    if received.is_default || received.ends_program {
        return false;
    }
    let Some(sender) = received.sender else {
        return false;
    };
    if sender == instance.process.pid {
        return true;
    }

    // After an upgrade, the instance is itself a supervisor, and the program runs under it.
    let has_upgraded = instance.control_page.view().phase == Phase::Finalized;
    has_upgraded && upgrade::is_supervised_by(sender, instance.process.pid)
}
