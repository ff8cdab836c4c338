//! The soak test. A seeded random driver crashes, hangs, stops, starts and signals hundreds of supervised programs at
//! the same time, and checks each program after each step. Two counts follow: restarts, of which none may be lost, and
//! deaths inside `sam_data_store`, of which none may leave torn data.
//!
//! Environment variables: SOAK_SECONDS (default 20), SEED (the time), SOAK_SLOTS (60), SOAK_SLOT (run only this slot).
//! With the same seed each slot repeats its steps, unless a program failed while the machine was late.

use std::{
    collections::BTreeMap,
    env,
    hash::{DefaultHasher, Hasher},
    panic::{AssertUnwindSafe, catch_unwind},
    process::Stdio,
    sync::{Mutex, OnceLock},
    thread,
    time::{Duration, Instant, UNIX_EPOCH},
};

use nix::sys::{
    resource::{Resource, getrlimit, setrlimit},
    signal::Signal::{self, *},
};

use crate::cluster::program::Said;
use crate::common::{
    self, Library, Process, Program, Running,
    Status::{self, Exit, KilledBy},
    TEST_TIMEOUT, canary, runner, wait_for,
};

/// The longest time in ms from a deadline until a warning or a restart is observed, while many other programs run.
const TOLERANCE_MS: u64 = 15_000;
/// The lateness of the machine that every program allows. An instance sends eight heartbeats per interval, so it is warned
/// only if it does not run for 1750 ms.
const LATENESS: Duration = Duration::from_millis(500);
/// The numbers of bytes that are stored.
const SIZES: [u32; 3] = [64, 4096, 1 << 18];
/// The longest pause between two steps.
const PAUSE_MS: u64 = 800;

/// The number of restarts to count for each second of SOAK_SECONDS.
const RESTARTS: u64 = 2000;
/// The number of deaths inside `sam_data_store` to count for each second of SOAK_SECONDS.
const KILLS: u64 = 200;
/// The number of programs that share the restarts and deaths.
const AT_ONCE: u64 = 4;

/// The number of times that each kind of step was done, by its name.
static TOTALS: Mutex<BTreeMap<&str, u64>> = Mutex::new(BTreeMap::new());
/// The first slot that has failed.
static FAILED: OnceLock<u64> = OnceLock::new();

/// Random numbers that a seed repeats, with the same version of Rust.
struct Random(DefaultHasher);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0.write_u64(limit);
        self.0.finish() % limit
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len() as u64) as usize]
    }
}

/// A supervised program, and the state that it must be in.
struct Supervised {
    running: Running,
    interval_ms: u64,
    restarts: bool,
    instance: Instance,
    /// The descriptors of the supervisor and of an instance, and the mappings of the supervisor, at the first check. They must
    /// not change later.
    seen: [Option<Vec<String>>; 3],
}

#[derive(Default)]
struct Instance {
    id: i64,
    pid: i32,
    started: bool,
    has_callback: bool,
    /// The instance has ended, and so has the supervisor.
    was_last: bool,
}

impl Supervised {
    fn start(random: &mut Random) -> Supervised {
        let interval_ms = 2000 + random.below(1000);
        let restarts = random.below(4) > 0;
        let mut command = program(&[]).command(Library::LibsamRs);
        command.stdin(Stdio::piped());
        let running = Running::start_with_one_pipe(command);
        let mut supervised = Supervised {
            running,
            interval_ms,
            restarts,
            instance: Instance::default(),
            seen: [None, None, None],
        };
        supervised.ask(
            &format!("initialize {interval_ms} {}", if restarts { 2 } else { 1 }),
            1,
        );
        supervised.ask("warn_signal USR2", 1);
        for signal in ["TERM", "HUP", "USR1", "WINCH"] {
            supervised.ask(&format!("on {signal} say got"), 1);
        }
        supervised.ask("on USR2 say warned", 1);
        supervised.running.send_line("register");
        supervised.expect_instance();
        supervised
    }

    // Talking to the instance

    /// Sends a signal to a process of the program, and notes that in the transcript.
    fn signal(&self, process: impl ToString, signal: Signal) {
        self.running
            .note(format!("{signal} to {}", process.to_string()));
        common::signal(process, signal);
    }

    /// Returns the next line of the instance, or `None` when the program has ended. Skips the supervisor's log lines.
    fn listen(&mut self) -> Option<String> {
        std::iter::from_fn(|| self.running.next_line()).find(|line| !line.starts_with("sam["))
    }

    /// Expects this word and this number in the next line of the instance.
    fn hear(&mut self, word: &str, number: i64) -> Said {
        let line = self.listen();
        let said = line.as_deref().and_then(Said::parse);
        let said = said.filter(|said| said.what == word && said.number == number);
        said.unwrap_or_else(|| panic!("expected \"{word} {number}\", but got {line:?}"))
    }

    /// Tells the instance to do something, and expects this result.
    fn ask(&mut self, command: &str, result: i64) -> Said {
        self.running.send_line(command);
        self.hear(command.split(' ').next().expect("a word"), result)
    }

    // After the end of an instance

    /// Expects the next instance if there must be one, and returns the time of its start in ms. Otherwise expects the
    /// supervisor to end as the instance did, without further output, and to leave no process behind.
    fn expect_next(&mut self, ended: Status) -> Option<u64> {
        if self.instance.started && self.restarts {
            return Some(self.expect_instance());
        }
        assert_eq!(self.listen(), None, "expected the end of the program");
        assert_eq!(self.running.wait_for_exit(), ended, "end of the supervisor");
        assert_eq!(
            self.running.left_behind(TEST_TIMEOUT),
            [""; 0],
            "processes left behind by the supervisor"
        );
        self.instance.was_last = true;
        count("supervisors that ended as expected");
        None
    }

    /// Expects the next instance with the right id and whole data, and returns the time of its start in ms.
    fn expect_instance(&mut self) -> u64 {
        let born = self.hear("register", 1);
        self.instance = Instance {
            id: self.instance.id + 1,
            pid: born.pid,
            ..Instance::default()
        };
        self.hear("instance", self.instance.id);
        self.hear("supervisor", self.running.pid().into());
        self.ask("whole", 1);
        count("instances");
        born.at_ms
    }

    // Checks

    /// Waits until the program is in the state that it must be in between two steps.
    fn check(&mut self) {
        let mut wrong = String::new();
        let is_right = wait_for(|| self.looks_right().map_err(|error| wrong = error).ok());
        assert!(is_right.is_some(), "{wrong}");
    }

    /// Returns what is wrong with the processes, descriptors and mappings of the program.
    fn looks_right(&mut self) -> Result<(), String> {
        let (supervisor, instance) = (self.running.pid() as i32, self.instance.pid);
        let children = Process::of(supervisor).children();
        let lives = |child| Process::of(child).is_alive();
        // The instance, the writer of the log, and a spare.
        let number = 2 + usize::from(self.restarts && number_from("SAM_STANDBY") == Some(1));
        if !children.contains(&instance) || children.len() != number || !children.iter().all(lives)
        {
            return Err(format!(
                "children are {children:?}, expected {number} living ones with {instance}"
            ));
        }
        let state = Process::of(supervisor).status("State");
        if !state.starts_with('S') {
            return Err(format!(
                "the supervisor is in state {state:?}, expected S (sleeping)"
            ));
        }
        // The first restarts may allocate memory, which the supervisor keeps for later restarts.
        let maps = (self.instance.id > 2).then(|| maps(supervisor));
        for (seen, now) in
            self.seen
                .iter_mut()
                .zip([Some(files(supervisor)), Some(files(instance)), maps])
        {
            if seen.is_some() && *seen != now {
                return Err(format!(
                    "descriptors or mappings were {seen:#?} and are {now:#?}"
                ));
            }
            *seen = now;
        }
        Ok(())
    }

    // Steps. Each returns its name.

    fn step(&mut self, random: &mut Random) -> &'static str {
        if !self.instance.started {
            return match random.below(12) {
                0 => self.ends(Exit(random.below(256) as i32)),
                1 => self.ends(KilledBy(SIGSEGV)),
                2 => self.store(random),
                way => self.start_checking(way <= 5),
            };
        }
        match random.below(22) {
            0 | 1 => self.ends(Exit(random.below(256) as i32)),
            2 | 3 => self.ends(KilledBy(
                random.pick(&[SIGKILL, SIGSEGV, SIGABRT, SIGALRM, SIGTERM]),
            )),
            4 | 5 => {
                self.signal(self.instance.pid, SIGKILL);
                self.expect_next(KilledBy(SIGKILL));
                "kills"
            }
            6 | 7 => self.stop_checking(),
            8 | 9 => self.store(random),
            10..=12 => {
                let size = random.pick(&SIZES);
                self.running.send_line(&format!(
                    "any {{ die_within 400; repeat 1000000 fill {size} }}"
                ));
                self.expect_next(KilledBy(SIGKILL));
                "deaths around a store"
            }
            13 | 14 if self.instance.has_callback => self.fails_health_check(),
            13 | 14 => self.falls_silent(random.pick(&["", "heartbeat", "stop", "exit 3"])),
            15 | 16 => self.is_signalled(random.pick(&[SIGHUP, SIGUSR1, SIGWINCH])),
            17 | 18 => self.supervisor_is_stopped(random),
            19 => {
                self.is_signalled(SIGTERM);
                self.restarts = false;
                self.ends(random.pick(&[Exit(0), Exit(77), KilledBy(SIGTERM), KilledBy(SIGKILL)]));
                "ends after SIGTERM to the supervisor"
            }
            20 => self.loses_supervisor(),
            _ => {
                self.end_checking("finalize");
                self.ends(random.pick(&[Exit(0), Exit(78), KilledBy(SIGSEGV)]));
                "finalized"
            }
        }
    }

    fn start_checking(&mut self, has_callback: bool) -> &'static str {
        let beat = format!("beat {}", self.interval_ms / 8);
        for command in if has_callback {
            ["callback", "start"]
        } else {
            ["start", &beat]
        } {
            self.ask(command, 1);
        }
        self.instance = Instance {
            started: true,
            has_callback,
            ..self.instance
        };
        "starts"
    }

    fn end_checking(&mut self, call: &str) {
        self.ask("silence", 1);
        self.ask(call, 1);
        self.ask("heartbeat", 9);
        self.instance.started = false;
    }

    fn stop_checking(&mut self) -> &'static str {
        self.end_checking("stop");
        if self.instance.has_callback {
            self.ask("callback none", 1);
        }
        "stops"
    }

    fn store(&mut self, random: &mut Random) -> &'static str {
        self.ask(&format!("fill {}", random.pick(&SIZES)), 1);
        "stores"
    }

    /// Tells the instance to end.
    fn ends(&mut self, ended: Status) -> &'static str {
        self.running.send_line(&match ended {
            KilledBy(SIGKILL) => "raise KILL".to_owned(),
            KilledBy(signal) => format!("{{ reset {0}; raise {0} }}", signal as i32),
            Exit(code) => format!("exit {code}"),
            _ => unreachable!("no step ends an instance like that"),
        });
        self.expect_next(ended);
        "crashes and exits"
    }

    /// Lets the callback say "unhealthy". The callback thread warns the instance at once, and the supervisor kills it
    /// an interval later.
    fn fails_health_check(&mut self) -> &'static str {
        // In braces it prints no line, which the warning could overtake.
        self.running.send_line("{ unhealthy }");
        let warned = self.hear("warned", SIGUSR2 as i64).at_ms;
        // The interval counts from the failed check, which precedes the delivery of the warning.
        self.expect_kill(warned, self.interval_ms / 2);
        "failed health checks"
    }

    /// Lets the instance fall silent, and execute `reaction` when it is warned.
    fn falls_silent(&mut self, reaction: &str) -> &'static str {
        self.ask(&format!("on USR2 {{ say warned; {reaction} }}"), 1);
        let silent = self.ask("silence", 1).at_ms;
        let warned = self.hear("warned", SIGUSR2 as i64).at_ms;
        // The last heartbeat may have been an eighth of the interval before.
        in_time(
            "warning",
            warned - silent,
            self.interval_ms * 7 / 8 - 20,
            self.interval_ms,
        );
        match reaction {
            "" => self.expect_kill(silent, self.interval_ms * 15 / 8 - 20),
            "exit 3" => _ = self.expect_next(Exit(3)),
            call => {
                self.hear(call, 1);
                self.instance.started = call == "heartbeat";
                if self.instance.started {
                    self.ask(&format!("beat {}", self.interval_ms / 8), 1);
                }
                self.ask("on USR2 say warned", 1);
            }
        }
        "hangs"
    }

    /// Expects the supervisor to kill the instance, at least `least_ms` and at most two intervals after `since_ms`.
    fn expect_kill(&mut self, since_ms: u64, least_ms: u64) {
        if let Some(born) = self.expect_next(KilledBy(SIGKILL)) {
            in_time("restart", born - since_ms, least_ms, 2 * self.interval_ms);
        }
    }

    /// Sends a signal to the supervisor, which the instance must receive.
    fn is_signalled(&mut self, signal: Signal) -> &'static str {
        self.signal(self.running.pid(), signal);
        self.hear("got", signal as i64);
        "signals forwarded"
    }

    /// Stops the supervisor for up to two intervals, in which the instance may die.
    fn supervisor_is_stopped(&mut self, random: &mut Random) -> &'static str {
        self.signal(self.running.pid(), SIGSTOP);
        let dies = random.below(2) == 0;
        if dies {
            self.signal(self.instance.pid, SIGKILL);
        }
        thread::sleep(Duration::from_millis(random.below(2 * self.interval_ms)));
        self.signal(self.running.pid(), SIGCONT);
        if dies {
            self.expect_next(KilledBy(SIGKILL));
        }
        "stops of the supervisor"
    }

    /// Kills the supervisor. The instance must receive SIGTERM, and its calls must fail.
    fn loses_supervisor(&mut self) -> &'static str {
        self.ask("silence", 1);
        self.signal(self.running.pid(), SIGKILL);
        self.hear("got", SIGTERM as i64);
        self.ask("heartbeat", 2);
        self.running.send_line("exit 0");
        self.restarts = false;
        self.expect_next(KilledBy(SIGKILL));
        "supervisors killed"
    }
}

fn count(what: &'static str) {
    *TOTALS.lock().unwrap().entry(what).or_default() += 1;
}

/// Checks that an event came neither before its time nor much later.
fn in_time(what: &str, took_ms: u64, least_ms: u64, most_ms: u64) {
    let expected = least_ms..=most_ms + TOLERANCE_MS;
    assert!(
        expected.contains(&took_ms),
        "{what} after {took_ms} ms, expected {expected:?}"
    );
}

/// Returns the targets of the descriptors of a process.
fn files(process: i32) -> Vec<String> {
    let name = |(_, name): (_, String)| {
        if name.contains("pidfd") {
            "pidfd".to_owned()
        } else {
            name
        }
    };
    let mut files: Vec<String> = Process::of(process)
        .descriptors()
        .into_iter()
        .map(name)
        .collect();
    files.sort();
    files
}

/// Returns the mappings of a process, each as its size in bytes, its permissions and its file.
fn maps(process: i32) -> Vec<String> {
    let mut maps: Vec<String> = Process::of(process)
        .read("maps")
        .lines()
        .filter_map(mapping)
        .collect();
    maps.sort();
    maps
}

/// Parses a line of /proc/PID/maps.
fn mapping(line: &str) -> Option<String> {
    let mut words = line.split_whitespace();
    let (from, to) = words.next()?.split_once('-')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    let size = number(to)? - number(from)?;
    Some(format!(
        "{size} {} {}",
        words.next()?,
        words.nth(3).unwrap_or("anonymous")
    ))
}

/// Runs a program until it ends or the soak is over.
fn run_program(random: &mut Random, goes_on: impl Fn() -> bool) {
    let mut supervised = Supervised::start(random);
    supervised.check();
    while goes_on() {
        count(supervised.step(random));
        if supervised.instance.was_last {
            return;
        }
        supervised.check();
        thread::sleep(Duration::from_millis(random.below(PAUSE_MS)));
    }
}

/// Runs one program after the other. A program that fails while the machine is late is followed by another one.
fn run_slot(seed: u64, slot: u64, until: Instant) {
    let name = format!("random_attacks, a program of slot {slot}");
    let goes_on = || Instant::now() < until && FAILED.get().is_none();
    let mut random = Random(DefaultHasher::new());
    random.0.write(format!("{seed} {slot}").as_bytes());
    let mut attempt = 1;
    while goes_on() {
        let begin = Instant::now();
        if catch_unwind(AssertUnwindSafe(|| run_program(&mut random, goes_on))).is_err() {
            if !runner::is_repeated(&name, begin, LATENESS, attempt) {
                FAILED.get_or_init(|| slot);
            }
            attempt += 1;
        }
    }
}

fn random_attacks() {
    let seed = number_from("SEED").unwrap_or(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    let all = 0..number_from("SOAK_SLOTS").unwrap_or(60);
    let slots = number_from("SOAK_SLOT").map_or(all, |slot| slot..slot + 1);
    println!("soak: SEED={seed}, slots {slots:?} for {} s", seconds());
    setrlimit(Resource::RLIMIT_CORE, 0, 0).expect("set RLIMIT_CORE to 0");
    // Login sessions start with 1024 files, see systemd-system.conf(5). Each program needs pipes and files of /proc.
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("read RLIMIT_NOFILE");
    let needed = (8 * slots.end + 256) as libc::rlim_t;
    setrlimit(Resource::RLIMIT_NOFILE, needed.clamp(soft, hard), hard).expect("set RLIMIT_NOFILE");

    let until = Instant::now() + Duration::from_secs(seconds());
    thread::scope(|scope| {
        for slot in slots {
            let thread = thread::Builder::new().name(format!("slot {slot}"));
            thread
                .spawn_scoped(scope, move || run_slot(seed, slot, until))
                .expect("start a thread");
        }
    });
    TOTALS
        .lock()
        .unwrap()
        .iter()
        .for_each(|(what, count)| println!("{count:>10} {what}"));
    if let Some(slot) = FAILED.get() {
        panic!(
            "replay: make soak SECONDS={} SEED={seed} SOAK_SLOT={slot}",
            seconds()
        );
    }
    // Orphans are reparented to this process, which is a subreaper.
    let mut left = Process::of(std::process::id()).children();
    left.retain(|pid| Process::of(pid).is_alive() && Some(*pid) != canary::process());
    assert!(left.is_empty(), "processes left behind: {left:?}");
}

/// Lets several programs share so many restarts for each second. Each instance executes `check`, and all but the last
/// one `death`. `register` checks that the instances are counted one by one.
fn restart(per_second: u64, first: &str, check: &str, death: &str) {
    let last = per_second * seconds() / AT_ONCE + 1;
    let script = format!(
        "initialize 0; {first}; register quietly; {check}; at {last} exit 0; start; {death}"
    );
    let program = program(&[&script]).envs(&[("SAM_LOG", "off"), ("SAM_RESTART_DELAY", "0")]);
    for running in [(); AT_ONCE as usize].map(|()| program.start()) {
        let outcome = running.finish(10 * TEST_TIMEOUT + Duration::from_secs(seconds()));
        assert!(outcome.is(Exit(0), &[]), "{outcome}");
    }
}

fn no_restart_is_lost() {
    restart(RESTARTS, "", "", "raise KILL");
}

fn no_death_in_a_store_tears_data() {
    restart(
        KILLS,
        "fill 131072",
        "whole",
        "die_within 400; repeat 1000000 fill 131072",
    );
}

/// Returns a program that has a warm spare if the caller of the tests has set SAM_STANDBY=1.
fn program(scripts: &[&str]) -> Program {
    Program::steps(scripts).envs(&[(
        "SAM_STANDBY",
        &number_from("SAM_STANDBY").unwrap_or(0).to_string(),
    )])
}

/// Returns the time in s for which the programs are attacked.
fn seconds() -> u64 {
    number_from("SOAK_SECONDS").unwrap_or(20)
}

fn number_from(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("invalid {variable}={text:?}: expected a number")),
    )
}

runner::tests![threads: Some(1), random_attacks, no_restart_is_lost, no_death_in_a_store_tears_data];
