//! The notify socket of the program, and that of the service manager above (sd_notify(3)).

use std::collections::VecDeque;
use std::env;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};

use libsam::engine::{datagram_socket, notify_address};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::socket::{setsockopt, sockopt};
use nix::unistd::geteuid;
use sam_run::message::MAX_BYTES;

/// The most descriptors that the kernel passes with one message (SCM_MAX_FD in unix(7)).
const MAX_FDS: usize = 253;

/// The most messages that wait for the service manager above. A program sends a few.
const MOST_UNSENT: usize = 100;

/// The beginning of the name of a notify socket that is abstract, and otherwise of the folder that holds it.
const PREFIX: &str = "sam-run-";

pub struct Received {
    /// The pid and the user of the sender. The kernel has checked both.
    pub sender: libc::ucred,
    pub bytes: Vec<u8>,
    /// The descriptors that came along. systemd-notify(1) ends when the one that it sends is closed (BARRIER=1), so it is
    /// kept until the sender has been looked up. The others are of no use.
    _fds: Vec<OwnedFd>,
}

/// The socket on which the program sends messages.
#[derive(Debug)]
pub struct NotifySocket {
    pub socket: UnixDatagram,
    /// The value of NOTIFY_SOCKET.
    pub name: String,
    /// The folder of the socket. While it is locked, systemd-tmpfiles(8) does not take it for an old one.
    folder: Option<(PathBuf, Option<Flock<File>>)>,
}

impl NotifySocket {
    /// Opens the socket of an instance. Its name is a path, because an abstract name does not reach another network
    /// namespace. Where no folder can be written, it is abstract.
    pub fn open() -> io::Result<NotifySocket> {
        let notify = match bases().find_map(|base| open_in(&base).ok()) {
            Some(notify) => notify,
            None => {
                let name = format!("{PREFIX}{}", random_name()?);
                let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
                NotifySocket { socket, name: format!("@{name}"), folder: None }
            }
        };
        setsockopt(&notify.socket, sockopt::PassCred, &true)?;
        Ok(notify)
    }

    /// Returns `true` if other users cannot learn the name. They find an abstract one in /proc/net/unix.
    pub fn is_secret(&self) -> bool {
        self.folder.is_some()
    }

    pub fn remove(&self) {
        if let Some((folder, _)) = &self.folder {
            let _ = fs::remove_dir_all(folder);
        }
    }

    /// Returns the next message. `None`: there is none.
    pub fn receive(&self) -> Option<Received> {
        // One byte more shows that a message is too long, and another one is for a NUL at its end.
        let mut bytes = vec![0_u8; MAX_BYTES + 2];
        // Of words, because the kernel aligns what it writes here.
        let mut control = [0_u64; (MAX_FDS * size_of::<i32>() + 128) / 8];
        let mut sender = libc::ucred { pid: 0, uid: libc::uid_t::MAX, gid: libc::gid_t::MAX };
        let mut fds = Vec::new();
        // nix has no way to close the descriptors of a message whose list was cut off, because this process has no more.
        // SAFETY: all zeros is a valid message header, the buffers outlive the calls, and the kernel has made the
        // descriptors for this process. The CMSG functions stay in the part of `control` that the kernel has filled.
        unsafe {
            let mut iov = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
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
                            (0..size / size_of::<i32>()).map(|index| OwnedFd::from_raw_fd(number(index))),
                        );
                    }
                    _ => {}
                }
                part = libc::CMSG_NXTHDR(&header, part);
            }
        }
        Some(Received { sender, bytes, _fds: fds })
    }
}

/// Returns the places for the folder of a socket, the best first.
pub fn bases() -> impl Iterator<Item = PathBuf> {
    let of_user = env::var_os("XDG_RUNTIME_DIR").filter(|_| !geteuid().is_root()).map(PathBuf::from);
    ["/run".into()].into_iter().chain(of_user).chain(["/tmp".into()])
}

/// Opens a socket in a new folder below `base`. The program may run as any user, so every user may open the file; but only
/// the program knows its name. Others cannot list the folder, and the kernel shows them the name before the renaming
/// (/proc/net/unix).
fn open_in(base: &Path) -> io::Result<NotifySocket> {
    remove_abandoned(base);
    let folder = base.join(format!("{PREFIX}{}", random_name()?));
    DirBuilder::new().mode(0o700).create(&folder)?;
    let open = || -> io::Result<(UnixDatagram, PathBuf)> {
        let (first, path) = (folder.join("new"), folder.join(random_name()?));
        let socket = UnixDatagram::bind(&first)?;
        fs::set_permissions(&first, Permissions::from_mode(0o666))?;
        fs::rename(&first, &path)?;
        fs::set_permissions(&folder, Permissions::from_mode(0o711))?;
        Ok((socket, path))
    };
    let (socket, path) = open().inspect_err(|_| {
        let _ = fs::remove_dir_all(&folder);
    })?;
    let name = path.to_str().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
    let lock = Flock::lock(File::open(&folder)?, FlockArg::LockExclusiveNonblock);
    Ok(NotifySocket { socket, name, folder: Some((folder, lock.ok())) })
}

/// Removes the folders of instances whose guard and agent were both killed.
pub fn remove_abandoned(base: &Path) {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let refuses = |path: &Path| {
        let connected = UnixDatagram::unbound().and_then(|socket| socket.connect(path));
        connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    };
    for folder in entries(base).filter(|entry| entry.file_name().as_bytes().starts_with(PREFIX.as_bytes())) {
        // In /tmp, other users may make folders and links of this name.
        let is_own = folder.metadata().is_ok_and(|file| file.is_dir() && file.uid() == geteuid().as_raw());
        if is_own && entries(&folder.path()).any(|file| refuses(&file.path())) {
            let _ = fs::remove_dir_all(folder.path());
        }
    }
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
        Some(ServiceManager { socket: datagram_socket().ok()?, address, unsent: VecDeque::new() })
    }

    /// Sends a message, or keeps it for [`Self::send_unsent`].
    pub fn send(&mut self, text: Vec<u8>) {
        // Of those that only show a text, the last one counts.
        let is_status =
            |text: &Vec<u8>| text.starts_with(b"STATUS=") && text.split(|&byte| byte == b'\n').count() == 2;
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
