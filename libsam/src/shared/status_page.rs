//! The status page: a memory file in which a supervisor describes itself and its instance for sam-status. It has lines
//! of the form `key value`, which `cat /proc/PID/fd/N` shows, too.
//!
//! A supervisor may be months older or newer than the sam-status that reads its page. So a released key keeps its
//! meaning, and a reader skips keys that it does not know.

use std::fmt::{self, Display};
use std::io::Write;
use std::str::FromStr;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::sync::atomic::{AtomicU64, fence};

use crate::time::MonotonicTime;

/// The name of the memory file of the status page (memfd_create(2)). sam-status finds supervisors by this name.
pub const FILE: &std::ffi::CStr = c"sam-status";

/// Declares the struct [`Status`], and how it is written and read, from one list of keys.
macro_rules! status {
    ($($(#[$documentation:meta])* $key:ident: $type:ty,)*) => {
        /// The facts about a supervisor and its instance. The page has no line for a fact that is `None`.
        ///
        /// `Text` is `String` in sam-status, and a reference in the supervisor, which must not need memory.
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
            /// Reads the contents of a page. The texts may contain control characters, because a hostile process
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
    /// The longest allowed silence between two heartbeats of the instance. `None`: no limit.
    interval_ms: u64,
    activity: Activity,
    /// The time of CLOCK_MONOTONIC at which the supervisor kills the instance, or launches the next one.
    until_ns: u64,
    /// The id of the current instance. If none lives, that of the next one, or of the last one if no restart is
    /// decided.
    instance: u32,
    /// The pid of the current instance in the PID namespace of the supervisor. `None` if no instance lives.
    pid: i32,
    /// The pid of the spare in the PID namespace of the supervisor. `None` if there is no spare.
    spare_pid: i32,
    /// The time of CLOCK_BOOTTIME at which the current instance began.
    born_ns: u64,
    /// The number of the descriptor by which the supervisor has the control page open. sam-status opens the page by
    /// it. `None` if the page is no file.
    control_page_fd: i32,
    /// The inode number of the control page. sam-status checks it: the descriptor may belong to another file by now.
    control_page_inode: u64,
    /// `true` if the program got a termination signal, so that no restart follows the exit of its instance.
    end_is_final: bool,
    /// `true` if the supervisor goes on with another one, its instance's, when its instance is killed after `sam_finalize`.
    takes_successor: bool,
    restarts: u64,
    recent_restarts: RecentRestarts,
    /// The recent restarts, except those that followed a completed job.
    recent_failures: RecentRestarts,
    /// The id of the instance that exited last.
    end_instance: u32,
    /// The pid of the instance that exited last, in the PID namespace of the supervisor.
    end_pid: i32,
    /// The time of CLOCK_BOOTTIME at which an instance last exited.
    end_at_ns: u64,
    /// The reason for the last exit of an instance, such as `silent`. The log shows it in the field SAM_REASON.
    end_reason: Text,
    /// The exit code of the instance that exited last. `None` if a signal killed it, or if its exit code is not known.
    end_exit_code: i32,
    /// The name of the signal that killed the instance that exited last. `None` if none did, or if that is not known.
    end_signal: Text,
    /// `true` if the kernel tried to write a core file for the instance that exited last.
    end_core: bool,
    /// The time of CLOCK_BOOTTIME of the log line in `last`.
    last_at_ns: u64,
    /// The last notable line of the log, such as the exit of an instance or the loss of quorum.
    last: Text,
    /// A second name of the program under sam-run: that of the command, such as `env`, that starts it.
    alias: Text,
    /// The name of the program. It is near the end, because the page may have no room for a long name.
    program: Text,
    /// The id of the instance that was last warned for its silence.
    diagnosis_instance: u32,
    /// The time of CLOCK_BOOTTIME of that warning.
    diagnosis_at_ns: u64,
    /// What that instance was doing just before.
    diagnosis: Text,
}

/// The first line of a page while the supervisor writes to it. At other times the first line is `written`.
const WRITING: &[u8; 8] = b"writing\n";

impl<Text: Display> Status<Text> {
    /// Writes the status to `page`, unless the page shows it already. Text that does not fit is cut off.
    pub fn write<const WORDS: usize>(&self, page: &[AtomicU64; WORDS]) {
        let mut text = [[0; 8]; WORDS];
        let _ = write!(text.as_flattened_mut(), "written\n{self}");
        let word = |index| u64::from_ne_bytes(text[index]);
        if (0..WORDS).all(|index| page[index].load(Relaxed) == word(index)) {
            return;
        }
        page[0].store(u64::from_ne_bytes(*WRITING), Relaxed);
        fence(Release);
        (1..WORDS).for_each(|index| page[index].store(word(index), Relaxed));
        page[0].store(word(0), Release);
    }
}

/// Returns `true` if the supervisor wrote nothing between two reads of a page, and was not writing either.
pub fn is_settled(before: &[u8], after: &[u8]) -> bool {
    before == after && !before.starts_with(WRITING)
}

/// The activity of a supervisor, as sam-status shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// The supervisor launches the instance, or looks for the process that continues as the instance.
    Launching,
    /// The instance runs, and the supervisor has no reason to act.
    Watched,
    /// The supervisor has sent the warning signal, and will kill the instance.
    Warned,
    /// The supervisor has sent SIGKILL to the instance, or the signal of SAM_HANG_SIGNAL, which SIGKILL follows.
    Ending,
    /// The kernel writes the core file of the instance, or frees its memory.
    Dying,
    /// A debugger traces the instance, so the supervisor does not warn or kill it.
    Held,
    /// There is no instance, and the supervisor will launch the next one.
    Pausing,
    /// There is no instance, and the supervisor launches no other one.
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
        f.write_str(
            ACTIVITIES
                .iter()
                .find(|(activity, _)| activity == self)
                .map_or("", |(_, name)| name),
        )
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

const HALF_MINUTES: usize = 10;

/// The numbers of restarts in the last five minutes, for each half minute. The supervisor counts them, and sam-status
/// adds up those that are still recent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RecentRestarts {
    /// The half minute of the first number in `restarts`. Half minutes are counted from time 0 of CLOCK_MONOTONIC.
    half_minute: u64,
    /// The numbers of restarts: in the half minute `half_minute`, in the one before it, and so on.
    restarts: [u32; HALF_MINUTES],
}

impl RecentRestarts {
    pub fn count(&mut self, now: MonotonicTime) {
        *self = self.at(now);
        self.restarts[0] = self.restarts[0].saturating_add(1);
    }

    pub fn number_at(&self, now: MonotonicTime) -> u64 {
        self.at(now).restarts.into_iter().map(u64::from).sum()
    }

    /// Returns the same restarts in the half minutes before `now`. Restarts that are too old by then are left out.
    fn at(&self, now: MonotonicTime) -> RecentRestarts {
        let half_minute = self.half_minute.max(now.as_ns() / 30_000_000_000);
        let passed = (half_minute - self.half_minute).min(HALF_MINUTES as u64) as usize;
        let mut restarts = [0; HALF_MINUTES];
        restarts[passed..].copy_from_slice(&self.restarts[..HALF_MINUTES - passed]);
        RecentRestarts {
            half_minute,
            restarts,
        }
    }
}

impl Display for RecentRestarts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.half_minute)?;
        self.restarts
            .iter()
            .try_for_each(|number| write!(f, " {number}"))
    }
}

impl FromStr for RecentRestarts {
    type Err = ();

    fn from_str(text: &str) -> Result<RecentRestarts, ()> {
        let (half_minute, numbers) = text.split_once(' ').ok_or(())?;
        let numbers: Vec<u32> = numbers
            .split(' ')
            .map_while(|number| number.parse().ok())
            .collect();
        let restarts = numbers.try_into().map_err(drop)?;
        Ok(RecentRestarts {
            half_minute: half_minute.parse().map_err(drop)?,
            restarts,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The lines of a page, after its first one.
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

    fn written(status: &Status<String>) -> Vec<u8> {
        let page = [const { AtomicU64::new(u64::MAX) }; 512];
        status.write(&page);
        page.iter()
            .flat_map(|word| word.load(Relaxed).to_ne_bytes())
            .collect()
    }

    #[test]
    fn each_fact_is_written_and_read_under_its_key() {
        let status = Status::read(PAGE.as_bytes());
        let page = written(&status);
        assert_eq!(
            String::from_utf8_lossy(&page).trim_end_matches('\0'),
            format!("written\n{PAGE}")
        );
        for (activity, name) in ACTIVITIES {
            assert_eq!(
                Status::read(format!("activity {name}").as_bytes()).activity,
                Some(*activity)
            );
        }
    }

    #[test]
    fn long_text_is_cut_off_and_leaves_the_others_whole() {
        let long = Status {
            program: Some("p".repeat(5000)),
            ..Status::read(PAGE.as_bytes())
        };
        let read = Status::read(&written(&long));
        assert!(
            read.program
                .as_ref()
                .is_some_and(|program| program.len() > 3000)
        );
        assert_eq!(
            Status {
                program: long.program.clone(),
                ..read
            },
            long
        );
    }

    #[test]
    fn page_is_not_settled_during_and_after_an_update() {
        let (old, new) = (
            Status::read(PAGE.as_bytes()),
            Status::read(b"program other"),
        );
        let (before, after) = (written(&old), written(&new));
        assert!(is_settled(&before, &before) && !is_settled(&before, &after));
        let during = [WRITING, &after[WRITING.len()..]].concat();
        assert!(!is_settled(&during, &during));
    }

    #[test]
    fn restart_is_recent_for_five_minutes_without_the_last_half_one() {
        let at = |seconds: u64| MonotonicTime::from_ns(seconds * 1_000_000_000);
        let mut recent = RecentRestarts::default();
        (30_000..30_300).for_each(|second| recent.count(at(second)));
        let numbers = [20_000, 30_299, 30_300, 30_569, 30_570, 90_000]
            .map(|second| recent.number_at(at(second)));
        assert_eq!(numbers, [300, 300, 270, 30, 0, 0]);
    }

    /// Returns any lines with the keys of a page.
    fn hostile_page() -> impl Strategy<Value = Vec<u8>> {
        let keys: Vec<&str> = PAGE
            .lines()
            .filter_map(|line| line.split(' ').next())
            .collect();
        let value = prop_oneof![
            any::<i64>().prop_map(|number| number.to_string().into_bytes()),
            prop::collection::vec(1_u8.., 0..20),
        ];
        let line = (prop::sample::select(keys), value)
            .prop_map(|(key, value)| [key.as_bytes(), b" ", &value, b"\n"].concat());
        prop::collection::vec(line, 0..40).prop_map(|lines| lines.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(3), ..Default::default() })]

        #[test]
        fn hostile_page_is_read_as_facts_that_a_supervisor_can_write(page in hostile_page()) {
            let status = Status::read(&page);
            prop_assert_eq!(Status::read(&written(&status)), status);
        }
    }
}
