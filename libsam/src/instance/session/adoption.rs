//! How a process that the instance has forked takes its place, as after daemon(3).
//!
//! The process claims the place on the control page. The supervisor grants the claim once the
//! instance has exited with 0, see `supervisor/machine/daemonized.rs`.

use std::time::Duration;

use super::{Session, signal_supervisor};
use crate::shared::control_page::InstanceSide;
use crate::supervisor::outcome::InstanceStartupData;
use crate::sys::{clock, fork, process};

/// How long a daemonized child waits for the processes that forked it to exit.
const DAEMON_EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest wait for the supervisor, which looks for a daemonized child at least once a second.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Gives the parent of a daemonized child time to exit.
///
/// The parent-death signal only tracks the supervisor once we have been reparented to it. The
/// application may never call us again, so this could be our last chance to arm it.
pub(super) fn wait_until_orphaned() {
    clock::poll_until(DAEMON_EXIT_TIMEOUT, || {
        // The exit of a parent in another PID namespace cannot be observed, so do not wait for it.
        process::parent().is_none() || fork::is_orphan()
    });
}

/// Asks the supervisor to adopt this orphan, and waits for the result. Does nothing if the instance
/// is still running or has shut down, because the orphan is then just a background job or a worker.
pub(super) fn wait_for_adoption(instance: &InstanceStartupData) {
    let page = &instance.control_page;
    let own_pid = process::own_pid().as_raw();
    let is_decided = || page.is_adopted(own_pid) || page.supervisor_is_gone();
    let instance_is_gone = || !process::exists(page.instance_pid());

    // Another process has stopped health checking, so the program has shut down.
    if page.was_stopped_without(own_pid) {
        return;
    }

    // Give the instance time to exit. If it keeps running, there is no place to take.
    clock::poll_until(DAEMON_EXIT_TIMEOUT, || is_decided() || instance_is_gone());
    if is_decided() || !instance_is_gone() {
        return;
    }

    page.claim_as_heir(own_pid);
    // Stop health checking, because this process sends no heartbeats while it waits.
    page.stop_if_started(clock::now());
    signal_supervisor(instance);

    // If there is an instance again, the supervisor has adopted another process.
    clock::poll_until(ADOPTION_TIMEOUT, || is_decided() || !instance_is_gone());
}

impl Session {
    /// Returns `true` if this process is the instance. A process that the instance has forked is
    /// not, unless the supervisor has adopted it.
    pub(super) fn is_instance(&self) -> bool {
        let is_adopted = |page: &InstanceSide| page.is_adopted(process::own_pid().as_raw());
        !fork::is_forked() || self.page().is_some_and(is_adopted)
    }

    /// Returns `true` in a fork of the instance that cannot take its place, because its parent is
    /// still running.
    pub(super) fn is_mere_child(&self) -> bool {
        !self.is_instance() && !fork::is_orphan()
    }

    /// Like [`request_adoption`](Self::request_adoption), for a process that starts or stops health
    /// checking.
    pub(super) fn request_adoption_as_heir(&self, control_page: &InstanceSide) {
        self.request_adoption(control_page);

        // If the request has been granted, this process no longer counts as forked.
        if fork::is_forked() && fork::is_orphan() {
            control_page.claim_as_heir(process::own_pid().as_raw());
        }
    }

    /// Asks the supervisor to adopt this forked process as a daemonized child. If it already has,
    /// makes this process the instance.
    pub(super) fn request_adoption(&self, control_page: &InstanceSide) {
        let own_pid = process::own_pid().as_raw();
        let is_adopted = control_page.is_adopted(own_pid);
        if is_adopted || fork::is_orphan() {
            // Only now can the supervisor be our parent. Armed any earlier, the signal would report
            // the exit of the process that forked this one.
            self.arm_parent_death_signal();
        }

        if is_adopted {
            fork::become_instance();
        } else {
            control_page.claim(own_pid);
        }
    }
}
