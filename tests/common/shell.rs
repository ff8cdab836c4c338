//! Shorthands for running commands and reading files.

use std::{fs, path::Path, process::Command};

/// The exit code of make(1) when a recipe fails.
pub const MAKE_FAILED: i32 = 2;

/// Builds a [`command`](super::tools::command) from a program and its arguments. An iterable of
/// further arguments may follow a semicolon: `cmd!("cc", source, "-o", program; options)`.
macro_rules! cmd {
    ($program:expr $(, $argument:expr)* $(; $more:expr)?) => {{
        let mut command = $crate::common::tools::command(&$program);
        command$(.arg(&$argument))*$(.args($more))?;
        command
    }};
}
pub(crate) use cmd;

/// Runs a command, asserts that it succeeds, and returns its standard output and standard error.
pub fn output(command: Command) -> String {
    output_with_code(0, command)
}

/// Runs a command, asserts that it exits with `code`, and returns its standard output and standard
/// error.
pub fn output_with_code(code: i32, command: Command) -> String {
    let command_line = format!("{command:?}");
    let (status, text) = super::tools::run(command);

    assert_eq!(
        status.code(),
        Some(code),
        "{command_line}: {status}\n{text}"
    );
    text
}

/// Asserts that `text` contains each of `parts`.
#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    assert!(
        parts.iter().all(|part| text.contains(part)),
        "not all of {parts:?} in:\n{text}"
    );
}

/// Returns the root of the source tree.
pub fn source_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the contents of a file. A relative path starts at the root of the source tree.
pub fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(source_dir().join(path)).unwrap()
}

/// Returns the sorted relative paths of all files and links under `directory`.
pub fn files(directory: &Path) -> Vec<String> {
    let found = output(cmd!(
        "find", directory, "!", "-type", "d", "-printf", "%P\n"
    ));
    let mut files: Vec<String> = found.lines().map(str::to_owned).collect();
    files.sort();
    files
}
