//! Restarts a program that crashes or hangs, with its data and its listening sockets. For Linux with glibc.
//!
//! The program supervises itself, and needs no daemon and no shared library. [`Supervisor::register`] turns the process
//! into a *supervisor*, which forks an [`Instance`] to do the work. When the instance dies, or its heartbeats stop, the
//! supervisor forks the next one, which returns from the same call.
//!
//! # A server that survives
//! ```no_run
#![doc = include_str!("../examples/server.rs")]
//! ```
//!
//! Its clients are never refused, and the count goes on:
//! ```text
//! $ for line in hello crash hello hang hello quit; do echo $line | nc 127.0.0.1 7000; done
//! visitor 1
//! visitor 2
//! visitor 3
//! ```
//!
//! The server prints this. With `SAM_LOG=stderr`, the supervisor adds the reason for each restart.
//! ```text
//! listening on 127.0.0.1:7000
//! instance 1 begins at 0
//! instance 2 begins at 1
//! instance 3 begins at 2
//! ```
//!
//! # Where to go on
//! | to | use |
//! |---|---|
//! | limit or delay restarts, or follow the quorum of a corosync cluster | [`Supervisor`] |
//! | send heartbeats from a loop of your own | [`Instance::heartbeat`], [`Instance::sleep`], [`Instance::wait_readable`] |
//! | have a function check the program's health | [`Instance::start_with`] |
//! | watch several threads | [`Worker`] |
//! | keep data over a restart | [`Instance::store`], [`Instance::restore`] |
//!
//! # Async programs
//! A fork copies neither threads nor the state of epoll. So register first, and build the runtime in the instance, without
//! `#[tokio::main]`. A task that sends the heartbeats proves that the runtime turns. `examples/tokio.rs` is a whole server.
//! ```no_run
//! # use std::time::Duration;
//! # async fn serve() {}
//! fn main() -> libsam::Result<()> {
//!     let alive = libsam::Supervisor::new(Duration::from_secs(2)).register()?.start()?;
//!     let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
//!     runtime.block_on(async {
//!         let server = tokio::spawn(serve());
//!         while !server.is_finished() {
//!             alive.heartbeat()?;
//!             tokio::time::sleep(Duration::from_millis(500)).await;
//!         }
//!         server.await.expect("the server has panicked");
//!         alive.end()
//!     })
//! }
//! ```
//!
//! # What may surprise you
//! - **A `main` that returns is restarted**, even with `Ok`, unless it has called [`Instance::end`]. From outside, end the
//!   program with Ctrl-C, or with SIGTERM to the process that you started.
//! - **Values made before `register` are dropped in every instance** that panics or returns, and never in the supervisor.
//!   A temporary folder is gone in the second instance. Keep such a value in [`ManuallyDrop`](std::mem::ManuallyDrop).
//! - **Each instance begins with the same memory.** Seed random number generators after `register`.
//! - **The first `kill -SEGV` does not end a Rust program**, because Rust's own handler takes it. A real fault does, and a
//!   restart follows. To try a crash, use `kill -ABRT`.
//! - **A panic in another thread or task ends only that one.** Give it a [`Worker`], or build with `panic = "abort"`. This
//!   crate installs no panic hook and no allocator.
//! - **`#[test]` functions run in threads**, where `register` refuses. Test a supervised program as a child process.

#![deny(unsafe_code)]
// Parts of the engine serve only the C library and the tools.
#![cfg_attr(not(feature = "internal"), allow(dead_code, unused_imports))]
#![cfg_attr(loom, allow(dead_code, missing_docs, unused_imports))] // the models use a part of the crate
#![cfg_attr(
    not(test),
    warn(clippy::unwrap_used, clippy::expect_used, clippy::panic)
)]

#[cfg(not(loom))]
mod api;
#[cfg(not(loom))]
mod cluster;
#[cfg(all(feature = "internal", not(loom)))]
pub mod engine;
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
#[allow(unsafe_code)]
mod sys;
mod time;
mod wrapper;

#[cfg(not(loom))]
pub use api::*;
