//! Relaying the program's notifications to the service manager that has started sam-run.

use std::collections::VecDeque;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::{env, io};

use libsam::engine::service_manager::{datagram_socket, notify_address};

/// The most messages that wait for room in the service manager's queue. A program sends only a few.
const MAX_UNSENT: usize = 100;

#[derive(Debug)]
pub struct ServiceManager {
    socket: UnixDatagram,
    address: SocketAddr,
    /// The messages that wait for room in its queue, the oldest first.
    unsent: VecDeque<Vec<u8>>,
}

impl ServiceManager {
    /// Returns the service manager that NOTIFY_SOCKET names.
    pub fn from_environment() -> Option<ServiceManager> {
        let address = notify_address(env::var_os("NOTIFY_SOCKET")?.as_bytes())?;
        Some(ServiceManager {
            socket: datagram_socket().ok()?,
            address,
            unsent: VecDeque::new(),
        })
    }

    /// Sends a message, or keeps it for [`Self::send_unsent`].
    pub fn send(&mut self, text: Vec<u8>) {
        // A new status makes the earlier ones obsolete.
        if is_only_status(&text) {
            self.unsent.retain(|earlier| !is_only_status(earlier));
        }
        self.unsent.push_back(text);
        self.unsent.truncate(MAX_UNSENT);
        self.send_unsent();
    }

    /// Sends the waiting messages until the service manager's queue is full.
    pub fn send_unsent(&mut self) {
        while let Some(text) = self.unsent.front() {
            let sent = self.socket.send_to_addr(text, &self.address);
            if sent.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                return;
            }
            // The message has been sent, or has failed for a reason that waiting does not fix.
            self.unsent.pop_front();
        }
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }
}

/// Returns `true` if the message consists of a single `STATUS=` line.
fn is_only_status(text: &[u8]) -> bool {
    text.starts_with(b"STATUS=") && text.iter().filter(|&&byte| byte == b'\n').count() == 1
}
