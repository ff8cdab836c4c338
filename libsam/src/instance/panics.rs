//! Logs panics, in binaries where every panic is a bug of libsam-rs: libsam.so.4 and sam-run.

use std::panic::{self, PanicHookInfo};
use std::sync::atomic::{AtomicBool, Ordering};

use super::session;
use crate::log::{LogId, Priority, text_of_panic};

/// Installs a panic hook that logs the first panic, and ignores later ones.
///
/// The default hook would write to the application's standard error. The hook does not affect a
/// Rust application that loads libsam.so.4, because the library has its own copy of the standard
/// library.
pub fn log_panics() {
    static IS_INSTALLED: AtomicBool = AtomicBool::new(false);

    // `set_hook` takes a lock, which a signal handler that calls the library must not wait for.
    let was_installed = IS_INSTALLED.swap(true, Ordering::Relaxed);
    if !was_installed {
        panic::set_hook(Box::new(log_first_panic));
    }
}

fn log_first_panic(info: &PanicHookInfo<'_>) {
    static HAS_LOGGED: AtomicBool = AtomicBool::new(false);

    // The same bug may strike again at every call, or even while this line is being written.
    let had_logged = HAS_LOGGED.swap(true, Ordering::Relaxed);
    if had_logged {
        return;
    }

    let location = match info.location() {
        Some(location) => format!(" at {location}"),
        None => String::new(),
    };
    let text = text_of_panic(info.payload());
    let line =
        format!("internal error{location}: {text} (a bug of this library, please report it)");

    let mut log = session::open_log();
    log.write_message(Priority::Error, LogId::Internal, &line);
    log.finish();
}
