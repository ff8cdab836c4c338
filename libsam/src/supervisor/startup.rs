//! Turns the caller of `sam_register` into the supervisor. If that fails, the process is left
//! unchanged.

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
use crate::sys::{priority, proc, process};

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
/// Fails if the first instance could not be started, and leaves the process unchanged. In a forked
/// process, returns [`Error::Internal`] after a panic.
pub fn supervise(rules: &Rules, caller: &Caller) -> Result<RegisterOutcome> {
    // The result is borrowed, because `?` would move it and leave a second copy on the stack.
    let mut result = Supervisor::new(*rules, caller.warn_signal, caller.mask);
    let supervisor = result.as_mut().map_err(|error| *error)?;
    upgrade::remove_middle_supervisor();

    // Count before the fork, because a thread may exit as soon as the instance runs.
    let threads = proc::threads().len();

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
        log_start(supervisor, first, threads, warnings);
        let is_only_thread = threads == 1;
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
    if let Some(waker) = supervisor.waker {
        waker.close();
    }
}

/// Logs the start of supervision, any threads that the instances lack, and the `warnings` about
/// the supervisor's priority. `threads` includes the calling thread.
// If inlined, this frame would stay on the stack, whose pages each fork copies.
#[inline(never)]
fn log_start(
    supervisor: &mut Supervisor,
    first: Pid,
    threads: usize,
    warnings: [Option<Warning>; 2],
) {
    let reporter = &mut supervisor.reporter;
    reporter.log_start(&supervisor.machine.rules, first);
    if threads > 1 {
        reporter.log.write(&notices::threads_left(threads - 1));
    }
    for warning in warnings.into_iter().flatten() {
        reporter.log.write(&warning.entry());
    }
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
