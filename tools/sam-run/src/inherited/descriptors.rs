//! The state that an instance may leave changed for the next one.
//!
//! The flags and the offset of an open file are shared by all processes that have inherited it.
//! sam-run restores them, so that every start is like the first.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use libsam::engine::fd::open_dev_null;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::stat::{FileStat, fstat};
use nix::unistd::{Whence, lseek64};

use crate::sys::slot::Slot;

/// The state in which sam-run was started.
#[derive(Debug)]
pub struct FirstStart {
    /// The flags of the descriptors that the program inherits, such as O_NONBLOCK.
    flags: Vec<(Slot, OFlag)>,
    /// The offset of standard input, if that is a regular file.
    input_offset: Option<i64>,
    /// The path of the working directory, which may name a new directory after an upgrade.
    working_dir: Option<PathBuf>,
}

impl FirstStart {
    /// Records the state of this process. With `non_blocking`, the program gets `sockets` with
    /// O_NONBLOCK.
    pub fn record(standard: &[Slot], sockets: &[Slot], non_blocking: bool) -> FirstStart {
        let socket_flags = if non_blocking {
            OFlag::O_NONBLOCK
        } else {
            OFlag::empty()
        };
        let mut flags = current_flags(standard, OFlag::empty());
        flags.extend(current_flags(sockets, socket_flags));

        FirstStart {
            flags,
            input_offset: input_offset(),
            working_dir: working_dir(),
        }
    }

    /// Restores the state as far as the kernel allows.
    pub fn restore(&self) {
        for &(slot, flags) in &self.flags {
            let _ = fcntl(slot, FcntlArg::F_SETFL(flags));
        }
        if let Some(offset) = self.input_offset {
            let _ = lseek64(io::stdin(), offset, Whence::SeekSet);
        }
        if let Some(directory) = &self.working_dir {
            let _ = env::set_current_dir(directory);
        }
    }
}

/// Returns the file status flags of each slot, combined with `added`.
fn current_flags(slots: &[Slot], added: OFlag) -> Vec<(Slot, OFlag)> {
    let mut flags = Vec::new();
    for &slot in slots {
        if let Ok(bits) = fcntl(slot, FcntlArg::F_GETFL) {
            flags.push((slot, OFlag::from_bits_retain(bits) | added));
        }
    }
    flags
}

/// Returns the standard descriptors. A closed one is opened on /dev/null, so that no other
/// descriptor of sam-run gets its number. It is close-on-exec, so the program finds it closed.
pub fn occupy_standard_descriptors() -> nix::Result<Vec<Slot>> {
    let mut slots = Vec::new();
    for number in libc::STDIN_FILENO..=libc::STDERR_FILENO {
        let slot = match Slot::inherited(number) {
            Some(slot) => slot,
            None => Slot::reserve(number, open_dev_null()?)?,
        };
        slots.push(slot);
    }
    Ok(slots)
}

/// Returns the offset of standard input, if that is a regular file that is not also an output.
fn input_offset() -> Option<i64> {
    let input = fstat(io::stdin()).ok()?;
    let outputs = [fstat(io::stdout()), fstat(io::stderr())];

    let is_regular_file = input.st_mode & libc::S_IFMT == libc::S_IFREG;
    let is_output = outputs
        .iter()
        .flatten()
        .any(|output| is_same_file(output, &input));
    if !is_regular_file || is_output {
        return None;
    }
    lseek64(io::stdin(), 0, Whence::SeekCur).ok()
}

fn is_same_file(a: &FileStat, b: &FileStat) -> bool {
    a.st_dev == b.st_dev && a.st_ino == b.st_ino
}

/// Returns the path of the working directory. Prefers PWD if that is up to date, because it
/// preserves symbolic links.
fn working_dir() -> Option<PathBuf> {
    match env::var_os("PWD").map(PathBuf::from) {
        Some(pwd) if pwd.is_absolute() && is_working_dir(&pwd) => Some(pwd),
        _ => env::current_dir().ok(),
    }
}

fn is_working_dir(path: &Path) -> bool {
    match (fs::metadata(path), fs::metadata(".")) {
        (Ok(named), Ok(current)) => (named.dev(), named.ino()) == (current.dev(), current.ino()),
        _ => false,
    }
}
