//! A lock that is safe to use from signal handlers and across fork(2).

use std::cell::UnsafeCell;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::fork;
use super::signals::Blocked;

/// A mutex that blocks all signals while it is held, so that a signal handler cannot deadlock on
/// the thread that it has interrupted.
///
/// fork(2) copies a held lock, but not the thread that holds it. A lock that was taken in another
/// process therefore counts as free, and its value is in whatever state that thread had reached. A
/// thread that forks while holding the lock must release it in the child before taking it again.
#[derive(Debug, Default)]
pub struct Lock<T> {
    /// [`FREE`], or the [`fork::generation`] of the process that took the lock, with the [`CLOSED`]
    /// bit set if the holder has closed it.
    state: AtomicU32,
    value: UnsafeCell<T>,
}

const FREE: u32 = 0;
const CLOSED: u32 = 1 << 31;

// SAFETY: the value is only accessible through `lock`, which admits one thread at a time. A forked
// child has its own copy of the value, and starts with a single thread.
unsafe impl<T: Send> Sync for Lock<T> {}

/// The guard of a [`Lock`], which gives access to its value. Dropping it releases the lock.
pub struct Locked<'a, T> {
    lock: &'a Lock<T>,
    /// Keeps all signals blocked until after `drop` has released the lock.
    pub blocked: Blocked,
}

impl<T> Lock<T> {
    /// Takes the lock, waiting while another thread holds it. Returns `None` if the lock is closed,
    /// as it is in a supervisor. Deadlocks if the calling thread already holds it.
    pub fn lock(&self) -> Option<Locked<'_, T>> {
        const RETRY_DELAY: Duration = Duration::from_micros(20);

        let blocked = Blocked::all();
        let held_in_this_process = fork::generation();
        let mut expected = FREE;

        while let Err(current) = self.state.compare_exchange(
            expected,
            held_in_this_process,
            Ordering::Acquire,
            Ordering::Relaxed,
        ) {
            if current == held_in_this_process | CLOSED {
                return None;
            }

            if current == held_in_this_process {
                // Another thread holds the lock, so wait for it to become free.
                expected = FREE;
                std::thread::sleep(RETRY_DELAY);
            } else {
                // The lock is free by now, or its holder does not exist in this process. Take it.
                expected = current;
            }
        }

        Some(Locked {
            lock: self,
            blocked,
        })
    }

    pub fn is_closed(&self) -> bool {
        self.state.load(Ordering::Relaxed) == fork::generation() | CLOSED
    }
}

impl<T> Locked<'_, T> {
    /// Makes [`Lock::lock`] return `None` in all threads until the lock is released.
    ///
    /// `sam_register` closes its locks before it forks. Otherwise a pthread_atfork(3) handler could
    /// deadlock by calling the library, or by waiting for a thread that does.
    pub fn close(&self) {
        let closed = fork::generation() | CLOSED;
        self.lock.state.store(closed, Ordering::Release);
    }
}

impl<T> Deref for Locked<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: only this thread can access the value until the guard is dropped.
        unsafe { &*self.lock.value.get() }
    }
}

impl<T> DerefMut for Locked<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: only this thread can access the value until the guard is dropped, and the guard
        // is borrowed mutably.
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
    use nix::sys::signal::{SigSet, Signal};

    use super::*;

    #[test]
    fn concurrent_increments_are_not_lost() {
        const THREADS: u64 = 4;
        const INCREMENTS: u64 = 20_000;
        let counter = Lock::<u64>::default();

        std::thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| {
                    for _ in 0..INCREMENTS {
                        *counter.lock().unwrap() += 1;
                    }
                });
            }
        });

        assert_eq!(*counter.lock().unwrap(), THREADS * INCREMENTS);
    }

    #[test]
    fn closed_lock_turns_waiters_away_until_it_is_released() {
        let lock = Lock::<()>::default();
        let locked = lock.lock().unwrap();

        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| lock.lock().is_none());
            locked.close();

            let was_turned_away = waiter.join().unwrap();
            assert!(was_turned_away);
        });

        drop(locked);
        assert!(lock.lock().is_some());
    }

    #[test]
    fn lock_taken_in_another_process_counts_as_free() {
        let lock = Lock {
            state: FREE.into(),
            value: 7.into(),
        };
        let other_process = fork::generation() + 1;

        for state in [other_process, other_process | CLOSED] {
            lock.state.store(state, Ordering::Relaxed);

            // The lock can be taken, and is free again once the guard is dropped.
            assert_eq!(*lock.lock().unwrap(), 7);
            assert_eq!(lock.state.load(Ordering::Relaxed), FREE);
        }
    }

    #[test]
    fn signals_are_blocked_while_the_lock_is_held() {
        let is_blocked = || SigSet::thread_get_mask().unwrap().contains(Signal::SIGTERM);
        let lock = Lock::<()>::default();
        assert!(!is_blocked());

        let locked = lock.lock().unwrap();
        assert!(is_blocked());

        drop(locked);
        assert!(!is_blocked());
    }
}
