//! Panics of this library in the log, for programs whose panics are all its own: libsam.so.4 and sam-run.

use std::panic;
use std::sync::atomic::{AtomicBool, Ordering};

use super::session;
use crate::log::{LogId, Priority, text_of_panic};

/// Sets a panic hook that logs the first panic, and no later ones. std's own hook would write to the standard error of the
/// application. The hook belongs to one copy of std: panics of an application in Rust do not reach that of libsam.so.4.
pub fn log_panics() {
    static IS_SET: AtomicBool = AtomicBool::new(false);
    static LOGGED: AtomicBool = AtomicBool::new(false);
    // Setting a hook takes a lock of std, which a signal handler that calls the library must not wait for.
    if IS_SET.swap(true, Ordering::Relaxed) {
        return;
    }
    panic::set_hook(Box::new(|info| {
        // Once: a fault may occur again at every call, or while its message is written.
        if LOGGED.swap(true, Ordering::Relaxed) {
            return;
        }
        let place = info
            .location()
            .map(|place| format!(" at {place}"))
            .unwrap_or_default();
        let text = text_of_panic(info.payload());
        let line =
            format!("internal error{place}: {text} (a bug of this library, please report it)");
        let mut log = session::open_log();
        log.say(Priority::Error, LogId::Internal, &line);
        log.finish();
    }));
}
