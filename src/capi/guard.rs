//! The wrappers around the body of each C function, which keep panics from reaching C and convert
//! errors to `cs_error_t`.

use std::panic::{AssertUnwindSafe, catch_unwind};

use libsam::engine::error::{Errno, Error, Result};
use libsam::engine::ffi::CancellationDisabled;

use super::corotypes::cs_error_t;

/// Runs the body of a C function, and converts its result or its panic to a `cs_error_t`. If a
/// system call has failed, sets errno.
///
/// Cancellation of the calling thread is disabled meanwhile, because the C library would unwind
/// through Rust frames. `body` is `Copy` so that this frame has nothing to drop if it is unwound.
#[inline(always)]
pub(crate) fn guarded(body: impl FnOnce() -> Result<()> + Copy) -> cs_error_t {
    // With asynchronous cancellation, the thread may be cancelled at any instruction before `begin`
    // and after `end`. A frame that catches or drops something cannot be unwound from every
    // instruction, so that work is kept in a separate frame.
    #[inline(never)]
    fn in_own_frame(body: impl FnOnce() -> Result<()> + Copy) -> cs_error_t {
        guarded_cancellable(body)
    }

    let disabled = CancellationDisabled::begin();
    let code = in_own_frame(body);
    disabled.end();
    code
}

/// Like [`guarded`], but does not disable cancellation, so `body` must not reach a cancellation
/// point (see pthreads(7)). This is the fast path of `sam_hc_send`.
#[inline(always)]
pub(super) fn guarded_cancellable(body: impl FnOnce() -> Result<()> + Copy) -> cs_error_t {
    // The session's state changes only in single steps, so a panic cannot leave a change half done.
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
    fn panic_becomes_cs_err_library() {
        assert_eq!(guarded(|| panic!("on purpose")), cs_error_t::CS_ERR_LIBRARY);
    }

    #[test]
    fn system_error_sets_errno() {
        let code = guarded(|| Err(Error::System(libc::EMFILE)));

        assert_eq!(code, cs_error_t::CS_ERR_LIBRARY);
        assert_eq!(Errno::last(), Errno::EMFILE);
    }

    /// Opens a session with the panic hook, and lets two calls panic.
    fn panic_twice() {
        log_panics();
        let settings = Settings::read(variable).unwrap();
        session::initialize(0, Policy::from_bits(1).unwrap(), settings).unwrap();

        for number in 1..=2 {
            let code = guarded(|| panic!("number {number}"));
            assert_eq!(code, cs_error_t::CS_ERR_LIBRARY);
        }
    }

    #[test]
    fn panic_is_logged_once_and_nothing_else_is_printed() {
        // The hook and the session affect the whole process, so the test runs itself as a child.
        const IS_CHILD: &str = "TEST_PANICS";
        if std::env::var_os(IS_CHILD).is_some() {
            return panic_twice();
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

        let log = String::from_utf8(child.stderr).unwrap();
        assert_eq!(log.lines().count(), 1, "{log}");
        assert!(log.starts_with("sam["), "{log}");
        assert!(
            log.contains("]: internal error at src/capi/guard.rs:"),
            "{log}"
        );
        assert!(log.contains(": number 1 (a bug "), "{log}");
    }
}
