//! The session of this process: which call is legal when, and what each call does.
//!
//! A call that changes more than one word holds the session's lock and blocks all signals. So a
//! signal handler may call the library, whatever it interrupts. A heartbeat takes no lock, and the
//! data store has a lock of its own.

mod adoption;
mod callback_thread;
mod rust_calls;

use std::sync::atomic::{AtomicI32, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use once_cell::race::OnceBox;

use crate::cluster::record::ACK_TIMEOUT;
use crate::error::{Error, Result};
use crate::instance::take_over::take_over;
use crate::log::{Log, LogId, Priority};
use crate::policy::Policy;
use crate::settings::{
    HEARTBEATS_PER_INTERVAL, LogTarget, Rules, Settings, UnknownVariable, missing_unit,
};
use crate::shared::control_page::{InstanceSide, Phase, StartAnswer};
use crate::shared::data_store::DataStore;
use crate::signal::Signal;
use crate::supervisor::cluster_helper;
use crate::supervisor::outcome::{InstanceStartupData, RegisterOutcome};
use crate::supervisor::priority::PriorityKeeper;
use crate::supervisor::startup::{self, Caller};
use crate::sys::ffi_buf::{HealthCheck, InBuf};
pub use crate::sys::fork::is_forked;
use crate::sys::lock::{Lock, Locked};
use crate::sys::wake::{EventCount, SocketWaker};
use crate::sys::{clock, fork, priority, process, program, signals, thread};
use crate::time::MonotonicTime;

use self::CallState::{Finalized, Initialized, Registered, Started, Stopped};
use self::callback_thread::Callback;

/// The session of this process, empty before `sam_initialize`. Unlike `OnceLock`, this type never
/// waits for another thread, which a process that is forked at the wrong moment would do forever.
static SESSION: OnceBox<Session> = OnceBox::new();

/// The last call that has changed the state of the session. It decides which calls are legal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
enum CallState {
    Initialized = 0,
    Registered = 1,
    Started = 2,
    Stopped = 3,
    Finalized = 4,
}

/// The state of the library in one process. A forked process begins with a copy.
#[derive(Debug, Default)]
pub struct Session {
    pub(crate) rules: Rules,
    /// `false` if the interval is 0. With a negative interval, a callback is accepted but never
    /// called.
    accepts_callbacks: bool,
    call_state: AtomicU8,
    /// Empty before `sam_register`.
    instance: OnceBox<InstanceStartupData>,
    /// The number of the warning signal for the first instance, 0 for none. An instance uses the
    /// number on its control page instead.
    warn_signal: AtomicI32,
    /// The event count on which the callback thread sleeps.
    changes: AtomicU32,
    /// The time of the last heartbeat of a `sam_start` call that waits for cmap. The callback's
    /// interval restarts at that time, because the program could make no progress before.
    blocked_until_ns: AtomicU64,
    /// The [`fork::generation`] of the process that has the callback thread, which a fork does not
    /// copy.
    thread_generation: AtomicU32,
    data: DataStore,
    lock: Lock<LockedState>,
}

/// The part of the session that its lock protects.
#[derive(Debug, Default)]
struct LockedState {
    callback: Option<Callback>,
    /// Removing the callback is an error until one has been set, as in corosync's libsam.
    has_had_callback: bool,
    /// `None` before `sam_register`, and in a wrapper.
    priorities: Option<PriorityKeeper>,
}

/// Returns the session, or `None` before `sam_initialize`.
pub fn current() -> Option<&'static Session> {
    SESSION.get()
}

/// Returns the session, or [`Error::WrongState`] before `sam_initialize`.
#[inline]
pub fn get() -> Result<&'static Session> {
    SESSION.get().ok_or(Error::WrongState)
}

/// Opens the session for `sam_initialize`. `interval_ms` is the longest allowed silence of an
/// instance. With 0 or a negative number there is no limit.
pub fn initialize(
    interval_ms: i32,
    policy: Policy,
    settings: Settings,
) -> Result<&'static Session> {
    let interval = match u64::try_from(interval_ms) {
        Ok(0) | Err(_) => None,
        Ok(ms) => Some(Duration::from_millis(ms)),
    };
    let accepts_callbacks = interval_ms != 0;
    let settings = Settings {
        uses_c_api: true,
        ..settings
    };

    let rules = Rules {
        policy,
        interval,
        settings,
    };
    open(rules, accepts_callbacks)
}

/// Logs each `SAM_*` variable that is not one of ours. A likely typo gets a warning.
fn log_unknown_variables(target: LogTarget) {
    for name in program::variables() {
        let Some(unknown) = UnknownVariable::recognize(&name) else {
            continue;
        };
        let priority = match unknown.suggestion {
            Some(_) => Priority::Warning,
            None => Priority::Notice,
        };
        Log::of_program(target).write_message(priority, LogId::Setting, &unknown.to_string());
    }
}

/// Warns about each timeout variable that was probably meant in seconds.
fn log_missing_units(target: LogTarget) {
    for warning in missing_unit::warnings(program::variable) {
        Log::of_program(target).write_message(Priority::Warning, LogId::Setting, &warning);
    }
}

/// Opens the session of this process, for either interface.
pub(crate) fn open(rules: Rules, accepts_callbacks: bool) -> Result<&'static Session> {
    fork::install_handler()?;
    fork::call_before_each_fork(&(report_fork as fn()));
    fork::look_up_symbols();
    thread::look_up_symbols();

    log_unknown_variables(rules.settings.log);
    if rules.policy.quorum {
        cluster_helper::probe()?;
    }

    // This follows the probe, which a program may repeat until corosync is up. A wrapper has
    // printed its own warnings.
    if rules.settings.wrapper.is_none() {
        log_missing_units(rules.settings.log);
    }

    let warn_signal = AtomicI32::new(rules.settings.warn_signal.unwrap_or(libc::SIGTERM));
    let session = Session {
        rules,
        accepts_callbacks,
        warn_signal,
        ..Session::default()
    };
    fork::become_instance();

    // This fails if another thread has opened a session in the meantime.
    SESSION
        .set(Box::new(session))
        .map_err(|_| Error::WrongState)?;
    get()
}

/// Tells the supervisor that it has to look for workers if this instance fails. This precedes the
/// fork, because the instance may crash before its child has run.
fn report_fork() {
    if let Some(control_page) = current().and_then(Session::page) {
        control_page.report_fork();
    }
}

/// Opens a log with the session's settings. In the supervisor, it is one that never blocks.
pub fn open_log() -> Log {
    let target = current().map_or_else(LogTarget::default, |session| session.rules.settings.log);
    let is_supervisor = current().is_some_and(|session| session.lock.is_closed());
    if is_supervisor {
        Log::open(target)
    } else {
        Log::of_program(target)
    }
}

/// Makes the supervisor look at the control page after `sam_finalize`. Returns `false` if it cannot
/// be reached.
fn wake_supervisor(instance: &InstanceStartupData) -> bool {
    if instance.control_page.supervisor_is_gone() {
        return false;
    }

    // Try both ways. The socket fails if the application has closed it. The signal fails after
    // setuid(2), and may be consumed by another thread in the supervisor.
    let by_socket = instance.waker.is_some_and(SocketWaker::wake);
    let by_signal = signal_supervisor(instance);
    by_socket || by_signal
}

/// Interrupts the supervisor's poll with a harmless SIGCHLD. Returns whether it was sent.
fn signal_supervisor(instance: &InstanceStartupData) -> bool {
    // Unless the supervisor is our parent, its pid may have been reused.
    if process::parent() != Some(instance.supervisor) {
        return false;
    }
    signals::kill(instance.supervisor, Signal::CHLD).is_ok()
}

impl Session {
    pub(crate) fn is_registered(&self) -> bool {
        self.call_state() != Initialized
    }

    /// Blocks all signals, and takes the lock of the session's state. Waits while another thread
    /// holds the lock.
    ///
    /// # Errors
    /// Returns `WrongState` once the session is finalized. That includes the supervisor, where the
    /// lock is closed, so that threads which the application started before `sam_register` do not
    /// wait for it.
    fn lock(&self) -> Result<Locked<'_, LockedState>> {
        let locked = self.lock.lock().ok_or(Error::WrongState)?;
        if self.is_finalized() {
            Err(Error::WrongState)
        } else {
            Ok(locked)
        }
    }

    #[inline]
    fn call_state(&self) -> CallState {
        match self.call_state.load(Ordering::Acquire) {
            0 => Initialized,
            1 => Registered,
            2 => Started,
            3 => Stopped,
            _ => Finalized,
        }
    }

    fn set_call_state(&self, call_state: CallState) {
        self.call_state.store(call_state as u8, Ordering::Release);
    }

    /// Returns the control page in every state after `sam_register`.
    #[inline]
    pub fn page(&self) -> Option<&InstanceSide> {
        self.instance.get().map(|instance| &instance.control_page)
    }

    /// Returns the control page, for a call that is legal only in `legal_states`.
    #[inline]
    fn control_page_in(&self, legal_states: &[CallState]) -> Result<&InstanceSide> {
        if !legal_states.contains(&self.call_state()) {
            return Err(Error::WrongState);
        }

        let control_page = self.page().ok_or(Error::WrongState)?;
        if control_page.supervisor_is_gone() {
            return Err(Error::SupervisorLost);
        }
        Ok(control_page)
    }

    /// Returns the control page, or `None` before `sam_register`. For calls that are legal in every
    /// state before `sam_finalize`.
    #[inline]
    pub(crate) fn control_page(&self) -> Result<Option<&InstanceSide>> {
        if !self.is_registered() {
            return Ok(None);
        }
        self.control_page_in(&[Registered, Started, Stopped])
            .map(Some)
    }

    /// Makes this process the supervisor, and forks the first instance. Returns the instance id in
    /// each instance. Never returns in the supervisor, which exits with the program, and calls
    /// `cleanup` before that, even if it runs no exit handlers.
    ///
    /// # Safety
    /// The instance has no copy of the other threads of this process, and the C library reuses
    /// their stacks. It must not use anything that it has borrowed from them. In the supervisor,
    /// they must tolerate that their listening and UDP sockets are replaced after `sam_finalize`.
    #[allow(unsafe_code)]
    pub(crate) unsafe fn register(&self, cleanup: &dyn Fn()) -> Result<u32> {
        let mut locked = self.lock()?;
        if self.is_registered() {
            return Err(Error::WrongState);
        }
        if process::children_have_another_clock() {
            return Err(Error::NewNamespace("time"));
        }

        let mut slots = self.data.lock()?;
        let mut shared_slots = slots.share().map_err(|error| match error {
            Error::NoMemory => Error::System(libc::ENOMEM),
            error => error,
        })?;

        // A fork handler may call the library, or wait for a thread that does. Such calls must fail
        // instead of waiting for the locks that this thread holds.
        locked.close();
        slots.close();
        let become_supervisor = || {
            // Other threads of the application remain in this process. Their calls fail from now
            // on.
            self.set_call_state(Finalized);
            slots.clear();
        };

        let priorities = PriorityKeeper::new(&self.rules.settings);
        let caller = Caller {
            warn_signal: Signal::from_number(self.warn_signal.load(Ordering::Relaxed)),
            mask: &locked.blocked.before,
            priorities: &priorities,
            become_supervisor: &become_supervisor,
        };

        match startup::supervise(&self.rules, &caller)? {
            RegisterOutcome::Child(forked) => {
                let id = take_over(&forked, &self.rules.settings);
                fork::become_instance();
                self.instance
                    .set(Box::new(forked))
                    .map_err(|_| Error::Internal)?;
                slots.adopt(&mut shared_slots);

                // Under sam-run, the instance inherits the supervisor's priority. `sam_start` must
                // not take that for a reason to raise the supervisor further.
                if self.rules.settings.wrapper.is_none() {
                    locked.priorities = Some(priorities);
                }
                self.set_call_state(Registered);
                Ok(id)
            }
            RegisterOutcome::Supervisor {
                status,
                runs_exit_handlers,
            } => {
                // exit(3) runs the application's exit handlers in this process, and these may call
                // the library.
                drop(slots);
                drop(locked);

                cleanup();
                if runs_exit_handlers {
                    process::exit_as(status)
                } else {
                    process::exit_now_as(status)
                }
            }
        }
    }

    /// Starts health checking. With QUORUM, first waits for quorum.
    pub fn start(&self) -> Result<()> {
        if self.rules.policy.quorum {
            self.wait_for_quorum()?;
        }

        let locked = self.lock()?;
        let control_page = self.prepare_start()?;
        if let Some(priorities) = &locked.priorities {
            self.raise_supervisor(priorities);
        }
        if locked.callback.is_some() {
            // A process that was forked from the instance has no callback thread yet.
            self.ensure_callback_thread()?;
        }

        let now = clock::now();
        control_page.heartbeat(now);
        self.enter(control_page, Phase::Started, now);
        self.set_call_state(Started);
        drop(locked);
        self.wait_for_ack(control_page, now);
        Ok(())
    }

    /// Keeps the supervisor above this program, which may have become real-time since
    /// `sam_register`.
    fn raise_supervisor(&self, priorities: &PriorityKeeper) {
        // Only the first start examines every thread. That would take too long for programs that
        // stop and start around each long step.
        let is_first_start = self.call_state() == Registered;
        let program_priority = if is_first_start {
            priority::highest()
        } else {
            priority::of(priority::THIS_THREAD)
        };
        let Some(instance) = self.instance.get() else {
            return;
        };
        if !priorities.has_risen(program_priority) {
            return;
        }

        // If the parent is in another PID namespace, the supervisor's thread id could name an
        // unrelated thread in this one.
        if process::parent().is_none() {
            return;
        }
        let Some(supervisor) = instance.control_page.supervisor_thread() else {
            return;
        };

        if let Some(warning) = priorities.outrank(program_priority, supervisor) {
            let mut log = Log::of_program(self.rules.settings.log);
            log.write_message(Priority::Warning, LogId::Priority, &warning);
        } else if instance.doorbell.is_some() {
            // There is a cluster helper. Wake the supervisor, which passes its new priority on.
            signal_supervisor(instance);
        }
    }

    /// Checks that `sam_start` is legal, and ties this process to the supervisor: by adoption if it
    /// has been forked, and otherwise by the parent-death signal.
    fn prepare_start(&self) -> Result<&InstanceSide> {
        let control_page = self.control_page_in(&[Registered, Stopped])?;
        if fork::is_forked() {
            adoption::wait_until_orphaned();
            self.request_adoption_as_heir(control_page);
        } else {
            // The kernel has cleared the signal if the program has dropped its privileges since
            // sam_register.
            self.arm_parent_death_signal();
        }

        // The supervisor may have exited before the signal was armed.
        if control_page.supervisor_is_gone() {
            return Err(Error::SupervisorLost);
        }
        Ok(control_page)
    }

    fn has_callback_thread(&self) -> bool {
        self.thread_generation.load(Ordering::Relaxed) == fork::generation()
    }

    /// Asks the kernel to send SIGTERM to this process when its parent, the supervisor, exits. If
    /// there is a callback thread, that thread takes care of it instead.
    fn arm_parent_death_signal(&self) {
        if !self.has_callback_thread() {
            process::set_parent_death_signal(Some(Signal::TERM));
        }
    }

    /// Waits until the cluster partition is quorate, or the program is asked to stop. The calling
    /// thread holds no lock and blocks no signal meanwhile.
    fn wait_for_quorum(&self) -> Result<()> {
        /// How often to check that the supervisor is alive. Its exit does not wake us.
        const SUPERVISOR_POLL: Duration = Duration::from_millis(500);

        let since = clock::now();
        let locked = self.lock()?;
        self.enter(self.prepare_start()?, Phase::Waiting, since);
        drop(locked);

        loop {
            let control_page = self.control_page_in(&[Registered, Stopped])?;
            match control_page.wait_for_start(since, SUPERVISOR_POLL) {
                Some(StartAnswer::Granted) => return Ok(()),
                Some(StartAnswer::Refused) => break,
                None => {}
            }
        }

        // A call that fails has no effect, so return to the phase from before the wait.
        let _locked = self.lock()?;
        let control_page = self.control_page_in(&[Registered, Stopped])?;
        let phase = match self.call_state() {
            Registered => Phase::Registered,
            _ => Phase::Stopped,
        };
        self.enter(control_page, phase, clock::now());
        Err(Error::StopRequested)
    }

    /// Stores the new `phase` on the control page, and wakes those that act on it.
    fn enter(&self, control_page: &InstanceSide, phase: Phase, now: MonotonicTime) {
        control_page.enter(phase, now);
        self.announce_phase();
    }

    /// Wakes the cluster helper and the callback thread.
    fn announce_phase(&self) {
        self.ring_doorbell();
        if self.has_callback_thread() {
            EventCount(&self.changes).notify();
        }
    }

    /// Wakes the cluster helper, if there is one, which wakes the supervisor.
    fn ring_doorbell(&self) {
        let instance = self.instance.get();
        if let Some(doorbell) = instance.and_then(|instance| instance.doorbell.as_ref()) {
            doorbell.rings().notify();
        }
    }

    /// Waits up to [`ACK_TIMEOUT`] for the supervisor to acknowledge the phase that was entered at
    /// `since`. Sends heartbeats meanwhile, because the application is blocked in this call.
    fn wait_for_ack(&self, control_page: &InstanceSide, since: MonotonicTime) {
        // The supervisor acknowledges two things: that cmap shows the new phase, and that it has
        // released the program's sockets after `sam_finalize`.
        let expects_ack = self.rules.policy.cmap || self.is_finalized();
        if !expects_ack {
            return;
        }

        let heartbeat_period = match self.rules.interval {
            Some(interval) => interval / HEARTBEATS_PER_INTERVAL,
            None => ACK_TIMEOUT,
        };

        while !control_page.supervisor_is_gone() {
            let remaining = (since + ACK_TIMEOUT).saturating_since(clock::now());
            let is_acked = control_page.wait_for_ack(since, remaining.min(heartbeat_period));

            // Send a heartbeat even after the last wait, so that the application continues with a
            // full interval. This fails harmlessly if health checking is off.
            let has_sent = self.heartbeat().is_ok();
            if has_sent {
                // Do not notify `changes`, which would resume the heartbeats after a failed check.
                self.blocked_until_ns
                    .store(clock::now().as_ns(), Ordering::Relaxed);
            }
            if is_acked || remaining.is_zero() {
                return;
            }
        }
    }

    /// Stops health checking.
    pub fn stop(&self) -> Result<()> {
        let locked = self.lock()?;
        let control_page = self.control_page_in(&[Started])?;
        if fork::is_forked() {
            self.request_adoption_as_heir(control_page);
        }

        let now = clock::now();
        self.set_call_state(Stopped);
        self.enter(control_page, Phase::Stopped, now);
        drop(locked);
        self.wait_for_ack(control_page, now);
        Ok(())
    }

    /// Closes the session.
    ///
    /// This returns once the supervisor has released the program's sockets, so that the program, or
    /// a new version that it executes, can bind them again.
    pub fn finalize(&self) -> Result<()> {
        let locked = self.lock()?;
        self.set_call_state(Finalized);

        // Before sam_register, there is no supervisor to notify.
        let Some(instance) = self.instance.get() else {
            return Ok(());
        };
        let control_page = &instance.control_page;

        // An orphan may be a daemonized child that is about to become the instance.
        if !self.is_instance() && fork::is_orphan() {
            adoption::wait_for_adoption(instance);
        }

        let now = clock::now();
        let needs_ack = if self.is_instance() {
            // The callback thread is about to exit, or to be killed by execve(2), and its
            // parent-death signal with it.
            process::set_parent_death_signal(Some(Signal::TERM));
            control_page.enter(Phase::Finalized, now);

            // Wait only for a supervisor that gets woken. With CMAP, `announce_phase` does that
            // too, by way of the cluster helper.
            let has_woken = wake_supervisor(instance);
            has_woken || self.rules.policy.cmap
        } else {
            // Any other process only stops health checking. The instance may start it again, and a
            // restart needs the listeners.
            let has_stopped = control_page.stop_if_started(now);
            has_stopped && self.rules.policy.cmap
        };
        self.announce_phase();
        drop(locked);

        if needs_ack {
            self.wait_for_ack(control_page, now);
        }
        Ok(())
    }

    #[inline]
    pub fn heartbeat(&self) -> Result<()> {
        self.control_page_in(&[Started])?.heartbeat(clock::now());
        Ok(())
    }

    /// Sends a heartbeat from a process that the instance has forked, which may be a daemonized
    /// child.
    pub fn heartbeat_of_forked(&self) -> Result<()> {
        self.request_adoption(self.control_page_in(&[Started])?);
        self.heartbeat()
    }

    /// Sets or removes the health check function that the callback thread calls.
    pub fn register_callback(&self, health_check: Option<HealthCheck>) -> Result<()> {
        let mut locked = self.lock()?;
        self.control_page_in(&[Registered, Stopped])?;

        let is_removal_without_callback = health_check.is_none() && !locked.has_had_callback;
        if !self.accepts_callbacks || is_removal_without_callback {
            return Err(Error::InvalidArgument);
        }

        self.ensure_callback_thread()?;

        let mask = locked.blocked.before;
        locked.callback = health_check.map(|health_check| Callback::Check { health_check, mask });
        locked.has_had_callback = true;
        Ok(())
    }

    /// Starts the callback thread, unless this process already has one. Without an interval the
    /// callback is never called, so no thread is needed.
    fn ensure_callback_thread(&self) -> Result<()> {
        if self.rules.interval.is_none() || self.has_callback_thread() {
            return Ok(());
        }

        // The new thread takes over the parent-death signal. If this thread kept its own, the
        // application would receive SIGTERM twice.
        let is_handed_over = process::parent_death_signal() == Some(Signal::TERM);
        if is_handed_over {
            process::set_parent_death_signal(None);
        }

        if let Err(errno) = thread::spawn_detached(callback_thread::run) {
            if is_handed_over {
                process::set_parent_death_signal(Some(Signal::TERM));
            }
            return Err(Error::System(errno));
        }

        self.thread_generation
            .store(fork::generation(), Ordering::Relaxed);
        Ok(())
    }

    /// Sets the warning signal, unless the administrator has set one by SAM_WARN_SIGNAL. `number`
    /// is 0 for no warning.
    pub fn set_warn_signal(&self, number: i32) -> Result<()> {
        let _locked = self.lock()?;
        let page = self.control_page()?;
        if number != 0 && Signal::from_number(number).is_none() {
            return Err(Error::InvalidArgument);
        }

        // SAM_WARN_SIGNAL takes precedence over the program's choice.
        if self.rules.settings.warn_signal.is_some() {
            return Ok(());
        }

        match page {
            Some(page) => page.set_warn_signal(number),
            // Before sam_register, keep the number for the first instance.
            None => self.warn_signal.store(number, Ordering::Relaxed),
        }
        Ok(())
    }

    /// Replaces the stored data.
    pub fn store(&self, data: InBuf<'_>) -> Result<()> {
        // This fails after sam_finalize, or if the supervisor has died.
        self.control_page()?;
        self.data.store(data)
    }

    /// Returns the data store, which stays readable after the supervisor has died.
    pub fn data(&self) -> Result<&DataStore> {
        if self.is_finalized() {
            Err(Error::WrongState)
        } else {
            Ok(&self.data)
        }
    }

    /// Marks the instance as failed, and kills this process. No restart follows.
    pub fn mark_failed(&self) -> Result<()> {
        let _locked = self.lock()?;
        let control_page = self.control_page_in(&[Registered, Started, Stopped])?;
        if !self.rules.policy.cmap {
            return Err(Error::InvalidArgument);
        }

        control_page.mark_failed();
        if !self.is_instance() {
            // The supervisor has to kill the instance, and would not notice this process's death.
            self.ring_doorbell();
        }
        signals::send_to_self(Signal::KILL);
        Ok(())
    }

    fn is_finalized(&self) -> bool {
        self.call_state() == Finalized
    }
}
