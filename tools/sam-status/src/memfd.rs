//! Opens the memfds of other processes, and never any other kind of file.
//!
//! A hostile process can make any file look like a memfd in /proc. Opening a device can have side
//! effects, and opening a file on a FUSE or network file system can block forever.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use libsam::engine::procfs::values_of;
use rustix::fs::{CWD, MemfdFlags, OFlags, memfd_create};
use rustix::path::{Arg, DecInt};

use crate::process::{open, open_dir};

/// Recognises memfds by their mount: they all live on one internal mount that has no path.
#[derive(Debug)]
pub struct MemfdOpener {
    memfd_mount_id: u64,
    /// A memfd of our own, on that mount.
    _sample: OwnedFd,
    /// /proc/self/fd
    own_fds: OwnedFd,
    /// /proc/self/fdinfo
    own_fdinfo: OwnedFd,
}

impl MemfdOpener {
    /// Creates a memfd in order to learn the ID of the mount.
    ///
    /// # Errors
    ///
    /// Fails if the memfd cannot be created or /proc does not show its mount.
    pub fn new() -> io::Result<MemfdOpener> {
        let sample = memfd_create("sam-status-sample", MemfdFlags::CLOEXEC)?;
        let own_fds = open_dir(CWD, "/proc/self/fd")?;
        let own_fdinfo = open_dir(CWD, "/proc/self/fdinfo")?;
        let memfd_mount_id = mount_id(&own_fdinfo, &sample)
            .ok_or_else(|| io::Error::other("no mnt_id line in /proc/self/fdinfo"))?;

        Ok(MemfdOpener {
            memfd_mount_id,
            _sample: sample,
            own_fds,
            own_fdinfo,
        })
    }

    /// Opens the entry `fd` of a directory /proc/PID/fd for reading.
    ///
    /// Returns `None` if it is not a memfd. In that case its file system receives no request.
    pub fn open(&self, fd_dir: impl AsFd, fd: impl Arg) -> Option<File> {
        // O_PATH refers to a file without opening it (open(2)).
        let handle = open(fd_dir, fd, OFlags::PATH).ok()?;
        if mount_id(&self.own_fdinfo, &handle)? != self.memfd_mount_id {
            return None;
        }

        // Go through our own handle, because `fd` may refer to a different file by now.
        let flags = OFlags::NOCTTY | OFlags::NONBLOCK;
        let file = open(&self.own_fds, DecInt::from_fd(&handle), flags).ok()?;
        Some(File::from(file))
    }
}

/// Returns the ID of the mount that `file` is on.
///
/// Unlike fstat(2), reading fdinfo does not involve the file system, which might never answer.
fn mount_id(own_fdinfo: &OwnedFd, file: &OwnedFd) -> Option<u64> {
    let fdinfo = open(own_fdinfo, DecInt::from_fd(file), OFlags::empty()).ok()?;
    // mnt_id is on the third line, so the beginning of the file is enough.
    let mut buffer = [0; 256];
    let length = rustix::io::read(fdinfo, &mut buffer).ok()?;

    let text = String::from_utf8_lossy(&buffer[..length]);
    values_of(&text, "mnt_id").next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn memfd_is_opened_for_reading() {
        let opener = MemfdOpener::new().unwrap();
        let mut memfd = File::from(memfd_create(c"sam-test", MemfdFlags::CLOEXEC).unwrap());
        memfd.write_all(b"text").unwrap();

        let path = format!("/proc/self/fd/{}", memfd.as_raw_fd());
        let file = opener.open(CWD, path).unwrap();

        assert_eq!(io::read_to_string(file).unwrap(), "text");
    }

    #[test]
    fn file_that_is_not_a_memfd_is_not_opened() {
        let opener = MemfdOpener::new().unwrap();

        for path in [
            "/proc/self/exe",
            "/dev/null",
            "/proc/self/fdinfo/0",
            "/proc/self",
            "/no/such/file",
        ] {
            assert!(opener.open(CWD, path).is_none(), "{path}");
        }
    }
}
