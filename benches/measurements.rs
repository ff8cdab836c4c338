//! The measurements and their goals.

#[derive(Clone, Copy, PartialEq)]
pub enum Unit {
    Nanoseconds,
    Bytes,
    PerSecond,
}

#[derive(Clone, Copy)]
pub enum Goal {
    /// This library is at least so many times better than corosync's.
    TimesBetter(f64),
    AtMost(f64),
    /// The Rust interface takes at most so many times as long as the C interface of this library.
    TimesC(f64),
}

/// A row of the results: its name, the program that prints samples, the number of turns, the unit and the goal.
pub struct Measurement(
    pub &'static str,
    pub &'static str,
    pub usize,
    pub Unit,
    pub Goal,
);

use Goal::{AtMost, TimesBetter, TimesC};
use Unit::{Bytes, Nanoseconds, PerSecond};

/// Many short turns, so that a slow second of the machine meets both libraries.
#[rustfmt::skip]
pub const ALL: &[Measurement] = &[
    Measurement("heartbeat", "heartbeat_asleep 1000", 10, Nanoseconds, TimesBetter(50.0)),
    Measurement("heartbeat in a flood", "heartbeat_flood 10 20000", 10, Nanoseconds, TimesBetter(1.0)),
    Measurement("store of 64 bytes", "data_store 64 5000", 10, Nanoseconds, TimesBetter(8.0)),
    Measurement("store of 1 MiB", "data_store 1048576 150", 10, Nanoseconds, TimesBetter(10.0)),
    Measurement("restart", "restart 40 5 0", 30, Nanoseconds, TimesBetter(1.15)),
    Measurement("restart with 256 MiB", "restart 15 37 256", 8, Nanoseconds, TimesBetter(1.5)),
    Measurement("restart with 1 GiB", "restart 9 133 1024", 5, Nanoseconds, TimesBetter(1.5)),
    Measurement("restarts in a crash loop", "crash_loop 4 100", 30, PerSecond, TimesBetter(1.15)),
    Measurement("lateness of a warning, interval 10 ms", "warning 10 25", 10, Nanoseconds, TimesBetter(1.2)),
    Measurement("lateness of a warning, interval 50 ms", "warning 50 10", 10, Nanoseconds, TimesBetter(1.2)),
    Measurement("lateness of a warning, interval 200 ms", "warning 200 5", 8, Nanoseconds, TimesBetter(1.2)),
    Measurement("lateness of a warning, 2000 threads", "warning_threads 200 2000", 10, Nanoseconds, AtMost(10e6)),
    Measurement("start-up of a program", "start_up 100 ./empty-linked", 15, Nanoseconds, TimesBetter(1.8)),
    Measurement("private memory of a supervisor", "memory", 7, Bytes, AtMost(72.0 * 1024.0)),
    Measurement("heartbeat from Rust", "heartbeat_flood 10 100000", 10, Nanoseconds, TimesC(1.2)),
    Measurement("store of 64 bytes from Rust", "data_store 64 5000", 10, Nanoseconds, TimesC(1.2)),
    Measurement("processor time per second, 1000 programs", "many 1000 100 2", 5, Nanoseconds, TimesBetter(1.2)),
];
