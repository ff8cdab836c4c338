//! Decides from the supervisors' pages when the stop is requested, and whether it has succeeded.
//!
//! A program has one supervisor or, if it has upgraded itself, a [chain](sam_status::chain).

use libsam::engine::status_page::{Activity, Status};
use sam_restart::common::shutdown::{is_stopping_for_good, starts_no_more_instances};
use sam_status::found::Found;

/// What the command does about the request to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    Send,
    /// The main process is shutting down for sam-restart, and has its stop signal already.
    Postpone,
    /// The program is stopping for good already.
    Omit,
}

/// Decides about the request for the program with this `chain`.
///
/// Many programs abandon their save at a second signal.
pub fn request(chain: &[Found]) -> Request {
    // sam-run passes a signal on only to the main process. Once that has exited, a request gives
    // the leftover processes no second signal, but all the time that they have at a stop.
    let with_main_process = || chain.iter().filter(|found| found.instance.is_some());
    let is_final = |found: &Found| starts_no_more_instances(&found.status);

    if chain.iter().any(is_final) || with_main_process().any(is_stopping_for_good) {
        Request::Omit
    } else if with_main_process().any(|found| found.status.is_replacing_instance()) {
        Request::Postpone
    } else {
        Request::Send
    }
}

/// Returns `true` if no other command would send a request now, whichever supervisor of the `chain`
/// it names.
pub fn has_arrived(chain: &[Found]) -> bool {
    chain
        .last()
        .is_none_or(|newest| starts_no_more_instances(&newest.status))
}

/// Returns the position in the chain of a supervisor that has left its instance running, if any.
/// `chain` has their status pages after the exit of the first one.
pub fn killed_supervisor(chain: &[Status<String>]) -> Option<usize> {
    let position = chain.iter().position(may_have_instance)?;

    // An upgrade kills an idle successor too, but the first supervisor then adopts the next one
    // instead of reporting the signal.
    let was_replaced = position > 0 && chain[0].end_signal.is_none();
    (!was_replaced).then_some(position)
}

fn may_have_instance(status: &Status<String>) -> bool {
    // An activity that this version does not know says nothing.
    !matches!(
        status.activity,
        Some(Activity::Over | Activity::Pausing) | None
    )
}

#[cfg(test)]
mod tests;
