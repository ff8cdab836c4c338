//! The check that makes the fork in `register` sound.
//!
//! fork(2) copies only the calling thread, and glibc reuses the stacks of the others. An instance
//! that had borrowed from another thread's stack would see that memory change.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use super::{Error, Result};
use crate::sys::application;

/// How long to wait for other threads to disappear. The kernel still counts a thread for a moment
/// after `join` or `thread::scope` has returned.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The names of the other threads at the last refusal.
///
/// [`Error::Threads`] has no field for them, and the threads have often exited by the time that
/// the error is printed.
static REFUSED_NAMES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Succeeds only if the calling thread is known to be the only one of its process.
pub(super) fn require_single_thread() -> Result<()> {
    let deadline = Instant::now() + EXIT_TIMEOUT;
    loop {
        let count = application::thread_count().map_err(|errno| Error::System {
            action: "verify that the process has only one thread (is /proc mounted?)",
            source: errno.into(),
        })?;
        if count == 1 {
            return Ok(());
        }

        if Instant::now() > deadline {
            *refused_names() = application::other_thread_names();
            return Err(Error::Threads(count));
        }
        thread::sleep(Duration::from_millis(1));
    }
}

/// Writes the message of [`Error::Threads`].
pub(super) fn explain_refusal(count: usize, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str(&refusal(count, refused_names().clone()))
}

fn refused_names() -> MutexGuard<'static, Vec<String>> {
    REFUSED_NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the message for a process with `count` threads. `names` are those of the other threads,
/// and are missing without /proc, where `count` is only a lower bound.
fn refusal(count: usize, mut names: Vec<String>) -> String {
    names.sort();
    names.dedup();

    let others = if names.is_empty() {
        "or more".to_owned()
    } else {
        format!("(other threads: {})", names.join(", "))
    };

    // jemalloc starts its threads before main, so registering earlier would not help.
    let advice = if names.iter().any(|name| name.starts_with("jemalloc")) {
        "turn off jemalloc's background_thread option until register has returned, and start \
         your own threads after that call"
    } else {
        "register first in main, then start threads and build the async runtime (without \
         #[tokio::main]; a #[test] runs in a thread, too)"
    };

    format!(
        "cannot register a process with {count} threads {others}, because a fork copies only \
         one: {advice}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_lists_each_name_once() {
        let names = ["pool", "logger", "pool"].map(String::from);

        // The fourth thread is the one that tries to register.
        let text = refusal(4, names.into());

        assert!(text.contains("4 threads (other threads: logger, pool)"));
        assert!(text.contains("register first in main"));
    }

    #[test]
    fn refusal_for_jemalloc_names_its_option() {
        let text = refusal(2, vec!["jemalloc_bg_thd".into()]);

        assert!(text.contains("background_thread"));
        assert!(!text.contains("register first in main"));
    }
}
