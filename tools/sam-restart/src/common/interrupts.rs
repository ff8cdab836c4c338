//! Catches Ctrl-C and SIGTERM, so that the command can say what continues without it.

use libsam::engine::signal::{Signal, is_ignored};
use nix::sys::signal::{SIGINT, SIGTERM, SigSet};
use nix::sys::signalfd::{SfdFlags, SignalFd};

pub struct Interrupts(SignalFd);

impl Interrupts {
    pub fn catch() -> Result<Interrupts, String> {
        let error = |errno| format!("cannot catch Ctrl-C: {errno}");

        let signals: SigSet = SIGINT | SIGTERM;
        signals.thread_block().map_err(error)?;
        let fd = SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK).map_err(error)?;
        Ok(Interrupts(fd))
    }

    /// Returns a signal that has arrived, if any.
    pub fn take(&self) -> Option<Signal> {
        let Ok(Some(info)) = self.0.read_signal() else {
            return None;
        };

        // The kernel queues a blocked signal even if it is ignored, as SIGINT is in a background job.
        Signal::from_number(info.ssi_signo as i32).filter(|&signal| !is_ignored(signal))
    }
}
