//! Commands that use the library under test, and temporary directories for their files.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::{env, fs, os::unix::fs::PermissionsExt, time::Duration};

use super::compile::WARNINGS;
use super::host::require_programs;
use super::shell::source_dir;
use super::{Running, prefix, remove_sam_variables, unique_name};

/// The time limit for a command. No command takes nearly this long, even on a busy host.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns a command that uses the library under test, regardless of the user's environment.
/// Skips the test if the program is an optional one that is not installed.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    require_programs(&[&program.as_ref().to_string_lossy()]);

    let mut command = Command::new(program);
    remove_sam_variables(&mut command);
    command
        .env("LD_LIBRARY_PATH", prefix().join("lib"))
        .env("SAM_LOG", "off");
    command
}

/// Returns a [`command`] for a program and its arguments, with an empty standard input.
pub fn command_of(words: &[impl AsRef<OsStr>]) -> Command {
    let mut command = command(&words[0]);
    command.args(&words[1..]).stdin(Stdio::null());
    command
}

/// Runs a command, asserts that it succeeds, and returns its standard output.
///
/// Unlike [`run`], this does not clean up, so the command must not leave processes behind.
pub fn output_of(command: &mut Command) -> String {
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));

    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{command:?} failed with {}:\n{errors}",
        output.status
    );
    String::from_utf8(output.stdout).expect("output in UTF-8")
}

/// Runs a command, and returns its status and its combined standard output and standard error.
///
/// Kills any processes that the command leaves behind. Fails the test after [`COMMAND_TIMEOUT`].
pub fn run(mut command: Command) -> (ExitStatus, String) {
    command.stdin(Stdio::null());
    let outcome = Running::start_with_one_pipe(command).finish(COMMAND_TIMEOUT);

    let Some(status) = outcome.wait_status else {
        panic!("the command was still running after {COMMAND_TIMEOUT:?}: {outcome}");
    };
    (status, outcome.text())
}

/// Returns the compiler and linker options of the installed `libsam.pc`.
pub fn flags() -> Vec<OsString> {
    pkg_config(&[])
}

/// Like [`flags`], for a statically linked program.
pub fn static_flags() -> Vec<OsString> {
    pkg_config(&["--static"])
}

/// Runs pkg-config. Its output is split by a shell, as in a Makefile, because a path may contain an
/// escaped space.
fn pkg_config(options: &[&str]) -> Vec<OsString> {
    const PRINT_NUL_TERMINATED: &str = r#"
        flags=$(pkg-config --cflags --libs libsam "$@")
        eval "set -- $flags"
        printf '%s\0' "$@""#;
    require_programs(&["pkg-config"]);

    let mut shell = command("sh");
    shell
        .args(["-ec", PRINT_NUL_TERMINATED, "sh"])
        .args(options)
        .env("PKG_CONFIG_PATH", prefix().join("lib/pkgconfig"));

    output_of(&mut shell)
        .split_terminator('\0')
        .map(OsString::from)
        .collect()
}

/// Returns the path of a file in `examples/`.
pub fn example(file: &str) -> PathBuf {
    source_dir().join("examples").join(file)
}

/// Compiles an example against the installed library, with warnings as errors, and returns the path
/// of the program.
pub fn build_example(scratch: &Scratch, compiler: &[&str], file: &str) -> PathBuf {
    let program = scratch.path(file).with_extension("");

    let mut command = command_of(compiler);
    command.args(WARNINGS).arg(example(file)).args(flags());
    output_of(command.arg("-o").arg(&program));
    program
}

/// Like [`build_example`], for `code`, which is first written to `file` in the scratch directory.
pub fn build_code(scratch: &Scratch, compiler: &[&str], file: &str, code: &str) -> PathBuf {
    let source = scratch.path(file);
    fs::write(&source, code).expect("write a source file");

    build_example(scratch, compiler, source.to_str().unwrap())
}

/// Copies a program with cp(1).
///
/// If this process wrote the copy, a child that another test forks at that moment would inherit the
/// descriptor and hold it until its execve(2). Running the copy would then fail with ETXTBSY.
pub fn copy_program(from: &Path, to: &Path) {
    output_of(Command::new("cp").arg("-L").args([from, to]));
}

/// Writes an executable script. It goes through [`copy_program`] to avoid ETXTBSY.
pub fn write_script(path: &Path, text: &str) {
    let draft = path.with_extension("draft");
    fs::write(&draft, text).expect("write a script");
    fs::set_permissions(&draft, fs::Permissions::from_mode(0o755))
        .expect("make a script executable");

    copy_program(&draft, path);
}

/// A temporary directory that is removed when it is dropped.
pub struct Scratch(pub String);

impl Scratch {
    /// Creates a directory whose name contains `name`.
    pub fn new(name: &str) -> Scratch {
        // The commands in the documentation do not quote paths, so avoid spaces and anything else
        // that pkg-config would escape.
        let parent = match env::var("TMPDIR") {
            Ok(path) if path.is_ascii() && !path.contains(' ') => path,
            _ => "/tmp".to_owned(),
        };

        let path = Path::new(&parent).join(unique_name(&format!("sam-test-{name}")));
        fs::create_dir_all(&path).unwrap();
        Scratch(path.display().to_string())
    }

    /// Returns the path of a file in the directory.
    pub fn path(&self, name: &str) -> PathBuf {
        Path::new(&self.0).join(name)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
