//! The command line: the options, their values, and the exit codes. Nothing here makes a system
//! call.

pub mod exit_code;
mod host;
pub mod options;
pub mod program_name;
pub mod shell_syntax;
pub mod url;
pub mod usage_hints;
pub mod values;
pub mod warnings;
