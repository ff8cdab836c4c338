//! The socket on which the program sends notifications, see sd_notify(3).

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, Permissions};
use std::mem::ManuallyDrop;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::{env, io};

use libsam::engine::wrapper::LeftoverPolicy;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::socket::{UnixAddr, setsockopt, sockopt};
use nix::unistd::geteuid;

use super::message::MAX_BYTES;
use crate::listen::socket_file::{self, SocketFile};
use crate::sys::{self, datagram::Received};

/// The most messages that are discarded before a start. The queue of a socket holds 10 or 512,
/// depending on the distribution (net.unix.max_dgram_qlen).
const MAX_DISCARDED: usize = 10_000;

/// The prefix of the name of the socket's directory, or of the socket itself if it is abstract.
const PREFIX: &str = "sam-run-";

/// The notify socket, which all instances of a supervisor share unless leftovers are kept.
#[derive(Debug)]
pub struct NotifySocket {
    pub socket: UnixDatagram,
    /// The value of NOTIFY_SOCKET.
    pub name: OsString,
    /// `None` for an abstract socket.
    file: Option<SocketFile>,
    /// The lock on the directory, which keeps systemd-tmpfiles(8) from removing it as old. It is
    /// never unlocked, because forked processes share it.
    _lock: Option<ManuallyDrop<Flock<File>>>,
}

impl NotifySocket {
    /// Opens the socket. Its name is a path, because an abstract name does not reach another
    /// network namespace. It is abstract only if no directory is suitable.
    pub fn open() -> io::Result<NotifySocket> {
        for base in base_directories() {
            let path = base
                .join(format!("{PREFIX}{}", random_name()?))
                .join(random_name()?);
            // The path must fit into sun_path, or the program could not send to it.
            if UnixAddr::new(&path).is_err() {
                continue;
            }
            if let Ok(notify) = NotifySocket::open_at(&path) {
                return Ok(notify);
            }
        }
        NotifySocket::open_abstract()
    }

    /// Prepares the socket for a new instance.
    ///
    /// Discards what the previous instance has sent. Returns a replacement if the socket file has
    /// vanished, for example because somebody has cleaned up /tmp, or if kept processes may still
    /// send to the socket of the previous instance.
    pub fn prepare_for_start(&self, leftovers: LeftoverPolicy) -> io::Result<Option<NotifySocket>> {
        if leftovers == LeftoverPolicy::Keep {
            return self.open_with_new_name().map(Some);
        }

        if let Some(file) = &self.file {
            if !file.exists() {
                let replacement = NotifySocket::open_at(file.path())
                    .or_else(|_| NotifySocket::open_abstract())?;
                return Ok(Some(replacement));
            }
        }

        self.discard_messages();
        Ok(None)
    }

    /// Opens another socket in the same directory, and removes the earlier one there.
    fn open_with_new_name(&self) -> io::Result<NotifySocket> {
        let Some(file) = &self.file else {
            return NotifySocket::open_abstract();
        };

        let directory = directory_of(file.path());
        if is_own_directory(directory) {
            remove_instance_sockets(directory);
        }
        NotifySocket::open_at(&directory.join(random_name()?))
            .or_else(|_| NotifySocket::open_abstract())
    }

    fn discard_messages(&self) {
        // The limit keeps a process that never stops sending from delaying the start.
        for _ in 0..MAX_DISCARDED {
            if self.receive().is_none() {
                return;
            }
        }
    }

    /// Returns `true` if other users cannot learn the name of the socket. An abstract name is
    /// listed in /proc/net/unix.
    pub fn is_secret(&self) -> bool {
        self.file.is_some()
    }

    /// Removes the socket file or its replacement, and their directory if it is then empty.
    pub fn remove_files(&self, leftovers: LeftoverPolicy) {
        let Some(file) = &self.file else { return };
        let directory = directory_of(file.path());
        if !is_own_directory(directory) {
            return;
        }

        // Nobody else knows the name, so a socket there is ours even if it is a replacement.
        if socket_file::is_socket(file.path()) {
            let _ = fs::remove_file(file.path());
        }
        if leftovers == LeftoverPolicy::Keep {
            remove_instance_sockets(directory);
        }
        let _ = fs::remove_dir(directory);
    }

    /// Opens a socket at `path`, and creates its directory if necessary.
    fn open_at(path: &Path) -> io::Result<NotifySocket> {
        let directory = directory_of(path);
        if let Err(error) = DirBuilder::new().mode(0o700).create(directory) {
            // The directory of an earlier socket can be reused. In /tmp, however, another user may
            // have taken its name.
            if !is_own_directory(directory) {
                return Err(error);
            }
        }

        let opened = NotifySocket::open_in_own_directory(path);
        if opened.is_err() {
            let _ = fs::remove_dir(directory);
        }
        opened
    }

    /// Opens a socket at `path`, whose directory belongs to this user.
    ///
    /// The program may run as any user, so every user may write to the socket, and its name is
    /// the secret. Other users cannot list the directory, and /proc/net/unix shows only the name
    /// to which the socket was bound before it was renamed.
    fn open_in_own_directory(path: &Path) -> io::Result<NotifySocket> {
        let directory = File::open(directory_of(path))?;
        directory.set_permissions(Permissions::from_mode(0o711))?;
        let lock = Flock::lock(directory, FlockArg::LockExclusiveNonblock).ok();

        let socket = OwnedFd::from(UnixDatagram::unbound()?);
        setsockopt(&socket, sockopt::PassCred, &true)?;

        let temporary_path = path.with_file_name(random_name()?);
        let mut file = SocketFile::bind(&socket, &temporary_path, 0o666)?;
        if let Err(error) = file.rename(path) {
            file.remove();
            return Err(error);
        }

        Ok(NotifySocket {
            socket: socket.into(),
            name: path.into(),
            file: Some(file),
            _lock: lock.map(ManuallyDrop::new),
        })
    }

    fn open_abstract() -> io::Result<NotifySocket> {
        let name = format!("{PREFIX}{}", random_name()?);
        let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
        setsockopt(&socket, sockopt::PassCred, &true)?;
        Ok(NotifySocket {
            socket,
            name: format!("@{name}").into(),
            file: None,
            _lock: None,
        })
    }

    /// Returns the next message, or `None` if there is none.
    pub fn receive(&self) -> Option<Received> {
        // One more byte shows that a message is too long, and another is for a trailing NUL.
        sys::datagram::receive_without_fds(&self.socket, MAX_BYTES + 2)
    }
}

/// Returns the places for the directory of the socket, the best first.
fn base_directories() -> Vec<PathBuf> {
    let mut directories = vec![PathBuf::from("/run")];
    if !geteuid().is_root() {
        // A relative path would break when the program changes its working directory.
        let runtime_dir = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
        directories.extend(runtime_dir.filter(|directory| directory.is_absolute()));
    }
    directories.push(PathBuf::from("/tmp"));
    directories
}

/// Removes the sockets in the private `directory` of this supervisor. Only the guard that has
/// created one knows its name, and that guard may have been killed.
fn remove_instance_sockets(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if socket_file::is_socket(&entry.path()) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn directory_of(socket: &Path) -> &Path {
    socket.parent().unwrap_or(socket)
}

/// Returns `true` if `path` is a directory of this user, and not a link to one.
fn is_own_directory(path: &Path) -> bool {
    fs::symlink_metadata(path)
        .is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == geteuid().as_raw())
}

fn random_name() -> io::Result<String> {
    Ok(format!("{:032x}", sys::random()?))
}
