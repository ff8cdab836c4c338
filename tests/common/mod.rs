//! Support code for the system tests.
//!
//! A typical test describes a C program of `c-tests/` with [`Program`], starts it to get a
//! [`Running`], and makes assertions about its [`Outcome`]. Every process that the program leaves
//! behind is killed when the test finishes.

pub mod canary;
pub mod chroot;
mod compile;
pub mod constants;
pub mod daemon;
pub mod host;
mod inherited_state;
mod library;
pub mod log;
mod outcome;
mod process;
mod process_tree;
mod program;
pub mod rows;
pub mod runner;
mod running;
pub mod shell;
pub mod supervised;
pub mod tools;
mod transcript;
mod util;
mod wait;

pub use compile::{Built, build};
pub use library::{
    Library, corosync_libsam_options, has_corosync_libsam, prefix, remove_sam_variables,
    unpacked_corosync_libsam,
};
pub use outcome::{Outcome, Status};
pub use process::{Process, signal};
pub use program::Program;
pub use running::Running;
pub use util::{lock, unique_name};
pub use wait::{TEST_TIMEOUT, eventually, lines_until, wait_for, wait_until};
