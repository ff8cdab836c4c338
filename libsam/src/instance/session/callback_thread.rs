//! The callback thread of an instance: it sends a heartbeat four times per interval, and calls the health check
//! function of the application, the callback, before every fourth.
//!
//! The session makes the thread when the first callback is registered. The thread sleeps on a futex unless health
//! checking is started, so `sam_start` and `sam_stop` are safe in signal handlers. A process that the instance forks,
//! and that goes on in its place, makes a thread of its own in `sam_start`.
//!
//! The callback runs with the signal mask of the thread that registered it, and can be cancelled like any thread.
//! Between two calls the thread blocks all signals but those of hardware faults, so that no handler of the application
//! runs in it unexpectedly. A callback that exits the thread counts as one that does not return: the heartbeats stop.
//! The C library unwinds the thread's frames then, so these have nothing to drop where the callback is called.

use std::time::Duration;

use super::{CallState, Session, current};
use crate::settings::HEARTBEATS_PER_INTERVAL;
use crate::shared::control_page::InstanceSide;
use crate::signal::Signal;
use crate::sys::ffi_buf::HealthCheck;
use crate::sys::wake::EventCount;
use crate::sys::{clock, process, signals, thread};

#[derive(Debug, Clone, Copy)]
pub struct Callback {
    pub health_check: HealthCheck,
    /// The signal mask of the thread that registered the callback.
    pub mask: nix::sys::signal::SigSet,
}

pub fn run() {
    let Some(session) = current() else { return };
    signals::unblock_faults();
    let mut was_delivered = false;
    loop {
        let changes = EventCount(&session.changes);
        let seen = changes.count();
        if session.is_over() {
            return;
        }
        session.rearm(&mut was_delivered);
        if let Some(callback) = session.callback_to_run() {
            session.run_checks(callback, seen, &mut was_delivered);
        }
        changes.wait(seen, None);
    }
}

impl Session {
    fn callback_to_run(&self) -> Option<Callback> {
        let locked = self.lock().ok()?;
        if self.call_state() != CallState::Started {
            return None;
        }
        locked.callback
    }

    /// Sends heartbeats, and calls the callback before every fourth, until health checking is stopped (`changes` is no
    /// longer `seen`), or the callback returns "unhealthy".
    fn run_checks(&self, callback: Callback, seen: u32, was_delivered: &mut bool) {
        let interval = self.rules.interval.unwrap_or_default();
        let pause = (interval / HEARTBEATS_PER_INTERVAL).max(Duration::from_nanos(1));
        let mut due = clock::now() + pause;
        for heartbeat in (1..=HEARTBEATS_PER_INTERVAL).cycle() {
            if EventCount(&self.changes).wait(seen, Some(due)) {
                break;
            }
            if heartbeat == HEARTBEATS_PER_INTERVAL {
                self.rearm(was_delivered);
                let own_mask = signals::set_mask(&callback.mask);
                let is_healthy = thread::cancellable(|| callback.health_check.is_healthy());
                signals::set_mask(&own_mask);
                if !is_healthy {
                    return self.report_unhealthy(seen);
                }
            }
            // Refused if the supervisor has exited, or if the callback has stopped health checking.
            if self.heartbeat().is_err() {
                self.rearm(was_delivered);
            }
            due = (due + pause).max(clock::now());
        }
    }

    /// Reports a failed health check to the supervisor, and sends this process its warning signal. Does nothing if
    /// health checking was stopped meanwhile.
    pub(super) fn report_unhealthy(&self, seen: u32) {
        let Ok(_locked) = self.lock() else { return };
        let Ok(control_page) = self.control_page_in(&[CallState::Started]) else {
            return;
        };
        if EventCount(&self.changes).count() == seen {
            control_page.report_unhealthy(clock::now());
            if let Some(signal) = Signal::from_number(control_page.warn_signal()) {
                signals::send_to_self(signal);
            }
        }
    }

    /// Sets the parent-death signal of the callback thread: SIGTERM, which the kernel sends to the application when the
    /// supervisor exits. The application gets this signal once.
    ///
    /// The kernel sends the parent-death signal of each thread, and takes it away from a thread whose credentials change
    /// (PR_SET_PDEATHSIG in prctl(2)). So this thread alone has one, and sets it again before each callback. If the
    /// supervisor has exited while none was set, the thread sends the signal itself.
    fn rearm(&self, was_delivered: &mut bool) {
        // The death of the parent tells of the supervisor's only if that is the parent.
        let is_armed =
            *was_delivered || process::signal_on_death_of_parent_now() == Some(Signal::TERM);
        if is_armed || self.is_mere_child() {
            return;
        }
        let parent = process::parent();
        let supervisor_is_gone = || self.page().is_some_and(InstanceSide::supervisor_is_gone);
        let mut is_lost = supervisor_is_gone();
        if !is_lost {
            process::signal_on_death_of_parent(Some(Signal::TERM));
            // The kernel marks the control page some time before it gives the child another parent, and sends the
            // signal when it does the latter. If that has happened meanwhile, it was most likely before the signal was
            // armed. A parent in another PID namespace is `None` before and after.
            is_lost = supervisor_is_gone() && (parent.is_none() || process::parent() != parent);
        }
        // The supervisor closes the control page of an instance that has exited. Processes that such an instance left
        // behind are not told.
        if is_lost && self.is_instance() {
            *was_delivered = true;
            signals::send_to_self(Signal::TERM);
        }
    }
}
