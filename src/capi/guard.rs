//! The wrappers around each C function: no panic gets from Rust to C, and every error becomes a `cs_error_t`.

use std::panic::{AssertUnwindSafe, catch_unwind};

use libsam::engine::error::{Errno, Error, Result};
use libsam::engine::ffi::Uncancelled;

use super::corotypes::cs_error_t;

/// Runs `body`, which does the work of one C function, and converts its result or a panic to a `cs_error_t`. If a
/// system call failed, errno says why. The calling thread cannot be cancelled meanwhile, because the C library would
/// unwind frames of Rust. `body` is `Copy`, so that this frame has nothing to drop if it is unwound.
#[inline(always)]
pub(super) fn guarded(body: impl FnOnce() -> Result<()> + Copy) -> cs_error_t {
    // The thread may still be cancelled, at any instruction, where its type of cancellation is asynchronous. Frames
    // that catch or drop something cannot be unwound from everywhere, so they are those of another function.
    #[inline(never)]
    fn caught(body: impl FnOnce() -> Result<()> + Copy) -> cs_error_t {
        guarded_store(body)
    }
    let uncancelled = Uncancelled::begin();
    let code = caught(body);
    uncancelled.end();
    code
}

/// Runs `body`, which does the work of `sam_hc_send`, and converts its result and any panic to a `cs_error_t`. Unlike
/// [`guarded`] it does not disable the cancellation of the calling thread. So `body` must call no function that is a
/// cancellation point (pthreads(7)).
#[inline(always)]
pub(super) fn guarded_store(body: impl FnOnce() -> Result<()> + Copy) -> cs_error_t {
    // The session's own state changes only in single steps, so a panic leaves none half done.
    match catch_unwind(AssertUnwindSafe(body)).unwrap_or(Err(Error::Internal)) {
        Ok(()) => cs_error_t::CS_OK,
        Err(error) => {
            if let Error::System(errno) = error {
                Errno::set_raw(errno);
            }
            error.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use libsam::engine::environment::variable;
    use libsam::engine::log::log_panics;
    use libsam::engine::policy::Policy;
    use libsam::engine::session;
    use libsam::engine::settings::Settings;

    #[test]
    fn a_panic_becomes_the_library_error() {
        assert_eq!(guarded(|| panic!("on purpose")), cs_error_t::CS_ERR_LIBRARY);
    }

    #[test]
    fn an_error_of_the_system_is_told_in_errno() {
        assert_eq!(
            guarded(|| Err(Error::System(libc::EMFILE))),
            cs_error_t::CS_ERR_LIBRARY
        );
        assert_eq!(
            std::io::Error::last_os_error().raw_os_error(),
            Some(libc::EMFILE)
        );
    }

    #[test]
    fn panic_is_logged_once_and_nothing_else_is_printed() {
        // The hook and the session are for a whole process, so the test runs itself once more.
        const IS_CHILD: &str = "TEST_PANICS";
        if std::env::var_os(IS_CHILD).is_some() {
            log_panics();
            let settings = Settings::read(variable).unwrap();
            session::initialize(0, Policy::from_bits(1).unwrap(), settings).unwrap();
            for number in 1..=2 {
                assert_eq!(
                    guarded(|| panic!("number {number}")),
                    cs_error_t::CS_ERR_LIBRARY
                );
            }
            return;
        }
        let name = "capi::guard::tests::panic_is_logged_once_and_nothing_else_is_printed";
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture", name])
            .env_clear()
            .env(IS_CHILD, "1")
            .env("SAM_LOG", "stderr")
            .output()
            .unwrap();
        assert!(child.status.success(), "{child:?}");
        let printed = String::from_utf8(child.stderr).unwrap();
        let lines: Vec<&str> = printed.lines().collect();
        let [line] = lines[..] else {
            panic!("{lines:#?}")
        };
        assert!(
            line.starts_with("sam[") && line.contains(": number 1 (a bug "),
            "{line}"
        );
        assert!(
            line.contains("]: internal error at src/capi/guard.rs:"),
            "{line}"
        );
    }
}
