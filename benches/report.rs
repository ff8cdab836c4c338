//! The results as a table in Markdown, and as a chart.

use std::process::Command;
use std::{fs, thread};

use crate::Outcome;
use crate::measurements::{Goal, Unit};

/// The medians of a measurement.
pub struct Row {
    pub name: &'static str,
    pub unit: Unit,
    pub goal: Goal,
    pub theirs: f64,
    pub ours: f64,
}

impl Row {
    fn times_better(&self) -> f64 {
        if self.unit == Unit::PerSecond {
            self.ours / self.theirs
        } else {
            self.theirs / self.ours
        }
    }

    fn shown(&self, value: f64) -> String {
        let (value, unit) = match self.unit {
            Unit::PerSecond => (value, "/s"),
            Unit::Bytes => (value / 1024.0, "KiB"),
            Unit::Nanoseconds if value < 1e3 => (value, "ns"),
            Unit::Nanoseconds if value < 1e6 => (value / 1e3, "µs"),
            Unit::Nanoseconds => (value / 1e6, "ms"),
        };
        format!("{} {unit}", three_digits(value))
    }

    pub fn missed(&self) -> Option<String> {
        let (is_met, goal) = match self.goal {
            Goal::TimesBetter(least) => (
                self.times_better() >= least,
                format!("{least} times better"),
            ),
            Goal::AtMost(most) => (self.ours <= most, format!("at most {}", self.shown(most))),
            Goal::TimesC(most) => (
                self.ours <= most * self.theirs,
                format!("at most {most} times C"),
            ),
        };
        (!is_met).then(|| format!("Missed: {}, the goal is {goal}", self.name))
    }
}

fn three_digits(value: f64) -> String {
    format!(
        "{value:.*}",
        usize::from(value < 100.0) + usize::from(value < 10.0)
    )
}

pub fn table(rows: &[Row]) -> Outcome<String> {
    let date = String::from_utf8(Command::new("date").args(["-u", "+%F"]).output()?.stdout)?;
    let cpuinfo = fs::read_to_string("/proc/cpuinfo")?;
    let model = cpuinfo
        .lines()
        .find_map(|line| line.strip_prefix("model name\t: "))
        .unwrap_or("unknown");
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let mut text = format!(
        "Measured on {} with {} processors ({model}) and Linux {}.\n\n\
         | median | corosync's libsam | libsam-rs | times better |\n|---|---|---|---|\n",
        date.trim(),
        thread::available_parallelism()?,
        kernel.split(['-', '\n']).next().unwrap_or_default()
    );
    for row in rows {
        let (name, theirs, ours) = (row.name, row.shown(row.theirs), row.shown(row.ours));
        text += &match row.goal {
            Goal::TimesC(_) => format!("| {name} | | {ours} (from C: {theirs}) | |\n"),
            _ => format!(
                "| {name} | {theirs} | {ours} | {} |\n",
                three_digits(row.times_better())
            ),
        };
    }
    Ok(text)
}

/// Draws a pair of bars for each comparison with corosync's libsam in which less is better.
pub fn chart(rows: &[Row]) -> String {
    let (mut bars, mut y) = (String::new(), 70);
    for row in rows
        .iter()
        .filter(|row| row.unit != Unit::PerSecond && !matches!(row.goal, Goal::TimesC(_)))
    {
        bars += &format!(
            "<text x='20' y='{y}' font-weight='bold'>{}</text>\n",
            row.name
        );
        let libraries = [
            ("corosync's libsam", "#d9702a", row.theirs),
            ("libsam-rs", "#2f81f7", row.ours),
        ];
        for (library, colour, value) in libraries {
            let width = (370.0 * value / row.theirs.max(row.ours)).ceil();
            bars += &format!(
                "<rect x='20' y='{}' width='{width}' height='15' fill='{colour}'/>",
                y + 7
            );
            y += 20;
            bars += &format!(
                "<text x='{}' y='{y}'>{} {library}</text>\n",
                width + 28.0,
                row.shown(value)
            );
        }
        y += 32;
    }
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 640 {y}' width='640' height='{y}' role='img'>
<title>Times and memory of corosync's libsam and of libsam-rs</title>
<style>
text {{ font-size: 16px; font-family: sans-serif; fill: #1f2328 }} .paper {{ fill: #ffffff }}
@media (prefers-color-scheme: dark) {{ text {{ fill: #e6edf3 }} .paper {{ fill: #0d1117 }} }}
</style>
<rect class='paper' width='640' height='{y}'/>
<text x='20' y='32'>Shorter is better. Each pair has its own linear scale, which begins at 0.</text>
{bars}</svg>\n"
    )
}
