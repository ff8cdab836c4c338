//! The signal state that sam-run has inherited, and that the program gets back.

use std::io;
use std::process::Command;

use libsam::engine::signal::{Signal, is_ignored};
use nix::sys::signal::{SIGCHLD, SIGPIPE, SigSet};

use crate::sys;

#[derive(Debug)]
pub struct InheritedSignals {
    mask: SigSet,
    /// The ignored signals that matter to sam-run. A shell ignores SIGINT and SIGQUIT for its
    /// background jobs.
    pub ignored: Vec<Signal>,
}

impl InheritedSignals {
    pub fn current() -> nix::Result<InheritedSignals> {
        let relevant = Signal::TERMINATION
            .into_iter()
            .chain([Signal::CHLD, Signal::PIPE]);
        Ok(InheritedSignals {
            mask: SigSet::thread_get_mask()?,
            ignored: relevant.filter(|&signal| is_ignored(signal)).collect(),
        })
    }

    /// Makes `command` start with this signal state. Before that, the new process calls `prepare`
    /// with all signals blocked.
    pub fn pass_on(
        &'static self,
        command: &mut Command,
        prepare: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) {
        sys::before_exec(command, move || {
            // The standard library has unblocked all signals in the new process.
            SigSet::all().thread_set_mask()?;
            prepare()?;

            sys::set_ignored(SIGCHLD, self.ignored.contains(&Signal::CHLD))?;
            sys::set_ignored(SIGPIPE, self.ignored.contains(&Signal::PIPE))?;
            Ok(self.mask.thread_set_mask()?)
        });
    }
}
