//! What checks the machine: tests of single decisions, and a small [`world`] for every sequence of events up to a length
//! and for random ones.

#[cfg(test)]
mod cluster;
#[cfg(test)]
mod decisions;
#[cfg(test)]
mod drop_in;
#[cfg(test)]
mod search;
#[cfg(test)]
mod warned_end;
pub mod world;
#[cfg(test)]
mod wrapper;
