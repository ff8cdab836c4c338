//! Command lines, and what they print.

use std::{fs, path::Path, process::Command};

/// Returns a [`command`](super::tools::command) with its arguments. A list of more arguments may follow a semicolon.
macro_rules! cmd {
    ($program:expr $(, $argument:expr)* $(; $more:expr)?) => {{
        let mut command = $crate::common::tools::command(&$program);
        command$(.arg(&$argument))*$(.args($more))?;
        command
    }};
}
pub(crate) use cmd;

/// Runs a command, which must succeed, and returns its output.
pub fn output(command: Command) -> String {
    exits(0, command)
}

/// Runs a command, which must exit with `code`, and returns its output.
pub fn exits(code: i32, command: Command) -> String {
    let name = format!("{command:?}");
    let (status, said) = super::tools::run(command);
    assert_eq!(status.code(), Some(code), "{name}: {status}\n{said}");
    said
}

#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    assert!(
        parts.iter().all(|part| text.contains(part)),
        "not all of {parts:?} in:\n{text}"
    );
}

/// Returns the folder of the sources.
pub fn source_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the text of a file. A relative path begins at the sources.
pub fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(source_dir().join(path)).unwrap()
}

/// Returns the files and links below a folder, sorted, and relative to it.
pub fn files(folder: &Path) -> Vec<String> {
    let found = output(cmd!("find", folder, "!", "-type", "d", "-printf", "%P\n"));
    let mut files: Vec<String> = found.lines().map(str::to_owned).collect();
    files.sort();
    files
}
