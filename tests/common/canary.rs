//! A measure of the machine: how late it lets an ordinary program run.
//!
//! The kernel may keep a process that is ready to run off its processor for seconds, because it shares the processors
//! between sessions (`sched_autogroup_enabled`) and control groups. A test cannot tell such a process from one that the
//! library has delayed. So each test program has canaries: ordinary threads, one pinned to each processor. A canary
//! sleeps, and notes how late it wakes up. As one session may wait while another does not, there are canaries in the
//! session of the test program, and in a process with a session of its own, as a daemon has.

use std::io::{BufRead, BufReader, Write, stdin, stdout};
use std::process::{Child, Command, Stdio, exit};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, thread};

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::{Pid, setsid};

use super::lock;

/// The variable that makes a test program the process with a session of its own.
const OWN_SESSION: &str = "LIBSAM_TEST_CANARIES";
/// The time for which a canary sleeps.
const TICK: Duration = Duration::from_millis(10);
/// The least lateness that a canary notes.
const NOTED: Duration = Duration::from_millis(20);

struct Canary {
    /// The time at which the canary is to wake up next.
    due: Instant,
    /// The times at which the canary woke up late, and how late it was, in order of time.
    late: Vec<(Instant, Duration)>,
}

/// The canaries of this process. Each has a lock of its own, so that a late one does not delay the others.
static CANARIES: Mutex<Vec<&Mutex<Canary>>> = Mutex::new(Vec::new());
/// The process with a session of its own.
static ELSEWHERE: Mutex<Option<Child>> = Mutex::new(None);

/// Starts the canaries of this test program. Does not return in the process with a session of its own.
pub fn start() {
    let ours = sched_getaffinity(Pid::from_raw(0)).expect("the processors of this process");
    for processor in (0..CpuSet::count()).filter(|&processor| ours.is_set(processor) == Ok(true)) {
        let canary = &*Box::leak(Box::new(Mutex::new(Canary {
            due: Instant::now() + TICK,
            late: vec![],
        })));
        lock(&CANARIES).push(canary);
        thread::spawn(move || watch(canary, processor));
    }
    if env::var_os(OWN_SESSION).is_some() {
        setsid().expect("a session of its own");
        // Answer each time span in ns with the lateness in it, until the test program has ended.
        for span in stdin().lines().map_while(Result::ok) {
            let begin = Instant::now() - Duration::from_nanos(span.parse().expect("a time span"));
            let _ = writeln!(stdout(), "{}", lateness_here(begin).as_nanos());
        }
        exit(0);
    }
    let mut command = Command::new(env::current_exe().expect("the path of this program"));
    command
        .env(OWN_SESSION, "")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    *lock(&ELSEWHERE) = Some(command.spawn().expect("start a process for canaries"));
}

/// Returns the pid of the child process that the canaries of this test program have.
pub fn process() -> Option<i32> {
    lock(&ELSEWHERE).as_ref().map(|process| process.id() as i32)
}

fn watch(canary: &Mutex<Canary>, processor: usize) {
    let mut one = CpuSet::new();
    one.set(processor).expect("the number of a processor");
    sched_setaffinity(Pid::from_raw(0), &one).expect("pin a canary to its processor");
    loop {
        let due = lock(canary).due;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        let mut canary = lock(canary);
        let now = Instant::now();
        if now >= due + NOTED {
            canary.late.push((now, now - due));
        }
        canary.due = now + TICK;
    }
}

/// Returns the greatest lateness of the canaries from `begin` until now, in both sessions.
pub fn lateness_since(begin: Instant) -> Duration {
    let Some(Child {
        stdin: Some(questions),
        stdout: Some(answers),
        ..
    }) = &mut *lock(&ELSEWHERE)
    else {
        panic!("the canaries were not started");
    };
    writeln!(questions, "{}", begin.elapsed().as_nanos()).expect("ask for the lateness");
    let answer = BufReader::new(answers)
        .lines()
        .next()
        .and_then(|line| line.ok()?.parse().ok());
    lateness_here(begin).max(Duration::from_nanos(
        answer.expect("an answer about the lateness"),
    ))
}

fn lateness_here(begin: Instant) -> Duration {
    let greatest = |canary: &Canary| {
        let noted = canary.late.iter().rev().take_while(|(at, _)| *at >= begin);
        // The canary may be late at this moment, too.
        noted
            .map(|(_, lateness)| *lateness)
            .fold(canary.due.elapsed(), Duration::max)
    };
    lock(&CANARIES)
        .iter()
        .map(|canary| greatest(&lock(canary)))
        .max()
        .unwrap_or_default()
}
