//! Measures the scheduling latency of the host.
//!
//! The kernel may keep a runnable process off the CPU for seconds, because it divides CPU time
//! between sessions (`sched_autogroup_enabled`) and control groups. To a test, that looks the same
//! as a delay caused by the library. So each test program runs canaries: ordinary threads, one
//! pinned to each CPU, that sleep and record how late they wake up.
//!
//! One session may stall while another does not. A helper process therefore runs a second set of
//! canaries in a session of its own, like a daemon.

use std::io::{BufRead, BufReader, Write, stdin, stdout};
use std::process::{Child, Command, Stdio, exit};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{env, thread};

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::{Pid, setsid};

use super::lock;

/// The environment variable that makes the test program act as the helper process.
const HELPER_VARIABLE: &str = "LIBSAM_TEST_CANARIES";
/// How long a canary sleeps.
const TICK: Duration = Duration::from_millis(10);
/// The smallest lateness that a canary records.
const MIN_RECORDED_LATENESS: Duration = Duration::from_millis(20);
/// Stands for the calling thread in sched_setaffinity(2).
const THIS_THREAD: Pid = Pid::from_raw(0);

/// The canaries of this process. Each has its own lock, so that a stalled one delays no other.
static CANARIES: Mutex<Vec<Arc<Mutex<Canary>>>> = Mutex::new(Vec::new());
static HELPER: Mutex<Option<Child>> = Mutex::new(None);

struct Canary {
    /// When the canary should wake up next.
    due: Instant,
    /// The late wake-ups so far, oldest first.
    stalls: Vec<Stall>,
}

struct Stall {
    woke_at: Instant,
    lateness: Duration,
}

impl Canary {
    fn record_wake_up(&mut self) {
        let now = Instant::now();
        let lateness = now.saturating_duration_since(self.due);
        if lateness >= MIN_RECORDED_LATENESS {
            self.stalls.push(Stall {
                woke_at: now,
                lateness,
            });
        }

        self.due = now + TICK;
    }

    /// Returns the greatest lateness since `begin`, including a stall that is still going on.
    fn lateness_since(&self, begin: Instant) -> Duration {
        let ongoing = self.due.elapsed();
        let newest_first = self.stalls.iter().rev();
        newest_first
            .take_while(|stall| stall.woke_at >= begin)
            .map(|stall| stall.lateness)
            .fold(ongoing, Duration::max)
    }
}

/// Starts the canaries and the helper process. In the helper process, this does not return.
pub fn start() {
    let allowed_cpus = sched_getaffinity(THIS_THREAD).expect("get the CPU affinity");
    for cpu in 0..CpuSet::count() {
        if allowed_cpus.is_set(cpu) == Ok(true) {
            spawn_canary(cpu);
        }
    }

    if env::var_os(HELPER_VARIABLE).is_some() {
        run_helper();
    }
    *lock(&HELPER) = Some(spawn_helper());
}

/// Returns the pid of the helper process.
pub fn helper_pid() -> Option<i32> {
    lock(&HELPER).as_ref().map(|helper| helper.id() as i32)
}

/// Returns the greatest lateness of any canary in either session since `begin`.
pub fn lateness_since(begin: Instant) -> Duration {
    let in_helper = helper_lateness_since(begin);
    local_lateness_since(begin).max(in_helper)
}

fn spawn_canary(cpu: usize) {
    let canary = Arc::new(Mutex::new(Canary {
        due: Instant::now() + TICK,
        stalls: Vec::new(),
    }));
    lock(&CANARIES).push(Arc::clone(&canary));
    thread::spawn(move || run_canary(&canary, cpu));
}

fn run_canary(canary: &Mutex<Canary>, cpu: usize) {
    let mut affinity = CpuSet::new();
    affinity.set(cpu).expect("a valid CPU number");
    sched_setaffinity(THIS_THREAD, &affinity).expect("pin a canary to its CPU");

    loop {
        let due = lock(canary).due;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        lock(canary).record_wake_up();
    }
}

fn local_lateness_since(begin: Instant) -> Duration {
    lock(&CANARIES)
        .iter()
        .map(|canary| lock(canary).lateness_since(begin))
        .max()
        .unwrap_or_default()
}

fn spawn_helper() -> Child {
    Command::new(env::current_exe().expect("the path of this program"))
        .env(HELPER_VARIABLE, "")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("start the canary helper")
}

/// Answers queries until the test program exits. A query is the length of a period that ends now,
/// and the answer is the greatest lateness in that period. Both are lines with a number of ns.
fn run_helper() -> ! {
    setsid().expect("start a new session");

    for query in stdin().lines().map_while(Result::ok) {
        let period = Duration::from_nanos(query.parse().expect("a number of ns"));
        let lateness = local_lateness_since(Instant::now() - period);
        let _ = writeln!(stdout(), "{}", lateness.as_nanos());
    }
    exit(0);
}

/// Sends a query to [`run_helper`] and returns its answer.
fn helper_lateness_since(begin: Instant) -> Duration {
    let mut helper = lock(&HELPER);
    let helper = helper.as_mut().expect("the canaries have been started");

    let queries = helper.stdin.as_mut().unwrap();
    writeln!(queries, "{}", begin.elapsed().as_nanos()).expect("query the canary helper");

    let mut answers = BufReader::new(helper.stdout.as_mut().unwrap());
    let mut answer = String::new();
    answers.read_line(&mut answer).expect("read the answer");
    Duration::from_nanos(answer.trim_end().parse().expect("a number of ns"))
}
