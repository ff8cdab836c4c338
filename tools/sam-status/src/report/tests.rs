//! Tests of the reports that follow from given status and control pages.

use libsam::engine::control_page::View;
use libsam::engine::status_page::{RecentRestarts, Status};

use super::*;
use crate::clocks::ClockOffsets;

/// A millisecond, in nanoseconds.
const MS: u64 = 1_000_000;

const NOW: Now = Now {
    monotonic: 10_000 * MS,
    boottime: 20_000 * MS,
    realtime: 1_005_000 * MS,
};

/// The time of a heartbeat that is well within the interval.
const RECENT_HEARTBEAT: u64 = NOW.monotonic - HEARTBEAT_AGE_MS * MS;

/// The age of [`RECENT_HEARTBEAT`].
const HEARTBEAT_AGE_MS: u64 = 300;

/// The interval in [`PAGE`].
const INTERVAL_MS: u64 = 2000;

/// The time from [`NOW`] to `until_ns` in [`PAGE`], when the supervisor takes its next step.
const NEXT_STEP_IN_MS: u64 = 700;

/// The time from `born_ns` in [`PAGE`] to [`NOW`].
const UPTIME_MS: u64 = 7500;

/// The phases in which an instance needs no attention.
const HEALTHY_PHASES: [Phase; 4] = [
    Phase::Registered,
    Phase::Started,
    Phase::Stopped,
    Phase::Finalized,
];

/// A status page without the activity of the supervisor.
const PAGE: &str = concat!(
    "written\n",
    concat!("library ", env!("CARGO_PKG_VERSION"), "\n"),
    "policy restart+cmap\n",
    "interval_ms 2000\n",
    "until_ns 10700000000\n",
    "instance 4\n",
    "pid 3\n",
    "born_ns 12500000000\n",
    "end_is_final false\n",
    "restarts 3\n",
    "recent_restarts 0 0 0 0 0 0 0 0 0 0 0\n",
    "end_instance 3\n",
    "end_pid 455\n",
    "end_at_ns 15000000000\n",
    "end_reason exited\n",
    "end_exit_code 3\n",
    "last_at_ns 15000000000\n",
    "last instance 3 (pid 455) exited 3\n",
);

/// Returns a supervisor with the status page [`PAGE`] and the control page `view`.
fn supervisor(activity: Activity, view: Option<View>) -> Found {
    Found {
        pid: 123,
        user: Uid::from_raw(33),
        in_other_pid_namespace: false,
        clocks: Some(ClockOffsets::default()),
        has_guard: false,
        status_page: PageLocation::default(),
        program: "daemon".to_owned(),
        service: None,
        library_was_replaced: false,
        instance: Some(456),
        published: PublishedInstance::Exists,
        spare: None,
        status: Status {
            activity: Some(activity),
            ..Status::read(PAGE.as_bytes())
        },
        view,
        seen_at: NOW,
    }
}

fn view(phase: Phase, heartbeat_ns: u64) -> Option<View> {
    Some(View {
        phase,
        heartbeat: Some(MonotonicTime::from_ns(heartbeat_ns)),
        ..View::NO_INSTANCE
    })
}

fn report(activity: Activity, view: Option<View>) -> Report {
    Report::new(&supervisor(activity, view))
}

/// Returns a supervisor whose instance is running and healthy.
fn running() -> Found {
    supervisor(Activity::Watched, view(Phase::Started, RECENT_HEARTBEAT))
}

/// Returns a supervisor that has just restarted its program this number of times.
fn restarted(restarts: u64) -> Found {
    let mut found = running();
    let recent = found.status.recent_restarts.as_mut().unwrap();
    for _ in 0..restarts {
        recent.record(MonotonicTime::from_ns(NOW.monotonic));
    }
    found.status.recent_failures = found.status.recent_restarts;
    found
}

#[test]
fn time_left_is_the_time_until_the_next_action() {
    let until_warning = Some(INTERVAL_MS - HEARTBEAT_AGE_MS);
    let until_next_step = Some(NEXT_STEP_IN_MS);

    for (activity, phase, expected) in [
        (Activity::Watched, Phase::Started, until_warning),
        (Activity::Watched, Phase::Registered, None),
        (Activity::Watched, Phase::Stopped, None),
        (Activity::Warned, Phase::Started, until_next_step),
        (Activity::Ending, Phase::Started, until_next_step),
        (Activity::Pausing, Phase::Registered, until_next_step),
        (Activity::Held, Phase::Started, None),
    ] {
        let report = report(activity, view(phase, RECENT_HEARTBEAT));

        assert_eq!(report.time_left_ms, expected, "{activity:?} {phase:?}");
    }
}

#[test]
fn overdue_heartbeat_leaves_no_time() {
    let silent_ms = 9000;
    let heartbeat = NOW.monotonic - silent_ms * MS;

    let report = report(Activity::Watched, view(Phase::Started, heartbeat));

    assert_eq!(report.time_left_ms, Some(0));
    assert_eq!(report.heartbeat_age_ms, Some(silent_ms));
}

#[test]
fn heartbeat_from_the_future_is_ignored() {
    let report = report(Activity::Watched, view(Phase::Started, u64::MAX));

    // The report is the same as without any heartbeat, so the warning is overdue.
    assert_eq!(report.time_left_ms, Some(0));
    assert_eq!(report.heartbeat_age_ms, None);
}

#[test]
fn watched_instance_is_healthy_unless_it_waits_for_quorum_or_has_no_control_page() {
    for phase in HEALTHY_PHASES {
        let report = report(Activity::Watched, view(phase, RECENT_HEARTBEAT));
        assert!(report.is_healthy, "{phase:?}");
    }

    assert!(!report(Activity::Watched, view(Phase::Waiting, RECENT_HEARTBEAT)).is_healthy);
    assert!(!report(Activity::Watched, None).is_healthy);
}

#[test]
fn program_is_unhealthy_while_its_supervisor_does_anything_but_watch() {
    for activity in [
        Activity::Launching,
        Activity::Warned,
        Activity::Ending,
        Activity::Held,
        Activity::Pausing,
        Activity::Over,
    ] {
        let report = report(activity, view(Phase::Started, RECENT_HEARTBEAT));

        assert!(!report.is_healthy, "{activity:?}");
    }
}

#[test]
fn program_that_was_asked_to_stop_is_unhealthy() {
    for phase in HEALTHY_PHASES {
        let mut found = supervisor(Activity::Watched, view(phase, RECENT_HEARTBEAT));
        // The supervisor publishes this once it has received a stop request.
        found.status.end_is_final = Some(true);

        let report = Report::new(&found);

        assert_eq!(report.state, State::ToldToEnd, "{phase:?}");
        assert!(!report.is_healthy, "{phase:?}");
    }
}

#[test]
fn program_whose_supervisor_does_not_act_on_silence_is_not_watched() {
    // The warning is due after 2000 ms, and may be late by that interval and one second, which
    // makes 5000 ms.
    for (silent_ms, state, is_healthy) in [
        (2500, State::Running, true),
        (4900, State::Running, true),
        (5100, State::Unwatched, false),
    ] {
        let heartbeat = NOW.monotonic - silent_ms * MS;

        let report = report(Activity::Watched, view(Phase::Started, heartbeat));

        assert_eq!(report.state, state, "{silent_ms} ms");
        assert_eq!(report.is_healthy, is_healthy, "{silent_ms} ms");
    }
}

#[test]
fn program_whose_supervisor_misses_its_next_step_is_not_watched() {
    // The next step may be late by the interval and one second.
    let latest_ns = NOW.monotonic + (NEXT_STEP_IN_MS + INTERVAL_MS + 1000) * MS;

    for activity in [Activity::Warned, Activity::Ending, Activity::Pausing] {
        let mut found = supervisor(activity, view(Phase::Started, 0));

        found.seen_at.monotonic = latest_ns - 100 * MS;
        assert_ne!(Report::new(&found).state, State::Unwatched, "{activity:?}");

        found.seen_at.monotonic = latest_ns + 100 * MS;
        assert_eq!(Report::new(&found).state, State::Unwatched, "{activity:?}");
    }
}

/// Returns a supervisor whose instance has time to shut down until `until_ms`, and has been silent
/// for `silent_ms`.
fn with_time_to_shut_down(until_ms: u64, silent_ms: u64) -> Found {
    let heartbeat = NOW.monotonic - silent_ms * MS;
    let mut found = supervisor(Activity::Watched, view(Phase::Started, heartbeat));
    found.status.excused_until_ns = Some(until_ms * MS);
    found
}

#[test]
fn silent_save_is_told_to_end_until_its_supervisor_misses_the_end_of_the_time() {
    // It is 10,000 ms, and the warning may be late by the interval and one second.
    for (until_ms, silent_ms, state, time_left_ms) in [
        (80_000, 9000, State::ToldToEnd, 70_000),
        (7100, 9000, State::ToldToEnd, 0),
        (6900, 9000, State::Unwatched, 0),
        (6900, 300, State::ToldToEnd, 1700),
    ] {
        let mut found = with_time_to_shut_down(until_ms, silent_ms);
        found.status.end_is_final = Some(true);

        let report = Report::new(&found);

        assert_eq!(report.state, state, "{until_ms} {silent_ms}");
        assert_eq!(report.time_left_ms, Some(time_left_ms));
    }
}

#[test]
fn instance_that_is_silent_for_an_interval_after_sigquit_is_stopping() {
    for (until_ms, silent_ms, state, time_left_ms) in [
        (80_000, 1900, State::Running, 70_000),
        (80_000, 2000, State::Stopping, 70_000),
        (7100, 9000, State::Stopping, 0),
        (6900, 9000, State::Unwatched, 0),
        (6900, 300, State::Running, 1700),
    ] {
        let report = Report::new(&with_time_to_shut_down(until_ms, silent_ms));

        assert_eq!(report.state, state, "{until_ms} {silent_ms}");
        assert_eq!(report.time_left_ms, Some(time_left_ms));
        assert_eq!(report.heartbeat_age_ms, Some(silent_ms));
    }
}

#[test]
fn running_program_is_failing_from_the_third_recent_restart() {
    for (restarts, is_failing) in [(2, false), (3, true)] {
        let report = Report::new(&restarted(restarts));

        assert_eq!(report.state, State::Running);
        assert_eq!(report.recent_restarts, Some(restarts));
        assert_eq!(report.failing, is_failing, "{restarts} restarts");
        assert_eq!(report.is_healthy, !is_failing, "{restarts} restarts");
    }
}

#[test]
fn restarts_no_longer_count_after_five_minutes() {
    let mut found = restarted(3);
    // Five minutes later, the program has just sent a heartbeat.
    found.seen_at.monotonic += 5 * 60_000 * MS;
    found.view = view(Phase::Started, found.seen_at.monotonic);

    let report = Report::new(&found);

    assert_eq!(report.state, State::Running);
    assert_eq!(report.recent_restarts, Some(0));
    assert!(!report.failing);
    assert!(report.is_healthy);
}

#[test]
fn delayed_program_is_critical_only_if_it_is_failing() {
    for (restarts, urgency) in [(2, Urgency::Attention), (3, Urgency::Critical)] {
        let mut found = restarted(restarts);
        found.status.activity = Some(Activity::Pausing);

        let report = Report::new(&found);

        assert_eq!(report.state, State::Delayed);
        assert_eq!(report.urgency(), urgency);
    }
}

#[test]
fn program_with_three_recent_restarts_is_failing_unless_it_has_finalized() {
    for (phase, state, is_failing) in [
        (Phase::Registered, State::Registered, true),
        (Phase::Finalized, State::Finalized, false),
    ] {
        let mut found = restarted(3);
        found.view = view(phase, 1);

        let report = Report::new(&found);

        assert_eq!(report.state, state);
        assert_eq!(report.recent_restarts, Some(3));
        assert_eq!(report.failing, is_failing, "{phase:?}");
        assert_eq!(report.is_healthy, !is_failing, "{phase:?}");
    }
}

#[test]
fn restarts_that_are_not_failures_do_not_make_a_program_failing() {
    let mut found = restarted(5);
    let mut failures = RecentRestarts::default();

    // Each round counts one more of the five restarts as a failure. It takes three to be failing.
    for failure_count in 0..=3 {
        found.status.recent_failures = Some(failures);

        let report = Report::new(&found);
        assert_eq!(report.recent_restarts, Some(5));
        assert_eq!(report.failing, failure_count == 3);
        assert_eq!(report.is_healthy, failure_count < 3);

        failures.record(MonotonicTime::from_ns(NOW.monotonic));
    }
}

#[test]
fn times_are_measured_from_when_the_pages_were_read() {
    let report = Report::new(&running());

    assert_eq!(report.heartbeat_age_ms, Some(HEARTBEAT_AGE_MS));
    assert_eq!(report.time_left_ms, Some(INTERVAL_MS - HEARTBEAT_AGE_MS));
    assert_eq!(report.uptime_ms, Some(UPTIME_MS));
    assert_eq!(report.recent_restarts, Some(0));
}

#[test]
fn times_in_another_time_namespace_use_the_clocks_of_the_program() {
    let mut found = running();
    found.clocks = Some(ClockOffsets {
        monotonic: 50 * MS as i64,
        boottime: -70 * MS as i64,
    });

    let report = Report::new(&found);

    // Heartbeats are measured on the monotonic clock, and the uptime on the boot clock.
    assert_eq!(report.heartbeat_age_ms, Some(HEARTBEAT_AGE_MS + 50));
    assert_eq!(
        report.time_left_ms,
        Some(INTERVAL_MS - HEARTBEAT_AGE_MS - 50)
    );
    assert_eq!(report.uptime_ms, Some(UPTIME_MS - 70));
    assert_eq!(report.recent_restarts, Some(0));
}

#[test]
fn times_are_unknown_if_the_clock_offsets_are() {
    let mut found = running();
    found.clocks = None;

    let report = Report::new(&found);

    assert!(report.has_other_clocks);
    assert_eq!(report.heartbeat_age_ms, None);
    assert_eq!(report.time_left_ms, None);
    assert_eq!(report.uptime_ms, None);
    assert_eq!(report.recent_restarts, None);

    // What does not depend on the clocks is still reported.
    assert!(report.is_healthy);
    assert!(report.last.is_some());
}

#[test]
fn summary_of_the_last_event_is_its_whole_line_if_the_page_has_no_room_for_one() {
    for (line, summary) in [
        ("last_summary exited 3\n", "exited 3"),
        ("", "instance 3 (pid 455) exited 3"),
    ] {
        let found = Found {
            status: Status::read(format!("{PAGE}{line}").as_bytes()),
            ..running()
        };

        assert_eq!(Report::new(&found).last.unwrap().summary, summary);
    }
}

#[test]
fn control_and_invisible_characters_are_replaced_in_all_texts() {
    let keys = [
        "library",
        "policy",
        "end_reason",
        "end_signal",
        "last",
        "last_summary",
    ];
    let mut page = PAGE.to_owned();
    // Override the value of each key with three characters that have to be replaced.
    for key in keys {
        page += &format!("{key} \x1b\u{202e}\u{85}\n");
    }
    let found = Found {
        program: "ht\u{200b}tpd".to_owned(),
        service: Some("\u{feff}.service\n".to_owned()),
        status: Status::read(page.as_bytes()),
        ..running()
    };

    let shown = format!("{:?}", Report::new(&found));

    // `Debug` would escape any such character that was left.
    assert!(!shown.contains('\\'), "{shown}");
    assert_eq!(shown.matches("\"???\"").count(), keys.len(), "{shown}");
}

#[test]
fn uptime_and_last_exit_come_from_the_status_page() {
    let report = report(Activity::Watched, view(Phase::Started, 1));

    // In PAGE, `end_at_ns` is 5 s before NOW, whose Unix time is 1005.
    let last_end = LastEnd {
        instance: 3,
        pid: Some(455),
        reason: "exited".to_owned(),
        exit_code: Some(3),
        signal: None,
        core: false,
        at: Some(1000.0),
        age_ms: Some(5000),
    };
    assert_eq!(report.uptime_ms, Some(UPTIME_MS));
    assert_eq!(report.last_end, Some(last_end));
}

#[test]
fn library_is_old_if_its_file_was_replaced() {
    let mut found = supervisor(Activity::Launching, None);
    assert!(!Report::new(&found).library_is_old);

    found.library_was_replaced = true;
    assert!(Report::new(&found).library_is_old);
}

#[test]
fn library_is_old_if_its_version_is_lower() {
    // Versions are compared number by number with that of sam-status, so 0.10.0 is newer.
    for (version, is_old) in [
        ("0.0.9", true),
        ("0.1.10", true),
        ("0.10.0", false),
        ("1.0.0", false),
    ] {
        let mut found = supervisor(Activity::Launching, None);
        found.status = Status {
            library: Some(version.to_owned()),
            ..Status::default()
        };

        assert_eq!(Report::new(&found).library_is_old, is_old, "{version}");
    }
}

#[test]
fn page_in_an_unknown_format_yields_an_unknown_state() {
    let mut found = supervisor(Activity::Over, None);
    found.status = Status::read(b"2 ts-mas\x01 no keys");

    let report = Report::new(&found);

    assert_eq!(report.program, "daemon");
    assert_eq!(report.state, State::Unknown);
    assert!(!report.is_healthy);
    assert_eq!(report.library, None);
    assert_eq!(report.restarts, None);
    assert_eq!(report.last_end, None);
}

#[test]
fn stopping_program_needs_attention_and_has_no_heartbeat() {
    let mut found = running();
    found.view.as_mut().unwrap().stopping = true;

    let report = Report::new(&found);
    assert_eq!(report.state, State::Stopping);
    assert!(!report.is_healthy);
    assert_eq!(report.heartbeat_age_ms, None);
    assert_eq!(report.time_left_ms, None);

    // A stop request takes precedence.
    found.status.end_is_final = Some(true);
    let report = Report::new(&found);
    assert_eq!(report.state, State::ToldToEnd);
    assert_eq!(report.heartbeat_age_ms, None);

    // A warning takes precedence over both.
    found.status.activity = Some(Activity::Warned);
    assert_eq!(Report::new(&found).state, State::Warned);
}

#[test]
fn restarted_instance_needs_attention_after_a_minute_without_sam_start() {
    for (phase, restarts, uptime_ms, is_healthy) in [
        (Phase::Registered, 1, 60_000, false),
        (Phase::Registered, 1, 59_999, true),
        (Phase::Registered, 0, 60_000, true),
        (Phase::Stopped, 1, 60_000, true),
    ] {
        let mut found = supervisor(Activity::Watched, view(phase, RECENT_HEARTBEAT));
        found.status.restarts = Some(restarts);
        found.seen_at.boottime += (uptime_ms - UPTIME_MS) * MS;

        let report = Report::new(&found);

        assert_eq!(report.is_healthy, is_healthy, "{report:?}");
    }
}

/// Returns the states in which a program without a pid may have an unpublished instance.
fn states_with_unpublished_instance(time_left_ms: u64, published: PublishedInstance) -> Vec<State> {
    let report_in = |state| Report {
        state,
        pid: None,
        time_left_ms: Some(time_left_ms),
        published,
        ..Report::example()
    };
    State::ALL
        .into_iter()
        .filter(|&state| report_in(state).may_have_unpublished_instance())
        .collect()
}

#[test]
fn new_guard_may_have_a_main_process_only_while_starting_or_running() {
    assert_eq!(
        states_with_unpublished_instance(1, PublishedInstance::NewGuard),
        [State::Starting, State::Running]
    );
}

#[test]
fn guard_that_has_outlived_its_main_process_has_no_successor() {
    assert_eq!(
        states_with_unpublished_instance(1, PublishedInstance::Exists),
        []
    );
}

#[test]
fn page_without_an_instance_may_lack_one_only_after_the_delay() {
    let states =
        |time_left_ms| states_with_unpublished_instance(time_left_ms, PublishedInstance::None);

    assert_eq!(states(1), []);
    assert_eq!(states(0), [State::Delayed]);
}

#[test]
fn instance_that_is_gone_may_have_a_successor_unless_the_supervisor_cannot_restart() {
    let mut expected = State::ALL.to_vec();
    let without_restart = [
        State::ToldToEnd,
        State::Ended,
        State::Unwatched,
        State::Unknown,
    ];
    expected.retain(|state| !without_restart.contains(state));

    assert_eq!(
        states_with_unpublished_instance(1, PublishedInstance::Gone),
        expected
    );
}

#[test]
fn program_with_a_pid_has_no_unpublished_instance() {
    assert!(!Report::new(&running()).may_have_unpublished_instance());
}
