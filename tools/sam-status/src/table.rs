//! Formats the reports as a table that fits the terminal, with the most urgent program first.

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, ColumnConstraint, Row, Table, Width};

use crate::report::{LastEvent, Report};
use crate::state::{State, Urgency};

struct Column {
    heading: &'static str,
    alignment: CellAlignment,
    /// On a narrow terminal, columns with a lower rank get their space first.
    rank: u8,
    /// Longer text may be truncated to this width. If even that does not fit, the column is hidden.
    min_width: u16,
    /// The column grows beyond this width only after all other columns have got their space.
    preferred_width: u16,
}

const NEVER_TRUNCATED: u16 = u16::MAX;

/// Returns a left-aligned column whose text may be truncated to `width`.
const fn text(heading: &'static str, rank: u8, width: u16) -> Column {
    Column {
        heading,
        alignment: CellAlignment::Left,
        rank,
        min_width: width,
        preferred_width: width,
    }
}

/// Returns a right-aligned column that is never truncated.
const fn number(heading: &'static str, rank: u8) -> Column {
    Column {
        alignment: CellAlignment::Right,
        ..text(heading, rank, NEVER_TRUNCATED)
    }
}

/// The columns from left to right.
const COLUMNS: [Column; 16] = [
    text("PROGRAM", 0, 12),
    // Wide enough for the name of every state.
    text("STATE", 1, 18),
    number("SUPERVISOR", 2),
    number("PID", 3),
    text("USER", 4, 8),
    number("INSTANCE", 14),
    number("UPTIME", 7),
    number("RESTARTS", 8),
    number("RECENT", 6),
    number("HEARTBEAT", 10),
    number("LEFT", 9),
    number("INTERVAL", 12),
    text("POLICY", 13, NEVER_TRUNCATED),
    text("LIBRARY", 11, NEVER_TRUNCATED),
    number("SPARE", 15),
    // The preferred width fits the description of a crash.
    Column {
        min_width: 16,
        ..text("LAST", 5, 44)
    },
];

/// The number of spaces between two columns.
const GAP: u16 = 2;

const FAILING: &str = "failing";

/// Stands for a time that is unknown because the program is in another time namespace.
const OTHER_CLOCKS: &str = "other clock";

/// Endings of log lines that only repeat what the STATE column says.
const REDUNDANT_SUFFIXES: [&str; 2] = [" and is restarted", ", the supervisor ends"];

// Escape sequences from console_codes(4).
const BOLD: &str = "\x1b[1m";
const RED: &str = "\x1b[31m";
const GREEN: &str = "\x1b[32m";
const YELLOW: &str = "\x1b[33m";
const RESET: &str = "\x1b[0m";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Style {
    /// The width of the terminal, or `None` to print all columns in full.
    pub width: Option<u16>,
    pub color: bool,
}

/// Returns the heading, followed by one line per report.
pub fn lines(reports: &[Report], style: Style) -> Vec<String> {
    let mut reports: Vec<&Report> = reports.iter().collect();
    // `false` sorts first, so failing programs lead among those of equal urgency.
    reports.sort_by_key(|report| {
        (
            report.urgency(),
            !report.failing,
            report.state,
            report.supervisor,
        )
    });

    let mut table = Table::new();
    table
        .load_preset(NOTHING)
        .set_truncation_indicator("…")
        .set_header(COLUMNS.map(|column| column.heading));
    for report in &reports {
        let mut row = Row::from(cells(report));
        row.max_height(1);
        table.add_row(row);
    }
    lay_out(&mut table, style.width);

    let mut lines: Vec<String> = table
        .lines()
        .map(|line| line.trim_end().to_owned())
        .collect();
    if style.color {
        add_color(&mut lines, &reports);
    }
    lines
}

/// Makes the heading bold, and colours the state in the line of each report.
fn add_color(lines: &mut [String], reports: &[&Report]) {
    lines[0] = format!("{BOLD}{}{RESET}", lines[0]);
    for (line, report) in lines[1..].iter_mut().zip(reports) {
        *line = with_colored_state(line, report);
    }
}

/// Returns the line about the program's latest hang, if it has had one.
pub fn diagnosis_line(report: &Report) -> Option<String> {
    let diagnosis = report.last_diagnosis.as_ref()?;
    let when = match diagnosis.age_ms {
        Some(ms) => format!(" {} ago", age(ms)),
        None => String::new(),
    };

    Some(format!(
        "{}: instance {} was stuck{when}: {}",
        report.program, diagnosis.instance, diagnosis.what
    ))
}

/// Sets the padding, the alignment and the width of each column.
fn lay_out(table: &mut Table, terminal_width: Option<u16>) {
    let widths = terminal_width.map(|width| fit_columns(&table.column_max_content_widths(), width));

    for (index, column) in table.column_iter_mut().enumerate() {
        let gap = gap_after(index);
        column.set_padding((0, gap));
        column.set_cell_alignment(COLUMNS[index].alignment);

        let Some(widths) = widths else {
            column.set_constraint(ColumnConstraint::ContentWidth);
            continue;
        };
        column.set_constraint(match widths[index] {
            Some(width) => ColumnConstraint::Absolute(Width::Fixed(width + gap)),
            None => ColumnConstraint::Hidden,
        });
    }
}

fn gap_after(index: usize) -> u16 {
    if index == COLUMNS.len() - 1 { 0 } else { GAP }
}

/// Returns the width of each column, or `None` for a column that does not fit.
fn fit_columns(content_widths: &[u16], terminal_width: u16) -> [Option<u16>; COLUMNS.len()] {
    let mut by_rank: Vec<usize> = (0..COLUMNS.len()).collect();
    by_rank.sort_by_key(|&index| COLUMNS[index].rank);

    let mut widths = [None; COLUMNS.len()];
    let mut space_left = terminal_width;
    for index in by_rank {
        let column = &COLUMNS[index];
        let room = space_left.saturating_sub(gap_after(index));
        if content_widths[index].min(column.min_width) > room {
            // Do not let a less important column take its place.
            break;
        }

        let width = content_widths[index].min(column.preferred_width).min(room);
        widths[index] = Some(width);
        space_left = space_left.saturating_sub(width + GAP);
    }

    // Give the remaining space to truncated columns, from left to right.
    for (width, content_width) in widths.iter_mut().zip(content_widths) {
        if let Some(width) = width {
            let extra = space_left.min(content_width - *width);
            *width += extra;
            space_left -= extra;
        }
    }
    widths
}

fn cells(report: &Report) -> [String; COLUMNS.len()] {
    [
        report.program.clone(),
        state(report),
        report.supervisor.to_string(),
        or_dash(report.pid),
        report.user.clone(),
        or_dash(report.instance),
        clock_dependent(report, report.uptime_ms.map(age)),
        or_dash(report.restarts),
        clock_dependent(report, report.recent_restarts),
        clock_dependent(report, report.heartbeat_age_ms.map(precise_age)),
        clock_dependent(report, report.time_left_ms.map(precise_age)),
        or_dash(report.interval_ms.map(precise_age)),
        or_dash(report.policy.as_ref()),
        library(report),
        or_dash(report.spare),
        or_dash(report.last.as_ref().map(last_event)),
    ]
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a value that is known only if the program's clocks can be compared with ours.
fn clock_dependent(report: &Report, value: Option<impl ToString>) -> String {
    if report.has_other_clocks {
        OTHER_CLOCKS.to_owned()
    } else {
        or_dash(value)
    }
}

fn state(report: &Report) -> String {
    match (report.failing, report.state) {
        (true, State::Running) => FAILING.to_owned(),
        (true, state) => format!("{FAILING}, {}", state.name()),
        (false, state) => state.name().to_owned(),
    }
}

fn library(report: &Report) -> String {
    match (&report.library, report.library_is_old) {
        (Some(version), false) => version.clone(),
        (Some(version), true) => format!("{version} (old)"),
        (None, true) => "(old)".to_owned(),
        (None, false) => "-".to_owned(),
    }
}

fn last_event(event: &LastEvent) -> String {
    let what = shorten_log_line(&event.what);
    match event.age_ms {
        Some(ms) => format!("{} ago: {what}", age(ms)),
        None => format!("{OTHER_CLOCKS}: {what}"),
    }
}

/// Removes what other columns already say from a log line: a leading `instance 3 (pid 455) `, and
/// whether a restart followed.
fn shorten_log_line(line: &str) -> &str {
    let line = REDUNDANT_SUFFIXES
        .iter()
        .find_map(|suffix| line.strip_suffix(suffix))
        .unwrap_or(line);
    strip_instance_prefix(line).unwrap_or(line)
}

fn strip_instance_prefix(line: &str) -> Option<&str> {
    let (_instance, rest) = line.strip_prefix("instance ")?.split_once(" (pid ")?;
    let (pid, rest) = rest.split_once(") ")?;

    let is_number = pid.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then_some(rest)
}

/// Formats a duration in the largest suitable unit, from milliseconds to days.
fn age(ms: u64) -> String {
    let seconds = ms / 1000;
    let minutes = seconds / 60;
    let hours = minutes / 60;
    let days = hours / 24;

    if days >= 2 {
        format!("{days} d")
    } else if hours >= 2 {
        format!("{hours} h")
    } else if minutes >= 2 {
        format!("{minutes} min")
    } else if seconds >= 1 {
        format!("{seconds} s")
    } else {
        format!("{ms} ms")
    }
}

/// Like [`age`], but keeps milliseconds up to ten seconds.
fn precise_age(ms: u64) -> String {
    if ms < 10_000 {
        format!("{ms} ms")
    } else {
        age(ms)
    }
}

/// Colours the state in a finished line of the table according to its urgency.
fn with_colored_state(line: &str, report: &Report) -> String {
    let color = match report.urgency() {
        Urgency::Critical => RED,
        Urgency::Attention => YELLOW,
        Urgency::None => GREEN,
    };
    let state = if report.failing {
        FAILING
    } else {
        report.state.name()
    };

    // Skip the program's name, which may be truncated and may itself contain the name of a state.
    let (program, rest) = line.split_at(common_prefix_len(line, &report.program));
    let gap = " ".repeat(GAP.into());
    let colored = rest.replacen(
        &format!("{gap}{state}"),
        &format!("{gap}{color}{state}{RESET}"),
        1,
    );
    format!("{program}{colored}")
}

/// Returns the length in bytes of the longest prefix that `a` and `b` share.
fn common_prefix_len(a: &str, b: &str) -> usize {
    a.chars()
        .zip(b.chars())
        .take_while(|(a, b)| a == b)
        .map(|(c, _)| c.len_utf8())
        .sum()
}

#[cfg(test)]
mod tests {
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
            library: None,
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
PROGRAM                  STATE    SUPERVISOR  PID  USER  INSTANCE  UPTIME  RESTARTS  RECENT  HEARTBEAT     LEFT  INTERVAL  POLICY        LIBRARY  SPARE  LAST
/long/name/of/a/program  failing     1234567  456  web          4   33 ms      1234      57     300 ms  1700 ms   2000 ms  restart+cmap  9.9.9        -  61 s ago: died of SIGABRT (core requested)
d                        delayed           9    -  web          4       -         3       1          -  1700 ms         -  restart+cmap  (old)        -  -
daemon                   running         123  456  web          4    61 s         3       1     300 ms  1700 ms   2000 ms  restart+cmap  9.9.9        -  61 s ago: died of SIGABRT (core requested)"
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
    fn failing_program_is_shown_with_its_state_unless_it_runs() {
        for (state, failing, shown) in [
            (State::Registered, true, "failing, registered"),
            (State::Running, true, "failing"),
            (State::Registered, false, "registered"),
        ] {
            let report = Report {
                state,
                failing,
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
    fn log_line_is_shown_without_the_instance() {
        for (line, shown) in [
            ("instance 3 (pid 455) exited 3", "exited 3"),
            ("instance 3 (pid 455) exited 3 and is restarted", "exited 3"),
            (
                "stopped: instance 3 (pid 455) exited 0, the supervisor ends",
                "stopped: instance 3 (pid 455) exited 0",
            ),
            (
                "instance 3 is started in 10 ms",
                "instance 3 is started in 10 ms",
            ),
            ("quorum lost", "quorum lost"),
        ] {
            assert_eq!(shorten_log_line(line), shown);
        }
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
}
