//! Releases the server sockets that the supervisor has inherited from the application.
//!
//! A socket is replaced under the same number, so that the application's exit handlers cannot close
//! or write to a file of somebody else. All other descriptors stay: closing a file would release the
//! locks that the program has on it (fcntl(2)).

use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};

use nix::fcntl::{FcntlArg, OFlag, fcntl, open};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::socket::{
    self, AddressFamily, SockFlag, SockType, SockaddrLike, SockaddrStorage, getsockopt, sockopt,
};
use nix::sys::stat::Mode;

use super::proc;

/// The descriptors that are looked at if /proc does not list them. A program that has few others has these.
const WITHOUT_PROC: RawFd = 1024;

/// Replaces the listening sockets of this process by /dev/null. Once all other processes have closed
/// them, too, the kernel refuses new clients.
pub fn release() {
    let Ok(nothing) = open_dev_null() else { return };
    for fd in descriptors() {
        if is_listening(fd) {
            replace(fd, &nothing);
        }
    }
}

/// Replaces the bound UDP sockets of this process by unbound ones, so that their ports become free,
/// and exit handlers can still send datagrams.
pub fn release_udp_ports() {
    for fd in descriptors() {
        if let Some(unbound) = unbound_twin(fd) {
            replace(fd, &unbound);
        }
    }
}

fn descriptors() -> Vec<RawFd> {
    let mut descriptors = proc::descriptors();
    if descriptors.is_empty() {
        descriptors.extend(0..WITHOUT_PROC);
    }
    descriptors
}

fn replace(fd: RawFd, replacement: &OwnedFd) {
    // SAFETY: the number stays open, so its owner in the application can neither close it twice nor reach an unrelated
    // file. That owner does see a different file from now on. The supervisor therefore calls this only if no thread of
    // the application is left in it, or if the application has called sam_finalize.
    unsafe { libc::dup3(replacement.as_raw_fd(), fd, libc::O_CLOEXEC) };
}

/// Returns a new socket of the same kind and with the same peer, if `fd` is a bound UDP socket.
fn unbound_twin(fd: RawFd) -> Option<OwnedFd> {
    let address: SockaddrStorage = socket::getsockname(fd).ok()?;
    let family = address.family()?;
    if ![AddressFamily::Inet, AddressFamily::Inet6].contains(&family) {
        return None;
    }
    // SAFETY: the storage is large enough for every address, and both families have the port at the same offset.
    let port = unsafe { (*address.as_ptr().cast::<libc::sockaddr_in>()).sin_port };

    // SAFETY: the number was an open socket just now, and goes only to calls that read its attributes.
    let old = unsafe { BorrowedFd::borrow_raw(fd) };
    if port == 0 || getsockopt(&old, sockopt::SockType) != Ok(SockType::Datagram) {
        return None;
    }

    let mode = SockFlag::from_bits_truncate(fcntl(old, FcntlArg::F_GETFL).ok()?);
    let flags = SockFlag::SOCK_CLOEXEC | (mode & SockFlag::SOCK_NONBLOCK);
    let twin = socket::socket(family, SockType::Datagram, flags, None).ok()?;
    if let Ok(peer) = socket::getpeername::<SockaddrStorage>(fd) {
        socket::connect(twin.as_raw_fd(), &peer).ok()?;
    }
    Some(twin)
}

/// Opens /dev/null, or a file in memory if the root directory has no devices.
pub fn open_dev_null() -> nix::Result<OwnedFd> {
    let null = open(
        c"/dev/null",
        OFlag::O_RDWR | OFlag::O_CLOEXEC,
        Mode::empty(),
    );
    null.or_else(|_| memfd_create(c"sam-null", MFdFlags::MFD_CLOEXEC))
}

fn is_listening(fd: RawFd) -> bool {
    // SAFETY: the number is not -1, and goes to one call, which refuses anything but an open socket.
    fd >= 0 && getsockopt(&unsafe { BorrowedFd::borrow_raw(fd) }, sockopt::AcceptConn) == Ok(true)
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::{TcpListener, UdpSocket};
    use std::os::unix::net::{UnixDatagram, UnixStream};

    use nix::sys::socket::{
        AddressFamily, Backlog, SockFlag, SockType, UnixAddr, bind, listen, socket,
    };

    use super::*;

    #[test]
    fn bound_udp_socket_is_replaced_by_one_with_the_same_peer_and_mode() {
        // Packages may be built with the loopback interface down. Then bind or connect fails.
        let Ok(server) = UdpSocket::bind("127.0.0.1:0") else {
            return;
        };
        let client = UdpSocket::bind("127.0.0.1:0").unwrap();
        match client.connect(server.local_addr().unwrap()) {
            Err(error) if error.kind() == ErrorKind::NetworkUnreachable => return,
            result => result.unwrap(),
        }
        client.set_nonblocking(true).unwrap();

        let twin = UdpSocket::from(unbound_twin(client.as_raw_fd()).unwrap());
        assert_ne!(twin.local_addr().unwrap(), client.local_addr().unwrap());
        assert_eq!(twin.peer_addr().unwrap(), server.local_addr().unwrap());
        assert_eq!(
            twin.recv(&mut [0]).unwrap_err().kind(),
            ErrorKind::WouldBlock
        );

        let unbound = unbound_twin(server.as_raw_fd()).unwrap();
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(unbound_twin(unbound.as_raw_fd()).is_none());
        assert!(unbound_twin(tcp.as_raw_fd()).is_none());
    }

    /// Packages are built without a network, so no TCP socket connects.
    #[test]
    fn sockets_that_listen_are_recognised() {
        let [tcp, unix] = [AddressFamily::Inet, AddressFamily::Unix]
            .map(|family| socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).unwrap());
        bind(unix.as_raw_fd(), &UnixAddr::new_unnamed()).unwrap();
        for socket in [tcp, unix] {
            assert!(!is_listening(socket.as_raw_fd()));
            listen(&socket, Backlog::MAXCONN).unwrap();
            assert!(is_listening(socket.as_raw_fd()));
        }
        assert!(!is_listening(UnixStream::pair().unwrap().0.as_raw_fd()));
        assert!(!is_listening(UnixDatagram::unbound().unwrap().as_raw_fd()));
        assert!(!is_listening(open_dev_null().unwrap().as_raw_fd()) && !is_listening(-1));
    }
}
