//! The variables that are read where they are needed, because they are not part of
//! [`Settings`](super::Settings): SAM_NAME and SAM_LOG_TIME.

use once_cell::race::OnceBox;

use super::values;
use crate::printable::printable;
use crate::sys::program;

/// What a Rust application has chosen. The variables override it.
#[derive(Debug, Clone, Default)]
pub struct Defaults {
    pub name: Option<String>,
    pub log_time: Option<bool>,
}

static DEFAULTS: OnceBox<Defaults> = OnceBox::new();

/// Sets the defaults. Only the first call has an effect.
pub fn set_defaults(defaults: Defaults) {
    let _ = DEFAULTS.set(Box::new(defaults));
}

/// Returns the name of the program for the log and sam-status: SAM_NAME, or else the name that a
/// Rust application has chosen, or else the name by which the program was invoked. Control
/// characters and invisible characters become `?`.
pub fn program_name() -> String {
    let mut name = match program::variable("SAM_NAME") {
        Some(value) => values::name(&value).to_vec(),
        None => default_name().unwrap_or_default().into(),
    };
    if name.is_empty() {
        name = program::invocation_name();
    }
    printable(String::from_utf8_lossy(&name))
}

/// Returns whether log lines on standard error begin with the time, if SAM_LOG_TIME says so.
pub fn log_time() -> Option<bool> {
    let Some(value) = program::variable("SAM_LOG_TIME") else {
        return DEFAULTS.get()?.log_time;
    };
    let text = String::from_utf8(value).ok()?;
    values::switch(&text).ok()
}

fn default_name() -> Option<&'static str> {
    DEFAULTS.get()?.name.as_deref()
}
