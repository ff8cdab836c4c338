//! Making the request of `--check-http`, in the process that was forked for it.

use std::io::{self, BufReader, Read};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::http_connection::Connection;
use super::http_response::{is_success, read_status, skip_rest};
use crate::cli::url::Url;

/// The most bytes that are read of a response, which may be endless.
const MAX_RESPONSE_BYTES: u64 = 10 * 1024 * 1024;

/// The time that a server has to close the connection after a complete response. Most do so at
/// once, and the check should not close its end at the same moment, see [`Connection`].
const CLOSE_TIME: Duration = Duration::from_millis(20);

/// Requests `url`, and calls `report` as soon as the result is known.
///
/// Then reads the rest of the response, because a server logs an error if its client hangs up
/// early. That step ends after `timeout`, even if the agent has stopped timing checks, so that an
/// endless response cannot hold up the server's shutdown. SIGTERM aborts every step.
pub fn run(url: &Url, timeout: Duration, report: impl FnOnce(io::Result<()>)) {
    let deadline = Instant::now() + timeout;
    let connection = match send_request(url) {
        Ok(connection) => connection,
        Err(error) => return report(Err(error)),
    };
    let mut response = BufReader::new(connection.take(MAX_RESPONSE_BYTES));

    let status = match read_status(&mut response) {
        Ok(status) => status,
        Err(error) => return report(Err(error)),
    };
    if is_success(status) {
        report(Ok(()));
    } else {
        report(Err(io::Error::other(format!("HTTP status {status}"))));
    }

    // The result has been reported, so an error only means that there is nothing more to read.
    response.get_mut().get_mut().set_deadline(deadline);
    if skip_rest(&mut response, status).is_ok() {
        response
            .get_mut()
            .get_mut()
            .set_deadline(Instant::now() + CLOSE_TIME);
        let _ = io::copy(&mut response, &mut io::sink());
    }
}

fn send_request(url: &Url) -> io::Result<Connection> {
    let addresses = || match url.known_addresses() {
        Some(addresses) => Ok(addresses),
        None => look_up(url).or_else(|error| url.fallback_addresses().ok_or(error)),
    };
    Connection::open(addresses, url.request().as_bytes())
}

#[cfg(not(target_feature = "crt-static"))]
fn look_up(url: &Url) -> io::Result<Vec<SocketAddr>> {
    use std::net::ToSocketAddrs;

    Ok((url.host.as_str(), url.port).to_socket_addrs()?.collect())
}

/// The static sam-run refuses a host name without fallback addresses when it starts.
#[cfg(target_feature = "crt-static")]
fn look_up(_url: &Url) -> io::Result<Vec<SocketAddr>> {
    Err(io::ErrorKind::Unsupported.into())
}
