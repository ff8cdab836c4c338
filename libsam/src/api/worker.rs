//! Heartbeats of threads and tasks.
//!
//! The control page always shows the worker that has been silent the longest, so the supervisor can
//! name it even if no thread of the instance runs any more.

mod roster;

use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, process, thread};

use self::roster::{Key, Roster};
use super::wait::{Heartbeat, Outcome, Wait};
use super::{Error, Incoming, Listener, Result, StoreHandle};
use crate::instance::session::Session;
use crate::shared::control_page::WorkerName;
use crate::sys::clock;
use crate::time::{self, MonotonicTime};

/// The number of heartbeats per interval that are recorded for one worker. The rest are skipped,
/// so that busy workers do not contend for the roster.
const RECORDED_PER_INTERVAL: u64 = 1000;

static ROSTER: Mutex<Roster> = Mutex::new(Roster::new());
static ALL_FINISHED: Condvar = Condvar::new();

/// A handle with which a thread or task shows that it is making progress.
///
/// [`Instance::worker`](crate::Instance::worker) returns one. The program counts as healthy only
/// while the instance and every worker keep sending heartbeats, so each should send
/// [four per interval](crate::Supervisor::new). The supervisor's log names the worker that fell
/// silent first, and calls the instance itself `main`. A main thread with no work of its own can
/// call [`wait_for_workers`](crate::Instance::wait_for_workers).
///
/// Move the handle into its thread. What happens when that thread stops depends on how it stops:
///
/// | The worker | Result |
/// |---|---|
/// | drops the handle, even by returning an error with `?` | it has finished, and the program keeps running |
/// | calls [`fail`](Self::fail) | recovery begins immediately |
/// | panics or hangs | recovery begins after one interval |
///
/// A supervisor without an interval does not notice a worker that panics or hangs.
///
/// # Examples
///
/// ```no_run
#[doc = include_str!("../../examples/workers.rs")]
/// ```
#[must_use = "a worker that is dropped has finished"]
pub struct Worker {
    session: &'static Session,
    name: WorkerName,
    id: u64,
    /// The last recorded heartbeat. It changes only while the roster is locked.
    heartbeat_ns: AtomicU64,
    /// The shortest time between two recorded heartbeats.
    resolution_ns: u64,
}

impl Worker {
    pub(super) fn new(session: &'static Session, name: &str) -> Worker {
        let name = WorkerName::new(name);
        let key = update_roster(session, |roster| roster.add(name, clock::now()));

        // Without an interval no heartbeat is ever due, so any resolution will do.
        let interval = session.rules.interval.unwrap_or(Duration::from_secs(1));

        Worker {
            session,
            name,
            id: key.id,
            heartbeat_ns: AtomicU64::new(key.heartbeat.as_ns()),
            resolution_ns: time::ns(interval) / RECORDED_PER_INTERVAL,
        }
    }

    /// Tells the supervisor that this worker is making progress.
    ///
    /// This method may take a lock, so do not call it from a signal handler.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Ended`] after [`Instance::end`](crate::Instance::end), and
    /// [`Error::SupervisorLost`] if the supervisor was killed.
    ///
    /// # Examples
    ///
    /// ```
    /// # fn example(worker: libsam::Worker) -> libsam::Result<()> {
    /// # use std::{sync::mpsc::{self, RecvTimeoutError}, time::Duration};
    /// # let (_, orders) = mpsc::channel::<u32>();
    /// loop {
    ///     worker.heartbeat()?;
    ///     match orders.recv_timeout(Duration::from_millis(500)) {
    ///         Ok(order) => println!("shipping order {order}"),
    ///         Err(RecvTimeoutError::Timeout) => {}
    ///         Err(RecvTimeoutError::Disconnected) => break,
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    #[inline]
    pub fn heartbeat(&self) -> Result<()> {
        self.session
            .control_page()
            .map_err(Error::during("send a heartbeat"))?;

        // Skip a heartbeat that closely follows the last one, to avoid locking the roster.
        if clock::now().as_ns() >= self.heartbeat_ns.load(Relaxed) + self.resolution_ns {
            self.record_heartbeat();
        }
        Ok(())
    }

    fn record_heartbeat(&self) {
        update_roster(self.session, |roster| {
            let now = clock::now();
            roster.heartbeat(self.key(), now);
            self.heartbeat_ns.store(now.as_ns(), Relaxed);
        });
    }

    /// Reports that this worker has failed, so that the program is restarted.
    ///
    /// The effect is that of a failed health check: the instance receives its
    /// [warning signal](crate::Supervisor::warn_signal) immediately, and is killed one interval
    /// later. No heartbeat can cancel that. If the supervisor has no interval, the process aborts.
    ///
    /// While health checking is stopped, the warning is postponed until one interval after the next
    /// start. After [`Instance::end`](crate::Instance::end), this method does nothing.
    ///
    /// # Examples
    ///
    /// ```
    /// # fn send_mail(worker: &libsam::Worker) -> std::io::Result<()> { Ok(()) }
    /// # fn example(worker: libsam::Worker) {
    /// std::thread::spawn(move || {
    ///     if let Err(error) = send_mail(&worker) {
    ///         eprintln!("cannot send mail: {error}");
    ///         worker.fail();
    ///     }
    /// });
    /// # }
    /// ```
    pub fn fail(&self) {
        let is_supervised = self.session.control_page().is_ok();
        if !is_supervised {
            return;
        }
        if self.interval().is_none() {
            // Without an interval, the supervisor would never kill an instance that was warned.
            process::abort();
        }

        let is_first_failure = update_roster(self.session, |roster| roster.fail(self.name));
        if is_first_failure {
            self.session.report_failure();
        }
    }

    /// Returns the time within which each heartbeat is due, or `None` if none are expected.
    pub fn interval(&self) -> Option<Duration> {
        self.session.rules.interval
    }

    /// Returns an iterator over the clients of `listener`, which sends this worker's heartbeats
    /// while it waits.
    ///
    /// Several workers may share a listener. In other respects, this method is like
    /// [`Instance::incoming`](crate::Instance::incoming).
    ///
    /// # Errors
    ///
    /// The iterator yields [`Error::Io`] if accept(2) fails. It yields an error of
    /// [`heartbeat`](Self::heartbeat) once, and then returns `None`.
    ///
    /// # Examples
    ///
    /// ```
    /// # fn example(worker: libsam::Worker) -> libsam::Result<()> {
    /// # use std::io::Write;
    /// # let listener = libsam::bind("127.0.0.1:7000")?;
    /// for client in worker.incoming(&listener) {
    ///     // A client that has disconnected is no reason to stop.
    ///     let _ = writeln!(client?, "hello");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn incoming<'a, L: Listener>(&'a self, listener: &'a L) -> Incoming<'a, L> {
        Incoming::new(self, listener)
    }

    /// Sends heartbeats until `source` is readable. Returns `false` if `timeout` expires first.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if poll(2) fails, and the errors of [`heartbeat`](Self::heartbeat).
    ///
    /// # Examples
    ///
    /// ```
    /// # fn example(worker: libsam::Worker) -> libsam::Result<()> {
    /// # let client = std::net::TcpStream::connect("127.0.0.1:7000")?;
    /// if !worker.wait_readable(&client, std::time::Duration::from_secs(60))? {
    ///     println!("the client is idle");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn wait_readable(&self, source: impl AsFd, timeout: Duration) -> Result<bool> {
        Ok(Wait::new(self).readable(source.as_fd(), timeout)? == Outcome::Ready)
    }

    /// Sleeps for `time`, and sends heartbeats meanwhile.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`heartbeat`](Self::heartbeat).
    pub fn sleep(&self, time: Duration) -> Result<()> {
        Wait::new(self).sleep(time)?;
        Ok(())
    }

    /// Like [`sleep`](Self::sleep), but returns `false` within 100 ms once `shutdown` is set.
    /// Returns `true` if it has slept for the whole time.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`heartbeat`](Self::heartbeat).
    pub fn sleep_unless(&self, time: Duration, shutdown: &AtomicBool) -> Result<bool> {
        Ok(Wait::new(self).unless(shutdown).sleep(time)? == Outcome::TimedOut)
    }

    /// Replaces the stored data, as [`StoreHandle::store`] does. All workers share one store.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`StoreHandle::store`].
    pub fn store(&self, data: impl AsRef<[u8]>) -> Result<()> {
        StoreHandle::new(self.session).store(data)
    }

    /// Returns this worker's place in the roster, which the caller must have locked.
    fn key(&self) -> Key {
        Key {
            heartbeat: MonotonicTime::from_ns(self.heartbeat_ns.load(Relaxed)),
            id: self.id,
        }
    }
}

fn lock_roster() -> MutexGuard<'static, Roster> {
    ROSTER.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Applies `change` to the roster, and publishes the slowest worker on the control page.
fn update_roster<T>(session: &Session, change: impl FnOnce(&mut Roster) -> T) -> T {
    let mut roster = lock_roster();
    let result = change(&mut roster);

    if let Ok(Some(page)) = session.control_page() {
        page.set_slowest_worker(roster.slowest());
    }
    if roster.is_finished() {
        ALL_FINISHED.notify_all();
    }
    result
}

/// Waits until every worker has finished. Returns `false` if `timeout` expires first.
pub(super) fn wait_for_all(timeout: Duration) -> bool {
    let (roster, _) = ALL_FINISHED
        .wait_timeout_while(lock_roster(), timeout, |roster| !roster.is_finished())
        .unwrap_or_else(PoisonError::into_inner);
    roster.is_finished()
}

impl Drop for Worker {
    fn drop(&mut self) {
        // A worker that panics stays in the roster, so that the supervisor notices its silence.
        // Without an interval nobody would notice, and `wait_for_workers` would never return.
        if thread::panicking() && self.interval().is_some() {
            return;
        }
        update_roster(self.session, |roster| roster.remove(self.key()));
    }
}

impl Heartbeat for Worker {
    fn send(&self) -> Result<()> {
        self.heartbeat()
    }

    fn interval(&self) -> Option<Duration> {
        Worker::interval(self)
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("name", &self.name.to_string())
            .finish_non_exhaustive()
    }
}
