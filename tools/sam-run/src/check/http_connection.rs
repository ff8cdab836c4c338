//! The TCP connection of `--check-http`.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::signal::{SIGTERM, SigSet};
use nix::sys::signalfd::SignalFd;
use nix::sys::socket::{setsockopt, sockopt};

use crate::sys::{self, process};

/// A connection that leaves nothing behind on the server's port.
///
/// The side that closes a TCP connection first stays in TIME_WAIT for a minute. If that is the
/// server, its next instance cannot bind the port without SO_REUSEADDR. Dropping a `Connection`
/// therefore resets it if the server has already closed its end. Otherwise it is closed normally,
/// because a server that is still reading would report a reset as an error.
pub struct Connection {
    stream: TcpStream,
    /// Receives the SIGTERM that aborts the check.
    abort: SignalFd,
    deadline: Option<Instant>,
}

impl Connection {
    /// Connects to the first of `addresses` that answers, and sends `request`.
    ///
    /// These steps block, so SIGTERM terminates the process during them. Afterwards the signal makes
    /// reading fail, which lets the caller drop the connection.
    pub fn open(
        addresses: impl FnOnce() -> io::Result<Vec<SocketAddr>>,
        request: &[u8],
    ) -> io::Result<Connection> {
        let sigterm = SigSet::from(SIGTERM);
        let abort = process::open_signalfd(&sigterm)?;

        sys::set_ignored(SIGTERM, false)?;
        sigterm.thread_unblock()?;
        let mut connection = Connection {
            stream: connect_to_any(&addresses()?)?,
            abort,
            deadline: None,
        };
        connection.stream.write_all(request)?;
        sigterm.thread_block()?;

        connection.stream.set_nonblocking(true)?;
        Ok(connection)
    }

    /// Makes reading fail from `deadline` on.
    pub fn set_deadline(&mut self, deadline: Instant) {
        self.deadline = Some(deadline);
    }
}

impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let time_left = self
                .deadline
                .map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if time_left == Some(Duration::ZERO) {
                return Err(io::ErrorKind::TimedOut.into());
            }

            process::wait_for_input([self.stream.as_fd(), self.abort.as_fd()], time_left);
            if self.abort.read_signal()?.is_some() {
                return Err(io::Error::other("aborted by SIGTERM"));
            }
            match self.stream.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The socket is also readable if it has unread data, but then close(2) resets it anyway.
        let has_server_closed =
            process::wait_for_input([self.stream.as_fd()], Some(Duration::ZERO));
        if has_server_closed {
            reset_on_close(&self.stream);
        }
    }
}

/// Tries each address in turn. The error is that of the first, because `localhost` has an IPv6
/// address even on a system without IPv6.
fn connect_to_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut first_error = None;
    for address in addresses {
        match TcpStream::connect(address).and_then(refuse_own_socket) {
            Ok(stream) => return Ok(stream),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
}

/// Fails if `stream` is connected to itself, and frees its port for the server.
///
/// While nothing listens on a port in `ip_local_port_range`, the kernel may choose that very port
/// as the source, and the connection then succeeds as a simultaneous open (RFC 9293, section 3.5).
fn refuse_own_socket(stream: TcpStream) -> io::Result<TcpStream> {
    if stream.local_addr()? == stream.peer_addr()? {
        reset_on_close(&stream);
        return Err(Errno::ECONNREFUSED.into());
    }
    Ok(stream)
}

fn reset_on_close(stream: &TcpStream) {
    let no_lingering = libc::linger {
        l_onoff: 1,
        l_linger: 0,
    };
    // If this fails, the connection is closed normally, which is all that is left to do.
    let _ = setsockopt(stream, sockopt::Linger, &no_lingering);
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::fd::AsRawFd;

    use nix::sys::socket::{
        AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, getsockname, socket,
    };

    use super::*;

    #[test]
    fn connection_to_its_own_socket_is_refused_and_frees_the_port() {
        let socket = socket(
            AddressFamily::Inet,
            SockType::Stream,
            SockFlag::SOCK_CLOEXEC,
            None,
        )
        .unwrap();
        bind(socket.as_raw_fd(), &SockaddrIn::new(127, 0, 0, 1, 0)).unwrap();
        let address: SockaddrIn = getsockname(socket.as_raw_fd()).unwrap();
        let connected = connect(socket.as_raw_fd(), &address);
        if connected == Err(nix::Error::ENETUNREACH) {
            // A package build may have no network. Unlike eprintln!, this is not captured.
            let message = b"skipped the test of a self-connection: loopback is down\n";
            io::stderr().write_all(message).unwrap();
            return;
        }
        connected.unwrap();

        let error = refuse_own_socket(socket.into()).unwrap_err();

        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        // The first socket lacked SO_REUSEADDR, so its TIME_WAIT would make this fail.
        TcpListener::bind((address.ip(), address.port())).unwrap();
    }
}
