//! Turns the caller of `sam_register` into the supervisor.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use nix::sys::signal::SigSet;

use super::children::ForkResult;
use super::event_loop::Supervisor;
use super::outcome::RegisterOutcome;
use super::priority::{PriorityKeeper, Warning};
use super::reporting::notices;
use super::upgrade;
use crate::error::{Error, Result};
use crate::log::{self, LogId, Priority};
use crate::settings::Rules;
use crate::signal::{ExitStatus, Pid, Signal};
use crate::sys::{priority, proc, process, thread};

/// The caller of `sam_register`.
pub struct Caller<'a> {
    pub warn_signal: Option<Signal>,
    /// The signal mask from before the call.
    pub mask: &'a SigSet,
    pub priorities: &'a PriorityKeeper,
    /// Called in the supervisor once the first instance exists.
    pub become_supervisor: &'a dyn Fn(),
}

/// Forks the first instance, and supervises the program until it has exited.
///
/// This returns in each forked process, and finally in the supervisor. The caller must have blocked
/// all signals.
///
/// # Errors
/// Fails if the first instance could not be started, and restores the attributes of the process.
/// Its fork handlers may have run by then, and after an upgrade the previous supervisor may be gone.
/// In a forked process, returns [`Error::Internal`] after a panic.
pub fn supervise(rules: &Rules, caller: &Caller) -> Result<RegisterOutcome> {
    // The result is borrowed, because `?` would move it and leave a second copy on the stack.
    let mut result = Supervisor::new(*rules, caller.warn_signal, caller.mask);
    let supervisor = result.as_mut().map_err(|error| *error)?;
    upgrade::remove_middle_supervisor();

    let threads_before_fork = proc::threads();

    // An instance with the same real-time priority could keep the supervisor from ever running
    // again.
    let warnings = caller.priorities.raise_self();
    if let Some(helper) = &supervisor.helper {
        helper.share_priority();
    }

    let first_id = 1;
    let first = match supervisor.children.launch(first_id, caller.warn_signal) {
        Ok(ForkResult::Child(control_page)) => {
            return Ok(supervisor.child_outcome(Some(first_id), control_page));
        }
        Ok(ForkResult::Parent(pid)) => pid,
        Err(errno) => {
            undo(supervisor);
            return Err(Error::System(errno as i32));
        }
    };
    (caller.become_supervisor)();

    let outcome = catch_unwind(AssertUnwindSafe(|| {
        log_start(supervisor, first, &threads_before_fork, warnings);

        // A fork handler may have started a thread, or may start one again after a later fork.
        let is_only_thread = threads_before_fork.len() == 1 && thread::is_single_threaded();
        supervisor.run(first, is_only_thread)
    }));
    outcome.or_else(|panic| handle_panic(supervisor, &*panic))
}

/// Reverts those changes to the process that dropping the supervisor would leave in place.
fn undo(supervisor: &mut Supervisor) {
    priority::restore();
    supervisor.children.oom_score.restore();
    if let Some(helper) = supervisor.helper.take() {
        helper.withdraw();
    }
    if let Some(waker) = supervisor.finalize_socket.waker_for_fork() {
        waker.close();
    }
}

/// Logs the start of supervision, any threads that the instances lack, and the `warnings` about
/// the supervisor's priority.
// If inlined, this frame would stay on the stack, whose pages each fork copies.
#[inline(never)]
fn log_start(
    supervisor: &mut Supervisor,
    first: Pid,
    threads_before_fork: &[Pid],
    warnings: [Option<Warning>; 2],
) {
    let reporter = &mut supervisor.reporter;
    reporter.log_start(&supervisor.machine.rules, first);

    let threads_left = count_threads_left(threads_before_fork);
    if threads_left > 0 {
        reporter.log.write(&notices::threads_left(threads_left));
    }
    for warning in warnings.into_iter().flatten() {
        reporter.log.write(&warning.entry());
    }
}

/// Returns how many of the threads from before the first fork still run beside the calling one.
///
/// A library that stops its threads in a fork handler, as OpenBLAS does, is prepared for the fork.
/// Those threads do not count, and neither do any that it starts in their place.
fn count_threads_left(threads_before_fork: &[Pid]) -> usize {
    if threads_before_fork.len() <= 1 {
        return 0;
    }

    let running = threads_before_fork
        .iter()
        .filter(|&&thread| proc::is_running_thread(thread));
    running.count().saturating_sub(1)
}

/// Kills the program after a panic in the supervisor, and makes the supervisor abort. An error is
/// returned only in a forked process, because the application must not continue in the supervisor.
fn handle_panic(supervisor: &mut Supervisor, panic: &(dyn Any + Send)) -> Result<RegisterOutcome> {
    if process::own_pid() != supervisor.pid {
        return Err(Error::Internal);
    }

    if let Some(instance) = supervisor.children.living() {
        let _ = instance.process.send(Signal::KILL);
    }

    let text = format!(
        "supervisor failed, program killed: {}",
        log::text_of_panic(panic)
    );
    let log = &mut supervisor.reporter.log;
    log.write_message(Priority::Error, LogId::Internal, &text);
    log.finish();

    Ok(supervisor.exit_outcome(ExitStatus::Killed {
        signal: Signal::ABRT,
        core: false,
    }))
}
