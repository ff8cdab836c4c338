//! The clocks of the system.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::sys::time::TimeSpec;

use crate::time::MonotonicTime;

/// Returns the time of CLOCK_MONOTONIC. On most machines that is no system call (vdso(7)).
#[inline]
pub fn now() -> MonotonicTime {
    // CLOCK_MONOTONIC exists on every Linux.
    MonotonicTime::from_ns(read(libc::CLOCK_MONOTONIC))
}

/// Returns the time since the boot of the machine, including the time for which it was suspended. The start times of
/// processes in /proc are on this clock.
pub fn since_boot() -> Duration {
    // CLOCK_BOOTTIME exists since Linux 2.6.39.
    Duration::from_nanos(read(libc::CLOCK_BOOTTIME))
}

/// Waits for a condition that wakes nobody: checks it every millisecond, until `timeout` at most.
pub fn poll_until(timeout: Duration, mut holds: impl FnMut() -> bool) {
    let deadline = now() + timeout;
    while !holds() && now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns the processor time of the calling thread.
pub fn processor_time() -> Duration {
    Duration::from_nanos(read(libc::CLOCK_THREAD_CPUTIME_ID))
}

#[inline]
fn read(clock: libc::clockid_t) -> u64 {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the kernel writes to a structure that is ours.
    unsafe { libc::clock_gettime(clock, &mut time) };
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Converts a duration for a system call. On a 32-bit machine, a duration of more than 68 years becomes 68 years.
#[cfg_attr(target_env = "musl", allow(deprecated))] // the libc crate plans to widen time_t
pub fn time_spec(duration: Duration) -> TimeSpec {
    let seconds = duration.as_secs().try_into().unwrap_or(libc::time_t::MAX);
    TimeSpec::new(seconds, duration.subsec_nanos() as _)
}

/// Returns the local date and time in the format of syslog, such as `Nov 22 04:05:06`.
pub fn local_date() -> String {
    date_at(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs(),
    )
}

fn date_at(seconds: u64) -> String {
    const MONTHS: [&str; 12] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    // SAFETY: the call gets valid pointers; where the time does not fit into a tm it stays zeroed.
    let date = unsafe {
        let mut date = std::mem::zeroed::<libc::tm>();
        localtime(&seconds, &mut date);
        date
    };
    let month = MONTHS[date.tm_mon as usize % MONTHS.len()];
    format!(
        "{month} {:2} {:02}:{:02}:{:02}",
        date.tm_mday, date.tm_hour, date.tm_min, date.tm_sec
    )
}

#[cfg(target_pointer_width = "64")]
use libc::localtime_r as localtime;

#[cfg(target_pointer_width = "32")]
unsafe extern "C" {
    /// The function localtime_r(3) for a time of 64 bits, which glibc has since 2.34. On a 32-bit machine, localtime_r
    /// itself takes a time of 32 bits, which ends in 2038.
    #[link_name = "__localtime64_r"]
    fn localtime(seconds: *const i64, to: *mut libc::tm) -> *mut libc::tm;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_after_2038_is_right() {
        // 2100-07-15 12:00 UTC. No time zone is more than a day away.
        let date = date_at(4_119_336_000);
        assert!(
            ["Jul 14", "Jul 15", "Jul 16"]
                .iter()
                .any(|day| date.starts_with(day)),
            "{date}"
        );
    }

    #[test]
    fn duration_beyond_the_system_calls_is_the_longest_they_take() {
        let time = time_spec(Duration::MAX);
        assert_eq!(
            (time.tv_sec(), time.tv_nsec()),
            (libc::time_t::MAX, 999_999_999)
        );
        assert_eq!(
            time_spec(Duration::from_millis(2500)).tv_nsec(),
            500_000_000
        );
    }
}
