//! libsam, the Simple Availability Manager: supervises a program, and can restart it when it crashes or hangs.
//!
//! ARCHITECTURE.md says which process runs which module, and how they work together.

#![cfg_attr(loom, allow(dead_code, missing_docs, unused_imports))] // the models use a part of the crate
#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

#[cfg(not(loom))]
mod api;
#[cfg(not(loom))]
mod cluster;
mod error;
#[cfg(all(any(test, fuzzing), not(loom)))]
pub mod fuzz_targets;
#[cfg(not(loom))]
mod instance;
mod log;
mod policy;
mod settings;
mod shared;
mod signal;
#[cfg(not(loom))]
mod supervisor;
mod sys;
mod time;

#[cfg(not(loom))]
pub use api::*;

/// What the C library and the tools use of this one. It may change with every version.
#[cfg(not(loom))]
#[doc(hidden)]
pub mod engine {
    pub use crate::error::{Error, Result};
    pub use crate::instance::panics::log_panics;
    pub use crate::instance::session;
    pub use crate::log::{Log, LogId, Priority};
    pub use crate::policy::{Policy, Recovery};
    pub use crate::settings::{Settings, Wrapper, values, variables};
    pub use crate::shared::control_page::{Phase, View};
    pub use crate::shared::status_page;
    pub use crate::signal::{ExitStatus, Pid, Signal};
    pub use crate::sys::ffi_buf::{HealthCheck, InBuf, OutBuf};
    pub use crate::sys::heap::Heap;
    pub use crate::sys::proc::{children, field, inspect, parent_of, read, shows_our_pids, values};
    pub use crate::sys::process::{
        ChildChange, die_of, exit_now, has_children, is_alive, next_change, pidfd,
    };
    pub use crate::sys::program::{script, variable};
    pub use crate::sys::set_errno;
    pub use crate::sys::signals::{kill, kill_through};
    pub use crate::sys::thread::Uncancelled;
    pub use crate::time::MonotonicTime;
}
