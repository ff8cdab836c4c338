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

fn warning_looks_like_stop_request(page: &InstanceSide) -> bool {
    Signal::from_number(page.warn_signal())
        .is_some_and(|signal| Signal::TERMINATION.contains(&signal) && !signals::is_ignored(signal))
}
