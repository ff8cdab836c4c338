//! The process that writes log lines to standard error, so that the supervisor never waits for it.
//!
//! A write to a pipe, a terminal or a file may wait for any time. `O_NONBLOCK` does not prevent
//! that: a pipe has one lock, which a reader holds while it waits for memory. Sending on a Unix
//! socket does not wait. So the supervisor sends each line through such a socket, and the kernel
//! keeps the lines that are not written yet.

use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::PollTimeout;

use crate::signal::{Pid, Signal};
use crate::sys::stream_socket::Stream;
use crate::sys::{clock, process, signals, stderr, wait};

/// The longest wait of an exiting supervisor for the writer process. Lines that are not written by
/// then are lost.
pub const END_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest wait for a killed writer process to exit. The lock of a pipe may hold it for longer.
const KILL_TIMEOUT: Duration = Duration::from_millis(10);

/// A process that writes lines to standard error for the supervisor.
#[derive(Debug, Default)]
pub struct StderrWriter {
    /// The socket for lines to the writer process, with both of its ends. The supervisor keeps the
    /// writer's end, too, so that lines wait there for a new writer if the old one has exited.
    /// `None` before the first line.
    socket: Option<(Stream, OwnedFd)>,
    pub pid: Option<Pid>,
}

impl StderrWriter {
    /// Sends a line to the writer process, which is forked if there is none. If the kernel refuses
    /// the fork, the line waits for the next writer.
    ///
    /// # Errors
    /// `EAGAIN` if as many lines wait as the kernel keeps, `EBADF` if standard error is closed, or
    /// an error of socketpair(2). The line is lost.
    pub fn send(&mut self, line: &[u8]) -> nix::Result<()> {
        let (stream, lines) = match &mut self.socket {
            Some(socket) => socket,
            none if stderr::identity().is_some() => none.insert(Stream::pair()?),
            _ => return Err(Errno::EBADF),
        };
        let sent = stream.send(line);
        if !self.pid.is_some_and(wait::is_alive) {
            self.pid = stderr::fork_writer(lines).ok();
        }
        sent
    }

    /// Kills the writer process, which makes room for a new instance if a limit of processes is
    /// reached. Lines that are not written yet wait for the next writer.
    pub fn kill(&mut self) {
        if let Some(pid) = self.pid.take().filter(|&pid| wait::is_alive(pid)) {
            let _ = signals::kill(pid, Signal::KILL);
            process::reap_until(pid, clock::now() + KILL_TIMEOUT);
        }
    }

    /// Waits until the writer process has written all lines and exited, for a second at most. If
    /// there is no writer, writes as many lines as standard error takes at once.
    pub fn finish(&mut self) {
        let Some((stream, lines)) = self.socket.take() else {
            return;
        };
        drop(stream);
        match self.pid.take().filter(|&pid| wait::is_alive(pid)) {
            Some(pid) => drop(process::reap_until(pid, clock::now() + END_TIMEOUT)),
            None => stderr::write_lines(&lines, PollTimeout::ZERO),
        }
    }
}
