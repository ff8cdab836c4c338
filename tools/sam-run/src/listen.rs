//! The sockets that every instance inherits from descriptor 3 on, see sd_listen_fds(3).

pub mod socket_file;
mod unix;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::{env, io};

use libsam::engine::fd::open_dev_null;
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrIn, SockaddrIn6, bind, listen, setsockopt,
    socket, sockopt,
};
use nix::unistd::getpid;

use self::unix::UnixListener;
use crate::cli::values::{Address, Listen};
use crate::sys::{self, slot::Slot};

/// The first descriptor that is passed to the program (SD_LISTEN_FDS_START).
const FIRST_FD: RawFd = 3;

/// The name of a socket that has none, see sd_listen_fds_with_names(3).
const UNNAMED: &str = "unknown";

#[derive(Debug)]
pub struct Sockets {
    /// The sockets of a service manager, followed by those of `--listen`.
    slots: Vec<Slot>,
    /// The number of sockets that come from a service manager.
    inherited: usize,
    /// The value of LISTEN_FDNAMES, or `None` if no socket has a name.
    names: Option<String>,
    unix_listeners: Vec<UnixListener>,
}

impl Sockets {
    /// Opens a socket for each address. Socket files get `mode`.
    ///
    /// # Errors
    /// A message for the user. No socket file is left behind.
    pub fn open(addresses: &[Listen], mode: Option<u32>) -> Result<Sockets, String> {
        let mut slots = inherited_sockets();
        let inherited = slots.len();

        // All numbers are reserved first, so that no other descriptor gets one of them.
        for number in (FIRST_FD..).skip(inherited).take(addresses.len()) {
            let slot = open_dev_null()
                .and_then(|null| Slot::reserve(number, null))
                .map_err(|error| format!("cannot reserve descriptor {number}: {error}"))?;
            slots.push(slot);
        }

        let mut sockets = Sockets {
            slots,
            inherited,
            names: fd_names(inherited, addresses),
            unix_listeners: Vec::new(),
        };

        let mode = mode.unwrap_or_else(socket_file::default_mode);
        for (index, Listen { address, .. }) in addresses.iter().enumerate() {
            let slot = sockets.own()[index];
            if let Err(error) = sockets.listen_on(address, addresses, mode, slot) {
                sockets.remove_files();
                return Err(format!("cannot listen on {address}: {error}"));
            }
        }
        Ok(sockets)
    }

    /// Opens a socket for `address` in `slot`. `all_addresses` are those of `--listen`.
    fn listen_on(
        &mut self,
        address: &Address,
        all_addresses: &[Listen],
        mode: u32,
        slot: Slot,
    ) -> io::Result<()> {
        let socket = match *address {
            Address::Unix(ref path) => {
                let listener = UnixListener::open(path, mode, slot)?;
                self.unix_listeners.push(listener);
                return Ok(());
            }
            Address::Tcp(address) => open_tcp(address, all_addresses)?,
            Address::Port(port) => open_wildcard_tcp(port, all_addresses)?,
        };
        Ok(slot.replace(socket)?)
    }

    pub fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// Returns the sockets that sam-run has opened itself.
    pub fn own(&self) -> &[Slot] {
        &self.slots[self.inherited..]
    }

    /// Repairs what the previous instance has done to the sockets of `--listen`: it may have
    /// shortened their queue, shut them down, or unlinked them. Returns a log line for each socket
    /// that stays unusable.
    pub fn prepare_for_start(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for listener in &self.unix_listeners {
            if let Err(error) = listener.prepare_for_start() {
                problems.push(format!(
                    "cannot listen on {} again: {error}",
                    listener.path().display()
                ));
            }
        }

        // Calling listen(2) again restores the length of the queue.
        for slot in self.own() {
            let _ = listen(slot, Backlog::MAXCONN);
        }
        problems
    }

    /// Lets the program inherit the sockets. To be called in its process, before exec.
    pub fn pass_on(&self) -> io::Result<()> {
        if self.slots.is_empty() {
            return Ok(());
        }

        for slot in &self.slots {
            slot.set_close_on_exec(false)?;
        }
        sys::set_variable("LISTEN_FDS", self.slots.len().to_string())?;
        sys::set_variable("LISTEN_PID", getpid().to_string())?;
        if let Some(names) = &self.names {
            sys::set_variable("LISTEN_FDNAMES", names)?;
        }
        Ok(())
    }

    /// Closes the sockets in the calling process, because no instance follows. Once the program
    /// closes them too, the kernel refuses new clients, which can then go elsewhere.
    pub fn release(&self) {
        let Ok(null) = open_dev_null() else { return };
        for slot in &self.slots {
            let _ = slot.replace(&null);
        }
    }

    /// Closes the replacements that [`UnixListener`] keeps for later instances.
    pub fn release_replacements(&self) {
        for listener in &self.unix_listeners {
            listener.release_replacement();
        }
    }

    /// Removes the socket files, unless others have taken their place.
    pub fn remove_files(&self) {
        for listener in &self.unix_listeners {
            listener.remove_file();
        }
    }
}

/// Checks that the program gets no sockets, as `--keep-leftovers` requires. `addresses` are those
/// of `--listen`.
///
/// # Errors
/// A message for the user.
pub fn require_no_sockets(addresses: &[Listen]) -> Result<(), String> {
    let source = if !addresses.is_empty() {
        "--listen"
    } else if !inherited_sockets().is_empty() {
        "the sockets of a service manager (LISTEN_FDS)"
    } else {
        return Ok(());
    };

    Err(format!(
        "--keep-leftovers cannot be used with {source}: a kept process could take the clients of \
         the next instance, and hold the socket after a stop. Let the program open its own socket"
    ))
}

/// Returns the sockets that a service manager has passed to this process.
fn inherited_sockets() -> Vec<Slot> {
    if numeric_variable("LISTEN_PID") != Some(getpid().as_raw()) {
        return Vec::new();
    }

    // If LISTEN_FDS is too high, stop at the first closed descriptor.
    let end = FIRST_FD.saturating_add(numeric_variable("LISTEN_FDS").unwrap_or(0));
    let slots: Vec<Slot> = (FIRST_FD..end).map_while(Slot::inherited).collect();
    for slot in &slots {
        // A check must not inherit the sockets. `pass_on` clears the flag for the program.
        let _ = slot.set_close_on_exec(true);
    }
    slots
}

fn numeric_variable(name: &str) -> Option<i32> {
    env::var(name).ok()?.parse().ok()
}

/// Returns LISTEN_FDNAMES for this many inherited sockets, followed by `addresses`. Returns `None`
/// if no socket has a name.
fn fd_names(inherited: usize, addresses: &[Listen]) -> Option<String> {
    let inherited_names = if inherited > 0 {
        env::var("LISTEN_FDNAMES").ok()
    } else {
        None
    };
    if inherited_names.is_none() && addresses.iter().all(|listen| listen.name.is_none()) {
        return None;
    }

    let inherited_names = inherited_names.unwrap_or_default();
    let mut names: Vec<&str> = inherited_names
        .split(':')
        .filter(|name| !name.is_empty())
        .collect();
    names.resize(inherited, UNNAMED);

    for listen in addresses {
        names.push(listen.name.as_deref().unwrap_or(UNNAMED));
    }
    Some(names.join(":"))
}

/// Opens a TCP socket on all addresses. Falls back to IPv4 if the kernel has no IPv6.
fn open_wildcard_tcp(port: u16, all_addresses: &[Listen]) -> nix::Result<OwnedFd> {
    match open_tcp((Ipv6Addr::UNSPECIFIED, port).into(), all_addresses) {
        Err(Errno::EAFNOSUPPORT) => open_tcp((Ipv4Addr::UNSPECIFIED, port).into(), all_addresses),
        result => result,
    }
}

/// Opens a TCP socket. `all_addresses` are those of `--listen`.
fn open_tcp(address: SocketAddr, all_addresses: &[Listen]) -> nix::Result<OwnedFd> {
    let family = if address.is_ipv4() {
        AddressFamily::Inet
    } else {
        AddressFamily::Inet6
    };
    let socket = socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&socket, sockopt::ReuseAddr, &true)?;

    // An IPv6 socket would otherwise take the port for IPv4 as well.
    if address.is_ipv6() && has_ipv4_socket(all_addresses, address.port()) {
        setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    }

    // authbind(1) refuses the length of a `sockaddr_storage`.
    match address {
        SocketAddr::V4(address) => bind(socket.as_raw_fd(), &SockaddrIn::from(address))?,
        SocketAddr::V6(address) => bind(socket.as_raw_fd(), &SockaddrIn6::from(address))?,
    }

    // Clients wait in the queue during a restart, so it is as long as the kernel allows.
    listen(&socket, Backlog::MAXCONN)?;
    Ok(socket)
}

/// Returns `true` if one of `all_addresses` is an IPv4 address with this port.
fn has_ipv4_socket(all_addresses: &[Listen], port: u16) -> bool {
    // With port 0, the kernel picks a free port for each socket.
    if port == 0 {
        return false;
    }

    all_addresses.iter().any(|listen| match listen.address {
        Address::Tcp(SocketAddr::V4(address)) => address.port() == port,
        _ => false,
    })
}
