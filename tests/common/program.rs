//! A builder for the command line of a test program.

use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::library::{assert_loads, loaded_objects, use_library};
use super::tools::command_of;
use super::{Built, Library, Outcome, Running, TEST_TIMEOUT, build};

/// The time limit for a run under Valgrind, which needs seconds of CPU time for each process.
const VALGRIND_TIMEOUT: Duration = Duration::from_secs(300);

/// A program of `c-tests/`, with its arguments and environment.
#[derive(Clone, Debug)]
pub struct Program {
    name: String,
    built: Built,
    arguments: Vec<String>,
    variables: Vec<(String, String)>,
    /// The words that precede the program on the command line.
    wrapper: Vec<String>,
    /// The time limit of [`Program::run`].
    timeout: Duration,
}

impl Program {
    /// Creates a program from its name and arguments, separated by spaces.
    pub fn named(command: &str) -> Program {
        let mut words = command.split(' ').map(str::to_owned);
        Program {
            name: words.next().expect("the name of a program"),
            built: Built::WithLibsamRs,
            arguments: words.collect(),
            variables: Vec::new(),
            wrapper: Vec::new(),
            timeout: TEST_TIMEOUT,
        }
    }

    /// Creates `c-tests/steps` with these scripts. The first script is for the program, the second
    /// for instance 1, and so on.
    pub fn steps(scripts: &[&str]) -> Program {
        let mut program = Program::named("steps");
        program.arguments = scripts.iter().map(|&script| script.to_owned()).collect();
        program
    }

    /// Appends an argument.
    pub(super) fn arg(mut self, argument: String) -> Program {
        self.arguments.push(argument);
        self
    }

    /// Selects the headers and the library to build with. The default is libsam-rs.
    pub fn built(self, built: Built) -> Program {
        Program { built, ..self }
    }

    /// Sets environment variables.
    pub fn envs(mut self, variables: &[(&str, &str)]) -> Program {
        for &(name, value) in variables {
            self.variables.push((name.to_owned(), value.to_owned()));
        }
        self
    }

    /// Sets an environment variable, unless [`Program::envs`] sets it too.
    pub(super) fn default_env(mut self, name: &str, value: String) -> Program {
        // The last value of a variable wins, so put the default first.
        self.variables.insert(0, (name.to_owned(), value));
        self
    }

    /// Starts the program through a wrapper command such as unshare(1). A word of the form
    /// `c-tests/NAME` stands for that test program.
    pub fn wrapped_by(mut self, words: &[&str]) -> Program {
        self.wrapper = words.iter().map(|&word| word.to_owned()).collect();
        self
    }

    /// Starts the program through Valgrind with these options, and gives it longer to run.
    pub fn under_valgrind(mut self, options: &[&str]) -> Program {
        self.timeout = VALGRIND_TIMEOUT;
        self.wrapped_by(&[&["valgrind", "--quiet"], options].concat())
    }

    /// Returns the command that runs the program with `library`, for tests that need to adjust it.
    pub fn command(&self, library: Library) -> Command {
        assert_loads(&self.path(), library);

        let mut command = command_of(&self.command_line());
        use_library(&mut command, library);
        // Log to standard error, so that a failed test shows the log.
        command.env("SAM_LOG", "stderr");
        command
            .envs(self.variables.clone())
            .process_group(0)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Returns the files that the program needs: itself, the dynamic loader and its libraries.
    pub fn files(&self) -> Vec<PathBuf> {
        let mut files = vec![self.path()];
        files.extend(loaded_objects(&self.path(), Library::LibsamRs));
        files
    }

    /// Starts the program with libsam-rs.
    pub fn start(&self) -> Running {
        self.start_with(Library::LibsamRs)
    }

    /// Starts the program with `library`.
    pub fn start_with(&self, library: Library) -> Running {
        Running::start(self.command(library))
    }

    /// Starts the program with libsam-rs, and redirects its standard error to `stderr`.
    pub fn start_with_stderr(&self, stderr: &impl AsFd) -> Running {
        let duplicate = stderr.as_fd().try_clone_to_owned();

        let mut command = self.command(Library::LibsamRs);
        command.stderr(duplicate.expect("duplicate a descriptor"));
        Running::start(command)
    }

    /// Runs the program with libsam-rs, and checks it with [`Running::expect_instances`].
    pub fn expect_instances(&self, count: usize) -> Outcome {
        self.start().expect_instances(count)
    }

    /// Runs the program with libsam-rs until it exits.
    pub fn run(&self) -> Outcome {
        self.start().finish(self.timeout)
    }

    fn path(&self) -> PathBuf {
        build(self.built, &self.name)
    }

    /// Returns the wrapper, the path of the program and its arguments.
    fn command_line(&self) -> Vec<String> {
        let mut words = Vec::new();
        for word in &self.wrapper {
            match word.strip_prefix("c-tests/") {
                Some(name) => words.push(build(Built::WithLibsamRs, name).display().to_string()),
                None => words.push(word.clone()),
            }
        }

        words.push(self.path().display().to_string());
        words.extend_from_slice(&self.arguments);
        words
    }
}
