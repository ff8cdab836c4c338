//! The loom models that `make models` runs.

pub mod doubles;
mod models;
