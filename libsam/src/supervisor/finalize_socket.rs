//! The socket through which `sam_finalize` wakes the supervisor.
//!
//! Every fork of an instance inherits its sending end, so the socket also shows whether any of them
//! still has the library's descriptors open. Unlike /proc, that needs no permission.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use crate::sys::wake::{self, SocketWaker};

struct Pair {
    waker: SocketWaker,
    receiver: OwnedFd,
}

impl Pair {
    fn new() -> Option<Pair> {
        let (waker, receiver) = SocketWaker::pair().ok()?;
        Some(Pair { waker, receiver })
    }
}

/// All instances share one socket pair, which keeps restarts fast, until it has to be retired.
pub struct FinalizeSocket {
    /// The pair that the next fork inherits. `None` if the process has no free descriptor.
    shared: Option<Pair>,
    /// The pair of the latest instance, if the supervisor has closed its copy of the sending end.
    retired: Option<Pair>,
    /// The socket is never read and wakes the supervisor only once, so a hostile instance gains
    /// nothing by writing to it.
    has_woken: bool,
}

impl FinalizeSocket {
    pub fn new() -> FinalizeSocket {
        FinalizeSocket {
            shared: Pair::new(),
            retired: None,
            has_woken: false,
        }
    }

    fn of_instance(&self) -> Option<&Pair> {
        self.retired.as_ref().or(self.shared.as_ref())
    }

    /// Returns the sending end that a new process inherits.
    pub fn waker_for_fork(&self) -> Option<SocketWaker> {
        self.shared.as_ref().map(|pair| pair.waker)
    }

    /// Returns the sending end that the latest instance has inherited.
    pub fn waker_of_instance(&self) -> Option<SocketWaker> {
        self.of_instance().map(|pair| pair.waker)
    }

    /// Returns the descriptor that becomes readable at `sam_finalize`, unless it already has.
    pub fn notifier(&self) -> Option<BorrowedFd<'_>> {
        if self.has_woken {
            return None;
        }
        self.of_instance().map(|pair| pair.receiver.as_fd())
    }

    pub fn note_wake_up(&mut self) {
        self.has_woken = true;
    }

    /// Closes the supervisor's copy of the latest instance's sending end, and opens another pair
    /// for later forks. Returns `false` if that has been done before, or is impossible.
    pub fn retire(&mut self) -> bool {
        if self.retired.is_some() {
            return false;
        }
        let Some(replacement) = Pair::new() else {
            return false;
        };

        self.retired = self.shared.replace(replacement);
        if let Some(retired) = &self.retired {
            retired.waker.close();
        }
        self.retired.is_some()
    }

    /// Returns `true` if the pair is retired, and no process has its sending end any more.
    pub fn is_closed_everywhere(&self) -> bool {
        self.retired
            .as_ref()
            .is_some_and(|pair| wake::has_hung_up(&pair.receiver))
    }

    /// Returns `true` if the pair is retired, and some process still has its sending end.
    pub fn is_held_after_retirement(&self) -> bool {
        self.retired.is_some() && !self.is_closed_everywhere()
    }

    /// Notes that a new instance has been launched, which has the shared pair.
    pub fn note_launch(&mut self) {
        let retired = self.retired.take();
        if retired.is_some() {
            self.has_woken = false;
        }
    }
}
