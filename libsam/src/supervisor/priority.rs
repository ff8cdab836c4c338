//! Keeps the supervisor above a real-time program (SAM_PRIORITY).
//!
//! A real-time thread that spins keeps every process with a lower priority off its CPU, including
//! the one that should kill it. The supervisor raises its priority before the first fork. If the
//! program becomes real-time later, the instance raises it in `sam_start`, because by then the
//! supervisor may no longer get to run.
//!
//! The cluster helper shares the supervisor's priority. So does a wrapper, which relays heartbeats
//! and signals, and which restores the original priority for the programs that it executes.

use std::fmt;
use std::sync::atomic::{AtomicI32, Ordering::Relaxed};

use nix::errno::Errno;

use crate::log::{Entry, LogId, Priority};
use crate::settings::{Settings, SupervisorPriority};
use crate::signal::Pid;
use crate::sys::priority::{self, THIS_THREAD};

/// A reason not to raise the priority unless SAM_PRIORITY asks for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// The filter may kill a process that calls sched_setscheduler(2).
    Seccomp,
    /// The fork of a large program may exceed RLIMIT_RTTIME.
    TimeBudget,
    /// SCHED_DEADLINE outranks every priority, and cannot be restored by sched_setscheduler(2).
    Deadline,
}

impl Obstacle {
    fn find() -> Option<Obstacle> {
        if priority::has_seccomp_filter() {
            Some(Obstacle::Seccomp)
        } else if priority::has_rttime_limit() {
            Some(Obstacle::TimeBudget)
        } else if priority::has_deadline_policy() {
            Some(Obstacle::Deadline)
        } else {
            None
        }
    }
}

/// A problem that the administrator should know about. `program` is the program's real-time
/// priority, and `chosen` is the value of SAM_PRIORITY.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Warning {
    /// The supervisor did not try to rise above the program.
    Skipped { program: i32, obstacle: Obstacle },
    /// The kernel refused a priority above the program's.
    CannotOutrank { program: i32, errno: Errno },
    /// The kernel refused the priority in SAM_PRIORITY.
    Refused { chosen: i32, errno: Errno },
    /// The priority in SAM_PRIORITY is not above the program's.
    TooLow { chosen: i32, program: i32 },
    /// The priority in SAM_PRIORITY subjects the supervisor to RLIMIT_RTTIME.
    TimeBudget { chosen: i32 },
}

impl Warning {
    pub fn entry(self) -> Entry {
        Entry {
            priority: Priority::Warning,
            id: LogId::Priority,
            text: self.to_string(),
            fields: vec![],
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Warning::Skipped { program, obstacle } => {
                let obstacle = match obstacle {
                    Obstacle::Seccomp => "a seccomp filter",
                    Obstacle::TimeBudget => "RLIMIT_RTTIME",
                    Obstacle::Deadline => "SCHED_DEADLINE",
                };
                write!(
                    f,
                    "the program has the real-time priority {program}, but the supervisor does \
                     not raise its own under {obstacle}, and may miss a hang (set SAM_PRIORITY to \
                     a number or to off)"
                )
            }
            Warning::CannotOutrank { program, errno } => {
                let reason = match errno {
                    Errno::EINVAL => "there is none",
                    errno => errno.desc(),
                };
                write!(
                    f,
                    "the program has the real-time priority {program}, and the supervisor cannot \
                     have a higher one ({reason}): it may not notice a hang (see SAM_PRIORITY)"
                )
            }
            Warning::Refused { chosen, errno } => {
                write!(f, "cannot apply SAM_PRIORITY={chosen}: {}", errno.desc())
            }
            Warning::TooLow { chosen, program } => write!(
                f,
                "SAM_PRIORITY={chosen} is not above the program's real-time priority {program}, \
                 so the supervisor may miss a hang"
            ),
            Warning::TimeBudget { chosen } => write!(
                f,
                "with SAM_PRIORITY={chosen}, RLIMIT_RTTIME applies to the supervisor, and a slow \
                 fork may kill it"
            ),
        }
    }
}

/// Decides when to raise the supervisor's priority. Each instance inherits a copy from the time of
/// `sam_register`.
#[derive(Debug)]
pub struct PriorityKeeper {
    setting: SupervisorPriority,
    /// The obstacle that applies to the supervisor. An instance may have one of its own.
    obstacle: Option<Obstacle>,
    /// The highest priority of the program that has been handled so far.
    highest: AtomicI32,
}

impl PriorityKeeper {
    /// Examines the calling process, which is about to become the supervisor.
    pub fn new(settings: &Settings) -> PriorityKeeper {
        let obstacle = Obstacle::find();

        // Under a seccomp filter, even restoring the priority may be fatal.
        let is_chosen = matches!(settings.priority, SupervisorPriority::Fixed(_));
        if is_chosen || obstacle != Some(Obstacle::Seccomp) {
            priority::remember(settings.wrapper.is_some());
        }

        PriorityKeeper {
            setting: settings.priority,
            obstacle,
            highest: AtomicI32::new(0),
        }
    }

    /// Raises the priority of the calling thread, which is about to fork the first instance.
    pub fn raise_self(&self) -> [Option<Warning>; 2] {
        let program = priority::highest();

        let setting_warning = match self.setting {
            SupervisorPriority::Fixed(chosen) => apply_chosen(chosen),
            _ => None,
        };
        let program_warning = self.outrank(program, THIS_THREAD);
        [setting_warning, program_warning]
    }

    /// Returns `true` if `program` is higher than any priority that the program has had so far.
    pub fn has_risen(&self, program: i32) -> bool {
        program > self.highest.load(Relaxed)
    }

    /// Raises the thread `supervisor` above the priority `program`, if the setting and the
    /// circumstances allow it. Does nothing for a priority that has been handled before.
    pub fn outrank(&self, program: i32, supervisor: Pid) -> Option<Warning> {
        let previous_highest = self.highest.fetch_max(program, Relaxed);
        if program <= previous_highest {
            return None;
        }

        match self.setting {
            SupervisorPriority::Off => None,
            SupervisorPriority::Fixed(chosen) if chosen > program => None,
            SupervisorPriority::Fixed(chosen) => Some(Warning::TooLow { chosen, program }),
            SupervisorPriority::Auto => self.raise_above(program, supervisor),
        }
    }

    fn raise_above(&self, program: i32, supervisor: Pid) -> Option<Warning> {
        if priority::of(supervisor) > program {
            return None;
        }
        if let Some(obstacle) = self.obstacle.or_else(Obstacle::find) {
            return Some(Warning::Skipped { program, obstacle });
        }

        match priority::set_real_time(supervisor, program + 1) {
            Ok(()) => None,
            Err(errno) => Some(Warning::CannotOutrank { program, errno }),
        }
    }
}

/// Gives the calling thread the priority from SAM_PRIORITY.
fn apply_chosen(chosen: i32) -> Option<Warning> {
    match priority::set_real_time(THIS_THREAD, chosen) {
        Err(errno) => Some(Warning::Refused { chosen, errno }),
        Ok(()) if priority::has_rttime_limit() => Some(Warning::TimeBudget { chosen }),
        Ok(()) => None,
    }
}

/// Gives all threads of `helper` the priority of the supervisor, if that has been raised.
pub fn share_with(helper: Pid) {
    let Some(raised) = priority::raised() else {
        return;
    };
    if priority::of(helper) < raised {
        priority::set_all_threads(helper, raised);
    }
}
