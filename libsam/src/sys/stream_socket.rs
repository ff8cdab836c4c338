//! A Unix socket connection whose operations never block.

use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::{self, AddressFamily::Unix, MsgFlags, SockFlag, SockType, UnixAddr};

#[derive(Debug)]
pub struct Stream(OwnedFd);

impl Stream {
    /// Connects to the Unix stream socket at `path`. Fails with `EAGAIN` if the server's backlog is
    /// full.
    pub fn connect(path: &str) -> nix::Result<Stream> {
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let fd = super::above_standard(socket::socket(Unix, SockType::Stream, flags, None)?)?;
        socket::connect(fd.as_raw_fd(), &UnixAddr::new(path)?)?;
        Ok(Stream(fd))
    }

    /// Returns the two ends of a new connection. Each read(2) at the second end returns one record,
    /// and 0 bytes once the first end is closed.
    pub fn pair() -> nix::Result<(Stream, OwnedFd)> {
        let (ours, theirs) =
            socket::socketpair(Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?;
        let ours = super::above_standard(ours)?;
        let theirs = super::above_standard(theirs)?;
        Ok((Stream(ours), theirs))
    }

    /// Sends a record without blocking.
    ///
    /// # Errors
    /// `EAGAIN` if the socket's buffer is full, in which case nothing was sent. After any other
    /// error, including `EPIPE` for a partial write, the caller must drop the connection.
    pub fn send(&self, record: &[u8]) -> nix::Result<()> {
        let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
        let sent = socket::send(self.0.as_raw_fd(), record, flags)?;

        if sent == record.len() {
            Ok(())
        } else {
            Err(Errno::EPIPE)
        }
    }

    pub fn has_unread(&self) -> bool {
        has_unread(&self.0)
    }
}

/// Returns `true` if some of the data sent through this socket has not been read yet (`SIOCOUTQ`).
pub fn has_unread(socket: &impl AsRawFd) -> bool {
    let mut bytes: libc::c_int = 0;
    // SAFETY: this request writes one int, and `bytes` is valid for writes.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &mut bytes) };
    result == 0 && bytes > 0
}
