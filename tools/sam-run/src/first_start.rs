//! What a program finds at its start and may leave changed for the next instance: the kernel keeps the flags and the offset
//! of an open file for all processes that have inherited it. Under sam-run, each start is as the first one was.

use std::env;
use std::fs;
use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::stat::fstat;
use nix::unistd::{Whence, lseek64};

/// The state in which sam-run was started.
#[derive(Debug)]
pub struct FirstStart {
    /// The flags of the descriptors that the program inherits, such as O_NONBLOCK.
    flags: Vec<(RawFd, i32)>,
    /// The offset of the standard input, if that is a file.
    input_offset: Option<i64>,
    /// The working directory by its name, which may be another one after an upgrade.
    folder: Option<PathBuf>,
}

impl FirstStart {
    /// Records the state of this process. The program inherits the descriptors below `end`.
    /// With `non_blocking`, it gets the sockets among them with O_NONBLOCK.
    pub fn record(end: RawFd, non_blocking: bool) -> FirstStart {
        let added = |fd| {
            if non_blocking && fd > libc::STDERR_FILENO {
                libc::O_NONBLOCK
            } else {
                0
            }
        };
        let flags = |fd| Some((fd, fcntl(borrow(fd), FcntlArg::F_GETFL).ok()? | added(fd)));
        let flags = (0..end).filter_map(flags).collect();
        FirstStart {
            flags,
            input_offset: input_offset(),
            folder: folder(),
        }
    }

    /// Restores the state, as far as the kernel allows it. To be called outside the supervisor, before each start.
    pub fn restore(&self) {
        for &(fd, flags) in &self.flags {
            let _ = fcntl(
                borrow(fd),
                FcntlArg::F_SETFL(OFlag::from_bits_retain(flags)),
            );
        }
        if let Some(offset) = self.input_offset {
            let _ = lseek64(io::stdin(), offset, Whence::SeekSet);
        }
        self.folder
            .iter()
            .for_each(|folder| drop(env::set_current_dir(folder)));
    }
}

fn borrow(fd: RawFd) -> BorrowedFd<'static> {
    // SAFETY: the standard descriptors and the sockets for the program stay open as long as this process.
    unsafe { BorrowedFd::borrow_raw(fd) }
}

/// Returns the offset of the standard input, if that is a file and no output of the program as well.
fn input_offset() -> Option<i64> {
    let input = fstat(io::stdin()).ok()?;
    let is_output = |fd| {
        fstat(borrow(fd))
            .is_ok_and(|file| (file.st_dev, file.st_ino) == (input.st_dev, input.st_ino))
    };
    let is_file =
        input.st_mode & libc::S_IFMT == libc::S_IFREG && ![1, 2].into_iter().any(is_output);
    is_file
        .then(|| lseek64(io::stdin(), 0, Whence::SeekCur).ok())
        .flatten()
}

/// Returns the working directory by the name in PWD, which may contain links, or else by its own.
fn folder() -> Option<PathBuf> {
    let id = |path: &PathBuf| {
        fs::metadata(path)
            .ok()
            .map(|folder| (folder.dev(), folder.ino()))
    };
    let named = env::var_os("PWD").map(PathBuf::from);
    let named = named.filter(|path| {
        path.is_absolute() && id(path).is_some_and(|named| Some(named) == id(&".".into()))
    });
    named.or_else(|| env::current_dir().ok())
}
