//! A stand-in for the syslog daemon, the journal or the service manager.

use std::io::IoSliceMut;
use std::iter;
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

use nix::sys::socket::{
    self, ControlMessageOwned, MsgFlags, UnixAddr, UnixCredentials, recvmsg, sockopt,
};

use super::{TEST_TIMEOUT, lines_until};

/// A Unix datagram socket. The kernel queues at least ten unread messages (`max_dgram_qlen`).
pub struct Daemon {
    socket: UnixDatagram,
    /// The address, in the format of `NOTIFY_SOCKET`.
    pub name: String,
}

impl Daemon {
    /// Listens on a path in the file system.
    pub fn at(path: &Path) -> Daemon {
        let socket = UnixDatagram::bind(path).unwrap();
        Daemon::new(socket, path.display().to_string())
    }

    /// Listens on an abstract name that the kernel chooses.
    ///
    /// A name that this process used earlier could still be taken, because the child of another
    /// test holds copies of all descriptors until it calls execve(2).
    pub fn at_abstract_name() -> Daemon {
        let socket = UnixDatagram::unbound().unwrap();
        socket::bind(socket.as_raw_fd(), &UnixAddr::new_unnamed()).unwrap();

        let address = socket.local_addr().unwrap();
        let name = address.as_abstract_name().unwrap().escape_ascii();
        Daemon::new(socket, format!("@{name}"))
    }

    fn new(socket: UnixDatagram, name: String) -> Daemon {
        socket::setsockopt(&socket, sockopt::PassCred, &true).unwrap();
        Daemon { socket, name }
    }

    /// Returns the next message and the pid of its sender, or `None` after `timeout`.
    pub fn receive(&self, timeout: Duration) -> Option<(String, u32)> {
        self.socket.set_read_timeout(Some(timeout)).unwrap();

        let fd = self.socket.as_raw_fd();
        let mut buffer = [0; 8192];
        let mut slices = [IoSliceMut::new(&mut buffer)];
        let mut control = nix::cmsg_space!(UnixCredentials);
        let message = recvmsg::<()>(fd, &mut slices, Some(&mut control), MsgFlags::empty()).ok()?;

        let length = message.bytes;
        let sender = match message.cmsgs().unwrap().next() {
            Some(ControlMessageOwned::ScmCredentials(credentials)) => credentials.pid(),
            _ => panic!("a message without credentials"),
        };
        let text = String::from_utf8(buffer[..length].to_vec()).unwrap();
        Some((text, sender as u32))
    }

    /// Returns the messages that are currently queued.
    pub fn unread(&self) -> Vec<String> {
        iter::from_fn(|| self.receive(Duration::from_millis(1)))
            .map(|(message, _sender)| message)
            .collect()
    }

    /// Returns the messages up to and including the first one that contains `text`. Asserts that
    /// the supervisor sent all of them, because systemd ignores other senders.
    pub fn receive_until(&self, supervisor: u32, text: &str) -> Vec<String> {
        lines_until(iter::from_fn(|| self.receive_from(supervisor)), text)
    }

    fn receive_from(&self, expected_sender: u32) -> Option<String> {
        let (message, sender) = self.receive(TEST_TIMEOUT)?;
        assert_eq!(sender, expected_sender, "{message:?}");
        Some(message)
    }
}
