//! Log lines that explain the errors of the C functions where the error code is not enough.

use libsam::engine::environment::variable;
use libsam::engine::error::{Error, Result};
use libsam::engine::log::{Log, LogId, Priority};
use libsam::engine::settings::Settings;

/// Reads the settings from the environment. If a variable is invalid, logs which one.
pub(super) fn read_settings() -> Result<Settings> {
    Settings::read(variable).map_err(|malformed| {
        let line = format!("sam_initialize failed (CS_ERR_INVALID_PARAM): {malformed}");
        Log::of_program(malformed.log).write_message_or_stderr(
            Priority::Error,
            LogId::Setting,
            &line,
        );
        Error::InvalidArgument
    })
}

/// Logs the failure of `function` if its error code does not say enough: corosync cannot be used,
/// or a namespace prevents supervision.
pub(super) fn explain(mut log: Log, function: &str, error: Error) {
    let id = match error {
        Error::NotInstalled(_) | Error::Unreachable(..) | Error::Corosync(_) => LogId::Corosync,
        Error::NewNamespace(_) => LogId::Namespace,
        _ => return,
    };

    log.write_message(
        Priority::Error,
        id,
        &format_args!("{function} failed: {error}"),
    );
}
