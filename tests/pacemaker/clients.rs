//! What a client sees after a fault, for each way to use libsam-rs and each moment in a program's
//! life: either it is served again, or both sam-status and the agent's monitor report a failure.
//!
//! The same server exists in C, Rust and Python. It replies with its pid on /run/server/socket, and
//! appends the pid to /run/server/trace ten times per second for as long as it would accept a
//! client. It shuts down gracefully on SIGTERM. If it finds the file /run/server/MOMENT.FAULT, it
//! removes the file and suffers that fault.

pub mod server;

use std::collections::BTreeSet;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fs};

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use self::Outcome::{Reported, Served};
use super::machine::{install_script, install_test_program, mount_dead_storage};
use super::resource::{Machine, Resource};
use crate::cluster::timing::observe_for;
use crate::common::runner::{Module, Test};
use crate::common::shell::source_dir;
use crate::common::{eventually, prefix, wait_until};

/// The timeout of the start action, which is also how long the monitor tolerates an outage.
const START_TIMEOUT: Duration = Duration::from_secs(15);

/// The time after a fault within which a client is served, or the failure is reported.
const TIME_LIMIT: Duration = Duration::from_secs(45);

/// The further time that sam-status allows a restarted instance that has no start timeout.
const PATIENCE_OF_SAM_STATUS: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    C,
    Rust,
    Python,
    SamRun,
    /// An unchanged C program without any setting, which only the agent looks after.
    Agent,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Moment {
    /// The program starts again after a crash.
    Restart,
    Service,
    /// The program shuts down, although nobody has asked its supervisor to stop it.
    OwnShutdown,
    RequestedShutdown,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Outcome {
    Served,
    Reported,
}

const WAYS: [Way; 5] = [Way::C, Way::Rust, Way::Python, Way::SamRun, Way::Agent];

/// The outcome of each fault for each of the [`WAYS`]. After `block`, SIGKILL has no effect.
#[rustfmt::skip]
const TABLE: [(Moment, &str, [Outcome; 5]); 9] = [
    //                                    C         Rust      Python    sam-run   agent
    (Moment::Restart,           "hang",  [Served,   Served,   Served,   Served,   Reported]),
    (Moment::Restart,           "die",   [Reported, Reported, Reported, Served,   Reported]),
    (Moment::Service,           "block", [Reported, Reported, Reported, Reported, Reported]),
    (Moment::Service,           "hang",  [Served,   Served,   Served,   Served,   Served]),
    (Moment::Service,           "die",   [Served,   Served,   Served,   Served,   Served]),
    (Moment::OwnShutdown,       "hang",  [Served,   Served,   Served,   Served,   Served]),
    (Moment::OwnShutdown,       "die",   [Served,   Served,   Served,   Served,   Served]),
    (Moment::RequestedShutdown, "hang",  [Reported, Reported, Reported, Reported, Reported]),
    (Moment::RequestedShutdown, "die",   [Reported, Reported, Reported, Reported, Reported]),
];

pub fn tests() -> Module {
    let mut tests: Vec<Test> = Vec::new();
    for (moment, fault, outcomes) in TABLE {
        for (way, expected) in WAYS.into_iter().zip(outcomes) {
            let name = format!("{way:?}: {fault} during {moment:?} is {expected:?}");
            tests.push((name, Box::new(move || check(way, moment, fault, expected))));
        }
    }

    Module {
        threads: Some(6), // the tests sleep most of the time
        ..Module::new(module_path!(), tests)
    }
}

fn check(way: Way, moment: Moment, fault: &str, expected: Outcome) {
    let machine = Machine::new();
    machine.shell("mkdir /run/server /run/storage");
    if fault == "block" {
        mount_dead_storage(&machine.namespace, Path::new("/run/storage"));
    }

    let resource = machine
        .resource("web", install(&machine, way))
        .with("CRM_meta_timeout", &START_TIMEOUT.as_millis().to_string());
    resource.expect("start", 0);
    let first = eventually("the first reply", || ask(&machine));
    assert!(is_status_good(&machine) && resource.succeeds("monitor"));

    inject(&machine, first, moment, fault);

    let time_limit = match (way, moment) {
        (Way::Agent, Moment::Restart) => TIME_LIMIT + PATIENCE_OF_SAM_STATUS,
        _ => TIME_LIMIT,
    };
    wait_for_outcome(&machine, &resource, expected, time_limit);
    assert_one_copy_at_a_time(&machine);

    // A stop would wait for the hung program, but the cgroup must be empty to be removed.
    let _ = fs::write(machine.cgroups.of("web").join("cgroup.kill"), "1");
}

/// Installs the server, and returns the command that runs it.
fn install(machine: &Machine, way: Way) -> &'static str {
    let namespace = &machine.namespace;
    install_test_program(namespace, "faulty_server");

    match way {
        Way::C => "SAM_START_TIMEOUT=4s faulty_server library",
        Way::Agent => "faulty_server library",
        Way::SamRun => {
            "sam-run --interval 2s --check-start 4s --check 'faulty_server check' faulty_server plain"
        }
        Way::Rust => {
            let program = env::current_exe().unwrap();
            let script = format!("exec '{}' {}", program.display(), server::ARGUMENT);
            install_script(namespace, "rust_server", &script);
            "rust_server"
        }
        Way::Python => {
            machine.shell(&format!(
                "cp -r '{source}/python/libsam_rs' '{source}/tests/pacemaker/clients/server.py' /run
                 ln -sf '{prefix}/python/_libsam.so' /run/libsam_rs",
                source = source_dir().display(),
                prefix = prefix().display(),
            ));
            "/usr/bin/python3 /run/server.py"
        }
    }
}

fn server_file(machine: &Machine, name: &str) -> PathBuf {
    let path = format!("/run/server/{name}");
    machine.namespace.outside_path(&path).into()
}

/// Makes the server with this pid reach `moment`, and waits until the fault has occurred there.
fn inject(machine: &Machine, pid: i32, moment: Moment, fault: &str) {
    let (place, signal) = match moment {
        Moment::Restart => ("start", Some((pid, SIGKILL))),
        Moment::Service => ("service", None),
        Moment::OwnShutdown => ("shutdown", Some((pid, SIGTERM))),
        Moment::RequestedShutdown => ("shutdown", Some((machine.supervisor("web"), SIGTERM))),
    };

    let file = server_file(machine, &format!("{place}.{fault}"));
    fs::write(&file, "").unwrap();
    if let Some((target, signal)) = signal {
        machine.namespace.signal(target, signal);
    }
    wait_until("the fault", || !file.exists());
}

/// Returns the pid with which the server replies, or `None` if it does not within a second.
fn ask(machine: &Machine) -> Option<i32> {
    let mut server = UnixStream::connect(server_file(machine, "socket")).ok()?;
    server
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();

    let mut reply = String::new();
    server.read_to_string(&mut reply).ok()?;
    reply.trim_end().parse().ok()
}

fn is_status_good(machine: &Machine) -> bool {
    let mut command = machine.namespace.command(&["sam-status", "web"]);
    command.output().unwrap().status.success()
}

/// Acts as a client and as Pacemaker until the `expected` outcome is seen.
fn wait_for_outcome(machine: &Machine, resource: &Resource, expected: Outcome, limit: Duration) {
    let deadline = Instant::now() + limit;
    while Instant::now() < deadline {
        if ask(machine).is_some() {
            assert_eq!(Served, expected, "{}", machine.log());
            return;
        }

        // The monitor measures an outage from its first call, so call it whatever sam-status says.
        if expected == Reported && !resource.succeeds("monitor") && !is_status_good(machine) {
            return;
        }
        observe_for(1000);
    }

    panic!(
        "not {expected:?} within {limit:?}:\n{}\n{}",
        machine.namespace.output("sam-status web"),
        machine.log()
    );
}

/// Asserts that no copy of the server was ready for clients again after a later one had been.
fn assert_one_copy_at_a_time(machine: &Machine) {
    // A copy that has wrongly survived needs a moment to show itself.
    observe_for(500);
    let trace = fs::read_to_string(server_file(machine, "trace")).unwrap();

    let mut turns: Vec<&str> = trace.lines().collect();
    turns.dedup();
    let copies = BTreeSet::from_iter(&turns);
    assert_eq!(
        turns.len(),
        copies.len(),
        "the copies took turns: {turns:?}"
    );
}
