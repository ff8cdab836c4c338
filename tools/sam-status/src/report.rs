//! The report about one supervised program. As JSON it is a stable interface, see sam-status(8).

use libsam::engine::control_page::{Phase, View};
use libsam::engine::status_page::Activity;
use libsam::engine::time::MonotonicTime;
use nix::unistd::Uid;
use serde::{Serialize, Serializer};

use crate::clocks::{Now, ms};
use crate::found::Found;
use crate::printable::printable;

/// The number of recent restarts from which on a program counts as failing.
const FAILING: u64 = 3;

/// The longest time by which a running supervisor acts late on silence, beside the interval by which it may put that off.
const LATENESS_MS: u64 = 1000;

/// The report about a supervisor and its program, an object of the JSON array. sam-status(8) explains the members.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    pub program: String,
    pub supervisor: u32,
    pub user: String,
    pub instance: Option<u32>,
    pub pid: Option<u32>,
    pub spare: Option<u32>,
    pub state: State,
    pub failing: bool,
    pub well: bool,
    pub policy: Option<String>,
    pub interval_ms: Option<u64>,
    pub heartbeat_age_ms: Option<u64>,
    pub time_left_ms: Option<u64>,
    pub restarts: Option<u64>,
    pub recent_restarts: Option<u64>,
    pub uptime_ms: Option<u64>,
    pub last: Option<LastEvent>,
    pub last_end: Option<LastEnd>,
    pub library: Option<String>,
    pub library_is_old: bool,
    pub service: Option<String>,
    #[serde(skip)]
    pub uid: Uid,
    /// `true` if the times are not known, because the clocks of the program cannot be compared with those of sam-status.
    #[serde(skip)]
    pub has_other_clocks: bool,
}

/// The last event that the supervisor logged.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LastEvent {
    /// The text of the log line.
    pub what: String,
    /// The time of the event, in seconds since 1970.
    pub at: Option<f64>,
    pub age_ms: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LastEnd {
    pub instance: u32,
    /// The pid of the instance in its own PID namespace. `None` if sam-run could not start the program.
    pub pid: Option<i32>,
    /// The reason of the end, as the field SAM_REASON of the log has it.
    pub reason: String,
    pub exit_code: Option<i32>,
    pub signal: Option<String>,
    /// `true` if the kernel was to write a core file.
    pub core: bool,
    /// The time of the end, in seconds since 1970.
    pub at: Option<f64>,
    pub age_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The supervisor has killed the instance, which has not ended yet.
    BeingKilled,
    Warned,
    /// The supervisor does not act though it is time, such as on a late heartbeat: it is stopped or frozen.
    Unwatched,
    /// The status page does not say it in a way that this version can read.
    Unknown,
    /// The supervisor creates the next instance after a delay.
    Delayed,
    /// The supervisor is creating the next instance, or the program below sam-run has not shown yet that it works.
    Starting,
    WaitingForQuorum,
    /// The instance has crashed or exited, and the kernel has not ended it yet.
    Dying,
    /// The instance was told to end, and no restart follows its end.
    ToldToEnd,
    /// A debugger traces the instance.
    Held,
    /// The supervisor has ended.
    Ended,
    /// The instance is registered, and has not started health checking yet.
    Registered,
    /// The instance has started health checking.
    Running,
    /// The instance has stopped health checking.
    Stopped,
    /// The instance has called `sam_finalize`.
    Finalized,
}

/// The urgency of a state, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// The program fails, or cannot be judged.
    Trouble,
    /// The state needs attention if it lasts.
    Attention,
    None,
}

impl State {
    /// All states in the order of their definition, with their name in the table and in JSON.
    pub const ALL: [(State, &str, Urgency); 15] = [
        (State::BeingKilled, "being killed", Urgency::Trouble),
        (State::Warned, "warned", Urgency::Trouble),
        (State::Unwatched, "not watched", Urgency::Trouble),
        (State::Unknown, "unknown", Urgency::Trouble),
        (State::Delayed, "delayed", Urgency::Attention),
        (State::Starting, "starting", Urgency::Attention),
        (
            State::WaitingForQuorum,
            "waiting for quorum",
            Urgency::Attention,
        ),
        (State::Dying, "dying", Urgency::Attention),
        (State::ToldToEnd, "told to end", Urgency::Attention),
        (State::Held, "held by a debugger", Urgency::Attention),
        (State::Ended, "ended", Urgency::Attention),
        (State::Registered, "registered", Urgency::None),
        (State::Running, "running", Urgency::None),
        (State::Stopped, "stopped", Urgency::None),
        (State::Finalized, "finalized", Urgency::None),
    ];

    pub fn name(self) -> &'static str {
        State::ALL[self as usize].1
    }

    pub fn urgency(self) -> Urgency {
        State::ALL[self as usize].2
    }

    /// Returns the state in the view of the supervisor and of the instance.
    fn of(activity: Option<Activity>, view: Option<View>) -> State {
        let Some(activity) = activity else {
            return State::Unknown;
        };
        match (activity, view.map(|view| view.phase)) {
            (Activity::Launching, _) | (Activity::Watched, None) => State::Starting,
            (Activity::Pausing, _) => State::Delayed,
            (Activity::Over, _) => State::Ended,
            (Activity::Held, _) => State::Held,
            (Activity::Warned, _) => State::Warned,
            (Activity::Ending, _) => State::BeingKilled,
            (Activity::Dying, _) => State::Dying,
            (Activity::Watched, Some(Phase::Registered | Phase::Started))
                if view.is_some_and(|view| view.starting) =>
            {
                State::Starting
            }
            (Activity::Watched, Some(Phase::Registered)) => State::Registered,
            (Activity::Watched, Some(Phase::Started)) => State::Running,
            (Activity::Watched, Some(Phase::Stopped)) => State::Stopped,
            (Activity::Watched, Some(Phase::Finalized)) => State::Finalized,
            (Activity::Watched, Some(Phase::Waiting)) => State::WaitingForQuorum,
        }
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl Report {
    pub fn of(found: &Found) -> Report {
        let Found {
            status,
            view,
            seen_at: now,
            ..
        } = found;
        let text = |text: &Option<String>| text.as_ref().map(printable);
        let last = status.last_at_ns.zip(text(&status.last));
        let mut report = Report {
            program: printable(&found.program),
            supervisor: found.pid,
            user: found.user.to_string(),
            instance: status.instance,
            pid: found.instance,
            spare: found.spare,
            state: match State::of(status.activity, *view) {
                // The program lives, but its next end is final. That needs attention.
                State::Registered | State::Running | State::Stopped | State::Finalized
                    if status.end_is_final == Some(true) =>
                {
                    State::ToldToEnd
                }
                state => state,
            },
            failing: false,
            well: false,
            policy: text(&status.policy),
            interval_ms: status.interval_ms,
            heartbeat_age_ms: None,
            time_left_ms: None,
            restarts: status.restarts,
            recent_restarts: None,
            uptime_ms: None,
            last: last.map(|(at, what)| {
                let (at, age_ms) = now.moment(at, found.clocks);
                LastEvent { what, at, age_ms }
            }),
            last_end: LastEnd::of(found),
            library_is_old: found.library_was_replaced || is_old(status.library.as_deref()),
            library: text(&status.library),
            service: text(&found.service),
            uid: found.user,
            has_other_clocks: found.clocks.is_none(),
        };
        if let Some(offsets) = found.clocks {
            report.add_times(found, now.on(offsets));
        }
        report.failing =
            report.recent_restarts >= Some(FAILING) && report.state != State::Finalized;
        report.well = report.urgency() == Urgency::None;
        report
    }

    /// Adds what the clocks since boot tell. `now` is the time that they show to the supervisor.
    fn add_times(&mut self, found: &Found, now: Now) {
        let Found { status, view, .. } = found;
        // A later time is forged by the instance.
        let heartbeat = view
            .and_then(|view| view.heartbeat)
            .map(MonotonicTime::as_ns);
        let heartbeat = heartbeat.filter(|&heartbeat| heartbeat <= now.monotonic);
        let is_started = view.is_some_and(|view| view.phase == Phase::Started);
        let deadline = match status.activity {
            Some(Activity::Watched) if is_started => status.interval_ms.map(|interval| {
                heartbeat
                    .unwrap_or(0)
                    .saturating_add(interval.saturating_mul(1_000_000))
            }),
            Some(Activity::Warned | Activity::Ending | Activity::Pausing) => status.until_ns,
            _ => None,
        };
        // While the program starts, the heartbeats are those of sam-run.
        self.heartbeat_age_ms = heartbeat
            .filter(|_| self.state != State::Starting)
            .map(|heartbeat| ms(now.monotonic - heartbeat));
        let patience = status
            .interval_ms
            .unwrap_or(0)
            .saturating_add(LATENESS_MS)
            .saturating_mul(1_000_000);
        if deadline.is_some_and(|deadline| now.monotonic > deadline.saturating_add(patience)) {
            self.state = State::Unwatched;
        }
        self.time_left_ms = deadline.map(|deadline| ms(deadline.saturating_sub(now.monotonic)));
        let restarts = status.recent_restarts.as_ref();
        self.recent_restarts =
            restarts.map(|restarts| restarts.number_at(MonotonicTime::from_ns(now.monotonic)));
        let born = status.born_ns.filter(|_| found.instance.is_some());
        self.uptime_ms = born.map(|born| ms(now.since_boot.saturating_sub(born)));
    }

    pub fn urgency(&self) -> Urgency {
        if self.failing {
            Urgency::Trouble
        } else {
            self.state.urgency()
        }
    }
}

impl LastEnd {
    /// Returns the last end of an instance, if there was one and the status page has all facts about it.
    fn of(found: &Found) -> Option<LastEnd> {
        let status = &found.status;
        let (at, age_ms) = found.seen_at.moment(status.end_at_ns?, found.clocks);
        Some(LastEnd {
            instance: status.end_instance?,
            pid: status.end_pid,
            reason: printable(status.end_reason.as_ref()?),
            exit_code: status.end_exit_code,
            signal: status.end_signal.as_ref().map(printable),
            core: status.end_core == Some(true),
            at,
            age_ms,
        })
    }
}

/// Returns `true` if a library of this version is older than sam-status. Version 0.2.0 and older ones do not tell theirs.
fn is_old(library: Option<&str>) -> bool {
    let numbers = |version: &str| -> Vec<u64> {
        version
            .split(['.', '-', '+'])
            .map_while(|number| number.parse().ok())
            .collect()
    };
    library.is_none_or(|version| numbers(version) < numbers(env!("CARGO_PKG_VERSION")))
}

#[cfg(test)]
impl Report {
    /// Returns a report for tests, about a program that runs.
    pub fn example() -> Report {
        Report {
            program: "daemon".to_owned(),
            supervisor: 123,
            user: "web".to_owned(),
            instance: Some(4),
            pid: Some(456),
            spare: None,
            state: State::Running,
            failing: false,
            well: true,
            policy: Some("restart+cmap".to_owned()),
            interval_ms: Some(2000),
            heartbeat_age_ms: Some(300),
            time_left_ms: Some(1700),
            restarts: Some(3),
            recent_restarts: Some(1),
            uptime_ms: Some(61_000),
            last: Some(LastEvent {
                what: "instance 3 (pid 455) died of SIGABRT (core requested)".to_owned(),
                at: Some(1000.0),
                age_ms: Some(61_050),
            }),
            last_end: Some(LastEnd {
                instance: 3,
                pid: Some(455),
                reason: "signal".to_owned(),
                exit_code: None,
                signal: Some("SIGABRT".to_owned()),
                core: true,
                at: Some(1000.0),
                age_ms: Some(61_050),
            }),
            library: Some("9.9.9".to_owned()),
            library_is_old: false,
            service: Some("daemon.service".to_owned()),
            uid: Uid::from_raw(33),
            has_other_clocks: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use libsam::engine::status_page::Status;

    use super::*;
    use crate::clocks::ClockOffsets;

    const MS: u64 = 1_000_000;

    const NOW: Now = Now {
        monotonic: 10_000 * MS,
        since_boot: 20_000 * MS,
        since_1970: 1_005_000 * MS,
    };

    /// A status page without the activity of the supervisor.
    const PAGE: &str = concat!(
        "written\nlibrary ",
        env!("CARGO_PKG_VERSION"),
        "\npolicy restart+cmap\ninterval_ms 2000\nuntil_ns 10700000000\ninstance 4\npid 3\nborn_ns 12500000000\n\
         end_is_final false\nrestarts 3\nrecent_restarts 0 0 0 0 0 0 0 0 0 0 0\n\
         end_instance 3\nend_pid 455\nend_at_ns 15000000000\nend_reason exited\nend_exit_code 3\n\
         last_at_ns 15000000000\nlast instance 3 (pid 455) exited 3\n",
    );

    fn found(activity: Activity, view: Option<View>) -> Found {
        Found {
            pid: 123,
            user: Uid::from_raw(33),
            clocks: Some(ClockOffsets::default()),
            program: "daemon".to_owned(),
            service: None,
            library_was_replaced: false,
            instance: Some(456),
            spare: None,
            status: Status {
                activity: Some(activity),
                ..Status::read(PAGE.as_bytes())
            },
            view,
            seen_at: NOW,
        }
    }

    fn view(phase: Phase, heartbeat: u64) -> Option<View> {
        Some(View {
            phase,
            heartbeat: Some(MonotonicTime::from_ns(heartbeat)),
            ..View::NO_INSTANCE
        })
    }

    fn report(activity: Activity, view: Option<View>) -> Report {
        Report::of(&found(activity, view))
    }

    /// Returns a supervisor whose running instance follows this number of recent restarts.
    fn restarted(restarts: u64, activity: Activity) -> Found {
        let mut found = found(activity, view(Phase::Started, 9_700 * MS));
        let recent = found.status.recent_restarts.as_mut().unwrap();
        (0..restarts).for_each(|_| recent.count(MonotonicTime::from_ns(NOW.monotonic)));
        found
    }

    #[test]
    fn time_left_is_the_time_until_the_next_action() {
        let beat = 9_700 * MS;
        for (activity, phase, expected) in [
            (Activity::Watched, Phase::Started, Some(1700)),
            (Activity::Watched, Phase::Registered, None),
            (Activity::Watched, Phase::Stopped, None),
            (Activity::Warned, Phase::Started, Some(700)),
            (Activity::Ending, Phase::Started, Some(700)),
            (Activity::Pausing, Phase::Registered, Some(700)),
            (Activity::Held, Phase::Started, None),
        ] {
            assert_eq!(
                report(activity, view(phase, beat)).time_left_ms,
                expected,
                "{activity:?} {phase:?}"
            );
        }
        let late = report(Activity::Watched, view(Phase::Started, 1000 * MS));
        assert_eq!(
            (late.time_left_ms, late.heartbeat_age_ms),
            (Some(0), Some(9000))
        );
        let future = report(Activity::Watched, view(Phase::Started, u64::MAX));
        assert_eq!(
            (future.time_left_ms, future.heartbeat_age_ms),
            (Some(0), None)
        );
    }

    #[test]
    fn state_that_needs_attention_is_not_well() {
        let well = |activity, phase| report(activity, view(phase, 9_700 * MS)).well;
        for phase in [
            Phase::Registered,
            Phase::Started,
            Phase::Stopped,
            Phase::Finalized,
        ] {
            assert!(well(Activity::Watched, phase), "{phase:?}");
        }
        assert!(!well(Activity::Watched, Phase::Waiting));
        for activity in [
            Activity::Launching,
            Activity::Warned,
            Activity::Ending,
            Activity::Held,
            Activity::Pausing,
            Activity::Over,
        ] {
            assert!(!well(activity, Phase::Started), "{activity:?}");
        }
        assert!(!report(Activity::Watched, None).well);

        for phase in [
            Phase::Registered,
            Phase::Started,
            Phase::Stopped,
            Phase::Finalized,
        ] {
            let mut told = found(Activity::Watched, view(phase, 9_700 * MS));
            told.status.end_is_final = Some(true);
            let report = Report::of(&told);
            assert_eq!(
                (report.state, report.well),
                (State::ToldToEnd, false),
                "{phase:?}"
            );
        }
    }

    #[test]
    fn program_whose_supervisor_does_not_act_on_silence_is_not_watched() {
        // The interval is 2000 ms.
        for (silent_ms, expected) in [
            (2500, State::Running),
            (4900, State::Running),
            (5100, State::Unwatched),
        ] {
            let report = report(
                Activity::Watched,
                view(Phase::Started, NOW.monotonic - silent_ms * MS),
            );
            assert_eq!(
                (report.state, report.well),
                (expected, expected == State::Running),
                "{silent_ms} ms"
            );
        }
        // The next step is due at 10,700 ms.
        for activity in [Activity::Warned, Activity::Ending, Activity::Pausing] {
            let state_at = |ms| {
                let seen_at = Now {
                    monotonic: ms * MS,
                    ..NOW
                };
                Report::of(&Found {
                    seen_at,
                    ..found(activity, view(Phase::Started, 0))
                })
                .state
            };
            assert_ne!(state_at(13_600), State::Unwatched, "{activity:?}");
            assert_eq!(state_at(13_800), State::Unwatched, "{activity:?}");
        }
    }

    #[test]
    fn program_that_was_restarted_three_times_in_five_minutes_is_failing_in_any_state() {
        let report = |restarts, activity| Report::of(&restarted(restarts, activity));
        let shown = |report: &Report| {
            (
                report.state,
                report.failing,
                report.recent_restarts,
                report.well,
            )
        };
        assert_eq!(
            shown(&report(2, Activity::Watched)),
            (State::Running, false, Some(2), true)
        );
        assert_eq!(
            shown(&report(3, Activity::Watched)),
            (State::Running, true, Some(3), false)
        );
        let seen_at = Now {
            monotonic: NOW.monotonic + 300_000 * MS,
            ..NOW
        };
        let beat = view(Phase::Started, seen_at.monotonic);
        let later = Report::of(&Found {
            view: beat,
            seen_at,
            ..restarted(3, Activity::Watched)
        });
        assert_eq!(shown(&later), (State::Running, false, Some(0), true));

        assert_eq!(report(2, Activity::Pausing).urgency(), Urgency::Attention);
        let delayed = report(3, Activity::Pausing);
        assert_eq!(
            (delayed.state, delayed.urgency()),
            (State::Delayed, Urgency::Trouble)
        );
        for (phase, state, is_failing) in [
            (Phase::Registered, State::Registered, true),
            (Phase::Finalized, State::Finalized, false),
        ] {
            let mut found = restarted(3, Activity::Watched);
            found.view = view(phase, 1);
            assert_eq!(
                shown(&Report::of(&found)),
                (state, is_failing, Some(3), !is_failing)
            );
        }
    }

    #[test]
    fn times_are_those_of_the_clocks_of_the_program() {
        let here = found(Activity::Watched, view(Phase::Started, 9_700 * MS));
        let times = |found: &Found| {
            let report = Report::of(found);
            [
                report.heartbeat_age_ms,
                report.time_left_ms,
                report.uptime_ms,
                report.recent_restarts,
            ]
        };
        assert_eq!(times(&here), [Some(300), Some(1700), Some(7500), Some(0)]);
        let ahead = ClockOffsets {
            monotonic: 50 * MS as i64,
            since_boot: -70 * MS as i64,
        };
        let elsewhere = Found {
            clocks: Some(ahead),
            ..here
        };
        assert_eq!(
            times(&elsewhere),
            [Some(350), Some(1650), Some(7430), Some(0)]
        );
        let unknown = Found {
            clocks: None,
            ..elsewhere
        };
        assert_eq!(times(&unknown), [None; 4]);
        let report = Report::of(&unknown);
        assert!(
            report.has_other_clocks && report.well && report.last.is_some(),
            "{report:?}"
        );
    }

    #[test]
    fn control_and_invisible_characters_are_replaced_in_all_texts() {
        let keys = ["library", "policy", "end_reason", "end_signal", "last"];
        let page = PAGE.to_owned()
            + &keys
                .map(|key| format!("{key} \x1b\u{202e}\u{85}\n"))
                .concat();
        let found = Found {
            program: "ht\u{200b}tpd".to_owned(),
            service: Some("\u{feff}.service\n".to_owned()),
            status: Status::read(page.as_bytes()),
            ..found(Activity::Watched, view(Phase::Started, 1))
        };
        let shown = format!("{:?}", Report::of(&found));
        // Debug escapes such characters.
        assert!(!shown.contains('\\'), "{shown}");
        assert_eq!(shown.matches("\"???\"").count(), keys.len(), "{shown}");
    }

    #[test]
    fn uptime_and_last_end_are_those_of_the_page() {
        let report = report(Activity::Watched, view(Phase::Started, 1));
        assert_eq!(report.uptime_ms, Some(7500));
        let end = LastEnd {
            instance: 3,
            pid: Some(455),
            reason: "exited".to_owned(),
            exit_code: Some(3),
            signal: None,
            core: false,
            at: Some(1000.0),
            age_ms: Some(5000),
        };
        assert_eq!(report.last_end, Some(end));
    }

    #[test]
    fn library_is_old_if_its_version_is_lower_or_its_file_was_replaced() {
        let mut current = found(Activity::Launching, None);
        let is_old = |found: &Found| Report::of(found).library_is_old;
        assert!(!is_old(&current));
        current.library_was_replaced = true;
        assert!(is_old(&current));
        for (version, expected) in [
            ("0.0.9", true),
            ("0.1.10", true),
            ("0.10.0", false),
            ("1.0.0", false),
        ] {
            let status = Status {
                library: Some(version.to_owned()),
                ..Status::default()
            };
            assert_eq!(
                is_old(&Found {
                    status,
                    ..found(Activity::Launching, None)
                }),
                expected,
                "{version}"
            );
        }
    }

    #[test]
    fn fact_that_a_page_lacks_is_unknown() {
        let status = Status::read(b"2 ts-mas\x01 the page of version 0.2.0");
        let report = Report::of(&Found {
            status,
            ..found(Activity::Over, None)
        });
        assert_eq!(
            (report.program.as_str(), report.state, report.well),
            ("daemon", State::Unknown, false)
        );
        assert_eq!(
            (report.library_is_old, report.restarts, report.last_end),
            (true, None, None)
        );
    }

    #[test]
    fn states_are_ordered_by_their_urgency() {
        assert!(
            State::ALL
                .iter()
                .map(|row| row.0 as usize)
                .eq(0..=State::Finalized as usize)
        );
        assert!(State::ALL.map(|row| row.2).is_sorted());
    }
}
