//! A process that writes log lines to standard error, so that the supervisor never blocks on it.
//!
//! A write to a pipe, a terminal or a file may block indefinitely. `O_NONBLOCK` does not prevent
//! that, because a pipe has a single lock, which a reader holds while it waits for memory. A send
//! on a Unix socket has no such problem. So the supervisor sends each line through a socket, whose
//! buffer holds the lines that have not been written yet.

use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::PollTimeout;

use crate::signal::{Pid, Signal};
use crate::sys::stream_socket::Stream;
use crate::sys::{clock, reap, signals, stderr, wait};

/// How long an exiting supervisor waits for the writer. Lines that have not been written by then
/// are lost.
pub const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest wait for a writer to write its queued lines before it is killed.
const IDLE_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest wait for a killed writer process to exit. The lock of a pipe may hold it for longer.
const KILL_TIMEOUT: Duration = Duration::from_millis(10);

/// A process that writes lines to standard error for the supervisor.
#[derive(Debug, Default)]
pub struct StderrWriter {
    /// The supervisor's and the writer's end of the socket, or `None` before the first line. The
    /// supervisor keeps both, so that queued lines survive until a new writer is forked.
    socket: Option<(Stream, OwnedFd)>,
    pub pid: Option<Pid>,
}

impl StderrWriter {
    /// Sends a line to the writer, and forks a writer if there is none. If the fork fails, the line
    /// stays queued for the next writer.
    ///
    /// # Errors
    /// Returns `EAGAIN` if the socket's buffer is full, `EBADF` if standard error is closed, or an
    /// error of socketpair(2). The line is lost in each case.
    pub fn send(&mut self, line: &[u8]) -> nix::Result<()> {
        // Create the socket for the first line, unless standard error is closed.
        if self.socket.is_none() && stderr::identity().is_some() {
            self.socket = Some(Stream::pair()?);
        }
        let Some((sender, receiver)) = &self.socket else {
            return Err(Errno::EBADF);
        };

        let result = sender.send(line);

        // Fork a writer even if the send has failed, because only a writer can empty the buffer.
        let has_writer = self.pid.is_some_and(wait::is_alive);
        if !has_writer {
            self.pid = stderr::fork_writer(receiver).ok();
        }
        result
    }

    /// Kills the writer once it has written all lines, or after a short time if it cannot.
    pub fn kill_when_idle(&mut self) {
        if let (Some((sender, _)), Some(_)) = (&self.socket, self.pid) {
            clock::poll_until(IDLE_TIMEOUT, || !sender.has_unread());
        }
        self.kill();
    }

    /// Kills the writer, for example to make room for an instance under a process limit. Queued
    /// lines wait for the next writer.
    pub fn kill(&mut self) {
        if let Some(pid) = self.take_running_writer() {
            let _ = signals::kill(pid, Signal::KILL);
            reap::wait_until(pid, clock::now() + KILL_TIMEOUT);
        }
    }

    /// Waits up to a second for the writer to write all lines and exit. If there is no writer,
    /// writes as many lines as standard error accepts without blocking.
    pub fn finish(&mut self) {
        let Some((sender, receiver)) = self.socket.take() else {
            return;
        };

        // The writer exits when it reaches end of file. If it did so before it was taken, it would
        // not be reaped.
        let writer = self.take_running_writer();
        drop(sender);
        if let Some(pid) = writer {
            reap::wait_until(pid, clock::now() + FLUSH_TIMEOUT);
        } else {
            stderr::write_lines(&receiver, PollTimeout::ZERO);
        }
    }

    /// Forgets the writer, and returns its pid if it is still running.
    fn take_running_writer(&mut self) -> Option<Pid> {
        let pid = self.pid.take()?;
        wait::is_alive(pid).then_some(pid)
    }
}
