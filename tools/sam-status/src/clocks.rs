//! The clocks of this machine, and those of another time namespace.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::time::{ClockId, clock_gettime};

/// The clocks of a time namespace (time_namespaces(7)), in comparison with those of another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClockOffsets {
    /// The ns that CLOCK_MONOTONIC is ahead.
    pub monotonic: i64,
    /// The ns that CLOCK_BOOTTIME is ahead.
    pub since_boot: i64,
}

/// The times that the clocks show.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// The time of CLOCK_MONOTONIC in ns.
    pub monotonic: u64,
    /// The time of CLOCK_BOOTTIME in ns.
    pub since_boot: u64,
    /// The time in ns since 1970.
    pub since_1970: u64,
}

impl Now {
    pub fn read() -> Now {
        let clock = |id| {
            clock_gettime(id)
                .map_or(Duration::ZERO, Duration::from)
                .as_nanos() as u64
        };
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
        Now {
            monotonic: clock(ClockId::CLOCK_MONOTONIC),
            since_boot: clock(ClockId::CLOCK_BOOTTIME),
            since_1970: since_1970.map_or(0, |time| time.as_nanos() as u64),
        }
    }

    /// Returns the same time as clocks show it that are ahead by `offsets`.
    pub fn on(self, offsets: ClockOffsets) -> Now {
        Now {
            monotonic: self.monotonic.saturating_add_signed(offsets.monotonic),
            since_boot: self.since_boot.saturating_add_signed(offsets.since_boot),
            ..self
        }
    }

    /// Returns the seconds from 1970 to `at`, and the ms from then until now. `at` is a time of CLOCK_BOOTTIME in ns, as
    /// programs with these offsets read it. A step of the clock of the day changes no age. The seconds are whole ones, which
    /// are the same at each call.
    pub fn moment(self, at: u64, clocks: Option<ClockOffsets>) -> (Option<f64>, Option<u64>) {
        let age = clocks.map(|offsets| self.on(offsets).since_boot.saturating_sub(at));
        (
            age.map(|age| seconds(self.since_1970.saturating_sub(age)).round()),
            age.map(ms),
        )
    }
}

pub fn ms(ns: u64) -> u64 {
    ns / 1_000_000
}

fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}
