//! A program of the soak test, together with a model of the state that it must be in.

use std::process::Stdio;

use nix::sys::signal::Signal;

use super::resources::{self, Baseline};
use super::{config, random::Random, tally};
use crate::cluster::program::Report;
use crate::common::constants::{CS_OK, QUIT, RESTART};
use crate::common::{self, Library, Process, Running, Status, TEST_TIMEOUT, wait_for};

/// The steps program in its interactive mode.
///
/// It reports its warning signal, SIGUSR2, as `warned`, and other signals that it handles as `got`.
pub struct Supervised {
    running: Running,
    pub interval_ms: u64,
    /// Whether the supervisor must replace an instance that dies while it is started.
    pub will_restart: bool,
    /// Whether the last instance and the supervisor have exited.
    pub has_exited: bool,
    pub instance: Instance,
    supervisor_descriptors: Baseline,
    supervisor_mappings: Baseline,
    instance_descriptors: Baseline,
}

/// The state of the current instance.
#[derive(Default)]
pub struct Instance {
    pub id: i32,
    pub pid: i32,
    pub is_started: bool,
    pub has_callback: bool,
}

impl Supervised {
    /// Starts a program with a random interval and policy, and waits for its first instance.
    pub fn start(random: &mut Random) -> Supervised {
        // The interval is between 2 s and 3 s, and three in four programs are restarted.
        let interval_ms = 2000 + random.below(1000);
        let policy = random.pick_weighted(&[(QUIT, 1), (RESTART, 3)]);

        let mut command = config::steps_program(&[]).command(Library::LibsamRs);
        command.stdin(Stdio::piped());
        let mut program = Supervised {
            running: Running::start_with_one_pipe(command),
            interval_ms,
            will_restart: policy == RESTART,
            has_exited: false,
            instance: Instance::default(),
            supervisor_descriptors: Baseline::default(),
            supervisor_mappings: Baseline::default(),
            instance_descriptors: Baseline::default(),
        };

        program.execute(&format!("initialize {interval_ms} {policy}"));
        program.execute("warn_signal USR2");
        for signal in ["TERM", "HUP", "USR1", "WINCH"] {
            program.execute(&format!("on {signal} say got"));
        }
        program.execute("on USR2 say warned");
        program.send("register");
        program.expect_new_instance();
        program
    }

    pub fn signal_supervisor(&self, signal: Signal) {
        self.signal(self.supervisor(), signal);
    }

    pub fn signal_instance(&self, signal: Signal) {
        self.signal(self.instance.pid, signal);
    }

    /// Sends a signal, and notes that in the transcript.
    fn signal(&self, pid: i32, signal: Signal) {
        self.running.note(format!("{signal} to {pid}"));
        common::signal(pid, signal);
    }

    fn supervisor(&self) -> i32 {
        self.running.pid() as i32
    }

    /// Sends a command without waiting for its result.
    pub fn send(&mut self, command: &str) {
        self.running.send_line(command);
    }

    /// Executes a command that must return CS_OK.
    pub fn execute(&mut self, command: &str) -> Report {
        self.execute_expecting(command, CS_OK)
    }

    /// Executes a command that must return `code`.
    pub fn execute_expecting(&mut self, command: &str, code: i32) -> Report {
        self.send(command);
        self.expect_report(Report::name_of(command), code)
    }

    /// Fails unless the next line of the instance is a report with this name and value.
    pub fn expect_report(&mut self, name: &str, value: i32) -> Report {
        let line = self.next_line();
        match line.as_deref().and_then(Report::parse) {
            Some(report) if report.name == name && report.value == value => report,
            _ => panic!("expected \"{name} {value}\", but got {line:?}"),
        }
    }

    /// Returns the next line that is not part of the library's log, or `None` at end of file.
    fn next_line(&mut self) -> Option<String> {
        loop {
            let line = self.running.next_line()?;
            if !line.starts_with("sam[") {
                return Some(line);
            }
        }
    }

    /// Checks what follows when the instance terminates with `status`.
    ///
    /// Returns the time in ms at which the next instance registered, or `None` if the model says
    /// that the supervisor exits instead.
    pub fn expect_restart_or_exit(&mut self, status: Status) -> Option<u64> {
        if self.instance.is_started && self.will_restart {
            Some(self.expect_new_instance())
        } else {
            self.expect_supervisor_exit(status);
            None
        }
    }

    /// Checks that the next instance has the next id and finds intact data. Returns the time in ms
    /// at which it registered.
    fn expect_new_instance(&mut self) -> u64 {
        let register = self.expect_report("register", CS_OK);
        self.instance = Instance {
            id: self.instance.id + 1,
            pid: register.pid,
            ..Instance::default()
        };

        self.expect_report("instance", self.instance.id);
        self.expect_report("supervisor", self.supervisor());
        self.execute("whole");
        tally::record("instances");
        register.at_ms
    }

    /// Checks that the supervisor exits with `status`, without further output or leftovers.
    fn expect_supervisor_exit(&mut self, status: Status) {
        assert_eq!(self.next_line(), None, "expected the program to exit");
        assert_eq!(self.running.wait_for_exit(), status);
        let left_behind = self.running.left_behind(TEST_TIMEOUT);
        assert!(left_behind.is_empty(), "left behind: {left_behind:?}");

        self.has_exited = true;
        tally::record("supervisors that exited as expected");
    }

    /// Waits until the processes of the program agree with the model, as they must between steps.
    pub fn wait_until_consistent(&mut self) {
        let mut last_result = Ok(());
        wait_for(|| {
            last_result = self.check_consistency();
            last_result.is_ok().then_some(())
        });

        if let Err(problem) = last_result {
            panic!("{problem}");
        }
    }

    fn check_consistency(&mut self) -> Result<(), String> {
        self.check_children()?;

        let state = Process::of(self.supervisor()).status("State");
        if !state.starts_with('S') {
            return Err(format!("the supervisor is not sleeping, but {state:?}"));
        }

        self.check_for_leaks()
    }

    /// Checks that the supervisor's children are the instance, the log writer and possibly a spare.
    fn check_children(&self) -> Result<(), String> {
        let has_spare = self.will_restart && config::spares_are_enabled();
        let instance_and_log_writer = 2;
        let expected_count = instance_and_log_writer + usize::from(has_spare);
        let instance = self.instance.pid;

        let children = Process::of(self.supervisor()).children();
        let all_alive = children.iter().all(|child| Process::of(child).is_alive());
        if children.len() == expected_count && children.contains(&instance) && all_alive {
            return Ok(());
        }
        Err(format!(
            "children are {children:?}, expected {expected_count} live ones with {instance}"
        ))
    }

    fn check_for_leaks(&mut self) -> Result<(), String> {
        let snapshot = resources::descriptors(self.supervisor());
        self.supervisor_descriptors
            .compare("the supervisor's descriptors", snapshot)?;

        let snapshot = resources::descriptors(self.instance.pid);
        self.instance_descriptors
            .compare("the instance's descriptors", snapshot)?;

        // Compare the mappings only from instance 3 on. The first restarts may allocate memory,
        // which the supervisor keeps for later ones.
        if self.instance.id > 2 {
            let snapshot = resources::mappings(self.supervisor());
            self.supervisor_mappings
                .compare("the supervisor's mappings", snapshot)?;
        }
        Ok(())
    }
}
