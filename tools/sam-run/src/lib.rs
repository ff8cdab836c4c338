//! The decisions of sam-run: what the options and notifications mean, and what follows from each
//! event in the life of the program. Nothing here makes a system call.

#![forbid(unsafe_code)]

pub mod hang_evidence;
pub mod http;
pub mod message;
pub mod name;
pub mod options;
pub mod protocol;
pub mod state;
pub mod usage_hints;
pub mod values;
