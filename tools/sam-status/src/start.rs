//! Decides for `--started` whether the wanted programs have started, or can no longer do so.

use libsam::engine::process::{Pid, ProcessHandle};

use crate::listing::{Listing, Verdict};
use crate::report::Report;
use crate::state::State;

/// What one search shows about the start of the wanted programs.
#[derive(Debug)]
pub struct Start {
    /// The result of the command if the wait ends now.
    pub listing: Listing,
    /// Whether all programs have started, or one that was selected by its pid has exited.
    pub is_decided: bool,
}

impl Start {
    /// Judges `listing`. `has_exited` is asked about each pid that has selected no program.
    pub fn new(mut listing: Listing, has_exited: impl Fn(i32) -> bool) -> Start {
        let missing = listing.missing.iter();
        let unlisted_pids: Vec<i32> = missing.filter_map(|missing| pid(&missing.word)).collect();
        if unlisted_pids.iter().any(|&pid| has_exited(pid)) {
            return Start {
                listing,
                is_decided: true,
            };
        }

        let mut late: Vec<String> = listing.reports.iter().filter_map(explain_late).collect();
        late.extend(unlisted_pids.iter().map(|&pid| explain_unlisted(pid)));

        // A process that is running may still register, so only a name can be missing.
        listing
            .missing
            .retain(|missing| pid(&missing.word).is_none());
        if !late.is_empty() && listing.missing.is_empty() {
            listing.verdict = Verdict::NeedsAttention;
        }
        listing.notes.extend(late);

        Start {
            is_decided: listing.verdict == Verdict::Healthy,
            listing,
        }
    }
}

/// Returns `true` if there is no process `pid`, or it is a zombie. One that /proc hides still counts
/// as running.
pub fn has_exited(pid: i32) -> bool {
    // For kill(2), 0 stands for the caller's process group.
    pid == 0 || ProcessHandle::open(Pid::from_raw(pid)).has_exited()
}

/// Returns the pid that `word` stands for. A word such as `007` or `-1` can only be a name.
fn pid(word: &str) -> Option<i32> {
    let number: i32 = word.parse().ok()?;
    (number >= 0 && number.to_string() == word).then_some(number)
}

/// Returns a message if the program has yet to start.
fn explain_late(report: &Report) -> Option<String> {
    let reason = match report.state {
        State::Registered => "it has not called sam_start".to_owned(),
        State::Starting | State::WaitingForQuorum | State::Delayed => {
            format!("its state is \"{}\"", report.state.name())
        }
        _ => return None,
    };
    Some(format!(
        "{} (supervisor {}) has not started in time: {reason}",
        report.program, report.supervisor
    ))
}

fn explain_unlisted(pid: i32) -> String {
    format!(
        "process {pid} has not started in time: it is running, but has not called sam_register, or \
         is not a supervisor that this command can list"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listing;
    use crate::listing::Verdict::{Healthy, Missing, NeedsAttention};
    use crate::state::Urgency;

    const RUNNING_PID: &str = "7";
    const EXITED_PID: &str = "8";

    /// Judges programs in these `states`, beside the words that have selected nothing.
    fn judge(states: &[State], missing: &[&str]) -> Start {
        let report = |&state: &State| Report {
            state,
            is_healthy: state.urgency() == Urgency::None,
            ..Report::example()
        };
        let reports: Vec<Report> = states.iter().map(report).collect();
        let verdict = if reports.is_empty() || !missing.is_empty() {
            Missing
        } else if reports.iter().all(|report| report.is_healthy) {
            Healthy
        } else {
            NeedsAttention
        };

        let not_found = |&word: &&str| listing::Missing {
            word: word.to_owned(),
            message: "not found".to_owned(),
        };
        let listing = Listing {
            reports,
            missing: missing.iter().map(not_found).collect(),
            notes: Vec::new(),
            incomplete: None,
            tip: None,
            verdict,
        };
        Start::new(listing, |pid| pid != 7)
    }

    #[test]
    fn every_healthy_state_but_registered_counts_as_started() {
        for state in State::ALL {
            let start = judge(&[state], &[]);

            let has_started = matches!(state, State::Running | State::Stopped | State::Finalized);
            let verdict = if has_started { Healthy } else { NeedsAttention };
            assert_eq!(start.is_decided, has_started, "{state:?}");
            assert_eq!(start.listing.verdict, verdict, "{state:?}");
        }
    }

    #[test]
    fn only_a_pid_that_has_exited_ends_the_wait_for_a_missing_program() {
        for (missing, is_decided, verdict, messages) in [
            (vec![], false, NeedsAttention, 1),
            (vec![RUNNING_PID], false, NeedsAttention, 2),
            (vec!["name"], false, Missing, 2),
            (vec!["008", "-8", "+8", "3000000000"], false, Missing, 5),
            (vec![RUNNING_PID, "name"], false, Missing, 3),
            (vec![EXITED_PID], true, Missing, 1),
            (vec![RUNNING_PID, "name", EXITED_PID], true, Missing, 3),
        ] {
            let start = judge(&[State::Running, State::Registered], &missing);

            assert_eq!(start.is_decided, is_decided, "{missing:?}");
            assert_eq!(start.listing.verdict, verdict, "{missing:?}");
            assert_eq!(start.listing.messages().len(), messages, "{missing:?}");
        }
    }

    #[test]
    fn empty_list_is_waited_for() {
        let start = judge(&[], &[]);

        assert!(!start.is_decided);
        assert_eq!(start.listing.verdict, Missing);
    }
}
