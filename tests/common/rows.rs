//! The rows of `tests/supervision`. A row is a program and what it must do with each library.
//!
//! ```text
//! row("a crash leads to a restart")
//!     .script("initialize 0; register")
//!     .instance(1, "start; raise SEGV")
//!     .instance(2, "exit 5")
//!     .both(Exit(5), "instance 1, instance 2")
//! ```
//!
//! `c-tests/steps/README.md` describes the scripts. An expectation consists of the status of the
//! supervisor and the lines on standard output, joined by `, `. No process may be left behind.
//!
//! Every row runs with libsam-rs. It also runs with corosync's libsam if it expects a difference,
//! or if `SAM_COMPARE=all` is set. A row expects nothing of corosync's libsam that depends on
//! uninitialised memory, on a race or on the speed of the host.

use std::time::Duration;
use std::{env, iter};

use super::host::{Ability, require};
use super::runner::allow_lateness;
use super::{Library, Outcome, Program, Status, TEST_TIMEOUT, has_corosync_libsam};

/// The time limit for corosync's libsam where it is expected to misbehave.
const EXPECTED_FAILURE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit for corosync's libsam in a row that asserts nothing about it.
const UNCHECKED_RUN_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a program may run with corosync's libsam if it times out although it should finish.
const REFERENCE_ATTEMPTS: u32 = 3;

/// How a program must terminate, and what it must print.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Expected {
    status: Status,
    /// The lines on standard output, joined by `, `.
    output: String,
}

impl Expected {
    fn matches(&self, outcome: &Outcome) -> bool {
        outcome.status == self.status
            && outcome.stdout_lines().join(", ") == self.output
            && outcome.left_behind.is_empty()
    }
}

/// What a row expects of corosync's libsam.
#[derive(Clone)]
enum Corosync {
    /// The program terminates with this status and output.
    Finishes(Expected),
    /// The program hangs after printing this output, or only the beginning of it.
    Hangs(String),
    /// The result varies from run to run, but is never the one that libsam-rs must produce.
    Misbehaves,
    /// The result varies from run to run, so the row asserts nothing.
    Unchecked,
}

/// A test case of `tests/supervision`.
#[derive(Clone)]
pub struct Row {
    pub name: String,
    program: Program,
    /// The number of instances that have been given a script.
    instance_scripts: usize,
    needs: Option<Ability>,
    allowed_lateness: Option<Duration>,
    corosync: Corosync,
    libsam_rs: Option<Expected>,
}

/// The results of running a row.
pub struct Outcomes {
    /// `None` if the row was not run with corosync's libsam.
    pub corosync: Option<Outcome>,
    pub libsam_rs: Outcome,
}

/// Creates a row for `c-tests/steps`. By default, it asserts nothing about corosync's libsam.
pub fn row(name: impl Into<String>) -> Row {
    Row {
        name: name.into(),
        program: Program::steps(&[]),
        instance_scripts: 0,
        needs: None,
        allowed_lateness: None,
        corosync: Corosync::Unchecked,
        libsam_rs: None,
    }
}

/// Returns `true` if every row is to run with corosync's libsam as well.
pub fn compares_all() -> bool {
    env::var_os("SAM_COMPARE").is_some_and(|rows| rows == "all")
}

/// Runs a program that should finish with corosync's libsam, for the test `name`.
///
/// A timeout says nothing about libsam-rs, so the run is repeated, with a line for
/// scripts/ci/run-tests.
pub fn finish_with_corosync(name: &str, program: &Program) -> Outcome {
    let run = || program.start_with(Library::Corosync).finish(TEST_TIMEOUT);

    for attempt in 1..REFERENCE_ATTEMPTS {
        let outcome = run();
        if outcome.status != Status::TimedOut {
            return outcome;
        }
        println!(
            "repeated {name}: the run with corosync's libsam timed out \
             (attempt {attempt} of {REFERENCE_ATTEMPTS})"
        );
    }
    run()
}

/// Methods that build a row.
impl Row {
    /// Sets the main script. Every instance executes the part after `register`.
    pub fn script(mut self, script: impl Into<String>) -> Row {
        assert_eq!(self.instance_scripts, 0, "the main script comes first");

        self.program = self.program.arg(script.into());
        self
    }

    /// Adds the script that instance `id` executes after the main script. The last such script
    /// also applies to all later instances.
    pub fn instance(mut self, id: usize, script: impl Into<String>) -> Row {
        self.instance_scripts += 1;
        assert_eq!(id, self.instance_scripts, "instances are listed in order");

        self.program = self.program.arg(script.into());
        self
    }

    /// Runs another program of `c-tests/`, given with its arguments, instead of `steps`. Call this
    /// before `env` and `wrapped_by`.
    pub fn c_program(mut self, command: &str) -> Row {
        self.program = Program::named(command);
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: &str, value: &str) -> Row {
        self.program = self.program.envs(&[(name, value)]);
        self
    }

    /// Starts the program through a wrapper command.
    pub fn wrapped_by(mut self, words: &[&str]) -> Row {
        self.program = self.program.wrapped_by(words);
        self
    }

    /// Skips the row on a host that lacks `ability`.
    pub fn needs(mut self, ability: Ability) -> Row {
        self.needs = Some(ability);
        self
    }

    /// Marks the row as sensitive to timing. See [`allow_lateness`].
    pub fn allow_lateness(mut self, lateness: Duration) -> Row {
        self.allowed_lateness = Some(lateness);
        self
    }

    /// Sets the result with libsam-rs.
    pub fn libsam_rs(mut self, status: Status, output: impl Into<String>) -> Row {
        let output = output.into();
        self.libsam_rs = Some(Expected { status, output });
        self
    }

    /// Sets the result with corosync's libsam.
    pub fn corosync(mut self, status: Status, output: impl Into<String>) -> Row {
        let output = output.into();
        self.corosync = Corosync::Finishes(Expected { status, output });
        self
    }

    /// Sets the same result for both libraries.
    pub fn both(self, status: Status, output: impl Into<String>) -> Row {
        let output = output.into();
        self.corosync(status, &output).libsam_rs(status, output)
    }

    /// Expects the program to hang with corosync's libsam, after printing at most `output`.
    pub fn corosync_hangs(mut self, output: impl Into<String>) -> Row {
        self.corosync = Corosync::Hangs(output.into());
        self
    }

    /// Expects corosync's libsam to produce any result other than that of libsam-rs.
    pub fn corosync_misbehaves(mut self) -> Row {
        self.corosync = Corosync::Misbehaves;
        self
    }
}

/// Methods that run and check a row.
impl Row {
    /// Returns `true` if the row expects the same result from both libraries.
    pub fn is_shared(&self) -> bool {
        matches!(&self.corosync, Corosync::Finishes(expected) if expected == self.expected())
    }

    /// Runs the program with libsam-rs and, where that is wanted, with corosync's libsam.
    pub fn run(&self) -> Outcomes {
        require(self.needs.as_slice());
        if let Some(lateness) = self.allowed_lateness {
            allow_lateness(lateness);
        }

        // Pass SAM_STANDBY on, so that the user can run all rows with spares.
        let mut program = self.program.clone();
        if let Ok(value) = env::var("SAM_STANDBY") {
            program = program.default_env("SAM_STANDBY", value);
        }

        let corosync = self.run_with_corosync(&program);
        let libsam_rs = program.run();
        libsam_rs.skip_if_unsupported();

        Outcomes {
            corosync,
            libsam_rs,
        }
    }

    /// Runs the program with corosync's libsam, unless that is not possible or not wanted.
    fn run_with_corosync(&self, program: &Program) -> Option<Outcome> {
        let expects_difference = match self.corosync {
            Corosync::Finishes(_) => !self.is_shared(),
            Corosync::Hangs(_) | Corosync::Misbehaves => true,
            Corosync::Unchecked => false,
        };
        let is_wanted = expects_difference || compares_all();
        let should_run = has_corosync_libsam() && is_wanted;
        if !should_run {
            return None;
        }

        let start = || program.start_with(Library::Corosync);
        let outcome = match self.corosync {
            Corosync::Finishes(_) => finish_with_corosync(&self.name, program),
            Corosync::Hangs(_) => start().finish_when_stuck(),
            Corosync::Misbehaves => start().finish(EXPECTED_FAILURE_TIMEOUT),
            Corosync::Unchecked => start().finish(UNCHECKED_RUN_TIMEOUT),
        };
        Some(outcome)
    }

    /// Returns `true` if `outcome` is the result that libsam-rs must produce.
    pub fn is_correct(&self, outcome: &Outcome) -> bool {
        self.expected().matches(outcome)
    }

    /// Asserts that both libraries behaved as the row expects.
    pub fn assert_outcomes(&self, outcomes: &Outcomes) {
        assert!(
            self.is_correct(&outcomes.libsam_rs),
            "{:?}, but {}",
            self.expected(),
            outcomes.libsam_rs
        );

        if let Some(outcome) = &outcomes.corosync {
            assert!(
                self.corosync_is_as_expected(outcome),
                "corosync's libsam does not do what this row says: {outcome}"
            );
        }
    }

    fn corosync_is_as_expected(&self, outcome: &Outcome) -> bool {
        match &self.corosync {
            Corosync::Finishes(expected) => expected.matches(outcome),
            Corosync::Hangs(output) => {
                let printed = outcome.stdout_lines().join(", ");
                outcome.status == Status::TimedOut && output.starts_with(&printed)
            }
            Corosync::Misbehaves => !self.is_correct(outcome),
            Corosync::Unchecked => true,
        }
    }

    /// Returns the first line of `outcome` that is not what libsam-rs must print. If there is no
    /// such line, returns the last line and the status.
    pub fn summarize(&self, outcome: &Outcome) -> String {
        let lines = outcome.stdout_lines();
        let expected_lines = self.expected().output.split(", ").chain(iter::repeat(""));
        for (&line, expected_line) in lines.iter().zip(expected_lines) {
            if line != expected_line {
                return line.to_owned();
            }
        }

        let last_line = lines.last().unwrap_or(&"no line");
        format!("{last_line}, {:?}", outcome.status)
    }

    /// Returns the result that libsam-rs must produce.
    fn expected(&self) -> &Expected {
        let expected = self.libsam_rs.as_ref();
        expected.unwrap_or_else(|| panic!("the row {:?} has no result for libsam-rs", self.name))
    }
}
