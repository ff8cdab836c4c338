//! The system's clocks.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::sys::time::TimeSpec;

use crate::signal::Pid;
use crate::time::MonotonicTime;

/// Reads `CLOCK_MONOTONIC`. On most machines this needs no system call, see vdso(7).
#[inline]
pub fn now() -> MonotonicTime {
    // Every version of Linux has CLOCK_MONOTONIC.
    MonotonicTime::from_ns(read(libc::CLOCK_MONOTONIC))
}

/// Returns the time since boot, including time spent suspended. Process start times in /proc use
/// this clock.
pub fn since_boot() -> Duration {
    // CLOCK_BOOTTIME was added in Linux 2.6.39.
    Duration::from_nanos(read(libc::CLOCK_BOOTTIME))
}

/// Checks `condition` every millisecond until it is true or `timeout` expires. This is for
/// conditions that offer no way to be woken.
pub fn poll_until(timeout: Duration, mut condition: impl FnMut() -> bool) {
    let deadline = now() + timeout;
    while !condition() && now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns the CPU time that the calling thread has used.
pub fn thread_cpu_time() -> Duration {
    Duration::from_nanos(read(libc::CLOCK_THREAD_CPUTIME_ID))
}

/// Returns the CPU time that all threads of `process` have used, or `None` if that is unknown.
pub fn process_cpu_time(process: Pid) -> Option<Duration> {
    // This is the kernel's encoding of the clock. clock_getcpuclockid(3) would also call
    // clock_getres(2), which a seccomp filter may not allow.
    const CPUCLOCK_SCHED: libc::clockid_t = 2;
    let ns = read((!process.as_raw() << 3) | CPUCLOCK_SCHED);
    (ns > 0).then(|| Duration::from_nanos(ns))
}

/// Returns the time of `clock` in nanoseconds, or 0 if it cannot be read.
#[inline]
fn read(clock: libc::clockid_t) -> u64 {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is valid for writes during the call.
    unsafe { libc::clock_gettime(clock, &mut time) };
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Converts a duration for a system call. Where `time_t` has 32 bits, it saturates at 68 years.
#[cfg_attr(target_env = "musl", allow(deprecated))] // the libc crate plans to widen time_t
pub fn time_spec(duration: Duration) -> TimeSpec {
    let seconds = duration.as_secs().try_into().unwrap_or(libc::time_t::MAX);
    TimeSpec::new(seconds, duration.subsec_nanos() as _)
}

/// Returns the local date and time in the format of syslog, such as `Nov 22 04:05:06`.
pub fn local_date() -> String {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    date_at(since_epoch.unwrap_or_default().as_secs())
}

/// Formats a time that is given in seconds since the Unix epoch.
fn date_at(seconds: u64) -> String {
    const MONTHS: [&str; 12] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);

    // SAFETY: all zeros is a valid `tm`, and both pointers are valid during the call. If the time
    // is out of range, the call fails and `date` remains valid.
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
    /// localtime_r(3) with a 64-bit time, available since glibc 2.34. On 32-bit machines, plain
    /// `localtime_r` takes a 32-bit time, which overflows in 2038.
    #[link_name = "__localtime64_r"]
    fn localtime(seconds: *const i64, to: *mut libc::tm) -> *mut libc::tm;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_after_2038_is_formatted_correctly() {
        // 2100-07-15 12:00 UTC. No time zone is more than a day away.
        let date = date_at(4_119_336_000);

        let possible_days = ["Jul 14", "Jul 15", "Jul 16"];
        assert!(
            possible_days.iter().any(|day| date.starts_with(day)),
            "{date}"
        );
    }

    #[test]
    fn time_spec_saturates_the_seconds_and_keeps_the_nanoseconds() {
        let longest = time_spec(Duration::MAX);
        assert_eq!(longest.tv_sec(), libc::time_t::MAX);
        assert_eq!(longest.tv_nsec(), 999_999_999);

        let ordinary = time_spec(Duration::from_millis(2500));
        assert_eq!(ordinary.tv_nsec(), 500_000_000);
    }
}
