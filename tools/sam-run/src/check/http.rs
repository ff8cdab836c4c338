//! Making the request of `--check-http`, in the process that was forked for it.
//!
//! Nothing here has a timeout, because the agent kills a check that takes too long.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use super::http_response::{is_success, read_status};
use crate::cli::url::Url;

/// The longest time for which the rest of the response is read after its status line.
const DRAIN_TIME: Duration = Duration::from_millis(20);

/// Requests `url`.
///
/// # Errors
/// The request has failed, or the status is not a success.
pub fn run(url: &Url) -> io::Result<()> {
    let addresses = match url.known_addresses() {
        Some(addresses) => addresses,
        None => look_up(url)?,
    };

    let mut stream = connect(&addresses)?;
    stream.write_all(url.request().as_bytes())?;
    let status = read_status(BufReader::new(&stream))?;
    drain(&stream);

    if is_success(status) {
        Ok(())
    } else {
        Err(io::Error::other(format!("HTTP status {status}")))
    }
}

#[cfg(not(target_feature = "crt-static"))]
fn look_up(url: &Url) -> io::Result<Vec<SocketAddr>> {
    use std::net::ToSocketAddrs;

    Ok((url.host.as_str(), url.port).to_socket_addrs()?.collect())
}

/// The static sam-run refuses host names when it starts.
#[cfg(target_feature = "crt-static")]
fn look_up(_url: &Url) -> io::Result<Vec<SocketAddr>> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Tries each address in turn. The error is that of the first, because `localhost` has an IPv6
/// address even on a system without IPv6.
fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut first_error = None;
    for address in addresses {
        match TcpStream::connect(address) {
            Ok(stream) => return Ok(stream),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
}

/// Reads the rest of a short response. Closing a socket with unread data resets the connection,
/// and many servers log that as an error.
fn drain(mut stream: &TcpStream) {
    let deadline = Instant::now() + DRAIN_TIME;
    if stream.set_read_timeout(Some(DRAIN_TIME)).is_err() {
        return;
    }

    let mut buffer = [0; 4096];
    while Instant::now() < deadline {
        if !matches!(stream.read(&mut buffer), Ok(1..)) {
            return;
        }
    }
}
