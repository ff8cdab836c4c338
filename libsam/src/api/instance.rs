use std::convert::Infallible;
use std::ffi::c_int;
use std::fmt;
use std::marker::PhantomData;
use std::os::fd::AsFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::wait::{self, Heartbeat};
use super::{Error, Incoming, Listener, Result, Worker, worker};
use crate::instance::session::{self, Session};
use crate::sys::application;

/// One run of the program under its supervisor, as [`Supervisor::register`](crate::Supervisor::register) returns it.
///
/// | type | heartbeats | when the process ends, in whatever way |
/// |---|---|---|
/// | `Instance<Stopped>` | are not expected | the supervisor ends, too |
/// | `Instance<Started>` | are due once per interval | the next instance follows |
///
/// Dropping the value changes nothing, so an error or a panic that leaves `main` is followed by a restart. So is a
/// `main` that returns `Ok`, unless it has called [`end`](Self::end).
///
/// Calls in the wrong order do not compile:
/// ```compile_fail,E0599
/// let instance = libsam::Supervisor::without_interval().register()?;
/// instance.heartbeat()?; // not started
/// # libsam::Result::<()>::Ok(())
/// ```
#[must_use = "restarts begin with `start`, and go on until `end`"]
pub struct Instance<State = Stopped> {
    session: &'static Session,
    id: u32,
    state: PhantomData<State>,
}

/// The state of an [`Instance`] before [`start`](Instance::start) and after [`stop`](Instance::stop).
#[derive(Debug)]
pub enum Stopped {}

/// The state of an [`Instance`] that is restarted when it dies or falls silent.
#[derive(Debug)]
pub enum Started {}

impl Instance<Stopped> {
    /// Starts health checking: from now on, the end or the silence of this process is a failure.
    ///
    /// With [`quorum`](crate::Supervisor::quorum), waits until the node has it.
    ///
    /// # Errors
    /// [`Error::SupervisorLost`] if the supervisor was killed.
    ///
    /// # Examples
    /// ```
    /// # fn example(instance: libsam::Instance) -> libsam::Result<()> {
    /// let alive = instance.start()?;
    /// // Work, and send heartbeats.
    /// alive.end()?;
    /// # Ok(()) }
    /// ```
    pub fn start(self) -> Result<Instance<Started>> {
        self.session
            .start()
            .map_err(Error::during("start health checking"))?;
        Ok(Instance::new(self.session, self.id))
    }

    /// Starts health checking with a thread that sends the heartbeats, and calls `is_healthy` once per interval.
    ///
    /// The recovery begins at once when the function returns `false` or panics. A call that takes more than three
    /// quarters of the interval counts as a hang. The function is used until [`stop`](Instance::stop).
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] without an interval, [`Error::System`] if the system refuses the thread, and the
    /// errors of [`start`](Self::start).
    ///
    /// # Examples
    /// ```
    /// # fn example(instance: libsam::Instance) -> libsam::Result<()> {
    /// let alive = instance.start_with(|| std::fs::exists("/srv/shop/stock").unwrap_or(false))?;
    /// # Ok(()) }
    /// ```
    pub fn start_with(
        self,
        is_healthy: impl FnMut() -> bool + Send + 'static,
    ) -> Result<Instance<Started>> {
        if self.session.rules.interval.is_none() {
            return Err(Error::InvalidArgument(
                "a health check needs an interval, see Supervisor::new".into(),
            ));
        }
        *health_check() = Some(Box::new(is_healthy));
        let check = application::health_check(run_health_check);
        self.session
            .register_callback(Some(check))
            .map_err(Error::during("start the health check thread"))?;
        self.start()
    }
}

type HealthCheck = Box<dyn FnMut() -> bool + Send>;

fn health_check() -> MutexGuard<'static, Option<HealthCheck>> {
    static CURRENT: Mutex<Option<HealthCheck>> = Mutex::new(None);
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

extern "C-unwind" fn run_health_check() -> c_int {
    // The check runs without the lock. If it hung with it, the next `start_with` would wait unsupervised.
    let Some(mut check) = health_check().take() else {
        return 0;
    };
    let is_healthy = catch_unwind(AssertUnwindSafe(&mut check)).unwrap_or(false);
    health_check().get_or_insert(check);
    c_int::from(!is_healthy)
}

impl Instance<Started> {
    /// Tells the supervisor that the program works. Writes the time to shared memory, and never blocks.
    ///
    /// # Errors
    /// [`Error::SupervisorLost`] if the supervisor was killed.
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// for order in 1..=1000 {
    ///     println!("shipping order {order}");
    ///     alive.heartbeat()?;
    /// }
    /// # Ok(()) }
    /// ```
    #[inline]
    pub fn heartbeat(&self) -> Result<()> {
        let sent = if session::is_forked() {
            self.session.heartbeat_of_forked()
        } else {
            self.session.heartbeat()
        };
        sent.map_err(Error::during("send a heartbeat"))
    }

    /// Returns an iterator over the clients of `listener`, which sends heartbeats while it waits for the next one.
    ///
    /// The body of the loop has one interval for a client, so give reads and writes a shorter timeout. The listener
    /// becomes non-blocking; the connections block as usual.
    ///
    /// # Errors
    /// An item is [`Error::Io`] if accept(2) fails. The iterator ends after any other error, such as
    /// [`Error::SupervisorLost`].
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// # use std::io::Write;
    /// # let listener = std::net::TcpListener::bind("127.0.0.1:7000")?;
    /// for client in alive.incoming(&listener) {
    ///     writeln!(client?, "hello")?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn incoming<'a, L: Listener>(&'a self, listener: &'a L) -> Incoming<'a, L> {
        Incoming::new(self, listener)
    }

    /// Waits until `source` can be read, and sends heartbeats meanwhile. Returns `false` after `timeout`.
    ///
    /// Data that is already in a buffer of the program, such as that of a `BufReader`, does not count.
    ///
    /// # Errors
    /// [`Error::Io`] if poll(2) fails, and [`Error::SupervisorLost`].
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// # use std::time::Duration;
    /// # let (socket, mut packet) = (std::net::UdpSocket::bind("127.0.0.1:7000")?, [0; 512]);
    /// while alive.wait_readable(&socket, Duration::MAX)? {
    ///     let (length, sender) = socket.recv_from(&mut packet)?;
    ///     socket.send_to(&packet[..length], sender)?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn wait_readable(&self, source: impl AsFd, timeout: Duration) -> Result<bool> {
        wait::readable(self, source.as_fd(), timeout)
    }

    /// Sleeps for `time`, and sends heartbeats meanwhile.
    ///
    /// # Errors
    /// [`Error::SupervisorLost`] if the supervisor was killed.
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// alive.sleep(std::time::Duration::from_secs(3600))?;
    /// # Ok(()) }
    /// ```
    pub fn sleep(&self, time: Duration) -> Result<()> {
        wait::sleep(self, time)
    }

    /// Returns the handle for a thread or a task that has to send heartbeats, too. See [`Worker`].
    ///
    /// The log shows the first 32 bytes of `name`, with `?` for those that are not printable ASCII.
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// let worker = alive.worker("mailer");
    /// std::thread::spawn(move || worker.heartbeat());
    /// # Ok(()) }
    /// ```
    pub fn worker(&self, name: impl AsRef<str>) -> Worker {
        Worker::new(self.session, name.as_ref())
    }

    /// Waits until each [`Worker`] has finished, and sends the heartbeats of the instance meanwhile.
    ///
    /// Call it before `join`, or last in `thread::scope`: these send no heartbeats while they wait.
    ///
    /// # Errors
    /// [`Error::SupervisorLost`] if the supervisor was killed.
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// alive.wait_for_workers()?;
    /// alive.end()?;
    /// # Ok(()) }
    /// ```
    pub fn wait_for_workers(&self) -> Result<()> {
        wait::until(self, Duration::MAX, |pause| Ok(worker::wait_for_all(pause))).map(drop)
    }

    /// Stops health checking until the next [`start`](Instance::start). If the process ends meanwhile, no restart follows.
    ///
    /// # Errors
    /// [`Error::SupervisorLost`] if the supervisor was killed.
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// let instance = alive.stop()?;
    /// std::fs::copy("stock.db", "stock.backup")?; // may take any time
    /// let alive = instance.start()?;
    /// # Ok(()) }
    /// ```
    pub fn stop(self) -> Result<Instance<Stopped>> {
        self.session
            .stop()
            .map_err(Error::during("stop health checking"))?;
        // Refused if there never was a health check.
        let _ = self.session.register_callback(None);
        Ok(Instance::new(self.session, self.id))
    }
}

impl<State> Instance<State> {
    pub(super) fn new(session: &'static Session, id: u32) -> Self {
        Instance {
            session,
            id,
            state: PhantomData,
        }
    }

    /// Returns the number of this instance: 1 for the first, and one more after each restart.
    ///
    /// # Examples
    /// ```
    /// # fn example(instance: libsam::Instance) -> libsam::Result<()> {
    /// if instance.id() > 1 {
    ///     eprintln!("recovering from a failure");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Keeps a copy of `data` for later instances, in place of the earlier data. Empty data removes that.
    ///
    /// If the instance dies during the call, the next one gets the old or the new data, never a mix. The data is in
    /// memory, and ends with the supervisor. Store a change before you confirm it to a client.
    ///
    /// A call costs about a microsecond and one copy of the data, so the whole state can be stored after each change. Its
    /// size is limited by memory alone, of which it takes twice its length.
    ///
    /// # Errors
    /// [`Error::System`] if there is not enough memory, and [`Error::SupervisorLost`]. The earlier data is intact.
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// let visitors: u64 = 42;
    /// alive.store(visitors.to_le_bytes())?;
    /// # Ok(()) }
    /// ```
    pub fn store(&self, data: impl AsRef<[u8]>) -> Result<()> {
        self.session
            .store(data.as_ref().into())
            .map_err(Error::during("store the data"))
    }

    /// Returns the data that this or an earlier instance has [stored](Self::store) last, or `None` if there is none.
    ///
    /// # Errors
    /// [`Error::System`] if there is not enough memory.
    ///
    /// # Examples
    /// ```
    /// # fn example(instance: libsam::Instance) -> libsam::Result<()> {
    /// let stored = instance.restore()?.unwrap_or_default();
    /// let visitors = stored.try_into().map_or(0, u64::from_le_bytes);
    /// # Ok(()) }
    /// ```
    pub fn restore(&self) -> Result<Option<Vec<u8>>> {
        let data = self
            .session
            .data()
            .and_then(|data| data.to_vec())
            .map_err(Error::during("restore the data"))?;
        Ok(Some(data).filter(|data| !data.is_empty()))
    }

    /// Ends the supervision for good. The process goes on, and its exit status becomes that of the supervisor.
    ///
    /// # Errors
    /// None at present, not even without a supervisor. The result lets the call be the last expression of `main`.
    ///
    /// # Examples
    /// ```no_run
    /// fn main() -> libsam::Result<()> {
    ///     let alive = libsam::Supervisor::without_interval().register()?.start()?;
    ///     std::fs::copy("stock.db", "stock.backup")?; // after an error, the next instance tries again
    ///     alive.end()
    /// }
    /// ```
    pub fn end(self) -> Result<()> {
        self.session
            .finalize()
            .map_err(Error::during("end the supervision"))
    }

    /// Publishes the state `failed` in cmap, and kills this process. No restart follows.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] without [`cmap`](crate::Supervisor::cmap), and [`Error::SupervisorLost`].
    ///
    /// # Examples
    /// ```
    /// # fn example(alive: libsam::Instance<libsam::Started>) -> libsam::Result<()> {
    /// if std::fs::write("/srv/shop/probe", "").is_err() {
    ///     alive.mark_failed()?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn mark_failed(&self) -> Result<Infallible> {
        if !self.session.rules.policy.cmap {
            return Err(Error::InvalidArgument(
                "mark_failed needs Supervisor::cmap".into(),
            ));
        }
        self.session
            .mark_failed()
            .map_err(Error::during("mark the program as failed"))?;
        // Process 1 of a PID namespace survives its own SIGKILL.
        std::process::abort()
    }
}

impl Heartbeat for Instance<Started> {
    fn send(&self) -> Result<()> {
        self.heartbeat()
    }

    fn interval(&self) -> Option<Duration> {
        self.session.rules.interval
    }
}

impl<State> fmt::Debug for Instance<State> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Instance")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}
