//! Receiving datagrams together with credentials and descriptors, see unix(7).

use std::mem;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

use nix::sys::socket::MsgFlags;

/// The most descriptors that the kernel passes with one message (SCM_MAX_FD).
const MAX_FDS: usize = 253;

/// Room for that many descriptors, the credentials, and the headers of both.
const CONTROL_BYTES: usize = MAX_FDS * size_of::<RawFd>() + 128;

/// The process that has sent a message, as the kernel reports it.
#[derive(Debug, Clone, Copy)]
pub struct Sender {
    /// 0 if the sender is not in this PID namespace.
    pub pid: i32,
    pub uid: u32,
}

pub struct Received {
    pub bytes: Vec<u8>,
    pub sender: Sender,
    pub fds: Vec<OwnedFd>,
}

/// Returns the next message, cut off after `max_bytes`, or `None` if there is none. Never waits.
///
/// nix's `recvmsg` would leak the descriptors of a message whose list the kernel has cut off,
/// which happens when this process is short of descriptors.
pub fn receive(socket: impl AsFd, max_bytes: usize, flags: MsgFlags) -> Option<Received> {
    receive_with(socket.as_fd(), max_bytes, CONTROL_BYTES, flags)
}

/// Like [`receive`], but lets the kernel drop the descriptors. Closing one would flush its file,
/// which waits for a file system that may be hung. The socket must have `SO_PASSCRED` set.
pub fn receive_without_fds(socket: impl AsFd, max_bytes: usize) -> Option<Received> {
    // The credentials come first, and leave no room for anything else.
    // SAFETY: the function only calculates.
    let control_bytes = unsafe { libc::CMSG_SPACE(size_of::<libc::ucred>() as u32) } as usize;
    receive_with(socket.as_fd(), max_bytes, control_bytes, MsgFlags::empty())
}

fn receive_with(
    socket: BorrowedFd<'_>,
    max_bytes: usize,
    control_bytes: usize,
    flags: MsgFlags,
) -> Option<Received> {
    let mut bytes = vec![0_u8; max_bytes];
    // An array of u64 has the alignment that control messages need.
    let mut control = [0_u64; CONTROL_BYTES.div_ceil(8)];
    let mut buffer = libc::iovec {
        iov_base: bytes.as_mut_ptr().cast(),
        iov_len: bytes.len(),
    };

    // SAFETY: all zeros is a valid message header.
    let mut header: libc::msghdr = unsafe { mem::zeroed() };
    header.msg_iov = &raw mut buffer;
    header.msg_iovlen = 1;
    header.msg_control = control.as_mut_ptr().cast();
    header.msg_controllen = control_bytes.min(size_of_val(&control)) as _;

    let flags = flags | MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_CMSG_CLOEXEC;
    // SAFETY: the buffers that the header points to outlive the call.
    let length = unsafe { libc::recvmsg(socket.as_raw_fd(), &raw mut header, flags.bits()) };
    bytes.truncate(usize::try_from(length).ok()?);

    let mut received = Received {
        bytes,
        sender: Sender {
            pid: 0,
            uid: u32::MAX,
        },
        fds: Vec::new(),
    };
    // SAFETY: recvmsg has just filled in the header, and the `control` buffer is still alive.
    unsafe { read_control_messages(&header, &mut received) };
    Some(received)
}

/// Stores the credentials and the descriptors of a message in `received`.
///
/// # Safety
/// `header` is the result of a successful recvmsg(2), and nobody owns its descriptors yet.
unsafe fn read_control_messages(header: &libc::msghdr, received: &mut Received) {
    // SAFETY: the CMSG functions stay within what the kernel has written, and the type of each
    // message says what its data is.
    unsafe {
        let mut next = libc::CMSG_FIRSTHDR(header);
        while let Some(message) = next.as_ref() {
            let data = libc::CMSG_DATA(next);
            match message.cmsg_type {
                libc::SCM_CREDENTIALS => {
                    let libc::ucred { pid, uid, .. } = data.cast::<libc::ucred>().read_unaligned();
                    received.sender = Sender { pid, uid };
                }
                libc::SCM_RIGHTS => {
                    #[allow(clippy::unnecessary_cast)] // the length is a u32 in musl
                    let size = message.cmsg_len as usize - libc::CMSG_LEN(0) as usize;
                    for index in 0..size / size_of::<RawFd>() {
                        let fd = data.cast::<RawFd>().add(index).read_unaligned();
                        received.fds.push(OwnedFd::from_raw_fd(fd));
                    }
                }
                _ => {}
            }
            next = libc::CMSG_NXTHDR(header, next);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::os::unix::net::UnixDatagram;

    use nix::sys::socket::{ControlMessage, sendmsg, setsockopt, sockopt};

    use super::*;

    #[test]
    fn message_can_be_received_with_its_sender_but_without_its_descriptors() {
        let (sender, receiver) = UnixDatagram::pair().unwrap();
        setsockopt(&receiver, sockopt::PassCred, &true).unwrap();
        let fd = sender.as_raw_fd();
        let text = [IoSlice::new(b"FDSTORE=1")];
        let descriptors = [fd];
        let rights = [ControlMessage::ScmRights(&descriptors)];
        sendmsg::<()>(fd, &text, &rights, MsgFlags::empty(), None).unwrap();

        let received = receive_without_fds(&receiver, 100).unwrap();

        assert_eq!(received.bytes, b"FDSTORE=1");
        assert_eq!(received.sender.pid, std::process::id() as i32);
        assert!(received.fds.is_empty());
    }
}
