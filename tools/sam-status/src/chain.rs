//! Relates the supervisors of a program that has upgraded itself.
//!
//! An instance that calls `sam_finalize`, executes a new version and registers again becomes a
//! supervisor itself: the *successor* of its own supervisor. The service manager knows the first
//! supervisor of such a *chain*, and the last one supervises the running version.
//!
//! A successor may have another name and another user. It is always a child of its predecessor
//! according to /proc, so no forged page can lead a chain out of the first supervisor's
//! descendants.

use std::iter;

use crate::report::Report;

/// Returns the successor of `report`, if it has one among `reports`.
pub fn successor<'a>(report: &Report, reports: &'a [Report]) -> Option<&'a Report> {
    let instance = report.finalized_instance?;
    reports.iter().find(|next| next.supervisor == instance)
}

/// Returns `first`, its successor, and so on.
pub fn starting_at<'a>(
    first: &'a Report,
    reports: &'a [Report],
) -> impl Iterator<Item = &'a Report> {
    // The reports are not read at the same moment, so reused pids could form a cycle.
    iter::successors(Some(first), |report| successor(report, reports)).take(reports.len())
}

/// Returns the last supervisor of the chain that starts at `first`.
pub fn last<'a>(first: &'a Report, reports: &'a [Report]) -> &'a Report {
    starting_at(first, reports).last().unwrap_or(first)
}

/// Returns `true` if no supervisor needs attention in the chain that starts at `first`.
pub fn is_healthy(first: &Report, reports: &[Report]) -> bool {
    starting_at(first, reports).all(|report| report.is_healthy)
}

/// Returns the first supervisor of each chain, and so one report for each program.
pub fn heads(reports: &[Report]) -> Vec<&Report> {
    let is_successor = |report: &Report| {
        reports
            .iter()
            .any(|other| other.finalized_instance == Some(report.supervisor))
    };
    reports
        .iter()
        .filter(|report| !is_successor(report))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(supervisor: u32, instance: u32) -> Report {
        Report {
            supervisor,
            pid: Some(instance),
            ..Report::example()
        }
    }

    fn finalized(supervisor: u32, instance: u32) -> Report {
        Report {
            finalized_instance: Some(instance),
            ..running(supervisor, instance)
        }
    }

    /// Returns the first and the last supervisor of each chain.
    fn ends(reports: &[Report]) -> Vec<[u32; 2]> {
        heads(reports)
            .into_iter()
            .map(|first| [first.supervisor, last(first, reports).supervisor])
            .collect()
    }

    #[test]
    fn chain_is_followed_although_the_pids_have_wrapped_around() {
        let reports = [finalized(2, 3), running(3, 4), finalized(9, 2)];

        assert_eq!(ends(&reports), [[9, 3]]);
    }

    #[test]
    fn finalized_instance_that_is_no_supervisor_ends_the_chain() {
        assert_eq!(ends(&[finalized(1, 2), running(3, 4)]), [[1, 1], [3, 3]]);
    }

    #[test]
    fn supervisor_that_is_still_supervised_is_no_successor() {
        assert_eq!(ends(&[running(1, 2), running(2, 3)]), [[1, 1], [2, 2]]);
    }

    #[test]
    fn chain_needs_attention_if_its_last_supervisor_does() {
        let failing = Report {
            is_healthy: false,
            ..running(2, 3)
        };
        let reports = [finalized(1, 2), failing, finalized(4, 5), running(5, 6)];

        assert!(!is_healthy(&reports[0], &reports));
        assert!(is_healthy(&reports[2], &reports));
    }

    #[test]
    fn cycle_is_not_followed_forever() {
        let reports = [finalized(1, 2), finalized(2, 1)];

        assert_eq!(starting_at(&reports[0], &reports).count(), 2);
    }
}
