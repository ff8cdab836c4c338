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

/// From this rank on, a column gets space only after the programs' names, which the user needs for
/// other commands, have grown to [`NAME_WIDTH`].
const FIRST_RANK_AFTER_NAMES: u8 = 6;

const NAME_WIDTH: u16 = 24;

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
        if column.rank == FIRST_RANK_AFTER_NAMES {
            space_left -= widen(
                &mut widths[0],
                content_widths[0].min(NAME_WIDTH),
                space_left,
            );
        }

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
    for (width, &content_width) in widths.iter_mut().zip(content_widths) {
        space_left -= widen(width, content_width, space_left);
    }
    widths
}

/// Widens a column towards `wanted`, unless it is hidden. Returns how much of `space` that takes.
fn widen(width: &mut Option<u16>, wanted: u16, space: u16) -> u16 {
    let Some(width) = width else { return 0 };

    let extra = space.min(wanted.saturating_sub(*width));
    *width += extra;
    extra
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
        (true, _) => format!("{FAILING}, {}", state_name(report)),
        (false, _) => state_name(report).to_owned(),
    }
}

fn state_name(report: &Report) -> &'static str {
    if report.is_late_to_start() {
        "late to start"
    } else {
        report.state.name()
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
        state_name(report)
    };
    Highlight { text, color }
}

fn library(report: &Report) -> String {
    match (&report.library, report.library_is_old) {
        (Some(version), false) => version.clone(),
        (Some(version), true) => format!("{version} (old)"),
        (None, _) => "-".to_owned(),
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
mod tests;
