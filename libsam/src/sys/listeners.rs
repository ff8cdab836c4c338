//! The listening sockets of this process, see listen(2).

use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};

use nix::fcntl::{OFlag, open};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::socket::{getsockopt, sockopt::AcceptConn};
use nix::sys::stat::Mode;

use super::proc;

/// The descriptors that are looked at if /proc does not list them. A program that has few others has these.
const WITHOUT_PROC: RawFd = 1024;

/// Replaces the listening sockets of this process by /dev/null, under the same numbers. Once all other processes have closed
/// them, too, the kernel refuses new clients.
///
/// All other descriptors stay. To close a file would release the locks that the program has on it (fcntl(2)).
pub fn release() {
    let Ok(nothing) = open_dev_null() else { return };
    let mut descriptors = proc::descriptors();
    if descriptors.is_empty() {
        descriptors.extend(0..WITHOUT_PROC);
    }
    for fd in descriptors.into_iter().filter(|&fd| is_listening(fd)) {
        // SAFETY: this process never uses a listening socket of the application, so it may become another file.
        unsafe { libc::dup3(nothing.as_raw_fd(), fd, libc::O_CLOEXEC) };
    }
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
    fd >= 0 && getsockopt(&unsafe { BorrowedFd::borrow_raw(fd) }, AcceptConn) == Ok(true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixDatagram, UnixStream};

    use nix::sys::socket::{
        AddressFamily, Backlog, SockFlag, SockType, UnixAddr, bind, listen, socket,
    };

    use super::*;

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
