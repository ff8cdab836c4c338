//! Commands that use the library under test, and a temporary folder for their files.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::{env, fs, os::unix::fs::PermissionsExt, time::Duration};

use super::machine::require_programs;
use super::{Running, WARNINGS, prefix, remove_sam_variables, unique_name};

/// The time limit for a command, far longer than any takes on a busy machine.
const LIMIT: Duration = Duration::from_secs(600);

/// Returns a command that uses the library under test, whatever the caller's environment sets.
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

/// Returns a [`command`] with arguments, and with an empty standard input.
pub fn command_of(words: &[impl AsRef<OsStr>]) -> Command {
    let mut command = command(&words[0]);
    command.args(&words[1..]).stdin(Stdio::null());
    command
}

/// Runs a command that must succeed and leaves no process behind. Returns its standard output.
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

/// Runs a command to its end, and returns its status and its output. The test fails after `LIMIT`. Processes that the
/// command leaves behind are ended.
pub fn run(mut command: Command) -> (ExitStatus, String) {
    command.stdin(Stdio::null());
    let outcome = Running::start_with_one_pipe(command).finish(LIMIT);
    let status = outcome
        .status
        .unwrap_or_else(|| panic!("the command still ran after {LIMIT:?}: {outcome}"));
    (status, outcome.text())
}

/// Returns the compiler options of the installed `libsam.pc`. A shell splits them, as in a Makefile, because a path may
/// contain a space.
pub fn flags() -> Vec<OsString> {
    pkg_config(&[])
}

/// Returns the options for a static program.
pub fn static_flags() -> Vec<OsString> {
    pkg_config(&["--static"])
}

fn pkg_config(options: &[&str]) -> Vec<OsString> {
    const SPLIT: &str = r#"flags=$(pkg-config --cflags --libs libsam "$@"); eval "set -- $flags"; printf '%s\0' "$@""#;
    require_programs(&["pkg-config"]);

    let mut shell = command("sh");
    shell
        .args(["-ec", SPLIT, "sh"])
        .args(options)
        .env("PKG_CONFIG_PATH", prefix().join("lib/pkgconfig"));
    output_of(&mut shell)
        .split_terminator('\0')
        .map(OsString::from)
        .collect()
}

/// Returns the path of a file in `examples/`.
pub fn example(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("examples")
        .join(file)
}

/// Compiles an example against the installed library, every warning being an error. Returns the path of the program.
pub fn build_example(scratch: &Scratch, compiler: &[&str], file: &str) -> PathBuf {
    let binary = scratch.path(file.split('.').next().expect("a file name"));
    output_of(
        command_of(compiler)
            .args(WARNINGS)
            .arg(example(file))
            .args(flags())
            .arg("-o")
            .arg(&binary),
    );
    binary
}

/// Copies a program. A child process writes the copy. If this process wrote it, a child that another test forks at that
/// moment would hold the file open until its exec, and the kernel would refuse to execute the copy (ETXTBSY).
pub fn copy_program(from: &Path, to: &Path) {
    output_of(Command::new("cp").arg("-L").args([from, to]));
}

/// Writes a script that can be executed. Like [`copy_program`], it leaves the last step to a child process.
pub fn write_script(path: &Path, text: &str) {
    let draft = path.with_extension("draft");
    fs::write(&draft, text).expect("write a script");
    fs::set_permissions(&draft, fs::Permissions::from_mode(0o755))
        .expect("make a script executable");
    copy_program(&draft, path);
}

/// A temporary folder that is removed after the test.
pub struct Scratch(pub String);

impl Scratch {
    /// Makes a new folder with `name` in its path.
    pub fn new(name: &str) -> Scratch {
        // Commands in the documents do not quote paths, so the path has no space and nothing that pkg-config would
        // escape.
        let parent = env::var("TMPDIR")
            .ok()
            .filter(|path| path.is_ascii() && !path.contains(' '));
        let path = Path::new(parent.as_deref().unwrap_or("/tmp"))
            .join(unique_name(&format!("sam-test-{name}")));
        fs::create_dir_all(&path).unwrap();
        Scratch(path.display().to_string())
    }

    /// Returns the path of a file in the folder.
    pub fn path(&self, name: &str) -> PathBuf {
        Path::new(&self.0).join(name)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
