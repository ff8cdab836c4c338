//! The file of a Unix socket: its mode, and when it may be removed.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, OFlag, open};
use nix::sys::socket::{self, UnixAddr};
use nix::sys::stat::{FchmodatFlags, Mode, fchmodat, umask};

/// A socket file that sam-run has created.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    /// An O_PATH descriptor of the file. While it is open, no later file at the same path can have
    /// the same inode number.
    handle: File,
}

impl SocketFile {
    /// Binds `socket` to a new file at `path`, which gets the permissions `mode`.
    pub fn bind(socket: &OwnedFd, path: &Path, mode: u32) -> io::Result<SocketFile> {
        let address = UnixAddr::new(path)?;
        let mode = Mode::from_bits_truncate(mode);

        // With the umask, the file has its mode from the start, and no chmod(2) can hit a file
        // that somebody has put in its place.
        let previous_umask = umask(!mode);
        let bound = socket::bind(socket.as_raw_fd(), &address);
        umask(previous_umask);
        bound?;

        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let file = match open(path, flags, Mode::empty()) {
            Ok(handle) => SocketFile::from_handle(path, handle),
            Err(errno) => {
                let _ = fs::remove_file(path);
                return Err(errno.into());
            }
        };
        let metadata = file.handle.metadata()?;

        // A default ACL on the directory can take permissions away (acl(5)).
        if metadata.file_type().is_socket() && metadata.mode() & 0o777 != mode.bits() {
            if let Err(errno) = fchmodat(AT_FDCWD, path, mode, FchmodatFlags::NoFollowSymlink) {
                file.remove();
                return Err(errno.into());
            }
        }
        Ok(file)
    }

    /// Returns the file that was created at `path`, given its [`handle`](Self::handle).
    pub fn from_handle(path: &Path, handle: OwnedFd) -> SocketFile {
        SocketFile {
            path: path.to_owned(),
            handle: handle.into(),
        }
    }

    pub fn handle(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Moves the file to `path`.
    pub fn rename(&mut self, path: &Path) -> io::Result<()> {
        fs::rename(&self.path, path)?;
        self.path = path.to_owned();
        Ok(())
    }

    /// Returns `true` if this file is still at its path.
    pub fn exists(&self) -> bool {
        let (Ok(own), Ok(found)) = (self.handle.metadata(), fs::symlink_metadata(&self.path))
        else {
            return false;
        };
        own.file_type().is_socket() && (own.dev(), own.ino()) == (found.dev(), found.ino())
    }

    /// Returns `true` if the file has been deleted, as opposed to moved elsewhere.
    pub fn is_deleted(&self) -> bool {
        self.handle
            .metadata()
            .is_ok_and(|metadata| metadata.nlink() == 0)
    }

    /// Removes the file, unless another one has taken its place.
    pub fn remove(&self) {
        if self.exists() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns `true` if `path` is a socket, and not a link to one.
pub fn is_socket(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket())
}

/// Removes the file at `path` if it is a socket file that no process has bound.
pub fn remove_if_stale(path: &Path) {
    // connect(2) fails with ECONNREFUSED for a regular file, too.
    if !is_socket(path) {
        return;
    }

    // Probe with a datagram socket. It gets EPROTOTYPE from a bound stream socket, even from one
    // that is not listening yet, and the server sees no connection.
    let probe = UnixDatagram::unbound().and_then(|socket| socket.connect(path));
    if probe.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
        let _ = fs::remove_file(path);
    }
}

/// Returns the mode of a listening socket for which the user has not chosen one.
///
/// Every user may connect, as under systemd, unless the umask keeps files private.
pub fn default_mode() -> u32 {
    // The umask can only be read by setting it.
    let current = umask(Mode::empty());
    umask(current);

    if current.contains(Mode::S_IROTH) {
        0o666 & !current.bits()
    } else {
        0o666
    }
}
