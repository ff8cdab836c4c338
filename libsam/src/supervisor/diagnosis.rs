//! Finds out what a hung program was doing: [`observer`] takes snapshots of its threads, and
//! `text` describes them.

pub mod observer;
mod text;
