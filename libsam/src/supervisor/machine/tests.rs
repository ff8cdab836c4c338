//! Tests of the state machine.
//!
//! Most modules test single decisions, with their exact times and log lines, and are named after
//! the file that makes those decisions. `search` tries every sequence of events up to a given
//! length in a simulated [`world`], which the fuzz targets use as well.

#[cfg(test)]
mod cluster;
#[cfg(test)]
mod crash_loop;
#[cfg(test)]
mod daemonized;
#[cfg(test)]
mod exit;
#[cfg(test)]
mod fixtures;
#[cfg(test)]
mod health;
#[cfg(test)]
mod limits;
#[cfg(test)]
mod marked_failed;
#[cfg(test)]
mod quorum;
#[cfg(test)]
mod restart_request;
#[cfg(test)]
mod restarts;
#[cfg(test)]
mod search;
#[cfg(test)]
mod shutdown;
#[cfg(test)]
mod signal_forwarding;
#[cfg(test)]
mod spare;
#[cfg(test)]
mod warned_end;
#[cfg(test)]
mod workers;
pub mod world;
#[cfg(test)]
mod wrapper;
