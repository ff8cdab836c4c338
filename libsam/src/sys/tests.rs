//! The tests of `make models`, which run with loom's memory.

pub mod doubles;
mod models;
