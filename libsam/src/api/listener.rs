//! Listening sockets, and the iterator over their clients.

use std::io::{self, ErrorKind};
use std::iter::FusedIterator;
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::wait::{Heartbeat, Outcome, Wait};
use super::{Error, Result};
use crate::sys::application;

/// Binds a TCP listener with the largest backlog that the system allows.
///
/// Clients that connect during a hang or a restart wait in the backlog until the next instance
/// accepts them. [`TcpListener::bind`] makes room for only 128, and further clients may time out.
/// The system's limit is `net.core.somaxconn`, by default 4096 (see listen(2)).
///
/// Call this function before [`register`](crate::Supervisor::register), so that the socket stays
/// open across restarts.
///
/// # Errors
///
/// Returns the same errors as [`TcpListener::bind`].
///
/// # Examples
///
/// ```no_run
/// let listener = libsam::bind("127.0.0.1:7000")?;
/// let instance = libsam::Supervisor::without_interval().register()?;
/// # libsam::Result::<()>::Ok(())
/// ```
pub fn bind(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address)?;
    application::maximize_backlog(listener.as_fd())?;
    Ok(listener)
}

/// A listening socket that [`Instance::incoming`](crate::Instance::incoming) can accept from.
pub trait Listener: AsFd {
    /// The connection to one client.
    type Stream;

    /// Accepts a client.
    ///
    /// # Errors
    ///
    /// Returns the errors of accept(2), such as [`WouldBlock`](ErrorKind::WouldBlock) if no client
    /// is waiting.
    fn accept_client(&self) -> io::Result<Self::Stream>;
}

impl Listener for TcpListener {
    type Stream = TcpStream;

    fn accept_client(&self) -> io::Result<TcpStream> {
        Ok(self.accept()?.0)
    }
}

impl Listener for UnixListener {
    type Stream = UnixStream;

    fn accept_client(&self) -> io::Result<UnixStream> {
        Ok(self.accept()?.0)
    }
}

/// An iterator over the clients of a listener, which sends heartbeats while it waits.
///
/// It is created by [`Instance::incoming`](crate::Instance::incoming) and
/// [`Worker::incoming`](crate::Worker::incoming).
#[derive(Debug)]
#[must_use = "iterators are lazy and do nothing unless consumed"]
pub struct Incoming<'a, L> {
    /// `None` once the iterator is exhausted.
    wait: Option<Wait<'a>>,
    listener: &'a L,
    is_nonblocking: bool,
}

impl<'a, L: Listener> Incoming<'a, L> {
    pub(super) fn new(heartbeat: &'a dyn Heartbeat, listener: &'a L) -> Self {
        Incoming {
            wait: Some(Wait::new(heartbeat)),
            listener,
            is_nonblocking: false,
        }
    }

    /// Makes the iterator return `None` once `shutdown` is set.
    ///
    /// The flag is checked before each client is accepted, and at least every 100 ms while the
    /// iterator waits. A signal handler or another thread may set it.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use std::io::Write;
    /// use std::sync::{Arc, atomic::AtomicBool};
    /// use std::time::Duration;
    ///
    /// let listener = libsam::bind("127.0.0.1:7000")?;
    /// let instance = libsam::Supervisor::new(Duration::from_secs(2))
    ///     .warn_signal(libsam::Signal::USR1)
    ///     .register()?;
    ///
    /// let shutdown = Arc::new(AtomicBool::new(false));
    /// signal_hook::flag::register(signal_hook::consts::SIGTERM, Arc::clone(&shutdown))?;
    ///
    /// let alive = instance.start()?;
    /// for client in alive.incoming(&listener).until(&shutdown) {
    ///     let _ = writeln!(client?, "hello");
    /// }
    /// alive.end()?;
    /// # libsam::Result::<()>::Ok(())
    /// ```
    pub fn until(mut self, shutdown: &'a AtomicBool) -> Self {
        self.wait = self.wait.map(|wait| wait.unless(shutdown));
        self
    }

    /// Waits for the next client. Returns `None` if the shutdown flag is set first.
    fn accept(&mut self, wait: Wait<'_>) -> Result<Option<L::Stream>> {
        // Another thread may take the client that poll(2) has announced, so accept must not block.
        if !self.is_nonblocking {
            application::set_nonblocking(self.listener.as_fd()).map_err(io::Error::from)?;
            self.is_nonblocking = true;
        }

        while wait.readable(self.listener.as_fd(), Duration::MAX)? == Outcome::Ready {
            match self.listener.accept_client() {
                Ok(client) => return Ok(Some(client)),
                Err(error) if client_is_gone(&error) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
    }
}

/// Returns `true` if accept(2) failed because another thread has taken the client, or because the
/// client has disconnected.
fn client_is_gone(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::WouldBlock | ErrorKind::ConnectionAborted
    )
}

impl<L: Listener> Iterator for Incoming<'_, L> {
    type Item = Result<L::Stream>;

    fn next(&mut self) -> Option<Self::Item> {
        let wait = self.wait?;
        let item = self.accept(wait).transpose();

        // The iterator outlives a failed accept(2), but not a shutdown or any other error.
        let can_continue = matches!(item, Some(Ok(_) | Err(Error::Io(_))));
        if !can_continue {
            self.wait = None;
        }
        item
    }
}

impl<L: Listener> FusedIterator for Incoming<'_, L> {}
