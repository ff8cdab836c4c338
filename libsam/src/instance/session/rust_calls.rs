//! The calls that only the Rust interface makes.

use super::Session;
use crate::error::Result;
use crate::shared::control_page::InstanceSide;
use crate::signal::Signal;
use crate::sys::signals;
use crate::sys::wake::EventCount;

impl Session {
    /// Like [`finalize`](Self::finalize), but lets the supervisor restart a program that is
    /// shutting down because it was warned.
    pub(crate) fn finalize_unless_warned(&self) -> Result<()> {
        if let Some(page) = self.page() {
            if self.is_instance() && warning_looks_like_stop_request(page) {
                page.make_end_conditional();
            }
        }
        self.finalize()
    }

    /// Acts as if a health check had just failed. Does nothing unless health checking is started.
    pub(crate) fn report_failure(&self) {
        self.report_unhealthy(EventCount(&self.changes).count());
    }
}

/// Returns `true` if the program cannot tell its warning signal from a request to terminate.
fn warning_looks_like_stop_request(page: &InstanceSide) -> bool {
    let Some(signal) = Signal::from_number(page.warn_signal()) else {
        return false;
    };
    Signal::TERMINATION.contains(&signal) && !signals::is_ignored(signal)
}
