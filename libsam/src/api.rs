//! The safe interface for Rust programs. Like the C functions, it is a thin layer above [`crate::instance::session`].

#![warn(
    missing_docs,
    missing_debug_implementations,
    clippy::missing_errors_doc
)]

mod error;
mod instance;
mod supervisor;
mod wait;
mod worker;

pub use self::error::{Error, Result};
pub use self::instance::{Instance, Started, Stopped};
pub use self::supervisor::Supervisor;
pub use self::wait::{Incoming, Listener};
pub use self::worker::Worker;
pub use crate::policy::Recovery;
pub use crate::settings::{LogTarget, Notify};
pub use crate::signal::Signal;
