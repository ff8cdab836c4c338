//! The costs of a restart, a heartbeat, a store and a list of sam-status in counts that do not depend on the speed or the
//! load of the machine: system calls, instructions, page faults and memory. The least supervisor that can be
//! (`c-tests/counts.c`) runs beside the library, because the page faults depend on the kernel, the C library and the size
//! of a page.

use std::{collections::HashMap, fmt::Debug, fs, process::Command};

use crate::common::{
    Program,
    Status::Exit,
    machine::{Ability, require},
    prefix,
    tools::Scratch,
    wait_for,
};

// Each bound on page faults and memory has room of half and more, because the addresses of stack and
// libraries decide how many pages they touch. Bounds on instructions have a quarter more, for other compilers.

/// The page faults of the new instance until sam_register returns, beyond those of the least supervisor: 8.
const FAULTS_OF_INSTANCE: i64 = 13;

/// The page faults of the supervisor for each restart, beyond those of the least supervisor: 6.
const FAULTS_OF_SUPERVISOR: i64 = 10;

/// The pages that only the supervisor has written, beyond those of the least supervisor: 5.
const PAGES_OF_SUPERVISOR: i64 = 10;

/// The system calls of fork(3) in the C library. Their number differs between versions, so none of these is counted for a
/// restart.
const CALLS_OF_FORK: [&str; 6] = [
    "clone",
    "clone3",
    "fork",
    "rseq",
    "rt_sigprocmask",
    "set_robust_list",
];

/// The system calls of the library in the new instance until sam_register returns: 16.
const CALLS_OF_INSTANCE: usize = 22;

/// The system calls of the library in the supervisor for each restart: 18, and two if it wakes up once more.
const CALLS_OF_SUPERVISOR: usize = 20;

/// The system calls of sam_start in a program without threads: 5.
const CALLS_OF_START: usize = 7;

/// The system calls of a store, which block and unblock signals.
const CALLS_OF_STORE: usize = 2;

/// The system calls of sam-status for a supervisor and for its instance, without those that ask for the names of their
/// descriptors. They inherit any number of descriptors. Two more calls read a longer list of mappings.
const CALLS_OF_LISTING: [usize; 2] = [42 + 2, 6];

/// The descriptors that sam-status looks at in each process, and in all further ones together.
const LOOKS_OF_LISTING: [usize; 2] = [100, 50_000];

/// The files that sam-status opens for each process: three for each of at most 8 descriptors that may be a status page, and a
/// few of /proc.
const OPENS_OF_LISTING: usize = 8 * 3 + 8;

/// The instructions of the library for each heartbeat, without those of the clock. Compilers differ by some.
const INSTRUCTIONS_OF_HEARTBEAT: u64 = 52;

/// The script of a program without an interval.
const HANGS: &str = "initialize 0; register; start; pid; hang";

/// The stores of the last instance, see `c-tests/counts.c`.
const STORES: usize = 10;

/// Prints a count, and fails if it is too large.
fn at_most<T: PartialOrd + Debug>(what: &str, count: T, most: T, details: impl Debug) {
    println!("{what}: {count:?}");
    assert!(
        count <= most,
        "{what}: {count:?}, expected at most {most:?}: {details:#?}"
    );
}

/// Returns the page faults of the instance and of the supervisor for each restart, and the memory of the supervisor in KiB,
/// with the library or with the least supervisor: the smallest of several runs, because some page faults depend on the
/// addresses that the kernel has given the libraries by chance.
fn counts(of: &str) -> [i64; 3] {
    let runs = [of; 5].map(counts_of_run);
    [0, 1, 2].map(|column| runs.iter().map(|run| run[column]).min().expect("a run"))
}

/// Runs `c-tests/counts.c` once. It prints a line for each restart, of which the medians count, and then the memory.
fn counts_of_run(of: &str) -> [i64; 3] {
    let outcome = Program::named(&format!("counts {of} 9 0"))
        .envs(&[("SAM_LOG", "off")])
        .run();
    assert_eq!(outcome.ended, Exit(0), "{outcome}");
    let numbers = |line: &&str| line.split(' ').flat_map(str::parse).collect();
    let lines: Vec<Vec<i64>> = outcome.stdout_lines().iter().map(numbers).collect();
    let (memory, restarts) = lines.split_last().expect("lines");
    let median = |column: usize| {
        let mut values: Vec<i64> = restarts.iter().map(|line| line[column]).collect();
        values.sort_unstable();
        values[values.len() / 2]
    };
    [median(0), median(1), memory[0]]
}

fn page_faults_and_memory_stay_close_to_least_supervisor() {
    require(&[Ability::Optimised]);
    let (floor, sam) = (counts("floor"), counts("sam"));
    // SAFETY: sysconf has no conditions.
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as i64 / 1024;
    at_most(
        "more page faults of the instance",
        sam[0] - floor[0],
        FAULTS_OF_INSTANCE,
        floor,
    );
    at_most(
        "more page faults of the supervisor",
        sam[1] - floor[1],
        FAULTS_OF_SUPERVISOR,
        floor,
    );
    at_most(
        "more pages of the supervisor",
        (sam[2] - floor[2]) / page,
        PAGES_OF_SUPERVISOR,
        floor,
    );
}

/// Lets `run` start strace with the given options. Returns the system calls of each thread, in order.
fn system_calls(name: &str, run: impl FnOnce(&[&str])) -> Vec<Vec<String>> {
    let scratch = Scratch::new(name);
    run(&[
        "-ff",
        "-qq",
        "-o",
        scratch.path("calls").to_str().expect("a path in UTF-8"),
    ]);
    let is_call = |line: &&str| line.starts_with(|c: char| c.is_ascii_lowercase());
    texts(&scratch)
        .map(|text| text.lines().filter(is_call).map(str::to_owned).collect())
        .collect()
}

/// Returns the text of each file in a folder.
fn texts(scratch: &Scratch) -> impl Iterator<Item = String> {
    let files = fs::read_dir(scratch.path("")).expect("a folder").flatten();
    files.map(|file| fs::read_to_string(file.path()).expect("a text"))
}

/// Returns the place of the first call that begins like this.
fn find(calls: &[String], start: &str) -> Option<usize> {
    calls.iter().position(|call| call.starts_with(start))
}

fn is_one_of(call: &str, names: &[&str]) -> bool {
    call.split_once('(')
        .is_some_and(|(name, _)| names.contains(&name))
}

/// Fails if there are more than `most` calls beside the `ignored` ones.
fn count(what: &str, calls: &[String], ignored: &[&str], most: usize) {
    let counted = calls
        .iter()
        .filter(|call| !is_one_of(call, ignored))
        .count();
    at_most(&format!("system calls of {what}"), counted, most, calls);
}

fn system_calls_of_restart_heartbeat_and_store_are_counted() {
    require(&[Ability::Tracing]);
    let threads = system_calls("calls", |options| {
        let program =
            Program::named("counts sam 4 1000").wrapped_by(&[&["strace"], options].concat());
        let outcome = program.envs(&[("SAM_LOG", "off")]).run();
        assert_eq!(outcome.ended, Exit(0), "{outcome}");
    });
    let mark = |calls: &[String], step: &str| find(calls, &format!("write(-1, \"{step}\""));
    let last = threads
        .iter()
        .find(|calls| mark(calls, "stored").is_some())
        .expect("the last instance");
    let at = |step| mark(last, step).expect(step);
    count(
        "the heartbeats",
        &last[at("heartbeats") + 1..at("heartbeats sent")],
        &[],
        0,
    );
    count(
        "sam_start",
        &last[at("registered") + 1..at("started")],
        &[],
        CALLS_OF_START,
    );
    count(
        "the stores",
        &last[at("stores") + 1..at("stored")],
        &[],
        STORES * CALLS_OF_STORE,
    );
    // The program itself calls getrusage.
    let ignored = [&CALLS_OF_FORK[..], &["getrusage"]].concat();
    count(
        "the instance",
        &last[..at("registered")],
        &ignored,
        CALLS_OF_INSTANCE,
    );

    let is_fork = |call: &String| is_one_of(call, &["clone", "clone3", "fork"]);
    let supervisor = threads
        .iter()
        .max_by_key(|calls| calls.split(is_fork).count())
        .expect("a process");
    let last_restart = supervisor
        .rsplit(is_fork)
        .nth(1)
        .expect("the calls between two forks");
    count(
        "the supervisor",
        last_restart,
        &CALLS_OF_FORK,
        CALLS_OF_SUPERVISOR,
    );
}

fn system_calls_of_sam_status_for_a_program_are_few() {
    require(&[Ability::Tracing]);
    let program = Program::steps(&[HANGS]).start();
    let supervisor = program.pid().to_string();
    let instance = program.wait_for("# pid of 1 ");
    let sam_status = prefix().join("bin/sam-status");
    // The supervisor writes nothing to its status page once the program is shown as running.
    let is_shown = wait_for(|| {
        let output = Command::new(&sam_status)
            .arg(&supervisor)
            .output()
            .expect("run sam-status");
        String::from_utf8_lossy(&output.stdout)
            .contains(" running ")
            .then_some(())
    });
    is_shown.expect("a running program");

    let threads = system_calls("calls-of-sam-status", |options| {
        let output = Command::new("strace")
            .args(options)
            .arg(&sam_status)
            .arg(&supervisor)
            .output();
        assert!(
            output.as_ref().is_ok_and(|output| output.status.success()),
            "{output:?}"
        );
    });
    for (process, most) in [supervisor, instance].iter().zip(CALLS_OF_LISTING) {
        // From the call that opens the process's folder in /proc to the one that closes it.
        let opens = format!("openat(AT_FDCWD, \"/proc/{process}\",");
        let calls = threads
            .iter()
            .find_map(|calls| calls.get(find(calls, &opens)?..))
            .expect(&opens);
        let folder = calls[0].rsplit(' ').next().expect("a result");
        let last = find(calls, &format!("close({folder})")).expect("the last call");
        // The standard library checks descriptors with fcntl where it is built without optimisation.
        count(
            "sam-status for a process",
            &calls[..=last],
            &["readlinkat", "fcntl"],
            most,
        );
    }
}

fn supervisor_is_found_beside_processes_with_too_many_descriptors() {
    require(&[Ability::Tracing]);
    // These processes share 19,000 descriptors, which would be 1.9 million looks.
    let hostile = Program::named("many_files 100 19000").start();
    hostile.wait_for("ready");
    let pages = Program::named("many_files 100 9000 pages").start();
    pages.wait_for("ready");
    let program = Program::steps(&[HANGS])
        .wrapped_by(&["c-tests/many_files", "1", "150"])
        .start();
    program.wait_for("# pid of 1 ");

    let scratch = Scratch::new("looks-of-sam-status");
    let summary = scratch.path("summary");
    let mut strace = Command::new("strace");
    strace
        .args([
            "-f",
            "--seccomp-bpf",
            "-c",
            "-e",
            "trace=readlinkat,openat",
            "-o",
        ])
        .arg(&summary);
    let output = strace
        .arg(prefix().join("bin/sam-status"))
        .output()
        .expect("run strace");
    let processes = fs::read_dir("/proc").expect("the processes").count();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        text.contains(&format!(" {} ", program.pid())),
        "the program is not listed: {output:?}"
    );
    let summary = fs::read_to_string(summary).expect("the summary of strace");
    let [of_each, of_all] = LOOKS_OF_LISTING;
    for (call, most) in [
        ("readlinkat", of_each * processes + of_all),
        ("openat", OPENS_OF_LISTING * processes),
    ] {
        // The columns are: share of time, seconds, µs for each call, calls.
        let line = summary
            .lines()
            .find(|line| line.ends_with(call))
            .expect("a line about the call");
        let calls: usize = line
            .split_whitespace()
            .nth(3)
            .and_then(|calls| calls.parse().ok())
            .expect("a number");
        at_most(
            &format!("calls of {call} beside {processes} processes"),
            calls,
            most,
            line,
        );
    }
}

/// Returns the instructions of the library in the instance, with this number of heartbeats.
fn instructions(heartbeats: &str) -> u64 {
    let scratch = Scratch::new(&format!("instructions-{heartbeats}"));
    let output = format!("--callgrind-out-file={}", scratch.path("%p").display());
    let valgrind = ["valgrind", "--quiet", "--tool=callgrind", &output];
    let outcome = Program::named(&format!("counts sam 0 {heartbeats}"))
        .wrapped_by(&valgrind)
        .run();
    assert_eq!(outcome.ended, Exit(0), "{outcome}");
    texts(&scratch)
        .map(|text| of_library(&text))
        .max()
        .unwrap_or(0)
}

/// Returns the instructions that were executed in the library itself, from a file in the format of callgrind.
fn of_library(text: &str) -> u64 {
    let mut is_library = false;
    let mut names = HashMap::new();
    let mut sum = 0;
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        // The object of the lines that follow, or of a function that they call. The name follows the number once.
        let object = line
            .strip_prefix("ob=")
            .or_else(|| line.strip_prefix("cob="));
        if let Some(object) = object {
            let (number, name) = object.split_once(' ').unwrap_or((object, ""));
            let is_ours = *names
                .entry(number)
                .or_insert_with(|| name.contains("/libsam.so"));
            if line.starts_with("ob=") {
                is_library = is_ours;
            }
        } else if line.starts_with("calls=") {
            // The next line has the cost of the callee.
            lines.next();
        } else if is_library && line.starts_with(|c: char| c.is_ascii_digit() || "+-*".contains(c))
        {
            sum += line
                .split(' ')
                .nth(1)
                .and_then(|cost| cost.parse::<u64>().ok())
                .unwrap_or(0);
        }
    }
    sum
}

fn heartbeat_takes_few_instructions() {
    require(&[Ability::Valgrind, Ability::Optimised]);
    let (few, many) = (instructions("1000"), instructions("3000"));
    let each = (many - few) / 2000;
    assert!(each > 0, "callgrind has not found the library");
    at_most(
        "instructions of the library per heartbeat",
        each,
        INSTRUCTIONS_OF_HEARTBEAT,
        (few, many),
    );
}

crate::common::runner::tests![
    page_faults_and_memory_stay_close_to_least_supervisor,
    system_calls_of_restart_heartbeat_and_store_are_counted,
    system_calls_of_sam_status_for_a_program_are_few,
    supervisor_is_found_beside_processes_with_too_many_descriptors,
    heartbeat_takes_few_instructions,
];
