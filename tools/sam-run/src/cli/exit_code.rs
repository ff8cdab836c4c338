//! The exit codes that do not come from the program.

use std::io;

/// The exit code if sam-run itself fails.
pub const FAILED: i32 = 125;

/// The exit code if a command cannot be executed, as in a shell.
pub const NOT_EXECUTABLE: i32 = 126;

/// The exit code if a command is not found, as in a shell.
pub const NOT_FOUND: i32 = 127;

/// Returns the exit code that a shell uses for this error of execve(2).
pub fn exec_failure_code(error: &io::Error) -> i32 {
    if error.kind() == io::ErrorKind::NotFound {
        NOT_FOUND
    } else {
        NOT_EXECUTABLE
    }
}
