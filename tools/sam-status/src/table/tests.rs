//! The columns of the table, their widths and their colours.

use super::*;

fn plain(reports: &[Report], width: Option<u16>) -> String {
    let color = false;
    lines(reports, Style { width, color }).join("\n")
}

fn colored(report: Report, width: Option<u16>) -> Vec<String> {
    lines(&[report], Style { width, color: true })
}

/// Returns a program that runs, one that waits for its restart, and one that is failing.
fn example_reports() -> [Report; 3] {
    let failing = Report {
        program: "/long/name/of/a/program".to_owned(),
        supervisor: 1_234_567,
        failing: true,
        is_healthy: false,
        restarts: Some(1234),
        recent_restarts: Some(57),
        uptime_ms: Some(33),
        ..Report::example()
    };
    let delayed = Report {
        program: "d".to_owned(),
        supervisor: 9,
        state: State::Delayed,
        is_healthy: false,
        pid: None,
        uptime_ms: None,
        heartbeat_age_ms: None,
        interval_ms: None,
        last: None,
        library: Some("0.3.12".to_owned()),
        library_is_old: true,
        ..Report::example()
    };
    [Report::example(), delayed, failing]
}

#[test]
fn table_without_a_width_has_all_columns_in_full() {
    assert_eq!(
        plain(&example_reports(), None),
        "\
PROGRAM                  STATE    SUPERVISOR  PID  USER  INSTANCE  UPTIME  RESTARTS  RECENT  HEARTBEAT     LEFT  INTERVAL  POLICY        LIBRARY       SPARE  LAST
/long/name/of/a/program  failing     1234567  456  web          4   33 ms      1234      57     300 ms  1700 ms   2000 ms  restart+cmap  9.9.9             -  61 s ago: died of SIGABRT (core requested)
d                        delayed           9    -  web          4       -         3       1          -  1700 ms         -  restart+cmap  0.3.12 (old)      -  -
daemon                   running         123  456  web          4    61 s         3       1     300 ms  1700 ms   2000 ms  restart+cmap  9.9.9             -  61 s ago: died of SIGABRT (core requested)"
    );
}

#[test]
fn narrow_table_has_the_most_important_columns() {
    assert_eq!(
        plain(&example_reports(), Some(60)),
        "\
PROGRAM                  STATE    SUPERVISOR  PID  USER
/long/name/of/a/program  failing     1234567  456  web
d                        delayed           9    -  web
daemon                   running         123  456  web"
    );

    // With 80 columns, truncating the program's name makes room for a part of LAST.
    assert_eq!(
        plain(&example_reports(), Some(80)),
        "\
PROGRAM       STATE    SUPERVISOR  PID  USER  LAST
/long/name/…  failing     1234567  456  web   61 s ago: died of SIGABRT (core…
d             delayed           9    -  web   -
daemon        running         123  456  web   61 s ago: died of SIGABRT (core…"
    );
}

#[test]
fn minor_columns_are_dropped_before_a_name_is_truncated() {
    let crashed = Report {
        program: "fastapi_service.py".to_owned(),
        ..Report::example()
    };
    let new = Report {
        last: None,
        ..crashed.clone()
    };

    for reports in [[new], [crashed]] {
        for width in 100..200 {
            let text = plain(&reports, Some(width));
            assert!(text.contains("fastapi_service.py"), "{width}:\n{text}");
        }
    }
}

#[test]
fn very_long_name_does_not_displace_all_minor_columns() {
    let report = Report {
        program: "x".repeat(200),
        last: None,
        ..Report::example()
    };

    let text = plain(&[report], Some(120));

    assert!(text.contains("HEARTBEAT"), "{text}");
}

#[test]
fn failing_program_is_shown_with_its_state_unless_it_runs() {
    for (state, failing, uptime_ms, shown) in [
        (State::Registered, true, 1000, "failing, registered"),
        (State::Running, true, 1000, "failing"),
        (State::Registered, false, 1000, "registered"),
        (State::Registered, false, 61_000, "late to start"),
    ] {
        let report = Report {
            state,
            failing,
            uptime_ms: Some(uptime_ms),
            ..Report::example()
        };

        assert_eq!(super::state(&report), shown);
    }
}

#[test]
fn only_the_word_failing_is_colored_in_the_state_of_a_failing_program() {
    let report = Report {
        state: State::Registered,
        failing: true,
        uptime_ms: Some(1000),
        ..Report::example()
    };

    let lines = colored(report, None);

    // Line 0 is the heading. The escape sequences are red and reset.
    let beginning = "daemon   \x1b[31mfailing\x1b[0m, registered  ";
    assert!(lines[1].starts_with(beginning), "{lines:?}");
}

#[test]
fn time_of_another_clock_is_not_shown() {
    let other = Report {
        has_other_clocks: true,
        uptime_ms: None,
        recent_restarts: None,
        heartbeat_age_ms: None,
        time_left_ms: None,
        ..Report::example()
    };

    let text = plain(&[other], None);

    // UPTIME, RECENT, HEARTBEAT and LEFT depend on the clocks.
    assert_eq!(text.matches("other clock").count(), 4, "{text}");

    // The example's interval and the age of its last event are shown as usual.
    assert!(text.contains(" 2000 ms "), "{text}");
    assert!(text.contains("  61 s ago: "), "{text}");
}

#[test]
fn no_line_is_wider_than_the_terminal() {
    // Make the PROGRAM, USER and STATE columns unusually wide.
    let mut reports = example_reports().to_vec();
    reports[0].program = "程序".repeat(20);
    reports[1].user = "a-user-of-a-directory@example.org".to_owned();
    reports[2].state = State::WaitingForQuorum;
    reports[2].failing = true;

    for width in 30..300 {
        for line in plain(&reports, Some(width)).lines() {
            assert!(line.chars().count() <= width.into(), "{width}: {line}");
        }
    }
}

#[test]
fn state_is_colored_and_not_the_name_of_the_program() {
    let report = Report {
        program: "running  running".to_owned(),
        ..Report::example()
    };

    let lines = colored(report, Some(110));

    // The heading is bold, and only the third "running", which is the state, is green.
    assert!(lines[0].starts_with("\x1b[1mPROGRAM"), "{lines:?}");
    assert!(
        lines[1].starts_with("running  running  \x1b[32mrunning\x1b[0m  "),
        "{lines:?}"
    );
}

#[test]
fn age_is_formatted_with_the_largest_suitable_unit() {
    // Seconds are used from 1 s on, but minutes, hours and days only from two of them on.
    for (ms, text) in [
        (999, "999 ms"),
        (1000, "1 s"),
        (119_999, "119 s"),
        (120_000, "2 min"),
        (7_199_999, "119 min"),
        (7_200_000, "2 h"),
        (172_799_999, "47 h"),
        (172_800_000, "2 d"),
    ] {
        assert_eq!(age(ms), text);
    }
}
