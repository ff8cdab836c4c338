//! The notify socket of the program, and that of the service manager above (sd_notify(3)).

use std::collections::VecDeque;
use std::env;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::iter;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};

use libsam::engine::service_manager::{datagram_socket, notify_address};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::socket::{UnixAddr, setsockopt, sockopt};
use nix::unistd::geteuid;
use sam_run::message::MAX_BYTES;

use crate::socket_file::SocketFile;

/// The most descriptors that the kernel passes with one message (SCM_MAX_FD in unix(7)).
const MAX_FDS: usize = 253;

/// The most messages that wait for the service manager above. A program sends a few.
const MOST_UNSENT: usize = 100;

/// The most messages that are discarded before a start. The queue of a socket holds 10 or 512,
/// depending on the distribution (net.unix.max_dgram_qlen).
const MAX_DISCARDED: usize = 10_000;

/// The beginning of the name of a notify socket that is abstract, and otherwise of the directory that holds it.
const PREFIX: &str = "sam-run-";

pub struct Received {
    /// The pid and the user of the sender. The kernel has checked both.
    pub sender: libc::ucred,
    pub bytes: Vec<u8>,
    /// The descriptors that came along. systemd-notify(1) ends when the one that it sends is closed (BARRIER=1), so it is
    /// kept until the sender has been looked up. The others are of no use.
    _fds: Vec<OwnedFd>,
}

/// The socket on which the program sends messages. All instances of a supervisor share it.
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
    /// vanished, for example because somebody has cleaned up /tmp.
    pub fn prepare_for_start(&self) -> io::Result<Option<NotifySocket>> {
        match &self.file {
            Some(file) if !file.exists() => {
                let replacement = NotifySocket::open_at(file.path());
                replacement
                    .or_else(|_| NotifySocket::open_abstract())
                    .map(Some)
            }
            _ => {
                // The limit keeps a process that never stops sending from delaying the start.
                iter::from_fn(|| self.receive())
                    .take(MAX_DISCARDED)
                    .for_each(drop);
                Ok(None)
            }
        }
    }

    /// Returns `true` if other users cannot learn the name. They find an abstract one in
    /// /proc/net/unix.
    pub fn is_secret(&self) -> bool {
        self.file.is_some()
    }

    /// Removes the socket file or its replacement, and their directory if it is then empty.
    pub fn remove_files(&self) {
        let Some(file) = &self.file else { return };
        let directory = directory_of(file.path());
        if is_own_directory(directory) {
            // Nobody else knows the name, so a socket there is ours even if it is a replacement.
            let metadata = fs::symlink_metadata(file.path());
            if metadata.is_ok_and(|metadata| metadata.file_type().is_socket()) {
                let _ = fs::remove_file(file.path());
            }
            let _ = fs::remove_dir(directory);
        }
    }

    /// Opens a socket at `path`, and creates its directory if necessary.
    fn open_at(path: &Path) -> io::Result<NotifySocket> {
        let directory = directory_of(path);
        match DirBuilder::new().mode(0o700).create(directory) {
            // The directory of an earlier socket. In /tmp, another user may have taken its name.
            Err(_) if is_own_directory(directory) => {}
            created => created?,
        }

        let opened = NotifySocket::open_in_own_directory(path);
        if opened.is_err() {
            let _ = fs::remove_dir(directory);
        }
        opened
    }

    /// The program may run as any user, so every user may write to the socket, and its name is
    /// the secret. Other users cannot list the directory, and /proc/net/unix shows only the name
    /// to which the socket was bound before it was renamed.
    fn open_in_own_directory(path: &Path) -> io::Result<NotifySocket> {
        let directory = File::open(directory_of(path))?;
        directory.set_permissions(Permissions::from_mode(0o711))?;
        let lock = Flock::lock(directory, FlockArg::LockExclusiveNonblock).ok();

        let socket = OwnedFd::from(UnixDatagram::unbound()?);
        setsockopt(&socket, sockopt::PassCred, &true)?;
        let mut file = SocketFile::bind(&socket, &path.with_file_name(random_name()?), 0o666)?;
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

    /// Returns the next message. `None`: there is none.
    pub fn receive(&self) -> Option<Received> {
        // One byte more shows that a message is too long, and another one is for a NUL at its end.
        let mut bytes = vec![0_u8; MAX_BYTES + 2];
        // Of words, because the kernel aligns what it writes here.
        let mut control = [0_u64; (MAX_FDS * size_of::<i32>() + 128) / 8];
        let mut sender = libc::ucred {
            pid: 0,
            uid: libc::uid_t::MAX,
            gid: libc::gid_t::MAX,
        };
        let mut fds = Vec::new();
        // nix has no way to close the descriptors of a message whose list was cut off, because this process has no more.
        // SAFETY: all zeros is a valid message header, the buffers outlive the calls, and the kernel has made the
        // descriptors for this process. The CMSG functions stay in the part of `control` that the kernel has filled.
        unsafe {
            let mut iov = libc::iovec {
                iov_base: bytes.as_mut_ptr().cast(),
                iov_len: bytes.len(),
            };
            let mut header = std::mem::zeroed::<libc::msghdr>();
            (header.msg_iov, header.msg_iovlen) = (&raw mut iov, 1);
            (header.msg_control, header.msg_controllen) =
                (control.as_mut_ptr().cast(), size_of_val(&control) as _);
            let flags = libc::MSG_DONTWAIT | libc::MSG_CMSG_CLOEXEC;
            let length = libc::recvmsg(self.socket.as_raw_fd(), &raw mut header, flags);
            bytes.truncate(usize::try_from(length).ok()?);
            let mut part = libc::CMSG_FIRSTHDR(&header);
            while !part.is_null() {
                let data = libc::CMSG_DATA(part);
                match (*part).cmsg_type {
                    libc::SCM_CREDENTIALS => sender = data.cast::<libc::ucred>().read_unaligned(),
                    libc::SCM_RIGHTS => {
                        let size = (*part).cmsg_len as usize - libc::CMSG_LEN(0) as usize;
                        let numbers = data.cast::<i32>();
                        let number = |index| numbers.add(index).read_unaligned();
                        fds.extend(
                            (0..size / size_of::<i32>())
                                .map(|index| OwnedFd::from_raw_fd(number(index))),
                        );
                    }
                    _ => {}
                }
                part = libc::CMSG_NXTHDR(&header, part);
            }
        }
        Some(Received {
            sender,
            bytes,
            _fds: fds,
        })
    }
}

/// Returns the places for the directory of the socket, the best first.
fn base_directories() -> Vec<PathBuf> {
    let mut directories = vec![PathBuf::from("/run")];
    if !geteuid().is_root() {
        // The program may change its working directory.
        let of_user = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
        directories.extend(of_user.filter(|directory| directory.is_absolute()));
    }
    directories.push(PathBuf::from("/tmp"));
    directories
}

fn directory_of(socket: &Path) -> &Path {
    socket.parent().unwrap_or(socket)
}

/// Returns `true` if `path` is a directory of this user, and not a link to one.
fn is_own_directory(path: &Path) -> bool {
    fs::symlink_metadata(path)
        .is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == geteuid().as_raw())
}

/// Returns 128 random bits in hexadecimal digits.
fn random_name() -> io::Result<String> {
    let mut bytes = [0; 16];
    // SAFETY: the pointer is valid for the call.
    Errno::result(unsafe { libc::getrandom(bytes.as_mut_ptr().cast(), bytes.len(), 0) })?;
    Ok(format!("{:032x}", u128::from_ne_bytes(bytes)))
}

/// The service manager that has started sam-run.
#[derive(Debug)]
pub struct ServiceManager {
    socket: UnixDatagram,
    address: SocketAddr,
    /// The messages that wait for room in its queue, the oldest first.
    unsent: VecDeque<Vec<u8>>,
}

impl ServiceManager {
    /// Returns the service manager that NOTIFY_SOCKET names.
    pub fn from_environment() -> Option<ServiceManager> {
        let address = notify_address(env::var_os("NOTIFY_SOCKET")?.as_bytes())?;
        Some(ServiceManager {
            socket: datagram_socket().ok()?,
            address,
            unsent: VecDeque::new(),
        })
    }

    /// Sends a message, or keeps it for [`Self::send_unsent`].
    pub fn send(&mut self, text: Vec<u8>) {
        // Of those that only show a text, the last one counts.
        let is_status = |text: &Vec<u8>| {
            text.starts_with(b"STATUS=") && text.split(|&byte| byte == b'\n').count() == 2
        };
        if is_status(&text) {
            self.unsent.retain(|earlier| !is_status(earlier));
        }
        self.unsent.push_back(text);
        self.unsent.truncate(MOST_UNSENT);
        self.send_unsent();
    }

    /// Sends the messages that wait, as far as the service manager takes them.
    pub fn send_unsent(&mut self) {
        while let Some(text) = self.unsent.front() {
            let sent = self.socket.send_to_addr(text, &self.address);
            if sent.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                return;
            }
            self.unsent.pop_front();
        }
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }
}
