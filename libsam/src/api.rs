//! The safe interface for Rust programs. Like the C functions, it is a thin layer over
//! [`crate::instance::session`].

#![warn(
    missing_docs,
    missing_debug_implementations,
    clippy::missing_errors_doc
)]

mod error;
mod health_check;
mod instance;
mod listener;
mod store;
mod supervisor;
mod threads;
mod wait;
mod worker;

pub use self::error::{Error, Result};
pub use self::instance::{Instance, Started, Stopped};
pub use self::listener::{Incoming, Listener, bind};
pub use self::store::StoreHandle;
pub use self::supervisor::Supervisor;
pub use self::worker::Worker;
pub use crate::policy::Recovery;
pub use crate::settings::{LogTarget, Notify};
pub use crate::signal::Signal;

/// Compiles the example in the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
