//! Releases the server sockets that the supervisor has inherited from the application.
//!
//! Each socket is replaced rather than closed. Its number thus stays in use, and the application's
//! exit handlers cannot close or write to an unrelated file through it. All other descriptors are
//! left alone, because closing a file would release the program's locks on it, see fcntl(2).

use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};

use nix::fcntl::{FcntlArg, OFlag, fcntl, open};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::socket::{
    self, AddressFamily, SockFlag, SockType, SockaddrLike, SockaddrStorage, getsockopt, sockopt,
};
use nix::sys::stat::Mode;

use super::proc;

/// How many descriptors to check if /proc cannot list them. The kernel hands out the lowest free
/// number, so this covers any program that has few files open.
const FALLBACK_FD_LIMIT: RawFd = 1024;

/// Replaces this process's listening sockets with /dev/null. Once all other processes have closed
/// them too, the kernel refuses new connections.
///
/// # Safety
/// The owners of those sockets must tolerate that they refer to another file from now on.
pub unsafe fn release() {
    let Ok(dev_null) = open_dev_null() else {
        return;
    };
    for fd in descriptors() {
        if is_listening(fd) {
            // SAFETY: the caller vouches for the owner of `fd`.
            unsafe { replace(fd, &dev_null) };
        }
    }
}

/// Replaces this process's bound UDP sockets with unbound ones. That frees their ports, while exit
/// handlers can still send datagrams.
///
/// # Safety
/// As for [`release`].
pub unsafe fn release_udp_ports() {
    for fd in descriptors() {
        if let Some(unbound) = unbound_twin(fd) {
            // SAFETY: the caller vouches for the owner of `fd`.
            unsafe { replace(fd, &unbound) };
        }
    }
}

/// Returns the open descriptors, or all low numbers if /proc does not list them.
fn descriptors() -> Vec<RawFd> {
    let mut descriptors = proc::descriptors();
    if descriptors.is_empty() {
        descriptors.extend(0..FALLBACK_FD_LIMIT);
    }
    descriptors
}

/// # Safety
/// The owner of `fd` must tolerate that it refers to another file from now on.
unsafe fn replace(fd: RawFd, replacement: &OwnedFd) {
    // SAFETY: the number stays open, so its owner can neither close it twice nor reach an unrelated
    // file, and the caller vouches for the rest.
    unsafe { libc::dup3(replacement.as_raw_fd(), fd, libc::O_CLOEXEC) };
}

/// If `fd` is a bound UDP socket, returns a new socket with the same family, blocking mode and
/// peer.
fn unbound_twin(fd: RawFd) -> Option<OwnedFd> {
    let address: SockaddrStorage = socket::getsockname(fd).ok()?;
    let family = address.family()?;
    if ![AddressFamily::Inet, AddressFamily::Inet6].contains(&family) {
        return None;
    }

    // SAFETY: the storage is large enough for every address, and both families have the port at the
    // same offset.
    let port = unsafe { (*address.as_ptr().cast::<libc::sockaddr_in>()).sin_port };

    // SAFETY: `fd` was an open socket a moment ago, and is only passed to calls that read its
    // attributes.
    let old = unsafe { BorrowedFd::borrow_raw(fd) };
    let is_bound_udp = port != 0 && getsockopt(&old, sockopt::SockType) == Ok(SockType::Datagram);
    if !is_bound_udp {
        return None;
    }

    let old_flags = SockFlag::from_bits_truncate(fcntl(old, FcntlArg::F_GETFL).ok()?);
    let flags = SockFlag::SOCK_CLOEXEC | (old_flags & SockFlag::SOCK_NONBLOCK);
    let twin = socket::socket(family, SockType::Datagram, flags, None).ok()?;
    if let Ok(peer) = socket::getpeername::<SockaddrStorage>(fd) {
        socket::connect(twin.as_raw_fd(), &peer).ok()?;
    }
    Some(twin)
}

/// Opens /dev/null, or creates a memfd instead if that fails, as it does in a chroot without /dev.
pub fn open_dev_null() -> nix::Result<OwnedFd> {
    let flags = OFlag::O_RDWR | OFlag::O_CLOEXEC;
    open(c"/dev/null", flags, Mode::empty())
        .or_else(|_| memfd_create(c"sam-null", MFdFlags::MFD_CLOEXEC))
}

fn is_listening(fd: RawFd) -> bool {
    if fd < 0 {
        return false;
    }

    // SAFETY: `fd` is not -1, and is only passed to getsockopt(2), which rejects anything but an
    // open socket.
    let fd = unsafe { BorrowedFd::borrow_raw(fd) };
    getsockopt(&fd, sockopt::AcceptConn) == Ok(true)
}

#[cfg(test)]
mod tests {
    use std::io::{self, ErrorKind, Write};
    use std::net::{TcpListener, UdpSocket};
    use std::os::unix::net::{UnixDatagram, UnixStream};

    use nix::sys::socket::{
        AddressFamily, Backlog, SockFlag, SockType, UnixAddr, bind, listen, socket,
    };

    use super::*;

    /// Returns a server and a client that is connected to it, or `None` if the loopback interface
    /// is down, as it may be during a package build.
    fn connected_udp_sockets() -> Option<(UdpSocket, UdpSocket)> {
        let server = UdpSocket::bind("127.0.0.1:0").ok()?;
        let client = UdpSocket::bind("127.0.0.1:0").unwrap();

        match client.connect(server.local_addr().unwrap()) {
            Ok(()) => Some((server, client)),
            Err(error) if error.kind() == ErrorKind::NetworkUnreachable => None,
            Err(error) => panic!("cannot connect: {error}"),
        }
    }

    #[test]
    fn bound_udp_socket_is_replaced_by_one_with_the_same_peer_and_mode() {
        let Some((server, client)) = connected_udp_sockets() else {
            // Unlike eprintln!, this is not captured by the test harness.
            let message = b"skipped the test of UDP sockets: the loopback interface is down\n";
            io::stderr().write_all(message).unwrap();
            return;
        };
        client.set_nonblocking(true).unwrap();

        let twin = UdpSocket::from(unbound_twin(client.as_raw_fd()).unwrap());

        // The twin has another port and the same peer, and is non-blocking too.
        assert_ne!(twin.local_addr().unwrap(), client.local_addr().unwrap());
        assert_eq!(twin.peer_addr().unwrap(), server.local_addr().unwrap());
        assert_eq!(
            twin.recv(&mut [0]).unwrap_err().kind(),
            ErrorKind::WouldBlock
        );

        // Sockets that are unbound or not UDP need no replacement. The server has no peer, so its
        // twin stays unbound.
        let unbound = unbound_twin(server.as_raw_fd()).unwrap();
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(unbound_twin(unbound.as_raw_fd()).is_none());
        assert!(unbound_twin(tcp.as_raw_fd()).is_none());
    }

    /// Connects no TCP socket, because packages are built without a network.
    #[test]
    fn only_listening_sockets_are_recognised() {
        let [tcp, unix] = [AddressFamily::Inet, AddressFamily::Unix]
            .map(|family| socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).unwrap());
        bind(unix.as_raw_fd(), &UnixAddr::new_unnamed()).unwrap();

        for socket in [tcp, unix] {
            assert!(!is_listening(socket.as_raw_fd()));
            listen(&socket, Backlog::MAXCONN).unwrap();
            assert!(is_listening(socket.as_raw_fd()));
        }

        // Other sockets, other files and invalid descriptors do not count.
        assert!(!is_listening(UnixStream::pair().unwrap().0.as_raw_fd()));
        assert!(!is_listening(UnixDatagram::unbound().unwrap().as_raw_fd()));
        assert!(!is_listening(open_dev_null().unwrap().as_raw_fd()));
        assert!(!is_listening(-1));
    }
}
