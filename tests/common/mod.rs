//! Runs the programs of `c-tests/` as a user would, with corosync's libsam or with this library, and ends every process
//! that they leave behind.

pub mod canary;
pub mod daemon;
pub mod log;
pub mod machine;
mod process;
pub mod rows;
pub mod runner;
mod running;
pub mod shell;
pub mod tools;

use std::collections::{BTreeMap, BTreeSet};
use std::os::{fd::AsFd, unix::process::CommandExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use machine::{Ability, require};
pub use process::Process;
pub use running::{Outcome, Running, Status, TEST_TIMEOUT, reset_process_state};

/// The library that a program runs with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Library {
    /// Corosync's libsam (Debian's libsam4), as the loader finds it.
    Corosync,
    /// This library, found by `LD_LIBRARY_PATH`.
    LibsamRs,
    /// This library, forced in by `LD_PRELOAD`.
    LibsamRsPreloaded,
}

/// Returns `true` if programs can be built and run with corosync's libsam. The prebuilt programs of
/// SAM_PROGRAMS run only with this library.
pub fn has_corosync_libsam() -> bool {
    env::var_os("SAM_PROGRAMS").is_none() && machine::probe(Ability::CorosyncLibsam).is_ok()
}

/// The headers and the library that a program was built with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Built {
    /// Corosync's headers and libsam, with which distributions have built their programs so far.
    WithCorosync,
    /// The installed headers and library of libsam-rs.
    WithLibsamRs,
    /// As `WithLibsamRs`, with gcc's or clang's address and undefined-behaviour sanitizers.
    Sanitized,
}

/// Returns the folder that `make install prefix=..` filled.
pub fn prefix() -> PathBuf {
    let prefix = env::var_os("SAM_PREFIX").map_or_else(
        || Path::new(env!("CARGO_MANIFEST_DIR")).join("target/prefix"),
        PathBuf::from,
    );
    prefix.canonicalize().unwrap_or(prefix)
}

/// A program of `c-tests/` with its arguments, and how it is started.
#[derive(Clone, Debug)]
pub struct Program {
    built: Built,
    words: Vec<String>,
    variables: Vec<(String, String)>,
    through: Vec<String>,
}

/// Removes this library's settings (`SAM_*`) from the environment of `command`, so that those of the caller do not
/// change the tests.
pub fn remove_sam_variables(command: &mut Command) {
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("SAM_")) {
        command.env_remove(name);
    }
}

impl Program {
    /// The program named by the first word of a command. The other words are its arguments.
    pub fn named(command: &str) -> Program {
        let words = command.split(' ').map(str::to_owned).collect();
        Program {
            built: Built::WithLibsamRs,
            words,
            variables: vec![],
            through: vec![],
        }
    }

    /// `c-tests/steps` with these scripts: for the program, for its first instance, and so on.
    pub fn steps(scripts: &[&str]) -> Program {
        let mut program = Program::named("steps");
        program
            .words
            .extend(scripts.iter().map(|script| (*script).to_owned()));
        program
    }

    pub fn built(self, built: Built) -> Program {
        Program { built, ..self }
    }

    /// Sets these variables in the environment of the program.
    pub fn envs(mut self, variables: &[(&str, &str)]) -> Program {
        self.variables.extend(
            variables
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned())),
        );
        self
    }

    /// Starts the program through other commands, which become the program by exec.
    pub fn wrapped_by(self, words: &[&str]) -> Program {
        Program {
            through: words.iter().map(|word| (*word).to_owned()).collect(),
            ..self
        }
    }

    fn path(&self) -> PathBuf {
        build(self.built, &self.words[0])
    }

    /// Returns the command that starts the program with `library`. For tests that start it in a special way.
    pub fn command(&self, library: Library) -> Command {
        let path = self.path();
        check_library(&path, library);
        let path = path.display().to_string();
        // A word such as c-tests/terminal is another of these programs.
        let through = self
            .through
            .iter()
            .map(|word| match word.strip_prefix("c-tests/") {
                Some(name) => build(Built::WithLibsamRs, name).display().to_string(),
                None => word.clone(),
            });
        let words: Vec<String> = through
            .chain([path])
            .chain(self.words[1..].iter().cloned())
            .collect();
        let mut command = with_library(tools::command_of(&words), library);
        // This library's log belongs to what a failed test shows.
        command
            .env("SAM_LOG", "stderr")
            .envs(self.variables.iter().map(|(name, value)| (name, value)));
        command
            .process_group(0)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Returns the files that the program needs: itself, the loader, and each shared library.
    pub fn files(&self) -> Vec<PathBuf> {
        [vec![self.path()], loaded(&self.path(), Library::LibsamRs)].concat()
    }

    /// Starts the program with this library.
    pub fn start(&self) -> Running {
        self.start_with(Library::LibsamRs)
    }

    pub fn start_with(&self, library: Library) -> Running {
        Running::start(self.command(library))
    }

    /// Starts the program with another standard error than a pipe to the test.
    pub fn start_with_stderr(&self, stderr: &impl AsFd) -> Running {
        let mut command = self.command(Library::LibsamRs);
        command.stderr(
            stderr
                .as_fd()
                .try_clone_to_owned()
                .expect("a copy of a descriptor"),
        );
        Running::start(command)
    }

    /// Runs the program with this library: see [`Running::expect_instances`].
    pub fn expect_instances(&self, count: usize) -> Outcome {
        self.start().expect_instances(count)
    }

    /// Runs the program with this library to its end.
    pub fn run(&self) -> Outcome {
        self.start().finish(TEST_TIMEOUT)
    }
}

/// Locks a mutex, also after a test has failed with it.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a name that no other call returns, in this test program or in one beside it.
pub fn unique_name(start: &str) -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!(
        "{start}-{}-{}",
        std::process::id(),
        COUNT.fetch_add(1, Ordering::Relaxed)
    )
}

/// Returns the lines up to one that contains `text`, which must come.
pub fn lines_until(mut lines: impl Iterator<Item = String>, text: &str) -> Vec<String> {
    let mut taken: Vec<String> = vec![];
    while !taken.last().is_some_and(|line| line.contains(text)) {
        taken.push(
            lines
                .next()
                .unwrap_or_else(|| panic!("no line contains {text:?}: {taken:#?}")),
        );
    }
    taken
}

/// Waits until `answer` returns a value. Returns `None` if it has not after `TEST_TIMEOUT`.
pub fn wait_for<T>(mut answer: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let answer = answer();
        if answer.is_some() || Instant::now() > deadline {
            return answer;
        }
        thread::sleep(Duration::from_millis(5));
    }
}

/// Waits until `answer` returns a value. Fails if it has not after `TEST_TIMEOUT`.
pub fn eventually<T>(what: &str, answer: impl FnMut() -> Option<T>) -> T {
    wait_for(answer).unwrap_or_else(|| panic!("waited {TEST_TIMEOUT:?} for {what}"))
}

/// Waits until a condition is true. Fails if it is not after `TEST_TIMEOUT`.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(()));
}

/// Sends a signal to a process.
pub fn signal(pid: impl ToString, signal: Signal) {
    let pid = pid.to_string().parse().expect("a pid");
    kill(Pid::from_raw(pid), signal).expect("send a signal");
}

const WARNINGS: [&str; 4] = ["-Wall", "-Wextra", "-Wpedantic", "-Werror"];
/// The compiler options that build a program with sanitizers.
pub const SANITIZERS: [&str; 3] = [
    "-g",
    "-fsanitize=address,undefined",
    "-fno-sanitize-recover=all",
];

/// Builds a program of `c-tests/` once, and returns its path.
pub fn build(built: Built, name: &str) -> PathBuf {
    static PROGRAMS: Mutex<BTreeMap<(Built, String), PathBuf>> = Mutex::new(BTreeMap::new());
    lock(&PROGRAMS)
        .entry((built, name.to_owned()))
        .or_insert_with(|| compile(built, name))
        .clone()
}

/// Compiles a program of `c-tests/`. Every warning is an error. With SAM_PROGRAMS in the environment, as on a machine
/// without a compiler, the programs are in that folder.
fn compile(built: Built, name: &str) -> PathBuf {
    if let Some(folder) = env::var_os("SAM_PROGRAMS") {
        assert_eq!(built, Built::WithLibsamRs, "a program of SAM_PROGRAMS");
        return Path::new(&folder).join(name);
    }
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("c-tests/{built:?}"));
    // Another test program may build the same program at this moment, so build under a name of our own and rename.
    let unfinished = folder.join(unique_name(name));
    let program = folder.join(name);
    fs::create_dir_all(&folder).expect("a folder for test programs");
    let mut compiler = Command::new(env::var_os("CC").unwrap_or_else(|| "cc".into()));
    compiler
        .args(["-std=c99", "-D_GNU_SOURCE", "-O1", "-pthread"])
        .args(WARNINGS)
        .args(sources_of(name));
    match built {
        Built::WithLibsamRs => use_our_library(&mut compiler),
        Built::Sanitized => use_our_library(compiler.args(SANITIZERS)),
        Built::WithCorosync => require(&[Ability::CorosyncLibsam]),
    }
    if name == "group_member" {
        require(&[Ability::CorosyncClients]);
        compiler.arg("-lcpg");
    }
    // glibc has had these two libraries built in since 2.34.
    compiler.args(["-lsam", "-Wl,--as-needed", "-ldl", "-lrt"]);
    tools::output_of(compiler.arg("-o").arg(&unfinished));
    fs::rename(&unfinished, &program).expect("put the test program in its place");
    program
}

fn use_our_library(compiler: &mut Command) {
    compiler.arg("-I").arg(prefix().join("include"));
    compiler.arg("-L").arg(prefix().join("lib"));
}

/// Returns the source of a program: `c-tests/NAME.c`, or all C files in `c-tests/NAME/`.
fn sources_of(name: &str) -> Vec<PathBuf> {
    let directory = shell::source_dir().join("c-tests").join(name);
    let Ok(entries) = fs::read_dir(&directory) else {
        return vec![directory.with_extension("c")];
    };

    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "c"));
    files.sort();
    files
}

/// Makes `command` run with `library`.
fn with_library(mut command: Command, library: Library) -> Command {
    command
        .env_remove("LD_LIBRARY_PATH")
        .env_remove("LD_PRELOAD");
    match library {
        Library::Corosync => &mut command,
        Library::LibsamRs => command.env("LD_LIBRARY_PATH", prefix().join("lib")),
        // LD_PRELOAD separates its entries by spaces, so it cannot name a path that contains one.
        Library::LibsamRsPreloaded => command
            .env("LD_PRELOAD", "./libsam.so.4")
            .current_dir(prefix().join("lib")),
    };
    command
}

/// Returns the shared libraries that the loader finds for a program, and the loader itself.
fn loaded(program: &Path, library: Library) -> Vec<PathBuf> {
    let mut loader = with_library(Command::new(program), library);
    let answer = tools::output_of(loader.env("LD_TRACE_LOADED_OBJECTS", "1"));
    // A line is NAME => PATH (ADDRESS), or PATH (ADDRESS) for the loader and preloaded libraries. The vDSO has no path.
    let paths = answer
        .lines()
        .filter_map(|line| line.trim().rsplit_once(" (0x"));
    let paths = paths.map(|(line, _)| line.split_once(" => ").map_or(line, |(_, path)| path));
    paths
        .filter(|path| path.contains('/'))
        .map(|path| prefix().join("lib").join(path))
        .collect()
}

/// Checks once that the loader gives the program exactly one libsam, and the requested one.
fn check_library(program: &Path, library: Library) {
    static CHECKED: Mutex<BTreeSet<(PathBuf, Library)>> = Mutex::new(BTreeSet::new());
    if lock(&CHECKED).insert((program.to_owned(), library)) {
        let mut found = loaded(program, library);
        found.retain(|path| {
            path.file_name()
                .unwrap()
                .to_string_lossy()
                .starts_with("libsam.")
        });
        assert_eq!(
            found.len(),
            1,
            "{program:?} finds {found:?} for {library:?} (is libsam4 installed?)"
        );
        let ours = prefix()
            .join("lib/libsam.so.4")
            .canonicalize()
            .expect("our library");
        let is_ours = found[0].canonicalize().unwrap() == ours;
        assert_eq!(
            is_ours,
            library != Library::Corosync,
            "{program:?} finds {found:?} for {library:?}"
        );
    }
}
