//! A stand-in for the syslog daemon, the journal or the service manager.

use std::os::{fd::AsRawFd, linux::net::SocketAddrExt, unix::net::UnixDatagram};
use std::{io::IoSliceMut, iter, path::Path, time::Duration};

use nix::sys::socket::{
    self, ControlMessageOwned, MsgFlags, UnixAddr, UnixCredentials, recvmsg, sockopt,
};

use super::{TEST_TIMEOUT, lines_until};

/// A socket for datagrams. The kernel keeps ten of them or more until the test reads (`max_dgram_qlen`).
pub struct Daemon {
    socket: UnixDatagram,
    /// The address in the form of NOTIFY_SOCKET.
    pub name: String,
}

impl Daemon {
    pub fn at(path: &Path) -> Daemon {
        Daemon::on(
            UnixDatagram::bind(path).unwrap(),
            path.display().to_string(),
        )
    }

    /// Listens on an abstract name that the kernel chooses. A name that this process has used before can still be taken,
    /// because a child of another test has copies of all descriptors until it executes its program.
    pub fn at_abstract_name() -> Daemon {
        let socket = UnixDatagram::unbound().unwrap();
        socket::bind(socket.as_raw_fd(), &UnixAddr::new_unnamed()).unwrap();
        let address = socket.local_addr().unwrap();
        Daemon::on(
            socket,
            format!("@{}", address.as_abstract_name().unwrap().escape_ascii()),
        )
    }

    fn on(socket: UnixDatagram, name: String) -> Daemon {
        socket::setsockopt(&socket, sockopt::PassCred, &true).unwrap();
        Daemon { socket, name }
    }

    /// Returns the next message and the pid of its sender, or `None` if no message arrives within `timeout`.
    pub fn receive(&self, timeout: Duration) -> Option<(String, u32)> {
        self.socket.set_read_timeout(Some(timeout)).unwrap();
        let mut buffer = [0; 8192];
        let mut parts = [IoSliceMut::new(&mut buffer)];
        let mut space = nix::cmsg_space!(UnixCredentials);
        let message = recvmsg::<()>(
            self.socket.as_raw_fd(),
            &mut parts,
            Some(&mut space),
            MsgFlags::empty(),
        )
        .ok()?;
        let Some(ControlMessageOwned::ScmCredentials(sender)) = message.cmsgs().unwrap().next()
        else {
            panic!("a message without a sender");
        };
        let length = message.bytes;
        Some((
            String::from_utf8(buffer[..length].to_vec()).unwrap(),
            sender.pid() as u32,
        ))
    }

    /// Returns the messages that have arrived and are unread.
    pub fn unread(&self) -> Vec<String> {
        iter::from_fn(|| self.receive(Duration::from_millis(1)))
            .map(|(message, _)| message)
            .collect()
    }

    /// Returns the messages up to one that contains `text`. All must come from the supervisor: systemd ignores others.
    pub fn receive_until(&self, supervisor: u32, text: &str) -> Vec<String> {
        let messages = iter::from_fn(|| self.receive(TEST_TIMEOUT));
        let messages =
            messages.inspect(|(message, sender)| assert_eq!(*sender, supervisor, "{message:?}"));
        lines_until(messages.map(|(message, _)| message), text)
    }
}
