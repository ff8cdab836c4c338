//! The measurements and their goals.

#[derive(Clone, Copy, PartialEq)]
pub enum Unit {
    Nanoseconds,
    Bytes,
    PerSecond,
}

#[derive(Clone, Copy)]
pub enum Goal {
    /// libsam-rs is better than corosync's libsam by at least this factor.
    TimesBetter(f64),
    /// The result of libsam-rs does not exceed this value.
    AtMost(f64),
    /// The Rust API of libsam-rs is slower than its C API by at most this factor.
    TimesC(f64),
}

/// One row of the results.
pub struct Measurement {
    pub name: &'static str,
    /// A program of this directory that prints one sample per line, and its arguments.
    pub command: &'static str,
    /// How often the command is run with each library.
    pub rounds: usize,
    pub unit: Unit,
    pub goal: Goal,
}

/// The rounds are many and short, so that a stall of the host affects both libraries alike.
pub const ALL: &[Measurement] = &[
    Measurement {
        name: "heartbeat",
        command: "heartbeat_asleep 1000",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(50.0),
    },
    Measurement {
        name: "heartbeat in a tight loop",
        command: "heartbeat_flood 10 20000",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.0),
    },
    Measurement {
        name: "store of 64 bytes",
        command: "data_store 64 5000",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(8.0),
    },
    Measurement {
        name: "store of 1 MiB",
        command: "data_store 1048576 150",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(10.0),
    },
    Measurement {
        name: "restart",
        command: "restart 40 5 0",
        rounds: 30,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.15),
    },
    Measurement {
        name: "restart with 256 MiB",
        command: "restart 15 37 256",
        rounds: 8,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.5),
    },
    Measurement {
        name: "restart with 1 GiB",
        command: "restart 9 133 1024",
        rounds: 5,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.5),
    },
    Measurement {
        name: "restarts in a crash loop",
        command: "crash_loop 4 100",
        rounds: 30,
        unit: Unit::PerSecond,
        goal: Goal::TimesBetter(1.15),
    },
    Measurement {
        name: "lateness of a warning, interval 10 ms",
        command: "warning 10 25",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.2),
    },
    Measurement {
        name: "lateness of a warning, interval 50 ms",
        command: "warning 50 10",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.2),
    },
    Measurement {
        name: "lateness of a warning, interval 200 ms",
        command: "warning 200 5",
        rounds: 8,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.2),
    },
    Measurement {
        name: "lateness of a warning, 2000 threads",
        command: "warning_threads 200 2000",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.0),
    },
    Measurement {
        name: "start-up of a program",
        command: "start_up 100 ./empty-linked",
        rounds: 15,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.8),
    },
    Measurement {
        name: "private memory of a supervisor",
        command: "memory",
        rounds: 7,
        unit: Unit::Bytes,
        goal: Goal::AtMost(72.0 * 1024.0),
    },
    Measurement {
        name: "heartbeat from Rust",
        command: "heartbeat_flood 10 100000",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesC(1.2),
    },
    Measurement {
        name: "store of 64 bytes from Rust",
        command: "data_store 64 5000",
        rounds: 10,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesC(1.2),
    },
    Measurement {
        name: "CPU time per second, 1000 programs",
        command: "many 1000 100 2",
        rounds: 5,
        unit: Unit::Nanoseconds,
        goal: Goal::TimesBetter(1.2),
    },
];
