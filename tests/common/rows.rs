//! Rows of a table of behaviour. Each runs a program with this library, and with corosync's libsam where that differs.
//! With SAM_COMPARE=all, corosync's libsam runs in every row.

use std::{env, time::Duration};

use super::{
    Library, Outcome, Program, Status, TEST_TIMEOUT, has_corosync_libsam,
    machine::{Ability, require},
    runner::{allow_lateness, skip},
};

/// The time limit for corosync's libsam where it is expected to go wrong.
const EXPECTED_FAILURE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit for corosync's libsam in a row that asserts nothing about it.
const UNCHECKED_RUN_TIMEOUT: Duration = Duration::from_secs(20);

/// The end of a program, and the lines that it prints until then, joined by `, `.
type Shown = (Status, String);

/// The behaviour of corosync's libsam in a row. A row asserts only behaviour that does not depend on uninitialised
/// memory, on a race or on the speed of the machine.
enum Theirs {
    /// The program ends in this way, and prints these lines. A program that hangs (`TimedOut`) may print only the first ones.
    Shows(Shown),
    /// The program ends or prints otherwise than with this library, and not in the same way in each run.
    GoesWrong,
    /// Its behaviour varies, so the row asserts nothing about it.
    Varies,
}

/// A row: a program, and what becomes of it.
pub struct Row {
    pub name: String,
    program: Program,
    needs: Option<Ability>,
    lateness: Option<Duration>,
    theirs: Theirs,
    ours: Shown,
}

/// Begins a row. Until told otherwise, the behaviour of corosync's libsam varies.
pub fn row(name: impl Into<String>) -> Row {
    Row {
        name: name.into(),
        program: Program::steps(&[]),
        needs: None,
        lateness: None,
        theirs: Theirs::Varies,
        ours: (Status::TimedOut, String::new()),
    }
}

/// Returns `true` if corosync's libsam runs in every row.
pub fn compares_all() -> bool {
    env::var_os("SAM_COMPARE").is_some_and(|rows| rows == "all")
}

impl Row {
    /// The program is `c-tests/steps` with these scripts. Call this or `program` first.
    pub fn steps(self, scripts: &[&str]) -> Row {
        Row {
            program: Program::steps(scripts),
            ..self
        }
    }

    /// The program is another one of `c-tests/`, given with its arguments.
    pub fn program(self, command: &str) -> Row {
        Row {
            program: Program::named(command),
            ..self
        }
    }

    /// Sets these variables in the environment of the program.
    pub fn envs(self, variables: &[(&str, &str)]) -> Row {
        Row {
            program: self.program.envs(variables),
            ..self
        }
    }

    /// Starts the program through another command.
    pub fn wrapped_by(self, words: &[&str]) -> Row {
        Row {
            program: self.program.wrapped_by(words),
            ..self
        }
    }

    /// Skips the row on a machine that lacks this ability.
    pub fn needs(self, ability: Ability) -> Row {
        Row {
            needs: Some(ability),
            ..self
        }
    }

    /// The row is about a time: see [`allow_lateness`].
    pub fn allow_lateness(self, most: Duration) -> Row {
        Row {
            lateness: Some(most),
            ..self
        }
    }

    pub fn corosync(self, ended: Status, says: &str) -> Row {
        Row {
            theirs: Theirs::Shows((ended, says.to_owned())),
            ..self
        }
    }

    pub fn corosync_misbehaves(self) -> Row {
        Row {
            theirs: Theirs::GoesWrong,
            ..self
        }
    }

    pub fn libsam_rs(self, ended: Status, says: &str) -> Row {
        Row {
            ours: (ended, says.to_owned()),
            ..self
        }
    }

    pub fn both(self, ended: Status, says: &str) -> Row {
        self.corosync(ended, says).libsam_rs(ended, says)
    }

    /// Returns `true` if the row expects the same of both libraries.
    pub fn is_shared(&self) -> bool {
        matches!(&self.theirs, Theirs::Shows(theirs) if *theirs == self.ours)
    }

    /// Returns `true` if the row runs with corosync's libsam, too.
    fn compares(&self) -> bool {
        let differs = !self.is_shared() && !matches!(self.theirs, Theirs::Varies);
        has_corosync_libsam() && (differs || compares_all())
    }

    /// Runs the program. Returns the outcomes with corosync's libsam, if the row runs with it, and with this library.
    /// SAM_STANDBY is taken over from the caller of the tests.
    pub fn run(&self) -> (Option<Outcome>, Outcome) {
        require(self.needs.as_slice());
        if let Some(most) = self.lateness {
            allow_lateness(most);
        }
        let mut program = self.program.clone();
        program.variables.splice(
            ..0,
            env::var("SAM_STANDBY").map(|value| ("SAM_STANDBY".to_owned(), value)),
        );
        let theirs = self.compares().then(|| {
            let theirs = program.start_with(Library::Corosync);
            match self.theirs {
                Theirs::Shows((Status::TimedOut, _)) => theirs.finish_when_stuck(),
                Theirs::Shows(_) => theirs.finish(TEST_TIMEOUT),
                Theirs::GoesWrong => theirs.finish(EXPECTED_FAILURE_TIMEOUT),
                Theirs::Varies => theirs.finish(UNCHECKED_RUN_TIMEOUT),
            }
        });
        let ours = program.run();
        if let Some(reason) = ours.skip_reason() {
            skip(reason);
        }
        (theirs, ours)
    }

    /// Returns `true` if a program did what this library promises.
    pub fn holds(&self, outcome: &Outcome) -> bool {
        is(outcome, &self.ours)
    }

    /// Fails unless both libraries did what the row says.
    pub fn judge(&self, (theirs, ours): &(Option<Outcome>, Outcome)) {
        assert!(self.holds(ours), "expected {:?}, but {ours}", self.ours);
        let Some(theirs) = theirs else { return };
        let is_as_written = match &self.theirs {
            Theirs::Varies => true,
            Theirs::GoesWrong => !self.holds(theirs),
            Theirs::Shows((Status::TimedOut, says)) => {
                theirs.ended == Status::TimedOut
                    && says.starts_with(&theirs.stdout_lines().join(", "))
            }
            Theirs::Shows(shown) => is(theirs, shown),
        };
        assert!(
            is_as_written,
            "corosync's libsam does not do what this row says: {theirs}"
        );
    }

    /// Returns a short description of an outcome: the first line that is not as promised, otherwise the last line and the
    /// end.
    pub fn describe(&self, outcome: &Outcome) -> String {
        let says = outcome.stdout_lines();
        let expected = self.ours.1.split(", ");
        let wrong = says
            .iter()
            .zip(expected.chain([""; 99]))
            .find(|(said, expected)| *said != expected);
        let end = format!("{}, {:?}", says.last().unwrap_or(&"no line"), outcome.ended);
        wrong.map_or(end, |(line, _)| (*line).to_owned())
    }
}

fn is(outcome: &Outcome, (ended, says): &Shown) -> bool {
    outcome.ended == *ended
        && outcome.stdout_lines().join(", ") == *says
        && outcome.left_behind.is_empty()
}
