//! A Unix socket of `--listen`, which is replaced when an instance has made it unusable.
//!
//! At exit, some servers unlink their socket or call shutdown(2) on it, and neither can be undone.
//! So the guard of the next instance opens a replacement. The replacement has to outlive the guard,
//! or clients would be refused during the following restart. The guard cannot hand a descriptor to
//! the supervisor, so it *parks* the replacement in the queue of a socket pair that all instances
//! inherit.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::{self, UnixDatagram};
use std::path::Path;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, Backlog, ControlMessage, MsgFlags, SockFlag, SockType, listen, sendmsg, socket,
};

use super::socket_file::{self, SocketFile};
use crate::sys::{self, slot::Slot};

#[derive(Debug)]
pub struct UnixListener {
    slot: Slot,
    mode: u32,
    /// The file of the socket that the supervisor has opened.
    original: SocketFile,
    /// The sending end of the socket pair.
    parking_sender: UnixDatagram,
    /// The receiving end of the socket pair. Its queue holds at most one replacement.
    parking_receiver: UnixDatagram,
}

struct Replacement {
    file: SocketFile,
    /// `None` once no instance follows.
    socket: Option<OwnedFd>,
}

impl UnixListener {
    /// Listens at `path`, with the descriptor `slot`.
    pub fn open(path: &Path, mode: u32, slot: Slot) -> io::Result<UnixListener> {
        let (parking_sender, parking_receiver) = UnixDatagram::pair()?;
        let (_, original) = listen_at(path, mode, slot)?;
        Ok(UnixListener {
            slot,
            mode,
            original,
            parking_sender,
            parking_receiver,
        })
    }

    pub fn path(&self) -> &Path {
        self.original.path()
    }

    /// Puts a usable socket into the slot of the calling process.
    pub fn prepare_for_start(&self) -> io::Result<()> {
        // An earlier instance may have replaced the original socket already.
        let replacement = self.unpark(MsgFlags::MSG_PEEK);
        let mut file = &self.original;
        if let Some(replacement) = &replacement {
            file = &replacement.file;
            if let Some(socket) = &replacement.socket {
                self.slot.replace(socket)?;
            }
        }

        let is_usable = !file.is_deleted() && !is_shut_down(self.slot);
        if is_usable {
            return Ok(());
        }

        // Open a new socket, and park it for the instances that follow.
        file.remove();
        disconnect_waiting_clients(self.slot)?;
        let (socket, file) = listen_at(self.path(), self.mode, self.slot)?;
        self.park(&Replacement {
            file,
            socket: Some(socket),
        })
    }

    /// Closes the parked socket, because no instance follows. Its file is still removed later.
    pub fn release_replacement(&self) {
        if let Some(Replacement { file, .. }) = self.unpark(MsgFlags::MSG_PEEK) {
            let _ = self.park(&Replacement { file, socket: None });
        }
    }

    /// Removes the socket file, unless another process has put its own there.
    pub fn remove_file(&self) {
        self.original.remove();
        if let Some(replacement) = self.unpark(MsgFlags::MSG_PEEK) {
            replacement.file.remove();
        }
    }

    /// Parks `replacement` instead of the previous one.
    fn park(&self, replacement: &Replacement) -> io::Result<()> {
        drop(self.unpark(MsgFlags::empty()));

        let mut fds = vec![replacement.file.handle().as_raw_fd()];
        fds.extend(replacement.socket.as_ref().map(AsRawFd::as_raw_fd));
        let rights = [ControlMessage::ScmRights(&fds)];

        // Descriptors are sent along with one byte of data, whose value does not matter.
        sendmsg::<()>(
            self.parking_sender.as_raw_fd(),
            &[IoSlice::new(&[0])],
            &rights,
            MsgFlags::MSG_DONTWAIT,
            None,
        )?;
        Ok(())
    }

    /// Returns the parked replacement. With `MSG_PEEK`, it also stays parked.
    fn unpark(&self, flags: MsgFlags) -> Option<Replacement> {
        let message = sys::datagram::receive(&self.parking_receiver, 1, flags)?;

        let mut fds = message.fds.into_iter();
        let file = SocketFile::from_handle(self.path(), fds.next()?);
        Some(Replacement {
            file,
            socket: fds.next(),
        })
    }
}

/// Opens a listening socket at `path`, and copies it to `slot`.
fn listen_at(path: &Path, mode: u32, slot: Slot) -> io::Result<(OwnedFd, SocketFile)> {
    // A process that was killed leaves its socket file behind.
    socket_file::remove_if_stale(path);

    let socket = socket(
        AddressFamily::Unix,
        SockType::Stream,
        SockFlag::SOCK_CLOEXEC,
        None,
    )?;
    let file = SocketFile::bind(&socket, path, mode)?;
    if let Err(errno) = listen(&socket, Backlog::MAXCONN).and_then(|()| slot.replace(&socket)) {
        file.remove();
        return Err(errno.into());
    }
    Ok((socket, file))
}

/// Returns `true` if shutdown(2) was called on the socket.
fn is_shut_down(socket: Slot) -> bool {
    let hung_up = PollFlags::from_bits_retain(libc::POLLRDHUP);
    let mut fds = [PollFd::new(socket.as_fd(), hung_up)];
    poll(&mut fds, PollTimeout::ZERO) == Ok(1)
}

/// Closes the connections in the queue of a socket that is abandoned. The supervisor may keep the
/// socket open, so they would otherwise wait forever.
fn disconnect_waiting_clients(socket: Slot) -> io::Result<()> {
    let listener = net::UnixListener::from(socket.as_fd().try_clone_to_owned()?);
    listener.set_nonblocking(true)?;
    while listener.accept().is_ok() {}
    Ok(())
}
