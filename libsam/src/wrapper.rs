//! What the engine knows about sam-run.
//!
//! Under sam-run, the instance is a *wrapper*: it calls the library on behalf of a program that
//! runs as its descendant. Users care about the program, so the supervisor and sam-status report
//! the program's pid and signals in place of the wrapper's.
//!
//! The two sides share three things:
//! - [`Wrapper`], which sam-run puts into the settings before it registers;
//! - the words `Program` and `Starting` of the control page, which the wrapper writes;
//! - the constants below.

use std::ffi::CStr;

use crate::signal::Signal;

/// The process name of the instance under sam-run, by which sam-status recognises sam-run under
/// any file name.
pub const GUARD_NAME: &CStr = c"sam-guard";

/// The settings of a supervisor whose instance is a wrapper.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Wrapper {
    /// The signal that the program gets when the wrapper is warned.
    pub warn_signal: Option<Signal>,
}

/// Returns the number of the signal by which the supervisor warns a wrapper.
///
/// No other process is likely to send it, so the wrapper can tell a warning from a forwarded signal.
pub fn warning_signal() -> i32 {
    libc::SIGRTMAX() - 1
}
