//! The control page: memory that one instance shares with its supervisor. It is the only protocol between the two.
//!
//! The instance stores single words, and the supervisor reads them when the kernel wakes it. The words are a valid
//! state at any time, but the supervisor does not trust them: a hostile instance may store anything. Each instance has
//! a page of its own, so a process that an earlier instance left running cannot speak for a later one.
//!
//! The supervisor makes a [`SupervisorSide`] before it forks. The new process turns its copy into an [`InstanceSide`].

mod view;
mod worker_name;

use std::time::Duration;

use self::view::Word;
pub use self::view::{Phase, View};
pub use self::worker_name::WorkerName;

use crate::signal::{Pid, Signal};
use crate::sys::atomic::Ordering;
use crate::sys::robust_futex::RobustList;
use crate::sys::shared_page::SharedPage;
use crate::sys::wake::EventCount;
use crate::sys::{clock, futex};
use crate::time::MonotonicTime;
use crate::wrapper::{Condition, ExitReport};

pub const FILE: &std::ffi::CStr = c"sam-control-page";

/// The futex that the supervisor sets to 1 to make a spare the instance.
const RELEASE: usize = 0;
/// The futex that counts the answers of the supervisor to calls such as `sam_start`.
const ANSWERS: usize = 1;
/// The futex in which a process stores its pid once it is the instance.
const TAKEN_OVER: usize = 2;

/// The side of the instance, and of the processes that it forks.
#[derive(Debug)]
pub struct InstanceSide(SharedPage);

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
    /// Returns `true` if no supervisor watches this process any more: the supervisor has exited, or the instance that
    /// forked this process has exited.
    #[inline]
    pub fn supervisor_is_gone(&self) -> bool {
        self.0.robust_futex().is_marked()
    }

    /// Returns the thread that supervises, by its id in the PID namespace of the supervisor.
    pub fn supervisor_thread(&self) -> Option<Pid> {
        self.0.robust_futex().holder()
    }

    #[inline]
    pub fn heartbeat(&self, now: MonotonicTime) {
        store(&self.0, Word::Heartbeat, now.as_ns());
    }

    /// Stores the last heartbeat and the name of the worker that has been silent for the longest time, if there is one.
    pub fn set_slowest_worker(&self, worker: Option<(MonotonicTime, &WorkerName)>) {
        let name = worker.iter().flat_map(|(_, name)| name.0);
        for (word, part) in self.0.words()[Word::WorkerName as usize..].iter().zip(name) {
            word.store(part, Ordering::Relaxed);
        }
        store(
            &self.0,
            Word::WorkerHeartbeat,
            worker.map_or(0, |(time, _)| time.as_ns()),
        );
    }

    /// Stores the phase of health checking that the instance enters at `now`. The answers of the supervisor refer to
    /// the phase by this time.
    pub fn enter(&self, phase: Phase, now: MonotonicTime) {
        store(&self.0, Word::Phase, phase.since(now));
    }

    /// Enters [`Phase::Stopped`] if the phase is [`Phase::Started`]. Returns `false` if it is another one.
    pub fn stop_if_started(&self, now: MonotonicTime) -> bool {
        let stopped = |word| (Phase::of(word) == Phase::Started).then(|| Phase::Stopped.since(now));
        self.0.words()[Word::Phase as usize]
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, stopped)
            .is_ok()
    }

    pub fn report_unhealthy(&self, now: MonotonicTime) {
        store(&self.0, Word::Unhealthy, now.as_ns());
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

    /// Stores the facts about the exit of a wrapped program, before the wrapper exits.
    pub fn report_exit(&self, report: ExitReport) {
        store(&self.0, Word::ExitReport, report.to_bits().into());
    }

    /// Stores what a wrapper knows about the health of its program, for the diagnosis of a hang.
    /// Text that does not fit is cut off.
    pub fn set_evidence(&self, text: &str) {
        let mut bytes = text.bytes();
        for word in &self.0.words()[Word::Evidence as usize..] {
            let next = std::array::from_fn(|_| bytes.next().unwrap_or(0));
            word.store(u64::from_ne_bytes(next), Ordering::Release);
        }
    }

    /// Returns the signal of [`SupervisorSide::note_delivered`], once.
    pub fn take_delivered(&self) -> Option<Signal> {
        let number = self.0.words()[Word::Delivered as usize].swap(0, Ordering::AcqRel);
        Signal::from_number(i32::try_from(number).ok()?)
    }

    /// Names the descendant of the instance that runs the program, for the log and sam-status. 0: none does.
    pub fn set_program(&self, pid: i32) {
        store(&self.0, Word::Program, pid as u64);
    }

    /// Tells the supervisor that a spare would not be idle.
    pub fn report_fork_started_threads(&self) {
        store(&self.0, Word::ForkStartsThreads, 1);
    }

    /// Blocks a spare until the supervisor makes it the instance. Returns the instance id.
    pub fn wait_for_release(&self) -> u32 {
        EventCount(&self.0.futexes()[RELEASE]).wait(0, None);
        load(&self.0, Word::Id) as u32
    }

    /// Tells the supervisor that this process is the instance now. `pid` is its pid in its own PID namespace.
    pub fn confirm_takeover(&self, pid: i32) {
        let taken_over = &self.0.futexes()[TAKEN_OVER];
        taken_over.store(pid as u32, Ordering::Release);
        futex::wake_all(taken_over);
    }

    /// Waits until the supervisor lets `sam_start` return because there is quorum. Returns `false` if it has not after
    /// `timeout`, or when a signal arrives. `since` is the time at which `sam_start` began to wait.
    pub fn wait_for_start_grant(&self, since: MonotonicTime, timeout: Duration) -> bool {
        self.wait_for_answer(Word::StartGranted, timeout, |granted| {
            granted == since.as_ns()
        })
    }

    /// Waits until cmap shows the phase that the instance entered at `since`, or a later one. Returns `false` if it
    /// does not after `timeout`, or when a signal arrives.
    pub fn wait_until_published(&self, since: MonotonicTime, timeout: Duration) -> bool {
        self.wait_for_answer(Word::Published, timeout, |published| {
            published >= since.as_ns()
        })
    }

    fn wait_for_answer(
        &self,
        answer: Word,
        timeout: Duration,
        is_awaited: impl Fn(u64) -> bool,
    ) -> bool {
        let has_come = || is_awaited(load(&self.0, answer));
        let answers = EventCount(&self.0.futexes()[ANSWERS]);
        let seen = answers.count();
        if !has_come() {
            futex::wait(answers.0, seen, Some(timeout));
        }
        has_come()
    }

    /// Claims that this process, `pid`, is a daemonized child. The supervisor may adopt it when the instance exits with 0.
    pub fn claim(&self, pid: i32) {
        store(&self.0, Word::Claimant, pid as u64);
    }

    /// Claims more firmly than [`claim`](Self::claim): `pid` is an orphan that controls health checking,
    /// which a mere worker does not do.
    pub fn claim_as_heir(&self, pid: i32) {
        store(&self.0, Word::Heir, pid as u64);
        self.claim(pid);
    }

    /// Returns `true` if health checking is stopped, and the orphan `pid` had no part in that.
    pub fn was_stopped_without(&self, pid: i32) -> bool {
        Phase::of(load(&self.0, Word::Phase)) == Phase::Stopped
            && load(&self.0, Word::Heir) != pid as u64
    }

    /// Returns the process that the supervisor regards as the instance.
    pub fn instance_pid(&self) -> Pid {
        let pid = match load(&self.0, Word::Adopted) {
            0 => self.0.futexes()[TAKEN_OVER].load(Ordering::Acquire) as i32,
            adopted => adopted as i32,
        };
        Pid::from_raw(pid)
    }

    /// Returns `true` if the supervisor has made this process, `pid`, the instance after another one exited with 0.
    pub fn is_adopted(&self, pid: i32) -> bool {
        load(&self.0, Word::Adopted) == pid as u64
    }
}

impl SupervisorSide {
    /// Makes a control page of an empty `page`. The calling thread has to be the supervisor: the instance checks
    /// whether this thread still lives.
    pub fn on(page: SharedPage) -> SupervisorSide {
        page.robust_futex().take();
        SupervisorSide(page)
    }

    /// Converts the page in the new process, after the fork. Closes its descriptor, which only the supervisor needs.
    pub fn into_instance_side(mut self) -> InstanceSide {
        self.0.close_file();
        InstanceSide(self.0)
    }

    /// Returns the values that the instance has stored. Read the clock after this call: a stored time that is later
    /// than the clock is forged.
    pub fn view(&self) -> View {
        View::of(|word| self.0.words()[word].load(Ordering::Acquire))
    }

    /// Returns the worker that has been silent for the longest time, which is `main` for the instance itself. `None` if
    /// the instance has no workers.
    pub fn silent_worker(&self) -> Option<WorkerName> {
        let load = |word: Word, offset: usize| {
            self.0.words()[word as usize + offset].load(Ordering::Acquire)
        };
        match load(Word::WorkerHeartbeat, 0) {
            0 => None,
            worker if load(Word::Heartbeat, 0) < worker => Some(WorkerName::new("main")),
            _ => Some(WorkerName(std::array::from_fn(|offset| {
                load(Word::WorkerName, offset)
            }))),
        }
    }

    /// Prepares the page for the next instance. `warn_signal` is the number of its warning signal, 0 for none.
    pub fn prepare(&self, warn_signal: i32) {
        store(&self.0, Word::WarnSignal, warn_signal as u64);
    }

    /// Has the kernel mark the page when the thread of `list` exits, so that the instance notices the exit of its
    /// supervisor. The kernel marks only one page: the page of the last call.
    pub fn mark_at_exit(&self, list: &RobustList) {
        list.hold(self.0.robust_futex());
    }

    /// Makes the waiting spare the instance `id`.
    pub fn release(&self, id: u32) {
        store(&self.0, Word::Id, id.into());
        EventCount(&self.0.futexes()[RELEASE]).notify();
    }

    /// Waits until the released spare confirms that it is the instance. Returns `false` if it has not after `timeout`.
    pub fn wait_for_takeover(&self, timeout: Duration) -> bool {
        EventCount(&self.0.futexes()[TAKEN_OVER]).wait(0, Some(clock::now() + timeout))
    }

    /// Returns `true` if the instance is PID 1 of a PID namespace. When it exits, the kernel kills all other processes
    /// of the namespace, and fork(2) fails from then on with `ENOMEM` (pid_namespaces(7)).
    pub fn is_of_process_1(&self) -> bool {
        self.0.futexes()[TAKEN_OVER].load(Ordering::Acquire) == 1
    }

    /// Lets `sam_start` return in the instance, because there is quorum. `since` is the time at which the wait began.
    pub fn grant_start(&self, since: MonotonicTime) {
        self.answer(Word::StartGranted, since);
    }

    /// Tells the instance that cmap shows the phase entered at `since`. Calls such as `sam_stop` wait for that.
    pub fn ack_published(&self, since: MonotonicTime) {
        self.answer(Word::Published, since);
    }

    fn answer(&self, answer: Word, since: MonotonicTime) {
        store(&self.0, answer, since.as_ns());
        EventCount(&self.0.futexes()[ANSWERS]).notify();
    }

    /// Returns the text of [`InstanceSide::set_evidence`], without control characters.
    pub fn evidence(&self) -> String {
        let words = &self.0.words()[Word::Evidence as usize..];
        let bytes = words
            .iter()
            .flat_map(|word| word.load(Ordering::Acquire).to_ne_bytes());
        let bytes: Vec<u8> = bytes.take_while(|&byte| byte != 0).collect();
        String::from_utf8_lossy(&bytes).replace(char::is_control, "?")
    }

    /// Tells a wrapper of a termination signal that its program may have received directly.
    pub fn note_delivered(&self, signal: Signal) {
        store(&self.0, Word::Delivered, signal.number() as u64);
    }

    /// Returns the process that claims to be the daemonized child. A hostile instance may name any process.
    pub fn claimant(&self) -> Option<i32> {
        i32::try_from(load(&self.0, Word::Claimant))
            .ok()
            .filter(|&pid| pid > 0)
    }

    /// Returns the process of [`InstanceSide::claim_as_heir`]. A hostile instance may name any process.
    pub fn heir(&self) -> Option<i32> {
        i32::try_from(load(&self.0, Word::Heir))
            .ok()
            .filter(|&pid| pid > 0)
    }

    /// Tells the process `pid` that it is the instance now, in the place of one that exited with 0.
    pub fn set_adopted(&self, pid: i32) {
        // When the claimant has exited, its pid may become another process's.
        store(&self.0, Word::Claimant, 0);
        store(&self.0, Word::Heir, 0);
        store(&self.0, Word::Adopted, pid as u64);
    }

    /// Marks the page of an instance that has exited. By this mark, processes that the instance left behind notice that
    /// nobody supervises them.
    pub fn close(&self) {
        self.0.robust_futex().mark();
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    fn both_sides() -> (InstanceSide, SupervisorSide) {
        let (instance, supervisor) = SharedPage::mapped_twice();
        (InstanceSide(instance), SupervisorSide::on(supervisor))
    }

    fn at(ns: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ns)
    }

    #[test]
    fn supervisor_reads_what_instance_stores() {
        let (instance, supervisor) = both_sides();
        instance.set_warn_signal(15);
        assert_eq!(supervisor.view(), View::NO_INSTANCE);
        for phase in [
            Phase::Started,
            Phase::Stopped,
            Phase::Finalized,
            Phase::Waiting,
            Phase::Registered,
        ] {
            instance.enter(phase, at(123_456_789_012_345));
            assert_eq!(
                (supervisor.view().phase, supervisor.view().since),
                (phase, at(123_456_789_012_345))
            );
            assert_eq!(instance.stop_if_started(at(1)), phase == Phase::Started);
            assert_eq!(
                supervisor.view().phase,
                if phase == Phase::Started {
                    Phase::Stopped
                } else {
                    phase
                }
            );
        }
        instance.heartbeat(at(5));
        instance.report_unhealthy(at(7));
        instance.set_warn_signal(10);
        instance.mark_failed();
        instance.set_condition(Condition::Starting);
        let view = supervisor.view();
        assert_eq!((view.heartbeat, view.unhealthy), (Some(at(5)), Some(at(7))));
        assert_eq!(
            (view.warn_signal, view.marked_failed, view.starting),
            (10, true, true)
        );
        assert_eq!(instance.warn_signal(), 10);
    }

    #[test]
    fn page_that_is_held_before_the_fork_is_marked_when_the_thread_ends() {
        let page = std::thread::spawn(|| {
            let page = SupervisorSide::on(SharedPage::new().unwrap());
            page.prepare(15);
            let list = RobustList::current();
            page.mark_at_exit(&list);
            // As in a supervisor that is killed.
            std::mem::forget(list);
            let instance = page.into_instance_side();
            assert_eq!(
                (instance.supervisor_is_gone(), instance.warn_signal()),
                (false, 15)
            );
            instance
        });
        let instance = page.join().unwrap();
        while !instance.supervisor_is_gone() {
            std::thread::yield_now();
        }
    }

    #[test]
    fn spare_waits_for_its_id_and_warning_signal_and_confirms() {
        let (instance, supervisor) = both_sides();
        std::thread::scope(|scope| {
            let spare = scope.spawn(|| instance.wait_for_release());
            let is_early = supervisor.wait_for_takeover(Duration::from_millis(10));
            supervisor.prepare(12);
            supervisor.release(7);
            assert_eq!(
                (is_early, spare.join().unwrap(), instance.warn_signal()),
                (false, 7, 12)
            );
        });
        instance.confirm_takeover(4711);
        assert!(supervisor.wait_for_takeover(Duration::ZERO) && !supervisor.is_of_process_1());
        instance.confirm_takeover(1);
        assert!(supervisor.is_of_process_1());
    }

    #[test]
    fn slowest_worker_holds_the_heartbeat_back_and_has_a_printable_name() {
        let (instance, supervisor) = both_sides();
        let name = WorkerName::new("a\n\"\\\x1b\u{e9} 89012345678901234567890123456789");
        instance.heartbeat(at(5));
        for (worker, heartbeat, silent) in [
            (Some(3), 3, Some("a?????? 890123456789012345678901")),
            (Some(u64::MAX), 5, Some("main")),
            (None, 5, None),
        ] {
            instance.set_slowest_worker(worker.map(|ns| (at(ns), &name)));
            assert_eq!(supervisor.view().heartbeat, Some(at(heartbeat)));
            assert_eq!(
                supervisor
                    .silent_worker()
                    .map(|name| name.to_string())
                    .as_deref(),
                silent
            );
        }
    }

    #[test]
    fn grant_answers_one_wait_and_publication_also_earlier_ones() {
        let (instance, supervisor) = both_sides();
        let moment = Duration::from_millis(1);
        for (answer, is_granted, is_published) in
            [(4, false, false), (5, true, true), (6, false, true)]
        {
            supervisor.grant_start(at(answer));
            assert_eq!(instance.wait_for_start_grant(at(5), moment), is_granted);
            supervisor.ack_published(at(answer));
            assert_eq!(instance.wait_until_published(at(5), moment), is_published);
        }
    }

    #[test]
    fn answer_wakes_the_instance_before_its_timeout() {
        let (instance, supervisor) = both_sides();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| {
                let deadline = std::time::Instant::now() + Duration::from_secs(600);
                // A wait may also end early, without an answer.
                while !instance.wait_for_start_grant(at(5), Duration::from_secs(600)) {
                    assert!(
                        std::time::Instant::now() < deadline,
                        "the answer woke nobody"
                    );
                }
            });
            supervisor.grant_start(at(5));
            waiting.join().unwrap();
        });
    }

    #[test]
    fn process_that_claims_is_adopted_once_and_no_other_is() {
        let (instance, supervisor) = both_sides();
        for no_pid in [0, u64::MAX, 1 << 40] {
            store(&instance.0, Word::Claimant, no_pid);
            assert_eq!(supervisor.claimant(), None);
        }
        instance.claim(4711);
        assert_eq!(supervisor.claimant(), Some(4711));
        assert!(!instance.is_adopted(4711));
        supervisor.set_adopted(4711);
        assert!(instance.is_adopted(4711) && !instance.is_adopted(4712));
        assert_eq!(supervisor.claimant(), None);
    }

    #[test]
    fn closed_page_tells_processes_left_behind_that_no_supervisor_is_there() {
        let (instance, supervisor) = both_sides();

        supervisor.prepare(0);
        assert!(!instance.supervisor_is_gone());
        supervisor.close();
        assert!(instance.supervisor_is_gone());
    }
}
