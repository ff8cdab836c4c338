//! A lock for code that signal handlers and forked processes also run. No signal handler interrupts the thread that has
//! the lock, and no forked process finds the lock taken forever.

use std::cell::UnsafeCell;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::fork;
use super::signals::Blocked;

/// A value that one thread at a time can use. All signals are blocked in that thread, so no signal handler finds the
/// lock taken by the thread that it has interrupted.
///
/// fork(2) copies a taken lock to a process that does not have the thread which took it. So a lock that another process
/// has taken counts as free, and the value is as that thread left it in the middle of its work. A thread that forks
/// while it has the lock must free it in the new process before it takes it again.
#[derive(Debug, Default)]
pub struct Lock<T> {
    /// 0 for a free lock. Otherwise the [`fork::generation`] of the process in which a thread has taken the lock, with
    /// the bit [`CLOSED`] if the thread has closed it.
    state: AtomicU32,
    value: UnsafeCell<T>,
}

const FREE: u32 = 0;
const CLOSED: u32 = 1 << 31;

// SAFETY: the value is reached through lock() alone, which lets in one thread at a time. A new process has a value of
// its own, and one thread.
unsafe impl<T: Send> Sync for Lock<T> {}

/// The right of one thread to use the value of a [`Lock`]. Dropping it frees the lock.
pub struct Locked<'a, T> {
    lock: &'a Lock<T>,
    /// Keeps all signals blocked until `drop` has freed the lock.
    pub blocked: Blocked,
}

impl<T> Lock<T> {
    /// Takes the lock, and waits while another thread has it. Returns `None` if the lock is closed, as in a supervisor.
    /// A thread that already has the lock would wait forever.
    pub fn lock(&self) -> Option<Locked<'_, T>> {
        const PAUSE: Duration = Duration::from_micros(20);
        let blocked = Blocked::all();
        let held = fork::generation();
        let mut expected = FREE;
        loop {
            match self
                .state
                .compare_exchange(expected, held, Ordering::Acquire, Ordering::Relaxed)
            {
                Ok(_) => {
                    return Some(Locked {
                        lock: self,
                        blocked,
                    });
                }
                Err(now) if now == held | CLOSED => return None,
                Err(now) if now == held => {
                    expected = FREE;
                    std::thread::sleep(PAUSE);
                }
                // Free meanwhile, or held by a thread that this process does not have.
                Err(now) => expected = now,
            }
        }
    }

    pub fn is_closed(&self) -> bool {
        self.state.load(Ordering::Relaxed) == fork::generation() | CLOSED
    }
}

impl<T> Locked<'_, T> {
    /// Makes [`Lock::lock`] return `None` in all threads until the lock is freed. `sam_register` closes the locks
    /// before it forks, because the handlers of pthread_atfork(3) may call the library, or wait for a thread that does.
    pub fn close(&self) {
        self.lock
            .state
            .store(fork::generation() | CLOSED, Ordering::Release);
    }
}

impl<T> Deref for Locked<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: this thread alone reaches the value until self is dropped.
        unsafe { &*self.lock.value.get() }
    }
}

impl<T> DerefMut for Locked<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: as above, and self is borrowed mutably.
        unsafe { &mut *self.lock.value.get() }
    }
}

impl<T> Drop for Locked<'_, T> {
    fn drop(&mut self) {
        self.lock.state.store(FREE, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_thread_at_a_time() {
        const TIMES: u64 = 20_000;
        let lock = Lock::<u64>::default();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..TIMES).for_each(|_| *lock.lock().unwrap() += 1));
            }
        });
        assert_eq!(*lock.lock().unwrap(), 4 * TIMES);
    }

    #[test]
    fn thread_that_waits_for_a_lock_that_is_closed_is_turned_away() {
        let lock = Lock::<()>::default();
        let locked = lock.lock().unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| lock.lock().is_none());
            locked.close();
            assert!(waiting.join().unwrap());
        });
        drop(locked);
        assert!(lock.lock().is_some());
    }

    #[test]
    fn lock_that_another_process_has_taken_is_free() {
        let lock = Lock {
            state: FREE.into(),
            value: 7.into(),
        };
        let other = fork::generation() + 1;
        for state in [other, other | CLOSED] {
            lock.state.store(state, Ordering::Relaxed);
            assert_eq!(*lock.lock().unwrap(), 7);
            assert_eq!(lock.state.load(Ordering::Relaxed), FREE);
        }
    }

    #[test]
    fn signals_are_blocked_during_a_turn() {
        use nix::sys::signal::{SigSet, Signal};
        let is_blocked = || SigSet::thread_get_mask().unwrap().contains(Signal::SIGTERM);
        let lock = Lock::<()>::default();
        assert!(!is_blocked());
        let locked = lock.lock().unwrap();
        assert!(is_blocked());
        drop(locked);
        assert!(!is_blocked());
    }
}
