//! Waits that send heartbeats.

use std::fmt::Debug;
use std::iter::FusedIterator;
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::{Error, Result};
use crate::settings::HEARTBEATS_PER_INTERVAL;
use crate::sys::application;

/// A sender of heartbeats: the instance or a worker.
pub(super) trait Heartbeat: Debug + Sync {
    fn send(&self) -> Result<()>;
    fn interval(&self) -> Option<Duration>;
}

/// Calls `wait`, with the time that it may take, between heartbeats until it returns `true`. Returns `false` after `timeout`.
pub(super) fn until(
    heartbeat: &dyn Heartbeat,
    timeout: Duration,
    wait: impl Fn(Duration) -> io::Result<bool>,
) -> Result<bool> {
    // Without an interval, a heartbeat still finds out that the supervision has ended.
    let pause = heartbeat
        .interval()
        .map_or(Duration::from_secs(1), |interval| {
            interval / HEARTBEATS_PER_INTERVAL
        });
    let begin = Instant::now();
    heartbeat.send()?;
    loop {
        let is_done = wait(pause.min(timeout.saturating_sub(begin.elapsed())))?;
        heartbeat.send()?;
        if is_done || begin.elapsed() >= timeout {
            return Ok(is_done);
        }
    }
}

pub(super) fn readable(
    heartbeat: &dyn Heartbeat,
    fd: BorrowedFd<'_>,
    timeout: Duration,
) -> Result<bool> {
    until(heartbeat, timeout, |pause| {
        Ok(application::wait_readable(fd, pause)?)
    })
}

pub(super) fn sleep(heartbeat: &dyn Heartbeat, time: Duration) -> Result<()> {
    let sleep = |pause| {
        thread::sleep(pause);
        Ok(false)
    };
    until(heartbeat, time, sleep).map(drop)
}

/// A listening socket, for [`Instance::incoming`](crate::Instance::incoming).
pub trait Listener: AsFd {
    /// The connection with one client.
    type Stream;

    /// Accepts a client.
    ///
    /// # Errors
    /// The errors of accept(2), such as [`WouldBlock`](io::ErrorKind::WouldBlock) if no client waits.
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

/// The iterator of [`Instance::incoming`](crate::Instance::incoming) and [`Worker::incoming`](crate::Worker::incoming).
#[derive(Debug)]
#[must_use = "iterators are lazy and do nothing unless consumed"]
pub struct Incoming<'a, L> {
    /// `None` once a heartbeat has failed.
    heartbeat: Option<&'a dyn Heartbeat>,
    listener: &'a L,
    is_nonblocking: bool,
}

impl<'a, L: Listener> Incoming<'a, L> {
    pub(super) fn new(heartbeat: &'a dyn Heartbeat, listener: &'a L) -> Self {
        Incoming {
            heartbeat: Some(heartbeat),
            listener,
            is_nonblocking: false,
        }
    }

    fn accept(&mut self, heartbeat: &dyn Heartbeat) -> Result<L::Stream> {
        // Another thread may take the client that poll(2) has announced.
        if !self.is_nonblocking {
            application::set_nonblocking(self.listener.as_fd()).map_err(io::Error::from)?;
            self.is_nonblocking = true;
        }
        loop {
            readable(heartbeat, self.listener.as_fd(), Duration::MAX)?;
            match self.listener.accept_client() {
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::WouldBlock | io::ErrorKind::ConnectionAborted
                    ) => {}
                client => return Ok(client?),
            }
        }
    }
}

impl<L: Listener> Iterator for Incoming<'_, L> {
    type Item = Result<L::Stream>;

    fn next(&mut self) -> Option<Self::Item> {
        let client = self.accept(self.heartbeat?);
        if !matches!(client, Ok(_) | Err(Error::Io(_))) {
            self.heartbeat = None;
        }
        Some(client)
    }
}

impl<L: Listener> FusedIterator for Incoming<'_, L> {}
