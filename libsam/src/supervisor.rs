//! The supervisor, which is the process that called `sam_register`.
//!
//! [`event_loop`] turns what the kernel reports into events, [`machine`] answers each event with
//! effects, and `event_loop` carries them out. `machine` makes all decisions, and no system calls.

pub mod children;
pub mod cluster_helper;
pub mod crash_loop;
pub mod diagnosis;
pub mod event_loop;
pub mod finalize_socket;
mod group_signals;
pub mod log_event;
pub mod machine;
pub mod orphans;
pub mod outcome;
pub mod priority;
pub mod reporting;
pub mod restart_limit;
pub mod startup;
pub mod terminal;
pub mod upgrade;
pub mod witness;
