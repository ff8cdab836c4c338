//! The twelve functions of `<corosync/sam.h>`, in header order.
//!
//! Each function checks the arguments, calls the session and converts the result to a `cs_error_t`.
//! cbindgen prints the comments of this file into the header, so they are written for C
//! programmers.
#![allow(non_camel_case_types)]

pub mod corotypes;
pub(crate) mod guard;
mod log;

use core::ffi::{c_int, c_uint, c_void};

use self::corotypes::cs_error_t;
use self::guard::{guarded, guarded_cancellable};
use libsam::engine::error::Error;
use libsam::engine::ffi::{HealthCheck, InBuf, OutBuf};
use libsam::engine::log::{Log, log_panics};
use libsam::engine::policy::Policy;
use libsam::engine::session;

/// The recovery policy: what the supervisor does when an instance terminates while health checking
/// is active, and how it uses corosync.
///
/// A policy is QUIT or RESTART, alone or combined (|) with the QUORUM flag, the CMAP flag or both.
/// Any other value is invalid.
#[cfg(cbindgen)]
#[repr(C)]
pub enum sam_recovery_policy_t {
    /// The supervisor terminates with the same exit status or signal as the instance.
    SAM_RECOVERY_POLICY_QUIT = 1,
    /// The supervisor forks the next instance, which returns from the same sam_register() call.
    SAM_RECOVERY_POLICY_RESTART = 2,
    /// Flag: sam_start() waits for quorum, and an instance that loses quorum is killed. Not a
    /// policy by itself.
    SAM_RECOVERY_POLICY_QUORUM = 0x08,
    /// QUIT | QUORUM.
    SAM_RECOVERY_POLICY_QUORUM_QUIT = 0x09,
    /// RESTART | QUORUM.
    SAM_RECOVERY_POLICY_QUORUM_RESTART = 0x0a,
    /// Flag: the supervisor publishes the state of the instance in corosync's cmap. Not a policy by
    /// itself.
    SAM_RECOVERY_POLICY_CMAP = 0x10,
    /// The former name of SAM_RECOVERY_POLICY_CMAP.
    SAM_RECOVERY_POLICY_CONFDB = 0x10,
}
/// A recovery policy as C passes it: any number, because C does not check the values of an enum.
///
/// cbindgen:ignore
#[cfg(not(cbindgen))]
pub type sam_recovery_policy_t = c_uint;

/// A health check function supplied by the program. Returns 0 if the program is healthy. If it
/// returns any other value, the instance receives the warning signal immediately. During the time
/// to shut down (SAM_SHUTDOWN_TIME), such a failure only stops the heartbeats.
///
/// A thread created by the library calls the function once per interval while health checking is
/// active. The function runs on a stack of the default size for threads, with the signal mask of
/// the thread that registered the function. It may call any function in this library. A call that
/// takes longer than three quarters of the interval counts as a hang.
pub type sam_hc_callback_t = Option<unsafe extern "C-unwind" fn() -> c_int>;

/// Opens the session of this process, and sets the heartbeat interval and the recovery policy. Must
/// be called before any other function in this library.
///
/// time_interval: the maximum time between two heartbeats while health checking is active, in
/// milliseconds, 1 to INT_MAX. With 0 or a negative value, there is no limit: the supervisor then
/// warns and kills an instance only when quorum is lost. Make the interval at least four times the
/// longest pause of a healthy program, and send four heartbeats per interval; see sam_initialize(3).
///
/// recovery_policy: a valid policy; see sam_recovery_policy_t.
///
/// Returns:
/// - CS_OK: the session is open.
/// - CS_ERR_BAD_HANDLE: this process, or one from which it was forked, has already called
///   sam_initialize() successfully. A second session cannot be opened, even after sam_finalize().
/// - CS_ERR_INVALID_PARAM: recovery_policy is not a valid policy, or one of this library's
///   environment variables (SAM_...) has an invalid value. A log line names the variable.
/// - CS_ERR_NO_MEMORY: there is not enough memory.
/// - CS_ERR_LIBRARY: a system resource could not be allocated, and errno indicates the cause. With
///   QUORUM, it can also mean that corosync is not running; this is logged, and errno is then
///   meaningless.
/// - CS_ERR_NOT_SUPPORTED: the policy includes QUORUM, and the program has called unshare(2) for a
///   PID namespace and has not forked since. This is logged.
/// - CS_ERR_NOT_SUPPORTED: the policy includes QUORUM, and corosync's client library is not
///   installed. A log line names the missing file.
/// - CS_ERR_TRY_AGAIN: the policy includes QUORUM, and corosync is too busy to respond.
/// - CS_ERR_TIMEOUT: the policy includes QUORUM, and corosync did not respond within five seconds.
/// - CS_ERR_ACCESS: the policy includes QUORUM, and corosync rejects this user.
/// - Any other code: the policy includes QUORUM, and corosync's client library returned that code.
///   A log line names it.
///
/// On error, the call has no effect. Except after CS_ERR_BAD_HANDLE, it can be retried once the
/// cause is resolved, or with different arguments.
///
/// May be called from any thread, but not from a signal handler.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_initialize(
    time_interval: c_int,
    recovery_policy: sam_recovery_policy_t,
) -> cs_error_t {
    log_panics();
    guarded(|| {
        let policy = Policy::from_bits(recovery_policy)?;
        if session::current().is_some() {
            return Err(Error::WrongState);
        }

        let mut settings = log::read_settings()?;
        settings.is_python = cfg!(feature = "python");

        if let Err(error) = session::initialize(time_interval, policy, settings) {
            log::explain(Log::of_program(settings.log), "sam_initialize", error);
            return Err(error);
        }
        Ok(())
    })
}

/// Closes the session. From then on, the instance is neither killed nor restarted.
///
/// The program keeps running. When the instance terminates, the supervisor terminates with the same
/// exit status or signal. With CMAP, the call waits at most one second for cmap to show the state
/// "stopped".
///
/// Returns:
/// - CS_OK: the session is closed. The call succeeds even if the supervisor has died.
/// - CS_ERR_BAD_HANDLE: there is no session, or it has already been closed. The call has no effect.
///
/// May be called from any thread and from any signal handler.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_finalize() -> cs_error_t {
    guarded(|| session::get()?.finalize())
}

/// Starts health checking, which stays active until sam_stop() or sam_finalize(). Counts as the
/// first heartbeat.
///
/// With QUORUM, the call blocks until the cluster partition is quorate, without a time limit. With
/// CMAP, it waits at most one second for cmap to show the new state.
///
/// Returns:
/// - CS_OK: health checking is active.
/// - CS_ERR_BAD_HANDLE: the process is not registered, the session is closed, or health checking is
///   already active. The call has no effect.
/// - CS_ERR_LIBRARY: the supervisor has died, or was asked to stop the program while there was no
///   quorum. The program should exit.
///
/// May be called from any thread and from any signal handler.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_start() -> cs_error_t {
    guarded(|| session::get()?.start())
}

/// Stops health checking. After the warning signal, this cancels the kill.
///
/// Until the next sam_start(), the instance need not send heartbeats. If the instance terminates,
/// so does the supervisor, regardless of the policy. With CMAP, the call waits at most one second
/// for cmap to show the state "stopped".
///
/// Returns:
/// - CS_OK: health checking is stopped.
/// - CS_ERR_BAD_HANDLE: health checking is not active. The call has no effect.
/// - CS_ERR_LIBRARY: the supervisor has died. The program is no longer supervised and should exit.
///
/// May be called from any thread and from any signal handler.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_stop() -> cs_error_t {
    guarded(|| session::get()?.stop())
}

/// Sets the warning signal, which an instance receives one interval before the supervisor kills it.
///
/// warn_signal: a signal number, 0 to SIGRTMAX. The default is SIGTERM. 0 means no warning: the
/// instance is killed when it would have been killed after a warning. SIGKILL means no warning and
/// no further wait: the instance is killed when the warning would have been sent.
///
/// A program that shuts down on SIGTERM must choose another signal, such as SIGUSR1, or a single
/// stall stops it for good. See sam_warn_signal_set(3).
///
/// Returns:
/// - CS_OK: the signal is set, for this instance and for later ones.
/// - CS_ERR_BAD_HANDLE: there is no session, or it is closed. The call has no effect.
/// - CS_ERR_INVALID_PARAM: warn_signal is out of range. The previous signal remains in effect.
/// - CS_ERR_LIBRARY: the supervisor has died. The program is no longer supervised and should exit.
///
/// May be called from any thread and from any signal handler.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_warn_signal_set(warn_signal: c_int) -> cs_error_t {
    guarded(|| session::get()?.set_warn_signal(warn_signal))
}

/// Forks: the calling process becomes the supervisor, and the call returns in its child, the
/// instance.
///
/// The call never returns in the supervisor. After each restart, it returns in the next instance.
/// Every instance begins as a copy of the process at this call; sam_register(3) lists what to set
/// up before and after it.
///
/// instance_id: where the instance id is stored, or NULL. The id is 1 for the first instance and is
/// incremented at each restart; after INT_MAX it wraps around to 0.
///
/// Returns:
/// - CS_OK: the caller is an instance.
/// - CS_ERR_BAD_HANDLE: there is no session, the process is already registered, or the session is
///   closed. With CMAP, it can also mean that corosync cannot be reached; this is logged.
/// - CS_ERR_LIBRARY: a system resource, such as a process or memory, could not be allocated; errno
///   indicates the cause.
/// - CS_ERR_NOT_SUPPORTED: the program has called unshare(2) for a time namespace, or with QUORUM
///   or CMAP for a PID namespace, and has not forked since. This is logged.
/// - CS_ERR_NOT_SUPPORTED: with CMAP, corosync's client library is not installed. A log line names
///   the missing file.
///
/// An error is returned in the calling process. There is no instance and no supervisor, and
/// *instance_id is unchanged. The call can be retried once the cause is resolved.
///
/// May be called from any thread, but not from a signal handler.
///
/// # Safety
/// instance_id is NULL or points to an unsigned int.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn sam_register(instance_id: *mut c_uint) -> cs_error_t {
    // SAFETY: the requirements are the same.
    unsafe { register(instance_id) }
}

/// The body of `sam_register`, for calls within the library. The dynamic linker could bind the
/// exported name to corosync's libsam, if the process has loaded that too.
///
/// # Safety
/// As for `sam_register`.
#[inline]
pub(crate) unsafe fn register(instance_id: *mut c_uint) -> cs_error_t {
    guarded(|| {
        let session = session::get()?;

        // SAFETY: the caller accepts that the instance has only the calling thread, as after
        // fork(2).
        let id = match unsafe { session::register_unchecked(session) } {
            Ok(id) => id,
            Err(error) => {
                log::explain(session::open_log(), "sam_register", error);
                return Err(error);
            }
        };
        // SAFETY: the caller promises NULL or room for one unsigned int.
        if let Some(instance_id) = unsafe { instance_id.as_mut() } {
            *instance_id = id;
        }
        Ok(())
    })
}

/// Sends a heartbeat: stores the current time in memory that the supervisor reads.
///
/// The call never blocks. It makes no system call if the C library can read the clock without one.
///
/// Returns:
/// - CS_OK: the heartbeat is sent.
/// - CS_ERR_BAD_HANDLE: health checking is not active. No heartbeat is sent.
/// - CS_ERR_LIBRARY: the supervisor has died. The program is no longer supervised and should exit.
///
/// May be called from any thread and from any signal handler.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_hc_send() -> cs_error_t {
    send_heartbeat()
}

/// The body of `sam_hc_send`, for the same reason as [`register`].
#[inline(always)]
pub(crate) fn send_heartbeat() -> cs_error_t {
    if session::is_forked() {
        guarded(|| session::get()?.heartbeat_of_forked())
    } else {
        guarded_cancellable(|| session::get()?.heartbeat())
    }
}

/// Registers a health check function; a thread created by the library then sends the heartbeats and
/// calls the function.
///
/// cb: the function, which replaces any previous one. NULL removes the function, and the program
/// must then send heartbeats with sam_hc_send() again. With a negative interval the function is
/// accepted but never called.
///
/// Returns:
/// - CS_OK: the function is registered in this instance. The next instance must register its own.
/// - CS_ERR_BAD_HANDLE: the process is not registered, health checking is active, or the session is
///   closed.
/// - CS_ERR_INVALID_PARAM: the interval is 0, or cb is NULL and this instance has never registered
///   a function.
/// - CS_ERR_LIBRARY: the thread could not be created, and errno indicates the cause; or the
///   supervisor has died.
///
/// On error, the previous function, if any, stays registered.
///
/// May be called from any thread, but not from a signal handler: the first call in an instance
/// creates the thread.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_hc_callback_register(cb: sam_hc_callback_t) -> cs_error_t {
    guarded(|| {
        // SAFETY: the caller hands over a function that can be called from any thread.
        let check = cb.map(|check| unsafe { HealthCheck::new(check) });
        session::get()?.register_callback(check)
    })
}

/// Stores the size of the stored data in *size, in bytes; 0 if no data is stored.
///
/// size: where the size is stored, not NULL.
///
/// Returns:
/// - CS_OK: *size is set. The call succeeds even if the supervisor has died.
/// - CS_ERR_INVALID_PARAM: size is NULL. This is checked before anything else.
/// - CS_ERR_BAD_HANDLE: there is no session, or it is closed.
/// - CS_ERR_NO_MEMORY: the stored data does not fit in the address space of the process.
/// - CS_ERR_LIBRARY: the program closed or replaced the file descriptor that the library uses to
///   read the data.
///
/// On error, *size is unchanged.
///
/// May be called from any thread and from any signal handler.
///
/// # Safety
/// size is NULL or points to a size_t.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn sam_data_getsize(size: *mut usize) -> cs_error_t {
    guarded(|| {
        // SAFETY: the caller promises NULL or room for one size_t.
        let size = unsafe { size.as_mut() }.ok_or(Error::InvalidArgument)?;
        *size = session::get()?.data()?.size()?;
        Ok(())
    })
}

/// Copies the stored data to the caller's buffer; copies nothing if no data is stored.
///
/// data: the buffer, not NULL. Bytes beyond the size of the stored data are left unchanged.
///
/// size: the size of the buffer in bytes, at least the size reported by sam_data_getsize().
///
/// Returns:
/// - CS_OK: the data is copied, or no data is stored. The call succeeds even if the supervisor has
///   died.
/// - CS_ERR_INVALID_PARAM: data is NULL, which is checked before anything else, or size is too
///   small, or another process stored shorter data during the call.
/// - CS_ERR_BAD_HANDLE: there is no session, or it is closed.
/// - CS_ERR_NO_MEMORY: the stored data does not fit in the address space of the process.
/// - CS_ERR_LIBRARY: the program closed or replaced the file descriptor that the library uses to
///   read the data.
///
/// The call never succeeds with parts of two stores. On error, the buffer is unchanged unless another
/// process stored data during the call.
///
/// May be called from any thread and from any signal handler.
///
/// # Safety
/// data is NULL or points to size writable bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn sam_data_restore(data: *mut c_void, size: usize) -> cs_error_t {
    guarded(|| {
        if data.is_null() {
            return Err(Error::InvalidArgument);
        }
        // SAFETY: the caller promises size writable bytes.
        let buffer = unsafe { OutBuf::new(data.cast(), size) };
        session::get()?.data()?.restore(buffer).map(drop)
    })
}

/// Stores a copy of the data for this instance and for later ones, replacing any previous data.
///
/// If the instance is killed during the call, the next instance sees the previous data unchanged.
/// Only one process may store at a time.
///
/// data: the data, or NULL to remove the stored data.
///
/// size: the size of the data in bytes, 0 to SSIZE_MAX - 1; ignored if data is NULL. 0 removes the
/// stored data.
///
/// Returns:
/// - CS_OK: the data is stored, or removed.
/// - CS_ERR_BAD_HANDLE: there is no session, or it is closed.
/// - CS_ERR_TOO_BIG: size is SSIZE_MAX or more.
/// - CS_ERR_NO_MEMORY: there is not enough memory for size bytes in addition to the previous data,
///   or size, with a margin of an eighth and rounded up to a multiple of 4 KiB, exceeds
///   RLIMIT_FSIZE.
/// - CS_ERR_LIBRARY: the supervisor has died, or the program closed or replaced the file descriptor
///   that the library uses to allocate memory.
///
/// On error, the previous data is unchanged.
///
/// May be called from any thread and from any signal handler.
///
/// # Safety
/// data is NULL or points to size readable bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn sam_data_store(data: *const c_void, size: usize) -> cs_error_t {
    guarded(|| {
        let size = if data.is_null() { 0 } else { size };
        // SAFETY: the caller promises size readable bytes.
        session::get()?.store(unsafe { InBuf::new(data.cast(), size) })
    })
}

/// Gives up: kills the instance with SIGKILL without a warning, and marks the process as failed in
/// cmap.
///
/// The instance is not restarted, regardless of the policy, and the supervisor is also terminated
/// by SIGKILL. If the policy includes QUIT, corosync's watchdog service acts on the state "failed"
/// and may reset the node, even just after a restart of corosync; otherwise it only logs the
/// failure. The call does not return when it succeeds.
///
/// In a forked process, the call kills both that process and the instance, with the exceptions that
/// sam_mark_failed(3) lists.
///
/// Returns:
/// - CS_ERR_BAD_HANDLE: the process is not registered, or the session is closed. The call has no
///   effect.
/// - CS_ERR_INVALID_PARAM: the policy does not include CMAP. The call has no effect.
/// - CS_ERR_LIBRARY: the supervisor has died, or the caller was forked by an instance that has
///   ended. The call has no effect.
///
/// May be called from any thread and from any signal handler.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_mark_failed() -> cs_error_t {
    guarded(|| session::get()?.mark_failed())
}
