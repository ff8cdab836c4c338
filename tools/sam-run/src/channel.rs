//! The socket pair between the guard and the agent.

pub mod protocol;

use std::marker::PhantomData;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, recv, send, socketpair};

use self::protocol::{Encode, Notice, Request};

/// One end of the channel, which sends messages of type `Out` and receives those of type `In`.
#[derive(Debug)]
pub struct Channel<Out, In> {
    socket: OwnedFd,
    messages: PhantomData<fn(Out) -> In>,
}

pub type GuardEnd = Channel<Notice, Request>;
pub type AgentEnd = Channel<Request, Notice>;

/// The other process has exited.
#[derive(Debug)]
pub struct Closed;

pub fn pair() -> nix::Result<(GuardEnd, AgentEnd)> {
    let (guard, agent) = socketpair(
        AddressFamily::Unix,
        SockType::SeqPacket,
        None,
        SockFlag::SOCK_CLOEXEC,
    )?;
    Ok((Channel::new(guard), Channel::new(agent)))
}

impl<Out: Encode, In: Encode> Channel<Out, In> {
    fn new(socket: OwnedFd) -> Self {
        Channel {
            socket,
            messages: PhantomData,
        }
    }

    /// Sends a message. Blocks if the channel is full, which takes hundreds of unread messages.
    pub fn send(&self, message: Out) {
        self.send_with(message, MsgFlags::empty());
    }

    /// Sends a message, or drops it if the channel is full.
    pub fn try_send(&self, message: Out) {
        self.send_with(message, MsgFlags::MSG_DONTWAIT);
    }

    fn send_with(&self, message: Out, flags: MsgFlags) {
        let packet = message.encode().map(i32::to_ne_bytes);
        // The error can be ignored, because `receive` reports that the other process has exited.
        let _ = send(
            self.socket.as_raw_fd(),
            packet.as_flattened(),
            flags | MsgFlags::MSG_NOSIGNAL,
        );
    }

    /// Returns the next message, or `None` if there is none. Never waits.
    pub fn receive(&self) -> Result<Option<In>, Closed> {
        loop {
            let mut packet = [[0; size_of::<i32>()]; 2];
            let buffer = packet.as_flattened_mut();

            match recv(self.socket.as_raw_fd(), buffer, MsgFlags::MSG_DONTWAIT) {
                Ok(0) => return Err(Closed),
                Ok(_) => return Ok(In::decode(packet.map(i32::from_ne_bytes))),
                // The other process has exited without reading all of our messages. The messages
                // that it has sent can still be read after this error.
                Err(Errno::ECONNRESET) => {}
                Err(_) => return Ok(None),
            }
        }
    }
}

impl<Out, In> AsFd for Channel<Out, In> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
