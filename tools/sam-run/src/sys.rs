//! Safe wrappers around the system calls that neither the standard library nor nix makes safe.
//!
//! Apart from the entry point, all `unsafe` code of sam-run is in this module. Much of it is sound
//! only because **no process of sam-run ever starts a thread**.

pub mod datagram;
pub mod process;
pub mod procfs;
pub mod slot;

use std::ffi::{CString, OsStr};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use libsam::engine::session::{self, Session};
use libsam::engine::settings::Rules;
use nix::errno::Errno;
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::ForkResult;

pub fn fork() -> nix::Result<ForkResult> {
    // SAFETY: this process has one thread, so the child may call any function.
    unsafe { nix::unistd::fork() }
}

/// Makes this process the supervisor, which calls `cleanup` before it exits. Returns the session
/// and the instance id in each instance.
pub fn register(rules: Rules, cleanup: &dyn Fn()) -> libsam::Result<(&'static Session, u32)> {
    // SAFETY: this process has one thread.
    unsafe { session::register_wrapper(rules, cleanup) }
}

/// Makes `command` call `prepare` in the new process, just before it executes the program.
///
/// `prepare` must use [`set_variable`] rather than [`std::env`], whose lock `spawn` holds.
pub fn before_exec(
    command: &mut Command,
    prepare: impl FnMut() -> io::Result<()> + Send + Sync + 'static,
) {
    // SAFETY: this process has one thread, so the child may call any function.
    unsafe { command.pre_exec(prepare) };
}

/// Sets an environment variable.
pub fn set_variable(name: &str, value: impl AsRef<OsStr>) -> io::Result<()> {
    let name = CString::new(name)?;
    let value = CString::new(value.as_ref().as_bytes())?;
    // SAFETY: both are C strings, and no other thread can be reading the environment.
    Errno::result(unsafe { libc::setenv(name.as_ptr(), value.as_ptr(), 1) })?;
    Ok(())
}

pub fn remove_variable(name: &str) {
    // SAFETY: no other thread can be reading the environment.
    unsafe { std::env::remove_var(name) };
}

/// Ignores a signal, or restores its default action.
pub fn set_ignored(which: Signal, is_ignored: bool) -> nix::Result<()> {
    let disposition = if is_ignored {
        SigHandler::SigIgn
    } else {
        SigHandler::SigDfl
    };
    // SAFETY: neither disposition runs code.
    unsafe { signal(which, disposition) }?;
    Ok(())
}

/// Returns 128 random bits.
pub fn random() -> io::Result<u128> {
    let mut bytes = [0; 16];
    // SAFETY: the kernel writes at most the given length to the buffer.
    Errno::result(unsafe { libc::getrandom(bytes.as_mut_ptr().cast(), bytes.len(), 0) })?;
    Ok(u128::from_ne_bytes(bytes))
}
