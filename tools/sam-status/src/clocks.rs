//! Reads the clocks, and converts times between time namespaces (time_namespaces(7)).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::time::{ClockId, clock_gettime};

/// How far the clocks of one time namespace are ahead of those of another, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClockOffsets {
    /// The offset of CLOCK_MONOTONIC.
    pub monotonic: i64,
    /// The offset of CLOCK_BOOTTIME.
    pub boottime: i64,
}

/// A reading of the clocks, in nanoseconds.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// CLOCK_MONOTONIC
    pub monotonic: u64,
    /// CLOCK_BOOTTIME
    pub boottime: u64,
    /// CLOCK_REALTIME
    pub realtime: u64,
}

/// A moment in the past. Both fields are `None` if it was measured on clocks with unknown offsets.
#[derive(Debug, Default)]
pub struct Moment {
    /// Rounded to whole seconds, so that it does not jitter from one run to the next.
    pub unix_time: Option<f64>,
    /// Unaffected by changes of the system time.
    pub age_ms: Option<u64>,
}

impl Now {
    pub fn read() -> Now {
        let realtime = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Now {
            monotonic: read_ns(ClockId::CLOCK_MONOTONIC),
            boottime: read_ns(ClockId::CLOCK_BOOTTIME),
            realtime: realtime.as_nanos() as u64,
        }
    }

    /// Returns the same instant on clocks that are ahead by `offsets`.
    pub fn shifted_by(self, offsets: ClockOffsets) -> Now {
        Now {
            monotonic: self.monotonic.saturating_add_signed(offsets.monotonic),
            boottime: self.boottime.saturating_add_signed(offsets.boottime),
            ..self
        }
    }

    /// Returns the moment at which a process whose clocks are ahead by `offsets` read `boottime_ns`
    /// from CLOCK_BOOTTIME.
    pub fn look_back(self, boottime_ns: u64, offsets: Option<ClockOffsets>) -> Moment {
        let Some(offsets) = offsets else {
            return Moment::default();
        };

        let their_now = self.shifted_by(offsets);
        let age_ns = their_now.boottime.saturating_sub(boottime_ns);
        let realtime = Duration::from_nanos(self.realtime.saturating_sub(age_ns));
        Moment {
            unix_time: Some(realtime.as_secs_f64().round()),
            age_ms: Some(ns_to_ms(age_ns)),
        }
    }
}

fn read_ns(clock: ClockId) -> u64 {
    let time = clock_gettime(clock).map_or(Duration::ZERO, Duration::from);
    time.as_nanos() as u64
}

pub fn ns_to_ms(ns: u64) -> u64 {
    ns / 1_000_000
}

pub fn ms_to_ns(ms: u64) -> u64 {
    ms.saturating_mul(1_000_000)
}
