use libsam::engine::control_page::{Phase, View};
use sam_status::found::Found;

use super::*;

const RUNNING: &str = "activity watched, instance 4, end_is_final false";
const RESTARTING: &str = "activity watched, instance 4, requested_instance 5";

fn request_for(chain: &[&str]) -> Request {
    let chain: Vec<Found> = chain.iter().map(|lines| Found::example(lines)).collect();
    request(&chain)
}

fn killed_among(chain: &[&str]) -> Option<usize> {
    let status = |lines: &&str| Found::example(lines).status;
    killed_supervisor(&chain.iter().map(status).collect::<Vec<_>>())
}

#[test]
fn request_is_sent_unless_there_has_been_one() {
    for activity in ["launching", "watched", "warned", "pausing", "held"] {
        let page = |is_final| format!("activity {activity}, end_is_final {is_final}");

        assert_eq!(request_for(&[&page(false)]), Request::Send, "{activity}");
        assert_eq!(request_for(&[&page(true)]), Request::Omit, "{activity}");
    }
}

#[test]
fn earlier_request_to_any_supervisor_of_the_chain_counts() {
    let stopping = "activity watched, end_is_final true";

    assert_eq!(request_for(&[RUNNING, RUNNING]), Request::Send);
    assert_eq!(request_for(&[stopping, RUNNING]), Request::Omit);
    assert_eq!(request_for(&[RUNNING, stopping]), Request::Omit);
}

#[test]
fn exiting_supervisor_gets_no_signal() {
    assert_eq!(request_for(&["activity over"]), Request::Omit);
}

#[test]
fn phase_stopped_shows_a_stop_only_for_a_main_process_under_sam_run() {
    let under_sam_run = format!("{RUNNING}, takes_restart_requests true");

    for (page, instance, expected) in [
        (under_sam_run.as_str(), Some(103), Request::Omit),
        (under_sam_run.as_str(), None, Request::Send),
        (RUNNING, Some(103), Request::Send),
    ] {
        let found = Found {
            instance,
            view: Some(View {
                phase: Phase::Stopped,
                ..View::NO_INSTANCE
            }),
            ..Found::example(page)
        };

        assert_eq!(request(&[found]), expected);
    }
}

#[test]
fn request_waits_only_for_the_old_main_process_of_a_restart() {
    assert_eq!(request_for(&[RESTARTING]), Request::Postpone);

    let only_leftovers = Found {
        instance: None,
        ..Found::example(RESTARTING)
    };
    assert_eq!(request(&[only_leftovers]), Request::Send);

    let restarted = format!("{RESTARTING}, instance 5");
    assert_eq!(request_for(&[&restarted]), Request::Send);

    let stopped_meanwhile = format!("{RESTARTING}, end_is_final true");
    assert_eq!(request_for(&[&stopped_meanwhile]), Request::Omit);
}

#[test]
fn request_has_arrived_once_the_newest_supervisor_shows_it() {
    let stopping = || Found::example("activity watched, end_is_final true");
    let running = || Found::example(RUNNING);

    assert!(!has_arrived(&[running()]));
    assert!(!has_arrived(&[stopping(), running()]));
    assert!(has_arrived(&[stopping(), stopping()]));
}

#[test]
fn supervisor_counts_as_killed_if_it_may_have_had_an_instance() {
    for activity in ["launching", "watched", "warned", "ending", "dying", "held"] {
        let page = format!("activity {activity}");
        assert_eq!(killed_among(&[&page]), Some(0), "{activity}");
    }
    for page in ["activity over", "activity pausing", ""] {
        assert_eq!(killed_among(&[page]), None, "{page}");
    }
}

#[test]
fn killed_successor_counts_unless_an_upgrade_has_replaced_it() {
    let after_kill = "activity over, end_signal SIGKILL";
    let after_exit = "activity over, end_exit_code 0";

    assert_eq!(killed_among(&[after_kill, RUNNING]), Some(1));
    assert_eq!(killed_among(&[after_exit, RUNNING]), None);
    // Here it is the instance that was killed.
    assert_eq!(killed_among(&[after_kill, after_kill]), None);
}
