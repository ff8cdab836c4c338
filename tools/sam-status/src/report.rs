//! What sam-status reports about one program. The JSON form is a stable interface.

use libsam::engine::control_page::Phase;
use libsam::engine::status_page::Activity;
use libsam::engine::time::MonotonicTime;
use nix::unistd::Uid;
use serde::Serialize;

use crate::clocks::{Now, ms_to_ns, ns_to_ms};
use crate::found::Found;
use crate::printable::printable;
use crate::state::{State, Urgency};

/// A program is failing once it has failed this often within five minutes.
const FAILING_THRESHOLD: u64 = 3;

/// How late a working supervisor may act, on top of the one interval by which it may postpone.
const TOLERATED_DELAY_MS: u64 = 1000;

/// One element of the JSON array. sam-status(8) describes the members.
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
    pub last_diagnosis: Option<LastDiagnosis>,
    pub library: Option<String>,
    pub library_is_old: bool,
    pub service: Option<String>,
    /// A second name by which the program can be selected: that of its wrapper, such as `env`.
    #[serde(skip)]
    pub alias: Option<String>,
    #[serde(skip)]
    pub uid: Uid,
    /// Whether times are unknown because the program's clocks cannot be compared with ours.
    #[serde(skip)]
    pub has_other_clocks: bool,
}

/// The last notable event that the supervisor logged.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LastEvent {
    /// The text of the log line.
    pub what: String,
    /// Unix time in seconds.
    pub at: Option<f64>,
    pub age_ms: Option<u64>,
}

/// How the previous instance terminated.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LastEnd {
    pub instance: u32,
    /// The pid in the instance's own PID namespace. `None` if sam-run could not start the program.
    pub pid: Option<i32>,
    /// The same value as the log field SAM_REASON.
    pub reason: String,
    pub exit_code: Option<i32>,
    pub signal: Option<String>,
    /// Whether the kernel set out to write a core dump.
    pub core: bool,
    /// Unix time in seconds.
    pub at: Option<f64>,
    pub age_ms: Option<u64>,
}

/// What the supervisor observed when it last warned an instance for its silence.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct LastDiagnosis {
    pub instance: u32,
    pub what: String,
    /// Unix time in seconds.
    pub at: Option<f64>,
    pub age_ms: Option<u64>,
}

impl Report {
    pub fn of(found: &Found) -> Report {
        let status = &found.status;
        let mut report = Report {
            program: printable(&found.program),
            supervisor: found.pid,
            user: found.user.to_string(),
            instance: status.instance,
            pid: found.instance,
            spare: found.spare,
            state: State::of(status, found.view),
            failing: false,
            well: false,
            policy: status.policy.as_ref().map(printable),
            interval_ms: status.interval_ms,
            heartbeat_age_ms: None,
            time_left_ms: None,
            restarts: status.restarts,
            recent_restarts: None,
            uptime_ms: None,
            last: LastEvent::of(found),
            last_end: LastEnd::of(found),
            last_diagnosis: LastDiagnosis::of(found),
            library: status.library.as_ref().map(printable),
            library_is_old: found.library_was_replaced || is_old(status.library.as_deref()),
            service: found.service.as_ref().map(printable),
            alias: status.alias.as_ref().map(printable),
            uid: found.user,
            has_other_clocks: found.clocks.is_none(),
        };

        if let Some(offsets) = found.clocks {
            let now = found.seen_at.shifted_by(offsets);
            report.add_deadline(found, now);
            report.add_history(found, now);
        }
        report.well = report.urgency() == Urgency::None;
        report
    }

    /// Adds the heartbeat's age and the time left. `now` is on the supervisor's clocks.
    fn add_deadline(&mut self, found: &Found, now: Now) {
        // Only a forged heartbeat can be in the future.
        let heartbeat_ns = found
            .view
            .and_then(|view| view.heartbeat)
            .map(MonotonicTime::as_ns)
            .filter(|&heartbeat_ns| heartbeat_ns <= now.monotonic);

        // While a program starts or stops, sam-run sends the heartbeats on its behalf.
        let is_excused = found.view.is_some_and(|view| view.stopping || view.held);
        if self.state != State::Starting && !is_excused {
            self.heartbeat_age_ms = heartbeat_ns.map(|sent| ns_to_ms(now.monotonic - sent));
        }

        let Some(deadline_ns) = deadline_ns(found, heartbeat_ns) else {
            return;
        };
        let tolerance_ms = self
            .interval_ms
            .unwrap_or(0)
            .saturating_add(TOLERATED_DELAY_MS);
        if now.monotonic > deadline_ns.saturating_add(ms_to_ns(tolerance_ms)) {
            self.state = State::Unwatched;
        }
        // The supervisor's deadline says nothing about how long sam-run lets a program stop.
        if self.state != State::Stopping {
            self.time_left_ms = Some(ns_to_ms(deadline_ns.saturating_sub(now.monotonic)));
        }
    }

    /// Adds the uptime and the recent restarts. `now` is on the supervisor's clocks.
    fn add_history(&mut self, found: &Found, now: Now) {
        let status = &found.status;
        if found.instance.is_some() {
            self.uptime_ms = status
                .born_ns
                .map(|born| ns_to_ms(now.since_boot.saturating_sub(born)));
        }

        let now = MonotonicTime::from_ns(now.monotonic);
        self.recent_restarts = status
            .recent_restarts
            .map(|restarts| restarts.number_at(now));

        // Older libraries do not distinguish failures from other restarts.
        let failures = status.recent_failures.or(status.recent_restarts);
        let failures = failures.map_or(0, |failures| failures.number_at(now));
        self.failing = failures >= FAILING_THRESHOLD && self.state != State::Finalized;
    }

    pub fn urgency(&self) -> Urgency {
        if self.failing {
            Urgency::Trouble
        } else {
            self.state.urgency()
        }
    }
}

/// Returns when the supervisor will next warn, kill or restart, on CLOCK_MONOTONIC.
fn deadline_ns(found: &Found, heartbeat_ns: Option<u64>) -> Option<u64> {
    match found.status.activity? {
        Activity::Watched if found.view?.phase == Phase::Started => {
            let interval_ns = ms_to_ns(found.status.interval_ms?);
            Some(heartbeat_ns.unwrap_or(0).saturating_add(interval_ns))
        }
        Activity::Warned | Activity::Ending | Activity::Pausing => found.status.until_ns,
        _ => None,
    }
}

impl LastDiagnosis {
    fn of(found: &Found) -> Option<LastDiagnosis> {
        let status = &found.status;
        let moment = found
            .seen_at
            .look_back(status.diagnosis_at_ns?, found.clocks);
        Some(LastDiagnosis {
            instance: status.diagnosis_instance?,
            what: printable(status.diagnosis.as_ref()?),
            at: moment.unix_time,
            age_ms: moment.age_ms,
        })
    }
}

impl LastEvent {
    fn of(found: &Found) -> Option<LastEvent> {
        let moment = found
            .seen_at
            .look_back(found.status.last_at_ns?, found.clocks);
        Some(LastEvent {
            what: printable(found.status.last.as_ref()?),
            at: moment.unix_time,
            age_ms: moment.age_ms,
        })
    }
}

impl LastEnd {
    fn of(found: &Found) -> Option<LastEnd> {
        let status = &found.status;
        let moment = found.seen_at.look_back(status.end_at_ns?, found.clocks);
        Some(LastEnd {
            instance: status.end_instance?,
            pid: status.end_pid,
            reason: printable(status.end_reason.as_ref()?),
            exit_code: status.end_exit_code,
            signal: status.end_signal.as_ref().map(printable),
            core: status.end_core == Some(true),
            at: moment.unix_time,
            age_ms: moment.age_ms,
        })
    }
}

/// Returns whether a library is older than sam-status. Up to 0.2.0, libraries publish no version.
fn is_old(version: Option<&str>) -> bool {
    version
        .is_none_or(|version| version_numbers(version) < version_numbers(env!("CARGO_PKG_VERSION")))
}

fn version_numbers(version: &str) -> Vec<u64> {
    version
        .split(['.', '-', '+'])
        .map_while(|number| number.parse().ok())
        .collect()
}

#[cfg(test)]
impl Report {
    /// Returns a report about a healthy program, for tests.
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
            last_diagnosis: None,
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
            alias: None,
            uid: Uid::from_raw(33),
            has_other_clocks: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use libsam::engine::control_page::View;
    use libsam::engine::status_page::{RecentRestarts, Status};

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
    fn restarts_that_are_not_failures_do_not_make_a_program_failing() {
        let mut found = restarted(5, Activity::Watched);
        let mut failures = RecentRestarts::default();
        for expected in [false, false, false, true] {
            found.status.recent_failures = Some(failures);
            let report = Report::of(&found);
            assert_eq!((report.failing, report.well), (expected, !expected));
            assert_eq!(report.recent_restarts, Some(5));

            failures.count(MonotonicTime::from_ns(NOW.monotonic));
        }
    }

    #[test]
    fn stopping_program_needs_attention_and_has_no_heartbeat() {
        let stopping = view(Phase::Started, 9_700 * MS).map(|view| View {
            stopping: true,
            ..view
        });
        let mut found = found(Activity::Watched, stopping);

        let report = Report::of(&found);
        assert_eq!((report.state, report.well), (State::Stopping, false));
        assert_eq!((report.heartbeat_age_ms, report.time_left_ms), (None, None));

        found.status.end_is_final = Some(true);
        let report = Report::of(&found);
        assert_eq!(
            (report.state, report.heartbeat_age_ms),
            (State::ToldToEnd, None)
        );

        found.status.activity = Some(Activity::Warned);
        assert_eq!(Report::of(&found).state, State::Warned);
    }
}
