//! The socket files that sam-run removes at its end.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use nix::unistd::{Pid, getpid};

use crate::notify;

/// A file by its path, and by its device and inode, which another file at this path does not have.
#[derive(Debug)]
pub struct OwnFile {
    path: PathBuf,
    id: (u64, u64),
}

/// The files to remove, and the supervisor.
static FILES: OnceLock<(Pid, Vec<OwnFile>)> = OnceLock::new();

impl OwnFile {
    /// Describes the file at `path`, which this process has just made.
    pub fn new(path: &Path) -> io::Result<OwnFile> {
        Ok(OwnFile { path: path.to_owned(), id: identity(path)? })
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

/// Has the calling process, which becomes the supervisor, remove these files at its end.
pub fn remove_at_end(files: Vec<OwnFile>) {
    if FILES.set((getpid(), files)).is_ok() {
        // SAFETY: the handler is a function of this program, and it does not unwind.
        unsafe { libc::atexit(at_exit) };
    }
}

extern "C" fn at_exit() {
    if FILES.get().is_some_and(|(supervisor, _)| *supervisor == getpid()) {
        remove();
        notify::bases().for_each(|base| notify::remove_abandoned(&base));
    }
}

/// Removes the files, unless others have taken their place.
pub fn remove() {
    for file in FILES.get().into_iter().flat_map(|(_, files)| files) {
        if identity(&file.path).is_ok_and(|id| id == file.id) {
            let _ = fs::remove_file(&file.path);
        }
    }
}
