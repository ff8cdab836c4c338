//! The status page: a memfd in which a supervisor describes itself and its instance for sam-status.
//! It consists of `key value` lines, so `cat /proc/PID/fd/N` can show it too.
//!
//! A supervisor may be months older or newer than the sam-status that reads its page. A released
//! key therefore never changes its meaning, and readers skip keys that they do not know.

use std::fmt::{self, Display};
use std::io::Write;
use std::str::FromStr;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::sync::atomic::{AtomicU64, fence};

use crate::time::MonotonicTime;

/// The name of the status page's memfd, by which sam-status recognises a supervisor.
pub const FILE: &std::ffi::CStr = c"sam-status";

/// Generates the struct [`Status`], its formatting and its parser from a single list of keys.
macro_rules! status {
    ($($(#[$documentation:meta])* $key:ident: $type:ty,)*) => {
        /// The state of a supervisor and its instance. Fields that are `None` have no line on the
        /// page.
        ///
        /// `Text` is `String` in sam-status, and a reference in the supervisor, which must not
        /// allocate for this.
        #[derive(Debug, Clone, PartialEq, Eq, Default)]
        pub struct Status<Text> {
            $($(#[$documentation])* pub $key: Option<$type>,)*
        }


        impl<Text: Display> Display for Status<Text> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                $(if let Some(value) = &self.$key {
                    writeln!(f, "{} {value}", stringify!($key))?;
                })*
                Ok(())
            }
        }

        impl Status<String> {
            /// Parses a page. Text values can contain control characters, because a hostile process
            /// may have written the page.
            pub fn read(page: &[u8]) -> Status<String> {
                let text = page.split(|&byte| byte == 0).next().unwrap_or_default();
                let mut status = Status::default();

                for line in String::from_utf8_lossy(text).split('\n') {
                    match line.split_once(' ') {
                        $(Some((stringify!($key), value)) => status.$key = value.parse().ok(),)*
                        _ => {}
                    }
                }
                status
            }
        }
    };
}

status! {
    /// The version of the library.
    library: Text,
    /// The recovery policy, such as `restart+quorum`.
    policy: Text,
    /// The maximum time between two heartbeats, or `None` if there is no limit.
    interval_ms: u64,
    activity: Activity,
    /// When the supervisor will kill the instance or launch the next one, on `CLOCK_MONOTONIC`.
    until_ns: u64,
    /// The end of the instance's time to shut down, on `CLOCK_MONOTONIC`. No warning for silence
    /// comes earlier. It may be past.
    excused_until_ns: u64,
    /// The id of the current instance. While there is none, the id of the next one if a restart is
    /// planned, and of the last one otherwise.
    instance: u32,
    /// The pid of the current instance, if any, in the supervisor's PID namespace.
    pid: i32,
    /// The pid of the spare, if any, in the supervisor's PID namespace.
    spare_pid: i32,
    /// When the current instance started, on `CLOCK_BOOTTIME`.
    born_ns: u64,
    /// The supervisor's descriptor for the control page, through which sam-status opens that page.
    /// `None` if the control page is anonymous memory.
    control_page_fd: i32,
    /// The inode number of the control page, which lets sam-status detect that the descriptor has
    /// been reused for another file.
    control_page_inode: u64,
    /// `true` if the program has received a termination signal, so it will not be restarted.
    end_is_final: bool,
    /// `true` if, when the instance is killed after `sam_finalize`, this supervisor can adopt the
    /// new supervisor under it. See `supervisor/upgrade.rs`.
    takes_successor: bool,
    /// Under sam-run, `true` if the supervisor restarts the program on request. sam-restart signals
    /// no other supervisor.
    takes_restart_requests: bool,
    /// Under sam-run, `true` if an instance counts as starting until it has given a sign of health
    /// or written its pid file.
    confirms_start: bool,
    /// Under sam-run, `true` if that takes a sign of health.
    checks_health: bool,
    /// Under sam-run, the number of requests for a restart, including those without effect.
    restart_requests: u64,
    /// The id of the first instance whose program is started after the latest of those requests.
    /// `None` if that request came too late for a restart.
    requested_instance: u32,
    /// When `--stop-timeout` ends the shutdown for a restart, on `CLOCK_MONOTONIC`.
    shutdown_until_ns: u64,
    restarts: u64,
    recent_restarts: RecentRestarts,
    /// The recent restarts, except those that followed a completed job or a requested shutdown.
    recent_failures: RecentRestarts,
    /// The id of the instance that exited last.
    end_instance: u32,
    /// The pid of the instance that exited last, in the PID namespace of the supervisor.
    end_pid: i32,
    /// When an instance last exited, on `CLOCK_BOOTTIME`.
    end_at_ns: u64,
    /// The reason for that exit, such as `silent`. The log shows it in the field SAM_REASON.
    end_reason: Text,
    /// The exit code of that instance, or `None` if it was killed by a signal or the code is
    /// unknown.
    end_exit_code: i32,
    /// The name of the signal that killed that instance, if there was one and it is known.
    end_signal: Text,
    /// `true` if the kernel tried to write a core file for that instance.
    end_core: bool,
    /// Under sam-run, `true` if the exit status of that instance is one with which a
    /// requested shutdown counts as clean.
    end_is_clean: bool,
    /// When the line in `last` was logged, on `CLOCK_BOOTTIME`.
    last_at_ns: u64,
    /// The last notable line of the log, such as the exit of an instance or the loss of quorum.
    last: Text,
    /// Under sam-run, a second name for the program: the command that starts it, such as `env`.
    alias: Text,
    /// The name of the program. It is near the end of the page, so that a very long name does not
    /// crowd out the keys above.
    program: Text,
    /// The id of the last instance that was warned because its heartbeats stopped.
    diagnosis_instance: u32,
    /// When that warning was sent, on `CLOCK_BOOTTIME`.
    diagnosis_at_ns: u64,
    /// What that instance was doing just before the warning.
    diagnosis: Text,
    /// The event of `last` without the instance and without what followed, such as `exited 3`. It
    /// is the first key to be lost on a full page, because readers can fall back on `last`.
    last_summary: Text,
}

impl Status<String> {
    /// Returns `true` if the supervisor is sam-run's. No other one says whether it takes restart
    /// requests.
    pub fn is_under_sam_run(&self) -> bool {
        self.takes_restart_requests.is_some()
    }

    /// Returns `true` if the supervisor has taken a request to restart the current instance.
    pub fn is_replacing_instance(&self) -> bool {
        self.instance
            .is_some_and(|id| self.requested_instance == Some(next_id(id)))
    }
}

/// The first line of a page during an update. At all other times the first line is `written`.
const WRITING: &[u8; 8] = b"writing\n";

impl<Text: Display> Status<Text> {
    /// Writes the status to `page` if it has changed. Text that does not fit is truncated.
    pub fn write<const WORDS: usize>(&self, page: &[AtomicU64; WORDS]) {
        let mut text = [[0; 8]; WORDS];
        let _ = write!(text.as_flattened_mut(), "written\n{self}");
        let new_word = |index| u64::from_ne_bytes(text[index]);

        let is_unchanged = (0..WORDS).all(|index| page[index].load(Relaxed) == new_word(index));
        if is_unchanged {
            return;
        }

        // The first word warns readers of the update until all other words are in place.
        page[0].store(u64::from_ne_bytes(*WRITING), Relaxed);
        fence(Release);
        for (index, word) in page.iter().enumerate().skip(1) {
            word.store(new_word(index), Relaxed);
        }
        page[0].store(new_word(0), Release);
    }
}

/// Returns `true` if two consecutive reads of a page are identical and no update was in progress.
pub fn is_settled(before: &[u8], after: &[u8]) -> bool {
    before == after && !before.starts_with(WRITING)
}

/// Returns the instance id that follows `id`. It wraps around early, so that it always fits into a
/// C `int`.
pub fn next_id(id: u32) -> u32 {
    if id >= i32::MAX as u32 { 0 } else { id + 1 }
}

/// The activity of a supervisor, as sam-status shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// The supervisor is launching the instance, or looking for a daemonized child to adopt.
    Launching,
    /// The instance is running, and the supervisor has no reason to act.
    Watched,
    /// The supervisor has sent the warning signal, and will kill the instance.
    Warned,
    /// The supervisor has sent SIGKILL, or the SAM_HANG_SIGNAL that precedes it.
    Ending,
    /// The kernel is writing the instance's core file or freeing its memory.
    Dying,
    /// A debugger is attached to the instance, so the supervisor does not warn or kill it.
    Held,
    /// There is no instance, and the supervisor will launch the next one.
    Pausing,
    /// There is no instance, and there will be no restart.
    Over,
}

const ACTIVITIES: &[(Activity, &str)] = &[
    (Activity::Launching, "launching"),
    (Activity::Watched, "watched"),
    (Activity::Warned, "warned"),
    (Activity::Ending, "ending"),
    (Activity::Dying, "dying"),
    (Activity::Held, "held"),
    (Activity::Pausing, "pausing"),
    (Activity::Over, "over"),
];

impl Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ACTIVITIES.iter().find(|(activity, _)| activity == self) {
            Some((_, name)) => f.write_str(name),
            None => Ok(()),
        }
    }
}

impl FromStr for Activity {
    type Err = ();

    fn from_str(text: &str) -> Result<Activity, ()> {
        ACTIVITIES
            .iter()
            .find(|(_, name)| *name == text)
            .map(|(activity, _)| *activity)
            .ok_or(())
    }
}

const BUCKETS: usize = 10;
const BUCKET_NS: u64 = 30_000_000_000;

/// The restarts of the last five minutes, counted in 30-second buckets. The supervisor fills the
/// buckets, and sam-status adds up those that are still recent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RecentRestarts {
    /// The number of the newest bucket, counted from time 0 of `CLOCK_MONOTONIC`.
    newest_bucket: u64,
    /// The number of restarts in each bucket, newest first.
    restarts: [u32; BUCKETS],
}

impl RecentRestarts {
    /// Records a restart at `now`.
    pub fn record(&mut self, now: MonotonicTime) {
        *self = self.at(now);
        self.restarts[0] = self.restarts[0].saturating_add(1);
    }

    /// Returns the number of restarts that are still recent at `now`.
    pub fn count_at(&self, now: MonotonicTime) -> u64 {
        self.at(now).restarts.into_iter().map(u64::from).sum()
    }

    /// Returns a copy whose buckets have advanced to `now`, without those that have expired.
    fn at(&self, now: MonotonicTime) -> RecentRestarts {
        let newest_bucket = self.newest_bucket.max(now.as_ns() / BUCKET_NS);
        let expired = (newest_bucket - self.newest_bucket).min(BUCKETS as u64) as usize;

        // Shift the counts towards the old end. The new buckets at the front are empty.
        let mut restarts = [0; BUCKETS];
        restarts[expired..].copy_from_slice(&self.restarts[..BUCKETS - expired]);
        RecentRestarts {
            newest_bucket,
            restarts,
        }
    }
}

impl Display for RecentRestarts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.newest_bucket)?;
        for count in &self.restarts {
            write!(f, " {count}")?;
        }
        Ok(())
    }
}

impl FromStr for RecentRestarts {
    type Err = ();

    fn from_str(text: &str) -> Result<RecentRestarts, ()> {
        let (newest_bucket, counts) = text.split_once(' ').ok_or(())?;
        let counts: Vec<u32> = counts
            .split(' ')
            .map_while(|count| count.parse().ok())
            .collect();

        Ok(RecentRestarts {
            newest_bucket: newest_bucket.parse().map_err(drop)?,
            restarts: counts.try_into().map_err(drop)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A sample page without its first line.
    const PAGE: &str = "\
library 1.2.3
policy restart+quorum
interval_ms 2000
activity warned
until_ns 77
instance 4
pid 456
spare_pid 457
born_ns 99
control_page_fd 5
control_page_inode 1234
end_is_final true
takes_successor true
restarts 3
recent_restarts 7 1 0 0 0 0 0 0 2 0 0
recent_failures 7 1 0 0 0 0 0 0 1 0 0
end_instance 3
end_pid 455
end_at_ns 88
end_reason signal
end_exit_code 0
end_signal SIGABRT
end_core true
last_at_ns 89
last instance 3 (pid 455) died of SIGABRT (core requested)
alias env
program daemon
";

    /// Returns the bytes of a page after `status` has been written to it.
    fn written(status: &Status<String>) -> Vec<u8> {
        // A page of 4096 bytes, filled with ones to show any word that is not overwritten.
        let page = [const { AtomicU64::new(u64::MAX) }; 512];
        status.write(&page);
        page.iter()
            .flat_map(|word| word.load(Relaxed).to_ne_bytes())
            .collect()
    }

    #[test]
    fn page_is_unchanged_by_parsing_and_writing() {
        let status = Status::read(PAGE.as_bytes());

        let page = written(&status);

        assert_eq!(
            String::from_utf8_lossy(&page).trim_end_matches('\0'),
            format!("written\n{PAGE}")
        );
    }

    #[test]
    fn every_activity_is_parsed_from_its_name() {
        for (activity, name) in ACTIVITIES {
            let status = Status::read(format!("activity {name}").as_bytes());
            assert_eq!(status.activity, Some(*activity));
        }
    }

    #[test]
    fn long_program_name_is_truncated_and_other_keys_are_intact() {
        let mut original = Status::read(PAGE.as_bytes());
        original.program = Some("p".repeat(5000));

        let mut parsed = Status::read(&written(&original));

        // The name gets what the other keys leave of the 4096 bytes.
        assert!(parsed.program.unwrap().len() > 3000);

        // Apart from the name, nothing has changed.
        parsed.program = original.program.clone();
        assert_eq!(parsed, original);
    }

    #[test]
    fn reads_that_overlap_an_update_are_not_settled() {
        let before = written(&Status::read(PAGE.as_bytes()));
        let after = written(&Status::read(b"program other"));

        // During an update, only the first line differs from the new contents.
        let during = [WRITING, &after[WRITING.len()..]].concat();

        assert!(is_settled(&before, &before));
        assert!(!is_settled(&before, &after));
        assert!(!is_settled(&during, &during));
    }

    #[test]
    fn restarts_expire_bucket_by_bucket_after_five_minutes() {
        let at = |seconds: u64| MonotonicTime::from_ns(seconds * 1_000_000_000);
        let mut recent = RecentRestarts::default();

        // One restart per second for five minutes fills each of the ten buckets with 30.
        let start = 30_000;
        let end = start + 300;
        for second in start..end {
            recent.record(at(second));
        }

        // Nothing has expired up to the last second, even for a clock that is far behind.
        assert_eq!(recent.count_at(at(start - 10_000)), 300);
        assert_eq!(recent.count_at(at(end - 1)), 300);

        // The first bucket expires all at once.
        assert_eq!(recent.count_at(at(end)), 300 - 30);

        // The last bucket expires five minutes after it began.
        let last_expiry = (end - 30) + 300;
        assert_eq!(recent.count_at(at(last_expiry - 1)), 30);
        assert_eq!(recent.count_at(at(last_expiry)), 0);
        assert_eq!(recent.count_at(at(start + 60_000)), 0);
    }

    /// Generates pages with valid keys and arbitrary values.
    fn hostile_page() -> impl Strategy<Value = Vec<u8>> {
        let keys: Vec<&str> = PAGE
            .lines()
            .filter_map(|line| line.split(' ').next())
            .collect();
        let value = prop_oneof![
            any::<i64>().prop_map(|number| number.to_string().into_bytes()),
            prop::collection::vec(1_u8.., 0..20), // any bytes but NUL, which ends the page
        ];
        let line = (prop::sample::select(keys), value)
            .prop_map(|(key, value)| [key.as_bytes(), b" ", &value, b"\n"].concat());

        prop::collection::vec(line, 0..40).prop_map(|lines| lines.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(3),
            ..Default::default()
        })]

        #[test]
        fn status_parsed_from_a_hostile_page_survives_a_round_trip(page in hostile_page()) {
            let status = Status::read(&page);
            prop_assert_eq!(Status::read(&written(&status)), status);
        }
    }
}
