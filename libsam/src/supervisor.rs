//! The supervisor: the process that called `sam_register`, from then on.
//!
//! [`event_loop`] turns what the kernel reports into events, [`machine`] answers each event with effects, and
//! `event_loop` carries the effects out. Every decision is in `machine`, and every system call is outside of it.

pub mod backoff;
pub mod children;
pub mod cluster_helper;
pub mod diagnosis;
pub mod event_loop;
pub mod forwarding;
pub mod hang_observer;
pub mod history;
pub mod log_event;
pub mod machine;
pub mod orphans;
pub mod outcome;
pub mod priority;
pub mod reporter;
pub mod restarts;
pub mod service_manager;
pub mod start_line;
pub mod startup;
pub mod upgrade;
