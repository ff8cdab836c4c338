//! Finds out what a hung program was doing: [`observer`] takes snapshots of its threads and child
//! processes, `activity` interprets each thread, and `text` puts the results into one line.

mod activity;
pub mod observer;
mod text;
