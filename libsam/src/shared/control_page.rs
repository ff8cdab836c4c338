//! The control page: memory that one instance shares with its supervisor. It is the entire protocol
//! between the two.
//!
//! The instance stores single words, and the supervisor reads them whenever it wakes up. Every
//! combination of words is a valid state, but the supervisor does not trust them, because a hostile
//! instance can store anything. Each instance gets its own page, so a process left over from an
//! earlier instance cannot impersonate a later one.
//!
//! The supervisor creates a [`SupervisorSide`] before it forks. The child converts its copy into an
//! [`InstanceSide`].

mod view;
mod worker_name;

use std::time::Duration;

pub use self::view::{Phase, View};
use self::view::{Word, pid_from_word};
pub use self::worker_name::WorkerName;

use crate::printable::printable;
use crate::signal::Pid;
use crate::sys::atomic::Ordering;
use crate::sys::robust_futex::RobustList;
use crate::sys::shared_page::SharedPage;
use crate::sys::wake::EventCount;
use crate::sys::{clock, futex};
use crate::time::MonotonicTime;
use crate::wrapper::{Condition, ExitReport, RestartRequest, StopSignal};

/// The name of the memfd that backs a control page.
pub const FILE: &std::ffi::CStr = c"sam-control-page";

// Indices into the futexes of the page.

/// Set to 1 by the supervisor to make a spare the instance.
const RELEASE: usize = 0;
/// Counts the supervisor's answers to calls such as `sam_start`.
const ANSWERS: usize = 1;
/// Holds the pid of the child once it has taken over as the instance, and 0 until then.
const TAKEN_OVER: usize = 2;

/// The supervisor's answer to a call of `sam_start` that waits for quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAnswer {
    /// There is quorum.
    Granted,
    /// There is no quorum, and the program was asked to stop.
    Refused,
}

/// A control page as used by the instance and by the processes that it forks.
#[derive(Debug)]
pub struct InstanceSide(SharedPage);

/// A control page as used by the supervisor.
#[derive(Debug)]
pub struct SupervisorSide(pub SharedPage);

#[inline]
fn store(page: &SharedPage, word: Word, value: u64) {
    page.words()[word as usize].store(value, Ordering::Release);
}

fn load(page: &SharedPage, word: Word) -> u64 {
    page.words()[word as usize].load(Ordering::Acquire)
}

impl InstanceSide {
    /// Returns `true` if this process is no longer supervised, because either the supervisor or the
    /// instance that forked this process has exited.
    #[inline]
    pub fn supervisor_is_gone(&self) -> bool {
        self.0.robust_futex().is_marked()
    }

    /// Returns the id of the supervisor's thread, in the supervisor's PID namespace.
    pub fn supervisor_thread(&self) -> Option<Pid> {
        self.0.robust_futex().holder()
    }

    #[inline]
    pub fn heartbeat(&self, now: MonotonicTime) {
        store(&self.0, Word::Heartbeat, now.as_ns());
    }

    /// Stores the last heartbeat and the name of the worker that has been silent for longest.
    /// `None` means that there are no workers.
    pub fn set_slowest_worker(&self, worker: Option<(MonotonicTime, &WorkerName)>) {
        let Some((last_heartbeat, name)) = worker else {
            store(&self.0, Word::WorkerHeartbeat, 0);
            return;
        };

        let name_words = &self.0.words()[Word::WorkerName as usize..];
        for (word, value) in name_words.iter().zip(name.0) {
            word.store(value, Ordering::Relaxed);
        }
        store(&self.0, Word::WorkerHeartbeat, last_heartbeat.as_ns());
    }

    /// Records that the instance enters `phase` at `now`. The supervisor's answers identify the
    /// phase by this timestamp.
    pub fn enter(&self, phase: Phase, now: MonotonicTime) {
        store(&self.0, Word::Phase, phase.to_word(now));
    }

    /// Atomically changes [`Phase::Started`] to [`Phase::Stopped`]. Returns `false`, and changes
    /// nothing, in any other phase.
    pub fn stop_if_started(&self, now: MonotonicTime) -> bool {
        let phase = &self.0.words()[Word::Phase as usize];
        #[allow(deprecated, reason = "its new name, try_update, needs Rust 1.95")]
        let result = phase.fetch_update(Ordering::AcqRel, Ordering::Acquire, |word| {
            (Phase::from_word(word) == Phase::Started).then(|| Phase::Stopped.to_word(now))
        });
        result.is_ok()
    }

    pub fn report_unhealthy(&self, now: MonotonicTime) {
        store(&self.0, Word::Unhealthy, now.as_ns());
    }

    /// Sets [`View::missed_deadline`].
    #[cfg(feature = "python")]
    pub fn report_missed_deadline(&self, now: MonotonicTime) {
        store(&self.0, Word::MissedDeadline, now.as_ns());
    }

    /// Sets [`View::has_forked`].
    pub fn report_fork(&self) {
        store(&self.0, Word::HasForked, 1);
    }

    /// Sets the warning signal for this instance and for later ones. `number` is 0 for no warning.
    pub fn set_warn_signal(&self, number: i32) {
        store(&self.0, Word::WarnSignal, number as u64);
    }

    pub fn warn_signal(&self) -> i32 {
        load(&self.0, Word::WarnSignal) as i32
    }

    /// Sets [`View::end_is_conditional`]. Call this before entering [`Phase::Finalized`].
    pub fn make_end_conditional(&self) {
        store(&self.0, Word::EndIsConditional, 1);
    }

    pub fn mark_failed(&self) {
        store(&self.0, Word::MarkedFailed, 1);
    }

    /// Stores the condition of a wrapped program.
    pub fn set_condition(&self, condition: Condition) {
        store(&self.0, Word::Condition, condition as u64);
    }

    /// Gives a wrapped program that was warned one more interval from `now`. Unlike a heartbeat,
    /// this does not cancel the warning.
    pub fn postpone_kill(&self, now: MonotonicTime) {
        store(&self.0, Word::Postponed, now.as_ns());
    }

    /// Sets [`View::late_start_until`].
    pub fn set_late_start(&self, until: Option<MonotonicTime>) {
        store(
            &self.0,
            Word::LateStart,
            until.map_or(0, MonotonicTime::as_ns),
        );
    }

    /// Records how a wrapped program exited. The wrapper calls this before it exits itself.
    pub fn report_exit(&self, report: ExitReport) {
        store(&self.0, Word::ExitReport, report.to_bits().into());
    }

    /// Stores what a wrapper knows about the health of its program, for the diagnosis of a hang.
    /// Text that does not fit is truncated.
    pub fn set_evidence(&self, text: &str) {
        let mut bytes = text.bytes();
        for word in &self.0.words()[Word::Evidence as usize..] {
            let chunk = std::array::from_fn(|_| bytes.next().unwrap_or(0));
            word.store(u64::from_ne_bytes(chunk), Ordering::Release);
        }
    }

    /// Returns and clears the signal that was stored by `SupervisorSide::note_stop_signal`.
    pub fn take_stop_signal(&self) -> Option<StopSignal> {
        let word = self.0.words()[Word::StopSignal as usize].swap(0, Ordering::AcqRel);
        StopSignal::from_word(word)
    }

    /// Returns and clears the request that was stored by `SupervisorSide::request_restart`.
    pub fn take_restart_request(&self) -> Option<RestartRequest> {
        let number = self.0.words()[Word::RestartRequest as usize].swap(0, Ordering::AcqRel);
        RestartRequest::from_number(number)
    }

    /// Records which descendant of the instance runs the program, for the log and sam-status. A
    /// `pid` of 0 means that there is none.
    pub fn set_program(&self, pid: i32) {
        store(&self.0, Word::Program, pid as u64);
    }

    /// Reports that a fork handler may have started a thread, in which case a spare would not be
    /// idle.
    pub fn report_fork_started_threads(&self) {
        store(&self.0, Word::ForkStartsThreads, 1);
    }

    /// Blocks a spare until the supervisor makes it the instance. Returns the instance id.
    pub fn wait_for_release(&self) -> u32 {
        // The futex is 0 until the supervisor releases the spare.
        EventCount(&self.0.futexes()[RELEASE]).wait(0, None);
        load(&self.0, Word::Id) as u32
    }

    /// Records that this process is now the instance. `pid` is the caller's pid in its own PID
    /// namespace.
    pub fn record_takeover(&self, pid: i32) {
        self.0.futexes()[TAKEN_OVER].store(pid as u32, Ordering::Release);
    }

    /// Like [`record_takeover`](Self::record_takeover), but also wakes the supervisor, which waits
    /// for this after it has released a spare.
    pub fn confirm_takeover(&self, pid: i32) {
        self.record_takeover(pid);
        futex::wake_all(&self.0.futexes()[TAKEN_OVER]);
    }

    /// Waits until the supervisor answers the call of `sam_start` that began to wait for quorum at
    /// `since`.
    ///
    /// Returns `None` if `timeout` expires or a signal arrives first.
    pub fn wait_for_start(&self, since: MonotonicTime, timeout: Duration) -> Option<StartAnswer> {
        self.wait_for_answer(timeout, || {
            if load(&self.0, Word::StartGranted) == since.as_ns() {
                Some(StartAnswer::Granted)
            } else if load(&self.0, Word::StartRefused) >= since.as_ns() {
                Some(StartAnswer::Refused)
            } else {
                None
            }
        })
    }

    /// Waits until the supervisor has acknowledged the phase that the instance entered at `since`,
    /// or a later one, see [`SupervisorSide::acknowledge`].
    ///
    /// Returns `false` if `timeout` expires or a signal arrives first.
    pub fn wait_for_ack(&self, since: MonotonicTime, timeout: Duration) -> bool {
        let ack = || (load(&self.0, Word::Published) >= since.as_ns()).then_some(());
        self.wait_for_answer(timeout, ack).is_some()
    }

    /// Sleeps at most once, and returns what `read_answer` then finds on the page.
    fn wait_for_answer<T>(
        &self,
        timeout: Duration,
        read_answer: impl Fn() -> Option<T>,
    ) -> Option<T> {
        // Read the count before the answer, so that an answer in between cuts the wait short.
        let answers = EventCount(&self.0.futexes()[ANSWERS]);
        let seen = answers.count();
        if read_answer().is_none() {
            futex::wait(answers.0, seen, Some(timeout));
        }

        read_answer()
    }

    /// Registers the calling process, `pid`, as a daemonized child, which the supervisor may adopt
    /// when the instance exits with 0.
    pub fn claim(&self, pid: i32) {
        store(&self.0, Word::Claimant, pid as u64);
    }

    /// Makes a stronger claim than [`claim`](Self::claim): `pid` is an orphan that controls health
    /// checking, which an ordinary worker process does not do.
    pub fn claim_as_heir(&self, pid: i32) {
        store(&self.0, Word::Heir, pid as u64);
        self.claim(pid);
    }

    /// Returns `true` if health checking is stopped and the orphan `pid` is not the heir, which
    /// means that some other process has stopped it.
    pub fn was_stopped_without(&self, pid: i32) -> bool {
        Phase::from_word(load(&self.0, Word::Phase)) == Phase::Stopped
            && load(&self.0, Word::Heir) != pid as u64
    }

    /// Returns the process that the supervisor regards as the instance.
    pub fn instance_pid(&self) -> Pid {
        let pid = match load(&self.0, Word::Adopted) {
            // Nobody was adopted, so the instance is still the process that the supervisor forked.
            0 => self.0.futexes()[TAKEN_OVER].load(Ordering::Acquire) as i32,
            adopted => adopted as i32,
        };
        Pid::from_raw(pid)
    }

    /// Returns `true` if the supervisor has adopted `pid` in place of an instance that exited with
    /// 0.
    pub fn is_adopted(&self, pid: i32) -> bool {
        load(&self.0, Word::Adopted) == pid as u64
    }

    /// Returns `true` once the supervisor has called [`SupervisorSide::rule_out_restart`].
    pub fn is_restart_ruled_out(&self) -> bool {
        load(&self.0, Word::NoRestart) != 0
    }

    /// Returns `true` if `now` is within the time of [`SupervisorSide::allow_shutdown_until`].
    pub fn has_time_to_shut_down(&self, now: MonotonicTime) -> bool {
        now.as_ns() < load(&self.0, Word::ShutdownUntil)
    }
}

impl SupervisorSide {
    /// Turns an empty `page` into a control page. Must be called on the supervisor's thread,
    /// because that is the thread whose exit the instance detects.
    pub fn new(page: SharedPage) -> SupervisorSide {
        page.robust_futex().take();
        SupervisorSide(page)
    }

    /// Converts the page for use in the child after the fork. This closes its descriptor, which
    /// only the supervisor needs.
    pub fn into_instance_side(mut self) -> InstanceSide {
        self.0.close_file();
        InstanceSide(self.0)
    }

    /// Returns the values that the instance has stored.
    ///
    /// Read the clock after this call, not before. A timestamp that lies in the future is then
    /// known to be forged.
    pub fn view(&self) -> View {
        View::decode(|index| self.0.words()[index].load(Ordering::Acquire))
    }

    /// Returns the name of the worker that has been silent for longest, or `main` if that is the
    /// instance itself. Returns `None` if the instance has no workers.
    pub fn silent_worker(&self) -> Option<WorkerName> {
        let worker_heartbeat = load(&self.0, Word::WorkerHeartbeat);
        let has_workers = worker_heartbeat != 0;
        if !has_workers {
            return None;
        }
        if load(&self.0, Word::Heartbeat) < worker_heartbeat {
            return Some(WorkerName::new("main"));
        }

        let name_words = &self.0.words()[Word::WorkerName as usize..];
        let name = std::array::from_fn(|index| name_words[index].load(Ordering::Acquire));
        Some(WorkerName(name))
    }

    /// Prepares the page for the next instance. `warn_signal` is the number of its warning signal,
    /// 0 for none.
    pub fn prepare(&self, warn_signal: i32) {
        store(&self.0, Word::WarnSignal, warn_signal as u64);
    }

    /// Asks the kernel to mark this page when the thread that owns `list` exits, so that the
    /// instance can detect the death of its supervisor. Only the page of the most recent call is
    /// marked.
    pub fn mark_at_exit(&self, list: &RobustList) {
        list.hold(self.0.robust_futex());
    }

    /// Wakes the waiting spare, which becomes the instance with this `id`.
    pub fn release(&self, id: u32) {
        store(&self.0, Word::Id, id.into());
        EventCount(&self.0.futexes()[RELEASE]).notify();
    }

    /// Waits until the released spare confirms that it is the instance. Returns `false` if
    /// `timeout` expires first.
    pub fn wait_for_takeover(&self, timeout: Duration) -> bool {
        // The futex is 0 until the spare stores its pid there.
        EventCount(&self.0.futexes()[TAKEN_OVER]).wait(0, Some(clock::now() + timeout))
    }

    /// Returns `true` if the instance is PID 1 of a PID namespace. When it exits, the kernel kills
    /// all other processes of the namespace, and fork(2) fails from then on with `ENOMEM`
    /// (pid_namespaces(7)).
    pub fn instance_is_pid_1(&self) -> bool {
        self.0.futexes()[TAKEN_OVER].load(Ordering::Acquire) == 1
    }

    /// Lets `sam_start` return in the instance, because there is quorum. `since` is the time at
    /// which the wait began.
    pub fn grant_start(&self, since: MonotonicTime) {
        self.answer(Word::StartGranted, since);
    }

    /// Makes the `sam_start` call that began to wait at `since` fail, because the program is to stop.
    pub fn refuse_start(&self, since: MonotonicTime) {
        self.answer(Word::StartRefused, since);
    }

    /// Tells the instance that cmap shows the phase entered at `since`. Calls such as `sam_stop`
    /// wait for that.
    pub fn acknowledge(&self, since: MonotonicTime) {
        self.answer(Word::Published, since);
    }

    fn answer(&self, answer: Word, since: MonotonicTime) {
        store(&self.0, answer, since.as_ns());
        EventCount(&self.0.futexes()[ANSWERS]).notify();
    }

    /// Returns the text stored by [`InstanceSide::set_evidence`], with control characters and invisible
    /// characters replaced by `?`.
    pub fn evidence(&self) -> String {
        let words = &self.0.words()[Word::Evidence as usize..];
        let bytes: Vec<u8> = words
            .iter()
            .flat_map(|word| word.load(Ordering::Acquire).to_ne_bytes())
            .take_while(|&byte| byte != 0)
            .collect();
        printable(String::from_utf8_lossy(&bytes))
    }

    /// Informs a wrapper of a termination signal. If that is forwarded, it must be sent first.
    pub fn note_stop_signal(&self, note: StopSignal) {
        store(&self.0, Word::StopSignal, note.to_word());
    }

    /// Asks a wrapper to shut its program down for a restart.
    pub fn request_restart(&self, request: RestartRequest) {
        store(&self.0, Word::RestartRequest, request as u64);
    }

    /// Returns the pid stored by [`InstanceSide::claim`]. A hostile instance can store any pid.
    pub fn claimant(&self) -> Option<i32> {
        pid_from_word(load(&self.0, Word::Claimant))
    }

    /// Returns the pid stored by [`InstanceSide::claim_as_heir`]. A hostile instance can store any
    /// pid.
    pub fn heir(&self) -> Option<i32> {
        pid_from_word(load(&self.0, Word::Heir))
    }

    /// Records that `pid` is now the instance, in place of one that exited with 0.
    pub fn set_adopted(&self, pid: i32) {
        // Clear the claims, because their pids can be reused once those processes have exited.
        store(&self.0, Word::Claimant, 0);
        store(&self.0, Word::Heir, 0);
        store(&self.0, Word::Adopted, pid as u64);
    }

    /// Tells the instance that no restart follows however it exits, because the program was asked
    /// to stop or has called `sam_finalize`.
    pub fn rule_out_restart(&self) {
        store(&self.0, Word::NoRestart, 1);
    }

    /// Tells the instance that it may be shutting down, and need not be healthy before `until`.
    pub fn allow_shutdown_until(&self, until: MonotonicTime) {
        store(&self.0, Word::ShutdownUntil, until.as_ns());
    }

    /// Marks the page of an instance that has exited, so that any processes it left behind can
    /// detect that they are no longer supervised.
    pub fn close(&self) {
        self.0.robust_futex().mark();
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    const CHILD_PID: i32 = 4711;

    const ALL_PHASES: [Phase; 5] = [
        Phase::Started,
        Phase::Stopped,
        Phase::Finalized,
        Phase::Waiting,
        Phase::Registered,
    ];

    fn both_sides() -> (InstanceSide, SupervisorSide) {
        let (instance, supervisor) = SharedPage::mapped_twice();
        (InstanceSide(instance), SupervisorSide::new(supervisor))
    }

    fn at(ns: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ns)
    }

    #[test]
    fn new_page_shows_no_instance() {
        let (instance, supervisor) = both_sides();

        // This is the only value of `NO_INSTANCE` that differs from a page full of zeros.
        instance.set_warn_signal(libc::SIGTERM);

        assert_eq!(supervisor.view(), View::NO_INSTANCE);
    }

    #[test]
    fn supervisor_sees_each_phase_with_its_timestamp() {
        let (instance, supervisor) = both_sides();
        let since = at(123_456_789_012_345);

        for phase in ALL_PHASES {
            instance.enter(phase, since);

            let view = supervisor.view();
            assert_eq!(view.phase, phase);
            assert_eq!(view.since, since);
        }
    }

    #[test]
    fn stop_if_started_changes_only_the_started_phase() {
        let (instance, supervisor) = both_sides();

        for phase in ALL_PHASES {
            instance.enter(phase, at(123_456_789_012_345));

            let was_stopped = instance.stop_if_started(at(1));

            let is_started = phase == Phase::Started;
            let expected = if is_started { Phase::Stopped } else { phase };
            assert_eq!(was_stopped, is_started);
            assert_eq!(supervisor.view().phase, expected);
        }
    }

    #[test]
    fn supervisor_reads_what_instance_stores() {
        let (instance, supervisor) = both_sides();

        instance.heartbeat(at(5));
        instance.report_unhealthy(at(7));
        instance.set_warn_signal(libc::SIGUSR1);
        instance.mark_failed();
        instance.set_condition(Condition::Starting);

        let view = supervisor.view();
        assert_eq!(view.heartbeat, Some(at(5)));
        assert_eq!(view.unhealthy, Some(at(7)));
        assert_eq!(view.warn_signal, libc::SIGUSR1);
        assert!(view.marked_failed);
        assert!(view.starting);
        assert_eq!(instance.warn_signal(), libc::SIGUSR1);
    }

    #[test]
    fn instance_sees_that_a_restart_is_ruled_out() {
        let (instance, supervisor) = both_sides();
        let view = supervisor.view();
        assert!(!instance.is_restart_ruled_out());

        supervisor.rule_out_restart();

        assert!(instance.is_restart_ruled_out());
        assert_eq!(supervisor.view(), view);
    }

    #[test]
    fn page_is_marked_when_the_supervisor_thread_exits() {
        let supervisor_thread = std::thread::spawn(|| {
            let page = SupervisorSide::new(SharedPage::new().unwrap());
            page.prepare(libc::SIGTERM);
            let list = RobustList::current();
            page.mark_at_exit(&list);
            // A supervisor that is killed runs no destructors.
            std::mem::forget(list);

            let instance = page.into_instance_side();
            assert!(!instance.supervisor_is_gone());
            assert_eq!(instance.warn_signal(), libc::SIGTERM);
            instance
        });

        let instance = supervisor_thread.join().unwrap();

        // The test hangs here if the kernel never marks the page.
        while !instance.supervisor_is_gone() {
            std::thread::yield_now();
        }
    }

    #[test]
    fn released_spare_receives_its_id_and_warning_signal() {
        const INSTANCE_ID: u32 = 7;
        let (instance, supervisor) = both_sides();

        std::thread::scope(|scope| {
            let spare = scope.spawn(|| instance.wait_for_release());
            let took_over_early = supervisor.wait_for_takeover(Duration::from_millis(10));

            supervisor.prepare(libc::SIGUSR2);
            supervisor.release(INSTANCE_ID);

            assert!(!took_over_early);
            assert_eq!(spare.join().unwrap(), INSTANCE_ID);
            assert_eq!(instance.warn_signal(), libc::SIGUSR2);
        });
    }

    #[test]
    fn confirmed_takeover_shows_whether_the_instance_is_pid_1() {
        let (instance, supervisor) = both_sides();

        instance.confirm_takeover(CHILD_PID);
        assert!(supervisor.wait_for_takeover(Duration::ZERO));
        assert!(!supervisor.instance_is_pid_1());

        instance.confirm_takeover(1);
        assert!(supervisor.instance_is_pid_1());
    }

    #[test]
    fn oldest_heartbeat_counts_and_its_worker_gets_a_printable_name() {
        let (instance, supervisor) = both_sides();

        // The name is longer than 32 bytes, and has six bytes that are unsafe in a log line.
        let name = WorkerName::new("a\n\"\\\x1b\u{e9} 89012345678901234567890123456789");
        instance.heartbeat(at(5));

        for (worker_heartbeat, expected_heartbeat, expected_name) in [
            // The worker has been silent for longer than the instance.
            (Some(3), 3, Some("a?????? 890123456789012345678901")),
            // The instance has been silent for longer than the worker.
            (Some(u64::MAX), 5, Some("main")),
            // There are no workers.
            (None, 5, None),
        ] {
            instance.set_slowest_worker(worker_heartbeat.map(|ns| (at(ns), &name)));

            let silent_worker = supervisor.silent_worker().map(|name| name.to_string());
            assert_eq!(supervisor.view().heartbeat, Some(at(expected_heartbeat)));
            assert_eq!(silent_worker.as_deref(), expected_name);
        }
    }

    #[test]
    fn start_grant_answers_only_the_wait_with_the_same_timestamp() {
        let (instance, supervisor) = both_sides();
        let timeout = Duration::from_millis(1);

        let since = 5;
        for (granted, is_answered) in [(since - 1, false), (since, true), (since + 1, false)] {
            supervisor.grant_start(at(granted));
            let expected = is_answered.then_some(StartAnswer::Granted);
            assert_eq!(instance.wait_for_start(at(since), timeout), expected);
        }
    }

    #[test]
    fn wait_counts_as_started_once_it_is_granted() {
        let (instance, supervisor) = both_sides();
        supervisor.grant_start(at(4));
        instance.enter(Phase::Waiting, at(5));
        assert_eq!(supervisor.view().phase, Phase::Waiting);

        supervisor.grant_start(at(5));

        assert_eq!(supervisor.view().phase, Phase::Started);
    }

    #[test]
    fn ack_also_answers_waits_for_earlier_phases() {
        let (instance, supervisor) = both_sides();
        let timeout = Duration::from_millis(1);

        let since = 5;
        for (acked, is_answered) in [(since - 1, false), (since, true), (since + 1, true)] {
            supervisor.acknowledge(at(acked));
            assert_eq!(instance.wait_for_ack(at(since), timeout), is_answered);
        }
    }

    #[test]
    fn answer_wakes_the_instance_before_its_timeout() {
        const TIMEOUT: Duration = Duration::from_secs(600);
        let (instance, supervisor) = both_sides();

        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| {
                let deadline = clock::now() + TIMEOUT;
                // Retry after a spurious wake-up.
                while instance.wait_for_start(at(5), TIMEOUT).is_none() {
                    assert!(clock::now() < deadline, "the answer woke nobody");
                }
            });

            supervisor.grant_start(at(5));
            waiter.join().unwrap();
        });
    }

    #[test]
    fn evidence_cannot_control_a_terminal_or_the_direction_of_text() {
        let (instance, supervisor) = both_sides();

        instance.set_evidence("größe\x1b[2J \u{202e}gnorw");

        assert_eq!(supervisor.evidence(), "größe?[2J ?gnorw");
    }

    #[test]
    fn claim_with_an_invalid_pid_is_ignored() {
        let (instance, supervisor) = both_sides();

        // 0 means no claim, and the other two do not fit into a pid.
        for invalid_pid in [0, u64::MAX, 1 << 40] {
            store(&instance.0, Word::Claimant, invalid_pid);
            assert_eq!(supervisor.claimant(), None);
        }
    }

    #[test]
    fn adoption_applies_only_to_the_claimant_and_clears_the_claim() {
        let (instance, supervisor) = both_sides();

        instance.claim(CHILD_PID);
        assert_eq!(supervisor.claimant(), Some(CHILD_PID));
        assert!(!instance.is_adopted(CHILD_PID));

        supervisor.set_adopted(CHILD_PID);
        assert!(instance.is_adopted(CHILD_PID));
        assert!(!instance.is_adopted(CHILD_PID + 1));
        assert_eq!(supervisor.claimant(), None);
    }

    #[test]
    fn closed_page_reports_that_the_supervisor_is_gone() {
        let (instance, supervisor) = both_sides();
        supervisor.prepare(0);
        assert!(!instance.supervisor_is_gone());

        supervisor.close();

        assert!(instance.supervisor_is_gone());
    }
}
