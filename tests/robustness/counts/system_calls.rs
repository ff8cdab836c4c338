//! The number of system calls that the library and sam-status make.

use std::{fs, path::PathBuf, process::Command};

use super::assert_at_most;
use super::strace::{self, Trace, is_one_of};
use crate::common::host::{Ability, require};
use crate::common::{Program, Status::Exit, prefix, tools::Scratch, unique_name, wait_until};
use crate::sam_status::query::wait_for_state;

/// The library's calls in a new instance until `sam_register` returns. Measured: 16.
const MAX_INSTANCE_CALLS: usize = 22;

/// The library's calls in the supervisor for each restart, without those below. Measured: 19.
const MAX_RESTART_CALLS: usize = 20;

/// With CAP_SYS_RESOURCE, the supervisor restores its OOM score for each fork, and lowers it again.
const MAX_OOM_SCORE_WRITES: usize = 2;

/// The calls of `sam_start` in a program without threads. Measured: 5.
const MAX_START_CALLS: usize = 7;

/// The calls of `sam_data_store`, which blocks and unblocks signals.
const MAX_STORE_CALLS: usize = 2;

/// The number of stores that `c-tests/counts.c` makes between its markers.
const STORES: usize = 10;

/// The calls that fork(3) makes. They are not counted, because they vary between C libraries.
const CALLS_OF_FORK: [&str; 6] = [
    "clone",
    "clone3",
    "fork",
    "rseq",
    "rt_sigprocmask",
    "set_robust_list",
];

/// The script of a program that has no interval and sleeps.
const IDLE: &str = "initialize 0; register; start; pid; hang";

/// Fails if there are more than `limit` calls, not counting those with an `ignored` name.
#[track_caller]
fn assert_few_calls(what: &str, calls: &[String], ignored: &[&str], limit: usize) {
    let counted = calls.iter().filter(|call| !is_one_of(call, ignored));
    let what = format!("system calls of {what}");
    assert_at_most(&what, counted.count(), limit, calls);
}

/// Returns the index of a marker, which `c-tests/counts.c` sets by writing to descriptor -1.
fn marker(trace: &[String], name: &str) -> Option<usize> {
    strace::position(trace, &format!("write(-1, \"{name}\""))
}

/// Returns the calls between two markers.
fn between_markers<'a>(trace: &'a [String], from: &str, to: &str) -> &'a [String] {
    let start = marker(trace, from).expect(from);
    let end = marker(trace, to).expect(to);
    &trace[start + 1..end]
}

fn is_write_of_oom_score(call: &str) -> bool {
    let text = call.split('"').nth(1);
    is_one_of(call, &["write"]) && matches!(text, Some("0" | "-999"))
}

/// Returns the calls of the supervisor between its last two forks.
fn last_restart(traces: &[Trace]) -> &[String] {
    let is_fork = |call: &String| is_one_of(call, &["clone", "clone3", "fork"]);

    // The supervisor is the process that forks most often.
    let supervisor = traces
        .iter()
        .max_by_key(|trace| trace.split(is_fork).count())
        .expect("a trace");
    // Counting from the end, part 0 follows the last fork, and part 1 precedes it.
    supervisor.rsplit(is_fork).nth(1).expect("a fork")
}

pub fn restart_heartbeat_and_store_make_few_system_calls() {
    require(&[Ability::Tracing, Ability::Optimised]);

    let traces = strace::record("calls", |options| {
        // The program is restarted 4 times, and then sends 1000 heartbeats.
        let program = Program::named("counts sam 4 1000")
            .wrapped_by(&[&["strace"], options].concat())
            .envs(&[("SAM_LOG", "off")]);
        let outcome = program.run();
        assert_eq!(outcome.status, Exit(0), "{outcome}");
    });

    // Only the last instance sends heartbeats and stores data.
    let instance = traces
        .iter()
        .find(|trace| marker(trace, "stored").is_some())
        .expect("the last instance");

    let heartbeats = between_markers(instance, "heartbeats", "heartbeats sent");
    assert_few_calls("the heartbeats", heartbeats, &[], 0);

    let start = between_markers(instance, "registered", "started");
    assert_few_calls("sam_start", start, &[], MAX_START_CALLS);

    let stores = between_markers(instance, "stores", "stored");
    assert_few_calls("the stores", stores, &[], STORES * MAX_STORE_CALLS);

    // The program itself calls getrusage.
    let register = &instance[..marker(instance, "registered").expect("a marker")];
    let ignored = [&CALLS_OF_FORK[..], &["getrusage"]].concat();
    assert_few_calls("the instance", register, &ignored, MAX_INSTANCE_CALLS);

    let restart = last_restart(&traces).iter().cloned();
    let (writes, others): (Vec<_>, Vec<_>) = restart.partition(|call| is_write_of_oom_score(call));
    assert_few_calls("the OOM score", &writes, &[], MAX_OOM_SCORE_WRITES);
    assert_few_calls("the supervisor", &others, &CALLS_OF_FORK, MAX_RESTART_CALLS);
}

fn sam_status() -> PathBuf {
    prefix().join("bin/sam-status")
}

/// Returns the calls of sam-status from opening a process's directory in /proc to closing it.
fn calls_about_process<'a>(traces: &'a [Trace], pid: &str) -> &'a [String] {
    let open = format!("openat(AT_FDCWD, \"/proc/{pid}\",");
    let from_open = traces
        .iter()
        .find_map(|trace| trace.get(strace::position(trace, &open)?..))
        .expect(&open);

    let (_, descriptor) = from_open[0].rsplit_once(' ').expect("a return value");
    let close = format!("close({descriptor})");
    &from_open[..=strace::position(from_open, &close).expect(&close)]
}

pub fn sam_status_makes_few_system_calls_for_a_program() {
    // Reading a longer list of mappings takes two more calls.
    const MAX_FOR_SUPERVISOR: usize = 42 + 2;
    const MAX_FOR_INSTANCE: usize = 6;
    // readlinkat is called for each descriptor, of which a process may inherit any number. Without
    // optimisation, the standard library checks descriptors with fcntl.
    const IGNORED: [&str; 2] = ["readlinkat", "fcntl"];
    require(&[Ability::Tracing]);

    // Once the program is shown as running, the supervisor no longer changes its status page.
    let name = unique_name("counted");
    let running = Program::steps(&[IDLE]).envs(&[("SAM_NAME", &name)]).start();
    let supervisor = running.pid().to_string();
    let instance = running.wait_for_instance(1);
    wait_until("the program to be shown as running", || {
        let output = Command::new(sam_status()).arg(&supervisor).output();
        String::from_utf8_lossy(&output.expect("run sam-status").stdout).contains(" running ")
    });

    let traces = strace::record("calls-of-sam-status", |options| {
        let mut strace = Command::new("strace");
        // A name, unlike a pid, makes sam-status search all processes.
        strace.args(options).arg(sam_status()).arg(&name);
        let output = strace.output().expect("run strace");
        assert!(output.status.success(), "{output:?}");
    });

    for (pid, limit) in [
        (supervisor, MAX_FOR_SUPERVISOR),
        (instance, MAX_FOR_INSTANCE),
    ] {
        let calls = calls_about_process(&traces, &pid);
        assert_few_calls("sam-status for a process", calls, &IGNORED, limit);
    }
}

pub fn supervisor_is_found_among_processes_with_too_many_descriptors() {
    // sam-status examines 100 descriptors of each process, and 50,000 further ones in total.
    const LINKS_PER_PROCESS: usize = 100;
    const FURTHER_LINKS: usize = 50_000;
    // It opens three files for each of up to eight possible status pages, and a few in /proc.
    const OPENS_PER_PROCESS: usize = 8 * 3 + 8;
    require(&[Ability::Tracing]);

    // Examining all 19,000 descriptors of 100 processes would take 1.9 million calls.
    let many_files = Program::named("many_files 100 19000").start();
    many_files.wait_for_stdout("ready");
    let many_fake_pages = Program::named("many_files 100 9000 pages").start();
    many_fake_pages.wait_for_stdout("ready");

    // The supervisor itself has more descriptors than are examined for every process.
    let with_150_descriptors = ["c-tests/many_files", "1", "150"];
    let program = Program::steps(&[IDLE]).wrapped_by(&with_150_descriptors);
    let running = program.start();
    running.wait_for_instance(1);
    wait_for_state(&running, "running");

    // Run sam-status, and let strace count its calls.
    let directory = Scratch::new("looks-of-sam-status");
    let summary_path = directory.path("summary");
    let output = Command::new("strace")
        .args(["-f", "--seccomp-bpf", "-c", "-e", "trace=readlinkat,openat"])
        .arg("-o")
        .arg(&summary_path)
        .arg(sam_status())
        .output()
        .expect("run strace");
    let processes = fs::read_dir("/proc").expect("read /proc").count();

    let table = String::from_utf8_lossy(&output.stdout);
    let is_listed = table.contains(&format!(" {} ", running.pid()));
    assert!(is_listed, "the program is not listed: {output:?}");

    let summary = fs::read_to_string(summary_path).expect("the summary of strace");
    for (call, limit) in [
        ("readlinkat", LINKS_PER_PROCESS * processes + FURTHER_LINKS),
        ("openat", OPENS_PER_PROCESS * processes),
    ] {
        let what = format!("calls of {call} with {processes} processes");
        let count = strace::count_in_summary(&summary, call);
        assert_at_most(&what, count, limit, &summary);
    }
}
