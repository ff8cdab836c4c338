//! The results as a table in Markdown, and as a chart.

use std::ops::RangeInclusive;
use std::process::Command;

use crate::Result;
use crate::measurements::{Goal, Unit};

// The layout of the chart, in pixels.
const FIRST_TITLE_Y: u32 = 70;
const MAX_BAR_WIDTH: f64 = 370.0;
/// The vertical distance between the two bars of a pair.
const BAR_SPACING: u32 = 20;
/// The vertical distance from a pair of bars to the title of the next pair.
const PAIR_SPACING: u32 = 32;

const ORANGE: &str = "#d9702a";
const BLUE: &str = "#2f81f7";

/// The medians of a measurement.
#[derive(Clone)]
pub struct Row {
    pub name: &'static str,
    pub unit: Unit,
    pub goal: Goal,
    /// The result of corosync's libsam or, for [`Goal::TimesC`], of the C API of libsam-rs.
    pub baseline: f64,
    pub libsam_rs: f64,
    /// How many times better libsam-rs was in the worst and in the best of several runs.
    pub range: Option<RangeInclusive<f64>>,
}

impl Row {
    /// Returns the run in which libsam-rs has its median lead, with the range of all `runs`.
    pub fn median_of(mut runs: Vec<Row>) -> Row {
        runs.sort_by(|a, b| a.times_better().total_cmp(&b.times_better()));

        let range = match runs.as_slice() {
            [worst, .., best] => Some(worst.times_better()..=best.times_better()),
            _ => None,
        };
        Row {
            range,
            ..runs.swap_remove(runs.len() / 2)
        }
    }

    fn times_better(&self) -> f64 {
        if self.unit == Unit::PerSecond {
            self.libsam_rs / self.baseline
        } else {
            self.baseline / self.libsam_rs
        }
    }

    fn compares_with_corosync(&self) -> bool {
        !matches!(self.goal, Goal::TimesC(_))
    }

    /// Formats a value of this row with a suitable unit.
    fn with_unit(&self, value: f64) -> String {
        let (value, unit) = match self.unit {
            Unit::PerSecond => (value, "/s"),
            Unit::Bytes => (value / 1024.0, "KiB"),
            Unit::Nanoseconds if value < 1e3 => (value, "ns"),
            Unit::Nanoseconds if value < 1e6 => (value / 1e3, "µs"),
            Unit::Nanoseconds => (value / 1e6, "ms"),
        };
        format!("{} {unit}", three_digits(value))
    }

    fn meets_goal(&self) -> bool {
        match self.goal {
            Goal::TimesBetter(factor) => self.times_better() >= factor,
            Goal::AtMost(limit) => self.libsam_rs <= limit,
            Goal::TimesC(factor) => self.libsam_rs <= factor * self.baseline,
        }
    }

    /// Returns a message if the goal was missed.
    pub fn missed_goal(&self) -> Option<String> {
        if self.meets_goal() {
            return None;
        }

        let goal = match self.goal {
            Goal::TimesBetter(factor) => format!("{factor} times better"),
            Goal::AtMost(limit) => format!("at most {}", self.with_unit(limit)),
            Goal::TimesC(factor) => format!("at most {factor} times C"),
        };
        Some(format!("Missed: {}, the goal is {goal}", self.name))
    }

    fn table_line(&self) -> String {
        let name = self.name;
        let baseline = self.with_unit(self.baseline);
        let libsam_rs = self.with_unit(self.libsam_rs);

        if self.compares_with_corosync() {
            let mut factor = three_digits(self.times_better());
            if let Some(range) = &self.range {
                let (worst, best) = (three_digits(*range.start()), three_digits(*range.end()));
                factor += &format!(" ({worst} to {best})");
            }
            format!("| {name} | {baseline} | {libsam_rs} | {factor} |\n")
        } else {
            format!("| {name} | | {libsam_rs} (from C: {baseline}) | |\n")
        }
    }

    /// Returns the SVG elements of a labelled bar for `value`, just below the text line at `y`.
    fn bar(&self, y: u32, library: &str, colour: &str, value: f64) -> String {
        let width = (MAX_BAR_WIDTH * value / self.baseline.max(self.libsam_rs)).ceil();
        let top = y + 7;
        let label_x = width + 28.0;
        let label_y = y + BAR_SPACING;

        format!(
            "<rect x='20' y='{top}' width='{width}' height='15' fill='{colour}'/>\
             <text x='{label_x}' y='{label_y}'>{} {library}</text>\n",
            self.with_unit(value)
        )
    }
}

/// Formats a value with up to two decimals, so that it has at least three digits.
fn three_digits(value: f64) -> String {
    if value < 10.0 {
        format!("{value:.2}")
    } else if value < 100.0 {
        format!("{value:.1}")
    } else {
        format!("{value:.0}")
    }
}

/// Returns the results as a Markdown table, after a sentence that describes the host.
pub fn table(rows: &[Row]) -> Result<String> {
    let mut text = describe_host()?;
    text += "\n\n";
    text += "| median | corosync's libsam | libsam-rs | times better |\n";
    text += "|---|---|---|---|\n";
    for row in rows {
        text += &row.table_line();
    }
    Ok(text)
}

fn describe_host() -> Result<String> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/describe-host");
    let line = String::from_utf8(Command::new(script).output()?.stdout)?;
    Ok(line.trim_end().to_owned())
}

/// Draws a pair of bars for each comparison with corosync's libsam in which less is better.
pub fn chart(rows: &[Row]) -> String {
    let mut bars = String::new();
    let mut y = FIRST_TITLE_Y;

    for row in rows {
        if row.unit == Unit::PerSecond || !row.compares_with_corosync() {
            continue;
        }

        bars += &format!(
            "<text x='20' y='{y}' font-weight='bold'>{}</text>\n",
            row.name
        );
        bars += &row.bar(y, "corosync's libsam", ORANGE, row.baseline);
        bars += &row.bar(y + BAR_SPACING, "libsam-rs", BLUE, row.libsam_rs);
        y += 2 * BAR_SPACING + PAIR_SPACING;
    }
    svg_document(&bars, y)
}

fn svg_document(bars: &str, height: u32) -> String {
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 640 {height}' width='640' \
         height='{height}' role='img'>
<title>Times and memory of corosync's libsam and of libsam-rs</title>
<style>
text {{ font-size: 16px; font-family: sans-serif; fill: #1f2328 }} .paper {{ fill: #ffffff }}
@media (prefers-color-scheme: dark) {{ text {{ fill: #e6edf3 }} .paper {{ fill: #0d1117 }} }}
</style>
<rect class='paper' width='640' height='{height}'/>
<text x='20' y='32'>Shorter is better. Each pair has its own linear scale, which begins at 0.</text>
{bars}</svg>\n"
    )
}
