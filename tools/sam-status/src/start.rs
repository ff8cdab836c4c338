//! Decides for `--started` whether the wanted programs have started, or can no longer do so.

mod watch;

pub use self::watch::Watch;
use crate::chain;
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
    /// Judges `listing`, together with the unlisted `successors` on which its verdict depends.
    fn new(mut listing: Listing, successors: Vec<Report>, exited_pids: &[u32]) -> Start {
        let missing = listing.missing.iter();
        let unlisted_pids: Vec<u32> = missing.filter_map(|missing| missing.pid).collect();
        if unlisted_pids.iter().any(|pid| exited_pids.contains(pid)) {
            return Start {
                listing,
                is_decided: true,
            };
        }

        let reports = [listing.reports.clone(), successors].concat();
        let mut late: Vec<String> = reports
            .iter()
            .filter_map(|report| explain_late(report, &reports))
            .collect();
        late.extend(unlisted_pids.iter().map(|&pid| explain_unlisted(pid)));

        // A process that is running may still register, so only a name can be missing.
        listing.missing.retain(|missing| missing.pid.is_none());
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

/// Returns a message unless the program counts as started, or has a successor among `reports` that
/// is judged in its place.
fn explain_late(report: &Report, reports: &[Report]) -> Option<String> {
    let program = format!("{} (supervisor {})", report.program, report.supervisor);
    let state = report.state.name();
    if report.failing {
        return Some(format!(
            "{program} does not count as started: it is failing, having been restarted too often \
             in the last five minutes. Its state is \"{state}\""
        ));
    }

    let reason = if report.state == State::Registered {
        "it has not called sam_start".to_owned()
    } else if report.is_finalized_before_start() && chain::successor(report, reports).is_none() {
        "it has called sam_finalize without sam_start".to_owned()
    } else if !report.is_healthy {
        format!("its state is \"{state}\"")
    } else {
        return None;
    };
    Some(format!("{program} has not started in time: {reason}"))
}

fn explain_unlisted(pid: u32) -> String {
    format!(
        "process {pid} has not started in time: it is running, but has not called sam_register, or \
         is not a supervisor that this command can list"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listing::Verdict::{Healthy, Missing, NeedsAttention};
    use crate::state::Urgency;
    use crate::{cli, listing};

    const RUNNING_PID: &str = "7";
    const EXITED_PID: &str = "8";

    /// Judges programs in these `states`, beside the words that have selected nothing.
    fn judge(states: &[State], missing: &[&str]) -> Start {
        let reports = states.iter().copied().map(report).collect();
        Start::new(listing(reports, missing), Vec::new(), &[8])
    }

    fn report(state: State) -> Report {
        Report {
            state,
            is_healthy: state.urgency() == Urgency::None,
            ..Report::example()
        }
    }

    fn listing(reports: Vec<Report>, missing: &[&str]) -> Listing {
        let verdict = if reports.is_empty() || !missing.is_empty() {
            Missing
        } else if reports.iter().all(|report| report.is_healthy) {
            Healthy
        } else {
            NeedsAttention
        };

        let not_found = |&word: &&str| listing::Missing {
            word: word.to_owned(),
            pid: cli::pid(word),
            message: "not found".to_owned(),
        };
        Listing {
            reports,
            missing: missing.iter().map(not_found).collect(),
            notes: Vec::new(),
            incomplete: None,
            tip: None,
            verdict,
        }
    }

    #[test]
    fn every_healthy_state_but_registered_counts_as_started() {
        for state in State::ALL {
            let start = judge(&[state], &[]);

            let has_started = matches!(state, State::Running | State::Stopped | State::Finalized);
            let verdict = if has_started { Healthy } else { NeedsAttention };
            assert_eq!(start.is_decided, has_started, "{state:?}");
            assert_eq!(start.listing.verdict, verdict, "{state:?}");
            assert_eq!(start.listing.notes.is_empty(), has_started, "{state:?}");
        }
    }

    #[test]
    fn program_that_has_finalized_before_sam_start_is_judged_by_its_successor() {
        let unstarted = |supervisor| Report {
            supervisor,
            finalized_instance: Some(supervisor + 1),
            has_called_start: false,
            ..report(State::Finalized)
        };
        let newest = |supervisor, state| Report {
            supervisor,
            ..report(state)
        };

        for (successors, verdict, messages) in [
            (vec![], NeedsAttention, 1),
            (vec![newest(2, State::Registered)], NeedsAttention, 1),
            (vec![newest(2, State::Warned)], NeedsAttention, 1),
            (vec![unstarted(2)], NeedsAttention, 1),
            (vec![newest(2, State::Running)], Healthy, 0),
            (vec![unstarted(2), newest(3, State::Running)], Healthy, 0),
        ] {
            let start = Start::new(listing(vec![unstarted(1)], &[]), successors, &[]);

            assert_eq!(start.listing.verdict, verdict);
            assert_eq!(start.listing.messages().len(), messages);
            assert_eq!(start.listing.reports.len(), 1);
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
