//! The control page: memory that one instance shares with its supervisor. It is the only protocol between the two.
//!
//! The instance stores single words, and the supervisor reads them when the kernel wakes it. The words are a valid
//! state at any time, but the supervisor does not trust them: a hostile instance may store anything. Each instance has
//! a page of its own, so a process that an earlier instance left running cannot speak for a later one.
//!
//! The supervisor makes a [`ControlPage`] before it forks. After the fork the new process turns it into an
//! [`InstanceSide`], and the supervisor turns it into a [`SupervisorSide`].

mod view;
mod worker_name;

use std::os::fd::RawFd;
use std::time::Duration;

use self::view::Word;
pub use self::view::{Phase, View};
pub use self::worker_name::WorkerName;

#[cfg(not(loom))]
use crate::signal::Pid;
use crate::sys::atomic::{AtomicU64, Ordering};
use crate::sys::shared_page::SharedPage;
use crate::sys::wake::EventCount;
use crate::sys::{clock, futex};
use crate::time::MonotonicTime;

pub const FILE: &std::ffi::CStr = c"sam-control-page";

/// The futex that the supervisor sets to 1 to make a spare the instance.
const RELEASE: usize = 0;
/// The futex that counts the answers of the supervisor to calls such as `sam_start`.
const ANSWERS: usize = 1;
/// The futex in which a process stores its pid once it is the instance.
const TAKEN_OVER: usize = 2;

#[derive(Debug)]
pub struct ControlPage(SharedPage);

/// The side of the instance, and of the processes that it forks.
#[derive(Debug)]
pub struct InstanceSide(SharedPage);

#[derive(Debug)]
pub struct SupervisorSide(SharedPage);

#[inline]
fn word(page: &SharedPage, word: Word) -> &AtomicU64 {
    &page.words()[word as usize]
}

fn set_warn_signal(page: &SharedPage, number: i32) {
    word(page, Word::WarnSignal).store(number as u64, Ordering::Release);
}

impl ControlPage {
    /// Makes a control page of an empty `page`. The calling thread has to be the supervisor: the instance checks
    /// whether this thread still lives.
    pub fn on(page: SharedPage) -> ControlPage {
        page.robust_futex().take();
        ControlPage(page)
    }

    pub fn set_warn_signal(&self, number: i32) {
        set_warn_signal(&self.0, number);
    }

    /// Has the kernel mark the page when the calling thread ends, so that the instance notices the end of its
    /// supervisor. The kernel marks only one page: the page of the last call.
    pub fn hold_robust_futex(&self) {
        self.0.robust_futex().hold();
    }

    /// Converts the page in the new process, after the fork. Closes its descriptor, which only the supervisor needs.
    pub fn into_instance_side(mut self) -> InstanceSide {
        self.0.close_file();
        InstanceSide(self.0)
    }

    /// Converts the page in the supervisor, after the fork. Later children of the supervisor do not inherit the page,
    /// so no other instance can write to it.
    pub fn into_supervisor_side(mut self) -> SupervisorSide {
        // Where the kernel refuses, later children have a page that they never read.
        let _ = self.0.keep_to_this_process();
        SupervisorSide(self.0)
    }

    /// Returns both ends of one page, so that a test can act for two processes.
    #[cfg(test)]
    pub fn both_ends() -> (InstanceSide, SupervisorSide) {
        let (instance, supervisor) = SharedPage::mapped_twice();
        supervisor.robust_futex().take();
        (InstanceSide(instance), SupervisorSide(supervisor))
    }
}

impl InstanceSide {
    /// Returns `true` if no supervisor watches this process any more: the supervisor has ended, or the instance that
    /// forked this process has ended.
    #[inline]
    pub fn supervisor_is_gone(&self) -> bool {
        self.0.robust_futex().is_marked()
    }

    /// Returns the thread that supervises, by its id in the PID namespace of the supervisor.
    #[cfg(not(loom))]
    pub fn supervisor_thread(&self) -> Option<Pid> {
        self.0.robust_futex().holder()
    }

    #[inline]
    pub fn heartbeat(&self, now: MonotonicTime) {
        word(&self.0, Word::Heartbeat).store(now.as_ns(), Ordering::Release);
    }

    /// Stores the last heartbeat and the name of the worker that has been silent for the longest time, if there is one.
    pub fn set_slowest_worker(&self, worker: Option<(MonotonicTime, &WorkerName)>) {
        let name = worker.iter().flat_map(|(_, name)| name.0);
        for (word, part) in self.0.words()[Word::WorkerName as usize..].iter().zip(name) {
            word.store(part, Ordering::Relaxed);
        }
        word(&self.0, Word::WorkerHeartbeat)
            .store(worker.map_or(0, |(time, _)| time.as_ns()), Ordering::Release);
    }

    /// Stores the phase of health checking that the instance enters at `now`. The answers of the supervisor refer to
    /// the phase by this time.
    pub fn enter(&self, phase: Phase, now: MonotonicTime) {
        word(&self.0, Word::Phase).store(phase.since(now), Ordering::Release);
    }

    pub fn report_unhealthy(&self, now: MonotonicTime) {
        word(&self.0, Word::Unhealthy).store(now.as_ns(), Ordering::Release);
    }

    /// Sets the warning signal for this instance and for later ones. `number` is 0 for no warning.
    pub fn set_warn_signal(&self, number: i32) {
        set_warn_signal(&self.0, number);
    }

    pub fn warn_signal(&self) -> i32 {
        word(&self.0, Word::WarnSignal).load(Ordering::Acquire) as i32
    }

    pub fn mark_failed(&self) {
        word(&self.0, Word::MarkedFailed).store(1, Ordering::Release);
    }

    pub fn set_starting(&self, starting: bool) {
        word(&self.0, Word::Starting).store(starting.into(), Ordering::Release);
    }

    /// Names the descendant of the instance that runs the program, for the log and sam-status. 0: none does.
    pub fn set_program(&self, pid: i32) {
        word(&self.0, Word::Program).store(pid as u64, Ordering::Release);
    }

    /// Blocks a spare until the supervisor makes it the instance. Returns the instance id.
    pub fn wait_for_release(&self) -> u32 {
        let release = &self.0.futexes()[RELEASE];
        while release.load(Ordering::Acquire) == 0 {
            futex::wait(release, 0, None);
        }
        word(&self.0, Word::Id).load(Ordering::Relaxed) as u32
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
        self.wait_for_answer(Word::StartGranted, timeout, |granted| granted == since.as_ns())
    }

    /// Waits until cmap shows the phase that the instance entered at `since`, or a later one. Returns `false` if it
    /// does not after `timeout`, or when a signal arrives.
    pub fn wait_until_published(&self, since: MonotonicTime, timeout: Duration) -> bool {
        self.wait_for_answer(Word::Published, timeout, |published| published >= since.as_ns())
    }

    fn wait_for_answer(&self, answer: Word, timeout: Duration, is_awaited: impl Fn(u64) -> bool) -> bool {
        let has_come = || is_awaited(word(&self.0, answer).load(Ordering::Acquire));
        let answers = EventCount(&self.0.futexes()[ANSWERS]);
        let seen = answers.count();
        if !has_come() {
            futex::wait(answers.0, seen, Some(timeout));
        }
        has_come()
    }

    /// Claims that this process, `pid`, is a daemonized child. The supervisor may adopt it when the instance exits with 0.
    pub fn claim(&self, pid: i32) {
        word(&self.0, Word::Claimant).store(pid as u64, Ordering::Release);
    }

    /// Returns `true` if the supervisor has made this process, `pid`, the instance after another one exited with 0.
    pub fn is_adopted(&self, pid: i32) -> bool {
        word(&self.0, Word::Adopted).load(Ordering::Acquire) == pid as u64
    }
}

impl SupervisorSide {
    /// Returns the descriptor number and the inode number of the page, by which sam-status opens it. `None` if the
    /// page is anonymous memory and no file.
    pub fn file(&self) -> Option<(RawFd, u64)> {
        self.0.file()
    }

    /// Returns `true` if `process` is the instance or has been forked by it, and has executed no program since: no other one
    /// has the page. `None` if /proc does not tell.
    #[cfg(not(loom))]
    pub fn is_shared_with(&self, process: Pid) -> Option<bool> {
        self.0.is_shared_with(process)
    }

    /// Returns the values that the instance has stored. Read the clock after this call: a stored time that is later
    /// than the clock is forged.
    pub fn view(&self) -> View {
        View::of(|word| self.0.words()[word].load(Ordering::Acquire))
    }

    /// Returns the worker that has been silent for the longest time, which is `main` for the instance itself. `None` if
    /// the instance has no workers.
    pub fn silent_worker(&self) -> Option<WorkerName> {
        let load = |word: Word, offset: usize| self.0.words()[word as usize + offset].load(Ordering::Acquire);
        match load(Word::WorkerHeartbeat, 0) {
            0 => None,
            worker if load(Word::Heartbeat, 0) < worker => Some(WorkerName::new("main")),
            _ => Some(WorkerName(std::array::from_fn(|offset| load(Word::WorkerName, offset)))),
        }
    }

    /// Has the kernel mark the page when the calling thread ends, see [`ControlPage::hold_robust_futex`].
    pub fn hold_robust_futex(&self) {
        self.0.robust_futex().hold();
    }

    /// Makes the waiting spare the instance `id`. `warn_signal` is the number of its warning signal, 0 for none.
    pub fn release(&self, id: u32, warn_signal: i32) {
        set_warn_signal(&self.0, warn_signal);
        word(&self.0, Word::Id).store(u64::from(id), Ordering::Relaxed);
        let release = &self.0.futexes()[RELEASE];
        release.store(1, Ordering::Release);
        futex::wake_all(release);
    }

    /// Waits until the released spare confirms that it is the instance. Returns `false` if it has not after `timeout`.
    pub fn wait_for_takeover(&self, timeout: Duration) -> bool {
        EventCount(&self.0.futexes()[TAKEN_OVER]).wait(0, Some(clock::now() + timeout))
    }

    /// Returns `true` if the instance is process 1 of a PID namespace. When it ends, the kernel kills all other processes
    /// of the namespace, and fork(2) fails for ever with `ENOMEM` (pid_namespaces(7)).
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
        word(&self.0, answer).store(since.as_ns(), Ordering::Release);
        EventCount(&self.0.futexes()[ANSWERS]).notify();
    }

    /// Returns the process that claims to be the daemonized child. A hostile instance may name any process.
    pub fn claimant(&self) -> Option<i32> {
        let pid = word(&self.0, Word::Claimant).load(Ordering::Acquire);
        i32::try_from(pid).ok().filter(|&pid| pid > 0)
    }

    /// Tells the process `pid` that it is the instance now, in the place of one that exited with 0.
    pub fn set_adopted(&self, pid: i32) {
        // When the claimant has ended, its pid may become another process's.
        word(&self.0, Word::Claimant).store(0, Ordering::Relaxed);
        word(&self.0, Word::Adopted).store(pid as u64, Ordering::Release);
    }

    /// Marks the page of an instance that has ended. By this mark, processes that the instance left behind notice that
    /// nobody supervises them.
    pub fn close(&self) {
        self.0.robust_futex().mark();
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_fresh_page_is_a_registered_instance_that_never_spoke() {
        let (instance, supervisor) = ControlPage::both_ends();
        instance.set_warn_signal(15);
        assert_eq!(supervisor.view(), View::NO_INSTANCE);
    }

    #[test]
    fn phase_and_time_travel_in_one_word() {
        let (instance, supervisor) = ControlPage::both_ends();
        for phase in [Phase::Started, Phase::Stopped, Phase::Finalized, Phase::Waiting, Phase::Registered] {
            let since = MonotonicTime::from_ns(123_456_789_012_345);
            instance.enter(phase, since);
            let view = supervisor.view();
            assert_eq!((view.phase, view.since), (phase, since));
        }
    }

    fn at(ns: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ns)
    }

    #[test]
    fn supervisor_reads_what_instance_stores() {
        let (instance, supervisor) = ControlPage::both_ends();
        instance.heartbeat(at(5));
        instance.report_unhealthy(at(7));
        instance.set_warn_signal(10);
        instance.mark_failed();
        instance.set_starting(true);
        let view = supervisor.view();
        assert_eq!((view.heartbeat, view.unhealthy), (Some(at(5)), Some(at(7))));
        assert_eq!((view.warn_signal, view.marked_failed, view.starting), (10, true, true));
        assert_eq!(instance.warn_signal(), 10);
    }

    #[test]
    fn page_that_is_held_before_the_fork_is_marked_when_the_thread_ends() {
        let page = std::thread::spawn(|| {
            let page = ControlPage::on(SharedPage::new().unwrap());
            page.set_warn_signal(15);
            page.hold_robust_futex();
            let instance = page.into_instance_side();
            assert_eq!((instance.supervisor_is_gone(), instance.warn_signal()), (false, 15));
            instance
        });
        let instance = page.join().unwrap();
        while !instance.supervisor_is_gone() {
            std::thread::yield_now();
        }
    }

    #[test]
    fn spare_waits_for_its_id_and_warning_signal_and_confirms() {
        let (instance, supervisor) = ControlPage::both_ends();
        std::thread::scope(|scope| {
            let spare = scope.spawn(|| instance.wait_for_release());
            let is_early = supervisor.wait_for_takeover(Duration::from_millis(10));
            supervisor.release(7, 12);
            assert_eq!((is_early, spare.join().unwrap(), instance.warn_signal()), (false, 7, 12));
        });
        instance.confirm_takeover(4711);
        assert!(supervisor.wait_for_takeover(Duration::ZERO) && !supervisor.is_of_process_1());
        instance.confirm_takeover(1);
        assert!(supervisor.is_of_process_1());
    }

    #[test]
    fn slowest_worker_holds_the_heartbeat_back_and_has_a_printable_name() {
        let (instance, supervisor) = ControlPage::both_ends();
        let name = WorkerName::new("a\n\"\\\x1b\u{e9} 89012345678901234567890123456789");
        instance.heartbeat(at(5));
        for (worker, heartbeat, silent) in [
            (Some(3), 3, Some("a?????? 890123456789012345678901")),
            (Some(u64::MAX), 5, Some("main")),
            (None, 5, None),
        ] {
            instance.set_slowest_worker(worker.map(|ns| (at(ns), &name)));
            assert_eq!(supervisor.view().heartbeat, Some(at(heartbeat)));
            assert_eq!(supervisor.silent_worker().map(|name| name.to_string()).as_deref(), silent);
        }
    }

    #[test]
    fn grant_answers_one_wait_and_publication_also_earlier_ones() {
        let (instance, supervisor) = ControlPage::both_ends();
        let moment = Duration::from_millis(1);
        for (answer, is_granted, is_published) in [(4, false, false), (5, true, true), (6, false, true)] {
            supervisor.grant_start(at(answer));
            assert_eq!(instance.wait_for_start_grant(at(5), moment), is_granted);
            supervisor.ack_published(at(answer));
            assert_eq!(instance.wait_until_published(at(5), moment), is_published);
        }
    }

    #[test]
    fn answer_wakes_the_instance_before_its_timeout() {
        let (instance, supervisor) = ControlPage::both_ends();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| {
                let deadline = std::time::Instant::now() + Duration::from_secs(600);
                // A wait may also end early, without an answer.
                while !instance.wait_for_start_grant(at(5), Duration::from_secs(600)) {
                    assert!(std::time::Instant::now() < deadline, "the answer woke nobody");
                }
            });
            supervisor.grant_start(at(5));
            waiting.join().unwrap();
        });
    }

    #[test]
    fn process_that_claims_is_adopted_once_and_no_other_is() {
        let (instance, supervisor) = ControlPage::both_ends();
        assert_eq!(supervisor.claimant(), None);
        instance.claim(4711);
        assert_eq!(supervisor.claimant(), Some(4711));
        assert!(!instance.is_adopted(4711));
        supervisor.set_adopted(4711);
        assert!(instance.is_adopted(4711) && !instance.is_adopted(4712));
        assert_eq!(supervisor.claimant(), None);
    }

    #[test]
    fn claim_that_is_no_pid_is_ignored() {
        let (instance, supervisor) = ControlPage::both_ends();
        for number in [0, -1] {
            instance.claim(number);
            assert_eq!(supervisor.claimant(), None);
        }
        word(&instance.0, Word::Claimant).store(1 << 40, Ordering::Release);
        assert_eq!(supervisor.claimant(), None);
    }

    #[test]
    fn closed_page_tells_processes_left_behind_that_no_supervisor_is_there() {
        let (instance, supervisor) = ControlPage::both_ends();
        supervisor.hold_robust_futex();
        assert!(!instance.supervisor_is_gone());
        supervisor.close();
        assert!(instance.supervisor_is_gone());
    }
}
