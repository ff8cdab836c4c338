//! Formats the reports as a table that fits the terminal, with the most urgent program first.

use std::iter;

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
    cell: fn(&Report) -> String,
    /// Returns the colour of a cell, and the beginning of its text that is shown in that colour.
    highlight: Option<fn(&Report) -> Highlight>,
}

struct Highlight {
    text: &'static str,
    color: &'static str,
}

const NEVER_TRUNCATED: u16 = u16::MAX;

/// Returns a left-aligned column whose text may be truncated to `width`.
const fn text(heading: &'static str, rank: u8, width: u16, cell: fn(&Report) -> String) -> Column {
    Column {
        heading,
        alignment: CellAlignment::Left,
        rank,
        min_width: width,
        preferred_width: width,
        cell,
        highlight: None,
    }
}

/// Returns a right-aligned column that is never truncated.
const fn number(heading: &'static str, rank: u8, cell: fn(&Report) -> String) -> Column {
    Column {
        alignment: CellAlignment::Right,
        ..text(heading, rank, NEVER_TRUNCATED, cell)
    }
}

/// The columns from left to right.
const COLUMNS: [Column; 16] = [
    text("PROGRAM", 0, 12, |report| report.program.clone()),
    // Wide enough for the name of every state.
    Column {
        highlight: Some(state_highlight),
        ..text("STATE", 1, 18, state)
    },
    number("SUPERVISOR", 2, |report| report.supervisor.to_string()),
    number("PID", 3, |report| or_dash(report.pid)),
    text("USER", 4, 8, |report| report.user.clone()),
    number("INSTANCE", 14, |report| or_dash(report.instance)),
    number("UPTIME", 7, |report| {
        clock_dependent(report, report.uptime_ms.map(age))
    }),
    number("RESTARTS", 8, |report| or_dash(report.restarts)),
    number("RECENT", 6, |report| {
        clock_dependent(report, report.recent_restarts)
    }),
    number("HEARTBEAT", 10, |report| {
        clock_dependent(report, report.heartbeat_age_ms.map(precise_age))
    }),
    number("LEFT", 9, |report| {
        clock_dependent(report, report.time_left_ms.map(precise_age))
    }),
    number("INTERVAL", 12, |report| {
        or_dash(report.interval_ms.map(precise_age))
    }),
    text("POLICY", 13, NEVER_TRUNCATED, |report| {
        or_dash(report.policy.as_ref())
    }),
    text("LIBRARY", 11, NEVER_TRUNCATED, library),
    number("SPARE", 15, |report| or_dash(report.spare)),
    // The preferred width fits the description of a crash.
    Column {
        min_width: 16,
        ..text("LAST", 5, 44, |report| {
            or_dash(report.last.as_ref().map(last_event))
        })
    },
];

/// The number of spaces between two columns.
const GAP: u16 = 2;

const FAILING: &str = "failing";

/// Stands for a time that is unknown because the program is in another time namespace.
const OTHER_CLOCKS: &str = "other clock";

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

    let mut tables = COLUMNS.each_ref().map(|column| column.table(&reports));
    let content_widths = tables
        .each_ref()
        .map(|table| table.column_max_content_widths()[0]);
    let widths = match style.width {
        Some(terminal_width) => fit_columns(&content_widths, terminal_width),
        None => content_widths.map(Some),
    };

    let mut lines = vec![String::new(); 1 + reports.len()];
    for ((column, table), width) in COLUMNS.iter().zip(&mut tables).zip(widths) {
        let Some(width) = width else { continue };
        table.set_constraints([ColumnConstraint::Absolute(Width::Fixed(width))]);

        let mut cells: Vec<String> = table.lines().collect();
        if style.color {
            column.add_color(&mut cells[1..], &reports);
        }
        for (line, cell) in lines.iter_mut().zip(cells) {
            *line += &format!("{cell}{:1$}", "", usize::from(GAP));
        }
    }

    for line in &mut lines {
        line.truncate(line.trim_end().len());
    }
    if style.color {
        lines[0] = format!("{BOLD}{}{RESET}", lines[0]);
    }
    lines
}

impl Column {
    /// Returns a table of this column alone. comfy-table pads and truncates its cells, which are
    /// coloured afterwards, because it would count an escape sequence as text.
    fn table(&self, reports: &[&Report]) -> Table {
        let mut table = Table::new();
        table.load_preset(NOTHING).set_truncation_indicator("…");

        let cells = reports.iter().map(|report| (self.cell)(report));
        for cell in iter::once(self.heading.to_owned()).chain(cells) {
            let mut row = Row::from([cell]);
            row.max_height(1);
            table.add_row(row);
        }

        for column in table.column_iter_mut() {
            column.set_padding((0, 0));
            column.set_cell_alignment(self.alignment);
        }
        table
    }

    fn add_color(&self, cells: &mut [String], reports: &[&Report]) {
        let Some(highlight) = self.highlight else {
            return;
        };

        for (cell, report) in cells.iter_mut().zip(reports) {
            let Highlight { text, color } = highlight(report);
            if let Some(rest) = cell.strip_prefix(text) {
                *cell = format!("{color}{text}{RESET}{rest}");
            }
        }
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

fn state_highlight(report: &Report) -> Highlight {
    let color = match report.urgency() {
        Urgency::Critical => RED,
        Urgency::Attention => YELLOW,
        Urgency::None => GREEN,
    };
    let text = if report.failing {
        FAILING
    } else {
        report.state.name()
    };
    Highlight { text, color }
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
    let what = &event.summary;
    match event.age_ms {
        Some(ms) => format!("{} ago: {what}", age(ms)),
        None => format!("{OTHER_CLOCKS}: {what}"),
    }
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
