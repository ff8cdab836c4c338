//! The workers of an instance. The control page shows the one that has been silent for the longest time. So the supervisor
//! has its name even if no thread runs any more.

use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, thread};

use super::wait::{self, Heartbeat};
use super::{Error, Incoming, Listener, Result};
use crate::instance::session::Session;
use crate::shared::control_page::WorkerName;
use crate::sys::clock;
use crate::time::{self, MonotonicTime};

static WORKERS: Mutex<Vec<Arc<Record>>> = Mutex::new(Vec::new());
static WORKER_LEFT: Condvar = Condvar::new();

struct Record {
    name: WorkerName,
    heartbeat_ns: AtomicU64,
}

/// The handle by which a thread or a task shows that it works, from [`Instance::worker`](crate::Instance::worker).
///
/// The program counts as alive only while the instance and each of its workers send a heartbeat per interval. The
/// supervisor's log names the one that fell silent first, and calls the instance itself `main`. A main thread without
/// work of its own calls [`wait_for_workers`](crate::Instance::wait_for_workers).
///
/// Move the handle into its thread. A worker that drops it has finished, also by `?`. If a panic drops it, the worker
/// counts as silent, and the recovery follows an interval later. **To restart after an error, lend the handle and unwrap the
/// result**, as below: a function that owns the handle has dropped it before its caller panics.
///
/// A supervisor without an interval watches no workers.
///
/// # Examples
/// ```no_run
#[doc = include_str!("../../examples/workers.rs")]
/// ```
#[must_use = "a worker that is dropped has finished"]
pub struct Worker {
    session: &'static Session,
    record: Arc<Record>,
    /// Heartbeats that follow each other more closely count as one, so that busy workers do not contend for the lock.
    resolution_ns: u64,
}

impl Worker {
    pub(super) fn new(session: &'static Session, name: &str) -> Worker {
        let record = Arc::new(Record {
            name: WorkerName::new(name),
            heartbeat_ns: clock::now().as_ns().into(),
        });
        let resolution_ns = session
            .rules
            .interval
            .map_or(1_000_000, |interval| time::ns(interval) / 1000);
        let worker = Worker {
            session,
            record: Arc::clone(&record),
            resolution_ns,
        };
        worker.publish(|workers| workers.push(record));
        worker
    }

    /// Tells the supervisor that this worker works. Takes a lock now and then, so it is not for signal handlers.
    ///
    /// # Errors
    /// [`Error::Ended`] after [`Instance::end`](crate::Instance::end), and [`Error::SupervisorLost`].
    ///
    /// # Examples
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
        let now_ns = clock::now().as_ns();
        if now_ns >= self.record.heartbeat_ns.load(Relaxed) + self.resolution_ns {
            self.publish(|_| {
                self.record
                    .heartbeat_ns
                    .store(clock::now().as_ns(), Relaxed)
            });
        }
        Ok(())
    }

    /// Returns the clients of `listener` as [`Instance::incoming`](crate::Instance::incoming) does, with heartbeats of this
    /// worker. Several workers may share a listener.
    ///
    /// # Errors
    /// An item is [`Error::Io`] if accept(2) fails. The iterator ends after an error of [`heartbeat`](Self::heartbeat).
    ///
    /// # Examples
    /// ```
    /// # fn example(worker: libsam::Worker) -> libsam::Result<()> {
    /// # use std::io::Write;
    /// # let listener = std::net::TcpListener::bind("127.0.0.1:7000")?;
    /// for client in worker.incoming(&listener) {
    ///     let _ = writeln!(client?, "hello"); // a client that has gone ends no worker
    /// }
    /// # Ok(()) }
    /// ```
    pub fn incoming<'a, L: Listener>(&'a self, listener: &'a L) -> Incoming<'a, L> {
        Incoming::new(self, listener)
    }

    /// Waits until `source` can be read, and sends heartbeats meanwhile. Returns `false` after `timeout`.
    ///
    /// # Errors
    /// [`Error::Io`] if poll(2) fails, and the errors of [`heartbeat`](Self::heartbeat).
    ///
    /// # Examples
    /// ```
    /// # fn example(worker: libsam::Worker) -> libsam::Result<()> {
    /// # let client = std::net::TcpStream::connect("127.0.0.1:7000")?;
    /// if !worker.wait_readable(&client, std::time::Duration::from_secs(60))? {
    ///     println!("the client is idle");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn wait_readable(&self, source: impl AsFd, timeout: Duration) -> Result<bool> {
        wait::readable(self, source.as_fd(), timeout)
    }

    /// Sleeps for `time`, and sends heartbeats meanwhile.
    ///
    /// # Errors
    /// The errors of [`heartbeat`](Self::heartbeat).
    ///
    /// # Examples
    /// ```
    /// # fn example(worker: libsam::Worker) -> libsam::Result<()> {
    /// worker.sleep(std::time::Duration::from_secs(3600))?;
    /// # Ok(()) }
    /// ```
    pub fn sleep(&self, time: Duration) -> Result<()> {
        wait::sleep(self, time)
    }

    /// Keeps a copy of `data` for later instances. The program has one store, which all workers share.
    ///
    /// # Errors
    /// [`Error::Ended`], and the errors of [`Instance::store`](crate::Instance::store).
    ///
    /// # Examples
    /// ```
    /// # fn example(worker: libsam::Worker) -> libsam::Result<()> {
    /// # let visitors = std::sync::Mutex::new(0_u64);
    /// let mut visitors = visitors.lock().unwrap();
    /// *visitors += 1;
    /// worker.store(visitors.to_le_bytes())?; // under the lock, so that no older number replaces it
    /// # Ok(()) }
    /// ```
    pub fn store(&self, data: impl AsRef<[u8]>) -> Result<()> {
        self.session
            .store(data.as_ref().into())
            .map_err(Error::during("store the data"))
    }

    /// Makes a change to the workers, and updates the control page.
    fn publish(&self, change: impl FnOnce(&mut Vec<Arc<Record>>)) {
        let mut workers = workers();
        change(&mut workers);
        let heartbeats = workers.iter().map(|record| {
            (
                MonotonicTime::from_ns(record.heartbeat_ns.load(Relaxed)),
                &record.name,
            )
        });
        if let Ok(Some(page)) = self.session.control_page() {
            page.set_slowest_worker(heartbeats.min_by_key(|(time, _)| *time));
        }
    }
}

fn workers() -> MutexGuard<'static, Vec<Arc<Record>>> {
    WORKERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until no worker is left. Returns `false` after `timeout`.
pub(super) fn wait_for_all(timeout: Duration) -> bool {
    let waited = WORKER_LEFT.wait_timeout_while(workers(), timeout, |workers| !workers.is_empty());
    waited.unwrap_or_else(PoisonError::into_inner).0.is_empty()
}

impl Drop for Worker {
    fn drop(&mut self) {
        // Without an interval no silence is noticed, and `wait_for_workers` would wait for ever.
        if !thread::panicking() || self.interval().is_none() {
            self.publish(|workers| workers.retain(|record| !Arc::ptr_eq(record, &self.record)));
            WORKER_LEFT.notify_all();
        }
    }
}

impl Heartbeat for Worker {
    fn send(&self) -> Result<()> {
        self.heartbeat()
    }

    fn interval(&self) -> Option<Duration> {
        self.session.rules.interval
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("name", &self.record.name.to_string())
            .finish_non_exhaustive()
    }
}
