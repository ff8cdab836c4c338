//! A connection through a Unix socket. Its calls never wait for the other end.

use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::{self, AddressFamily::Unix, MsgFlags, SockFlag, SockType, UnixAddr};

#[derive(Debug)]
pub struct Stream(OwnedFd);

impl Stream {
    /// Connects to the Unix stream socket at `path`. Fails with `EAGAIN` if the queue of the server is full.
    pub fn connect(path: &str) -> nix::Result<Stream> {
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let fd = super::above_standard(socket::socket(Unix, SockType::Stream, flags, None)?)?;
        socket::connect(fd.as_raw_fd(), &UnixAddr::new(path)?)?;
        Ok(Stream(fd))
    }

    /// Returns the two ends of a new connection. Each read(2) at the second end returns one record, and 0 bytes once
    /// the first end is closed.
    pub fn pair() -> nix::Result<(Stream, OwnedFd)> {
        let (ours, theirs) =
            socket::socketpair(Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?;
        Ok((
            Stream(super::above_standard(ours)?),
            super::above_standard(theirs)?,
        ))
    }

    /// Sends a record, and never waits for room in the socket.
    ///
    /// # Errors
    /// `EAGAIN` if the socket has no room, and nothing was sent. After all other errors the caller must drop the
    /// connection.
    pub fn send(&self, record: &[u8]) -> nix::Result<()> {
        let sent = socket::send(
            self.0.as_raw_fd(),
            record,
            MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL,
        )?;
        if sent == record.len() {
            Ok(())
        } else {
            Err(Errno::EPIPE)
        }
    }
}

/// Returns `true` if the receivers have not read all that was sent through this socket (SIOCOUTQ in unix(7)).
pub fn has_unread(socket: &impl AsRawFd) -> bool {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the kernel writes a number of this type.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &mut bytes) == 0 && bytes > 0 }
}
