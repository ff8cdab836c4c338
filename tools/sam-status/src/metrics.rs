//! The metrics in the Prometheus text format, which the textfile collector of node_exporter reads.
//!
//! The labels are the name of the program, its user and its systemd service, which stay the same when the program is
//! restarted. Programs that have them in common are counted together in the gauges.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::report::{Report, State};

/// The programs that have their labels in common.
type Group<'a> = Vec<&'a Report>;

/// A gauge with one value for each group.
struct Metric {
    name: &'static str,
    help: &'static str,
    value: fn(&Group) -> Option<f64>,
}

const METRICS: [Metric; 8] = [
    Metric {
        name: "sam_needs_attention",
        help: "Supervised programs that need attention.",
        value: |group| sum(group, |report| Some((!report.well).into())),
    },
    Metric {
        name: "sam_failing",
        help: "Programs that were restarted at least three times within the last five minutes.",
        value: |group| sum(group, |report| Some(report.failing.into())),
    },
    Metric {
        name: "sam_recent_restarts",
        help: "Restarts within the last five minutes.",
        value: |group| sum(group, |report| report.recent_restarts),
    },
    Metric {
        name: "sam_uptime_seconds",
        help: "Time since the beginning of the youngest instance.",
        value: |group| seconds(group.iter().filter_map(|report| report.uptime_ms).min()),
    },
    Metric {
        name: "sam_heartbeat_age_seconds",
        help: "Time since the oldest of the last heartbeats.",
        value: |group| {
            seconds(
                group
                    .iter()
                    .filter_map(|report| report.heartbeat_age_ms)
                    .max(),
            )
        },
    },
    Metric {
        name: "sam_interval_seconds",
        help: "Longest silence that is allowed between two heartbeats.",
        value: |group| seconds(group.iter().filter_map(|report| report.interval_ms).min()),
    },
    Metric {
        name: "sam_last_end_timestamp_seconds",
        help: "Time of the last end of an instance, since 1970.",
        value: |group| {
            let ends = group
                .iter()
                .filter_map(|report| report.last_end.as_ref()?.at);
            ends.reduce(f64::max)
        },
    },
    Metric {
        name: "sam_library_old",
        help: "Programs that use an older library than the installed one.",
        value: |group| sum(group, |report| Some(report.library_is_old.into())),
    },
];

fn sum(group: &Group, value: impl Fn(&Report) -> Option<u64>) -> Option<f64> {
    let values = group.iter().filter_map(|report| value(report));
    values
        .map(|value| value as f64)
        .reduce(|sum, value| sum + value)
}

fn seconds(ms: Option<u64>) -> Option<f64> {
    ms.map(|ms| ms as f64 / 1000.0)
}

pub fn text(reports: &[Report]) -> String {
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for report in reports {
        let service = report.service.as_deref().unwrap_or_default();
        let labels = [
            ("program", &*report.program),
            ("user", &report.user),
            ("service", service),
        ];
        let labels = labels
            .map(|(name, value)| format!("{name}=\"{}\"", escaped(value)))
            .join(",");
        groups.entry(labels).or_default().push(report);
    }
    let mut text = String::new();
    begin(
        &mut text,
        "sam_programs",
        "gauge",
        "Supervised programs in this state.",
    );
    for (labels, group) in &groups {
        for (state, ..) in State::ALL {
            let number = group.iter().filter(|report| report.state == state).count();
            let state = state.name().replace(' ', "_");
            let _ = writeln!(text, "sam_programs{{{labels},state=\"{state}\"}} {number}");
        }
    }
    // A sum would fall when one of the supervisors ends, which Prometheus takes for a reset.
    begin(
        &mut text,
        "sam_restarts_total",
        "counter",
        "Restarts since the supervisor began.",
    );
    for (labels, group) in &groups {
        for (pid, restarts) in group
            .iter()
            .filter_map(|report| Some((report.supervisor, report.restarts?)))
        {
            let _ = writeln!(
                text,
                "sam_restarts_total{{{labels},supervisor=\"{pid}\"}} {restarts}"
            );
        }
    }
    for Metric { name, help, value } in METRICS {
        begin(&mut text, name, "gauge", help);
        for (labels, group) in &groups {
            if let Some(value) = value(group) {
                let _ = writeln!(text, "{name}{{{labels}}} {value}");
            }
        }
    }
    text
}

fn begin(text: &mut String, name: &str, kind: &str, help: &str) {
    let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
}

/// Returns the value of a label as the format wants it.
fn escaped(value: &str) -> String {
    value
        .replace('\\', r"\\")
        .replace('"', "\\\"")
        .replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(reports: &[Report]) -> Vec<String> {
        text(reports).lines().map(str::to_owned).collect()
    }

    #[test]
    fn programs_with_equal_labels_are_counted_together() {
        let delayed = Report {
            state: State::Delayed,
            well: false,
            supervisor: 124,
            uptime_ms: None,
            heartbeat_age_ms: None,
            ..Report::example()
        };
        let other = Report {
            program: "a\"b".to_owned(),
            service: None,
            ..Report::example()
        };
        let stranger = Report {
            user: "mallory".to_owned(),
            failing: true,
            ..Report::example()
        };
        let lines = lines(&[Report::example(), delayed, other, stranger]);
        let labels = "program=\"daemon\",user=\"web\",service=\"daemon.service\"";
        for expected in [
            format!("sam_programs{{{labels},state=\"running\"}} 1"),
            format!("sam_programs{{{labels},state=\"delayed\"}} 1"),
            format!("sam_programs{{{labels},state=\"warned\"}} 0"),
            format!("sam_failing{{{labels}}} 0"),
            "sam_failing{program=\"daemon\",user=\"mallory\",service=\"daemon.service\"} 1"
                .to_owned(),
            format!("sam_needs_attention{{{labels}}} 1"),
            format!("sam_restarts_total{{{labels},supervisor=\"123\"}} 3"),
            format!("sam_restarts_total{{{labels},supervisor=\"124\"}} 3"),
            format!("sam_recent_restarts{{{labels}}} 2"),
            format!("sam_uptime_seconds{{{labels}}} 61"),
            format!("sam_heartbeat_age_seconds{{{labels}}} 0.3"),
            format!("sam_interval_seconds{{{labels}}} 2"),
            format!("sam_last_end_timestamp_seconds{{{labels}}} 1000"),
            format!("sam_library_old{{{labels}}} 0"),
            "sam_needs_attention{program=\"a\\\"b\",user=\"web\",service=\"\"} 0".to_owned(),
        ] {
            assert_eq!(
                lines.iter().filter(|line| **line == expected).count(),
                1,
                "{expected}\n{lines:#?}"
            );
        }
    }

    #[test]
    fn labels_do_not_change_when_a_program_is_restarted() {
        let labels = |report: Report| -> Vec<String> {
            let lines = lines(&[report]).into_iter();
            lines
                .filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned()))
                .collect()
        };
        let restarted = Report {
            instance: Some(9),
            pid: Some(8),
            ..Report::example()
        };
        assert_eq!(labels(restarted), labels(Report::example()));
    }
}
