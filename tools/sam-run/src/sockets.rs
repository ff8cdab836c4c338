//! The sockets that every instance of the program inherits, in the way of sd_listen_fds(3): from descriptor 3 on.

use std::env;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrStorage, bind, listen, setsockopt, socket,
    sockopt,
};
use nix::unistd::getpid;
use sam_run::values::{Address, Listen};

use crate::socket_file::{self, SocketFile};

/// The first descriptor of sd_listen_fds(3).
const FIRST: RawFd = 3;

/// The name of a socket that has none (sd_listen_fds_with_names(3)).
const UNNAMED: &str = "unknown";

/// Sockets for the program, at the descriptors from 3 on.
#[derive(Debug)]
pub struct Sockets {
    pub count: usize,
    /// The number of those that a service manager has opened.
    inherited: usize,
    /// The value of LISTEN_FDNAMES. `None`: no socket has a name.
    pub names: Option<String>,
    files: Vec<SocketFile>,
}

impl Sockets {
    /// Opens a socket for each address, and puts them behind the ones that this process has been given by a service
    /// manager. Socket files get `mode`. After an error, none of them is left.
    pub fn open(addresses: &[Listen], mode: Option<u32>) -> Result<Sockets, String> {
        let mode = mode.unwrap_or_else(socket_file::default_mode);
        let mut files = Vec::new();
        let opened = Sockets::open_all(addresses, mode, &mut files);
        for file in files {
            file.remove();
        }
        opened
    }

    /// Takes the entries of `files` on success.
    fn open_all(
        addresses: &[Listen],
        mode: u32,
        files: &mut Vec<SocketFile>,
    ) -> Result<Sockets, String> {
        let inherited = inherited();
        let own = FIRST + inherited as RawFd;
        let end = own + addresses.len() as RawFd;
        let mut opened = Vec::new();
        for Listen { address, .. } in addresses {
            let is_also_ipv4 = addresses
                .iter()
                .any(|other| is_same_port_of_ipv4(&other.address, address));
            let socket = open(address, is_also_ipv4, mode, files)
                .map_err(|error| format!("cannot listen on {}: {error}", show(address)))?;
            // Above all places, so that no socket is in the place of another.
            let moved = fcntl(&socket, FcntlArg::F_DUPFD_CLOEXEC(end))
                .map_err(|error| error.to_string())?;
            opened.push(moved);
        }
        for (socket, place) in opened.into_iter().zip(own..) {
            // SAFETY: no object of this process owns the places: the caller of sam-run chose what is there, and a
            // program that is given sockets expects them there. fcntl has made the descriptor that is closed.
            unsafe {
                let placed = libc::dup3(socket, place, libc::O_CLOEXEC);
                libc::close(socket);
                Errno::result(placed).map_err(|error| format!("cannot place a socket: {error}"))?;
            }
        }
        let given = env::var("LISTEN_FDNAMES").ok().filter(|_| inherited > 0);
        let has_names = given.is_some() || addresses.iter().any(|listen| listen.name.is_some());
        let given = given.unwrap_or_default();
        let given = given
            .split(':')
            .filter(|name| !name.is_empty())
            .chain(std::iter::repeat(UNNAMED));
        let own = addresses
            .iter()
            .map(|listen| listen.name.as_deref().unwrap_or(UNNAMED));
        let names: Vec<&str> = given.take(inherited).chain(own).collect();
        let names = has_names.then(|| names.join(":"));
        Ok(Sockets {
            count: inherited + addresses.len(),
            inherited,
            names,
            files: std::mem::take(files),
        })
    }

    /// Removes the socket files, unless others have taken their place.
    pub fn remove_files(&self) {
        for file in &self.files {
            file.remove();
        }
    }

    /// Returns `true` if sam-run has opened a socket itself.
    pub fn has_own(&self) -> bool {
        self.count > self.inherited
    }

    /// Returns the end of the descriptors for the program.
    pub fn end(&self) -> RawFd {
        FIRST + self.count as RawFd
    }

    /// Listens anew on the sockets that sam-run has opened. An instance may have made the queue of clients shorter, or have
    /// shut its socket down, as servers do at their end.
    pub fn listen_again(&self) {
        for place in FIRST + self.inherited as RawFd..self.end() {
            // SAFETY: listen takes numbers.
            unsafe { libc::listen(place, libc::SOMAXCONN) };
        }
    }

    /// Replaces the sockets in the calling process, because no instance follows that needs them. When the program closes them,
    /// too, the kernel refuses new clients, which then go elsewhere.
    pub fn release(&self) {
        let Ok(null) = libsam::engine::fd::open_dev_null() else {
            return;
        };
        for place in FIRST..self.end() {
            // SAFETY: as in `open`, no object of this process owns the places.
            unsafe { libc::dup3(null.as_raw_fd(), place, libc::O_CLOEXEC) };
        }
    }

    /// Lets the program inherit the sockets. To be called before exec.
    pub fn pass_on(&self) -> io::Result<()> {
        (FIRST..self.end()).try_for_each(|place| set_flags(place, FdFlag::empty()))
    }
}

/// Returns the number of sockets that a service manager has given to this process. Only the program is to inherit them.
fn inherited() -> usize {
    let number = |name| env::var(name).ok()?.parse::<RawFd>().ok();
    let is_ours = number("LISTEN_PID") == Some(getpid().as_raw());
    let count = number("LISTEN_FDS")
        .filter(|&count| is_ours && count > 0)
        .unwrap_or(0);
    // A number that is too high ends at the first descriptor that is closed.
    let places = (FIRST..).take(count as usize);
    places
        .take_while(|&place| set_flags(place, FdFlag::FD_CLOEXEC).is_ok())
        .count()
}

fn set_flags(place: RawFd, flags: FdFlag) -> io::Result<()> {
    // SAFETY: fcntl changes a flag of a descriptor that is open for the life of the process.
    Ok(Errno::result(unsafe { libc::fcntl(place, libc::F_SETFD, flags.bits()) }).map(drop)?)
}

fn show(address: &Address) -> String {
    match address {
        Address::Tcp(address) => address.to_string(),
        Address::Unix(path) => path.display().to_string(),
    }
}

fn is_same_port_of_ipv4(one: &Address, other: &Address) -> bool {
    match (one, other) {
        (Address::Tcp(SocketAddr::V4(one)), Address::Tcp(SocketAddr::V6(other))) => {
            one.port() == other.port() && one.port() != 0
        }
        _ => false,
    }
}

/// Opens a socket. `is_also_ipv4`: another socket has the port for IPv4, which a socket for IPv6 would take as well.
fn open(
    address: &Address,
    is_also_ipv4: bool,
    mode: u32,
    files: &mut Vec<SocketFile>,
) -> io::Result<OwnedFd> {
    let (family, place) = match address {
        Address::Tcp(address @ SocketAddr::V4(_)) => {
            (AddressFamily::Inet, SockaddrStorage::from(*address))
        }
        Address::Tcp(address @ SocketAddr::V6(_)) => {
            (AddressFamily::Inet6, SockaddrStorage::from(*address))
        }
        Address::Unix(path) => return open_unix(path, mode, files),
    };
    let socket = socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&socket, sockopt::ReuseAddr, &true)?;
    if is_also_ipv4 {
        setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    }
    bind(socket.as_raw_fd(), &place)?;
    // Clients wait here while no instance accepts them, so the queue is as long as the kernel allows.
    listen(&socket, Backlog::MAXCONN)?;
    Ok(socket)
}

fn open_unix(path: &Path, mode: u32, files: &mut Vec<SocketFile>) -> io::Result<OwnedFd> {
    // A supervisor that was killed leaves its socket file behind.
    socket_file::remove_if_stale(path);

    let socket = socket(
        AddressFamily::Unix,
        SockType::Stream,
        SockFlag::SOCK_CLOEXEC,
        None,
    )?;
    files.push(SocketFile::bind(&socket, path, mode)?);
    listen(&socket, Backlog::MAXCONN)?;
    Ok(socket)
}
