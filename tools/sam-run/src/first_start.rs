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
    /// The working directory by its name, which may lead elsewhere after an upgrade.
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
        let mut flags = Vec::new();
        for (slots, added) in [(standard, OFlag::empty()), (sockets, socket_flags)] {
            for &slot in slots {
                if let Ok(bits) = fcntl(slot, FcntlArg::F_GETFL) {
                    flags.push((slot, OFlag::from_bits_retain(bits) | added));
                }
            }
        }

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

/// Returns the standard descriptors. Those that are closed are filled, so that no other descriptor
/// of sam-run gets their number. The program finds them closed, because they are close-on-exec.
pub fn occupy_standard_descriptors() -> nix::Result<Vec<Slot>> {
    let occupy = |number| match Slot::inherited(number) {
        Some(slot) => Ok(slot),
        None => Slot::reserve(number, open_dev_null()?),
    };
    (0..=libc::STDERR_FILENO).map(occupy).collect()
}

/// Returns the offset of standard input, if that is a regular file that is not also an output.
fn input_offset() -> Option<i64> {
    let input = fstat(io::stdin()).ok()?;
    let is_input = |file: &FileStat| (file.st_dev, file.st_ino) == (input.st_dev, input.st_ino);
    let is_output = [fstat(io::stdout()), fstat(io::stderr())]
        .iter()
        .flatten()
        .any(is_input);
    if input.st_mode & libc::S_IFMT != libc::S_IFREG || is_output {
        return None;
    }
    lseek64(io::stdin(), 0, Whence::SeekCur).ok()
}

/// Returns the name of the working directory: PWD, which may contain links, if that is up to date.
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
