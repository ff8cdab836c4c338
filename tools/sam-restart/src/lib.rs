//! The parts of sam-restart(8) that sam-stop(8) uses too. This is not a stable interface.

#![forbid(unsafe_code)]

pub mod cli;
pub mod common;
