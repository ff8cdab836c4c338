//! The variables that are read where they are needed, because they are not part of
//! [`Settings`](super::Settings): SAM_NAME and SAM_LOG_TIME.

use once_cell::race::OnceBox;

use super::values;
use crate::sys::program;

/// The defaults that a Rust application has chosen, by the name of the variable.
static DEFAULTS: OnceBox<Vec<(&str, String)>> = OnceBox::new();

/// Sets the values of the variables that the environment lacks. Only the first call has an effect.
pub fn set_defaults(defaults: Vec<(&'static str, String)>) {
    let _ = DEFAULTS.set(Box::new(defaults));
}

/// Returns the name of the program for the log and sam-status: SAM_NAME, or else the name that a
/// Rust application has chosen, or else the name by which the program was invoked. Control
/// characters become `?`.
pub fn program_name() -> String {
    let mut name = match program::variable("SAM_NAME") {
        Some(value) => values::name(&value).to_vec(),
        None => chosen_by_application("SAM_NAME").unwrap_or_default(),
    };
    if name.is_empty() {
        name = program::invocation_name();
    }
    String::from_utf8_lossy(&name).replace(char::is_control, "?")
}

/// Returns whether log lines on standard error begin with the time, if SAM_LOG_TIME says so.
pub fn log_time() -> Option<bool> {
    let value =
        program::variable("SAM_LOG_TIME").or_else(|| chosen_by_application("SAM_LOG_TIME"))?;
    let text = String::from_utf8(value).ok()?;
    values::switch(&text).ok()
}

fn chosen_by_application(name: &str) -> Option<Vec<u8>> {
    let defaults = DEFAULTS.get()?;
    let (_, value) = defaults.iter().find(|(variable, _)| *variable == name)?;
    Some(value.clone().into_bytes())
}
