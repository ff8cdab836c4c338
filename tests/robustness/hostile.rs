//! A root supervisor with hostile instances that run as the user nobody.
//!
//! The instances write garbage to all shared memory, or flood the supervisor with signals and
//! children. The supervisor must keep running, signal only its instance, use little CPU time, and
//! kill a silent instance in time. The next instance must start whatever the data store holds.

use std::time::Duration;

use super::parallel::map_in_parallel;
use crate::common::Status::{Exit, KilledBy, KilledByRealTime};
use crate::common::host::{Ability, require};
use crate::common::{Outcome, Program};

/// Runs `c-tests/hostile.c`, whose instances misbehave for `duration` and then hang. Fails if the
/// program leaves a process behind.
fn run_hostile(mode: &str, seed: u64, duration: Duration) -> Outcome {
    let command = format!("hostile {mode} {seed} {}", duration.as_millis());
    let outcome = Program::named(&command).run();
    assert!(outcome.left_behind.is_empty(), "{outcome}");
    outcome
}

/// Returns `true` if the program was still running when it was time for its final hang.
fn reached_hang(outcome: &Outcome) -> bool {
    outcome.stdout_lines().first() == Some(&"hangs")
}

/// Fails unless the hung instance was replaced, and its successor could store data.
///
/// The restart is certain because, before it hangs, the instance restores the control page to its
/// state after `sam_start`.
fn assert_recovered_from_hang(outcome: &Outcome) {
    let expected = ["hangs", "instance after the hang", "new data"];
    assert_eq!(outcome.stdout_lines(), expected, "{outcome}");
    assert_eq!(outcome.status, Exit(0), "{outcome}");
}

/// Fails unless the program terminated in a way that garbage can legitimately cause.
///
/// The garbage may say that health checking is stopped. The program is then not restarted when the
/// instance exits, is killed, or is warned with a fatal signal that the garbage has named.
fn assert_terminated_by_garbage(outcome: &Outcome) {
    let is_plausible = matches!(outcome.status, Exit(0) | KilledBy(_) | KilledByRealTime(_));
    assert!(is_plausible, "{outcome}");
    assert!(outcome.stdout_lines().is_empty(), "{outcome}");
}

/// Fails unless the supervisor used less than 5% of a CPU.
fn assert_supervisor_was_mostly_idle(outcome: &Outcome) {
    let cpu_ms = outcome.noted_number("processor");
    let lifetime_ms = outcome.lifetime.as_millis() as i64;
    assert!(
        cpu_ms * 100 < lifetime_ms * 5,
        "the supervisor used {cpu_ms} ms of CPU time in {lifetime_ms} ms: {outcome}"
    );
}

fn garbage_from_unprivileged_instances_does_not_stop_root_supervisor() {
    const SEEDS: u64 = 24;
    const DURATION: Duration = Duration::from_secs(4);
    require(&[Ability::OtherUser]);

    // An outcome shows its command line, and thus the seed, when an assertion fails.
    let outcomes = map_in_parallel(1..=SEEDS, |seed| run_hostile("words", seed, DURATION));

    let mut recovered = 0;
    for outcome in &outcomes {
        if reached_hang(outcome) {
            assert_recovered_from_hang(outcome);
            recovered += 1;
        } else {
            assert_terminated_by_garbage(outcome);
        }
        assert_supervisor_was_mostly_idle(outcome);
    }
    println!("{recovered} of {SEEDS} programs reached the hang after {DURATION:?}");
    assert!(recovered > 0, "no program reached the hang");
}

fn flood_of_signals_and_children_does_not_delay_restart() {
    require(&[Ability::OtherUser]);
    let seed = 1;

    let outcome = run_hostile("signals", seed, Duration::from_secs(1));

    assert_recovered_from_hang(&outcome);
}

fn instance_as_nobody_reaches_no_other_page_of_its_supervisor() {
    require(&[Ability::OtherUser]);

    // The supervisor's children are the instance, the log writer and possibly a spare.
    for (standby, children) in [("0", 2), ("1", 3)] {
        let program = Program::named(&format!("reach_pages {children}"));

        let outcome = program.envs(&[("SAM_STANDBY", standby)]).run();

        outcome.expect(Exit(0), &["looked everywhere"]);
    }
}

fn process_left_by_an_instance_cannot_send_heartbeats_for_a_hung_successor() {
    // The first instance leaves a child that forges heartbeats for 12 s, or eight intervals. The
    // child first waits for a signal from the second instance, by which time the supervisor is done
    // with the first one's page.
    let program = Program::steps(&[
        "on USR1 set G; initialize 1500; register",
        "start; fork { await G; repeat 600 { scribble now; sleep 20 } }; raise KILL",
        "start; kill child USR1; hang",
        "kill child KILL",
    ]);

    let outcome = program.envs(&[("SAM_STANDBY", "0")]).run();

    outcome.expect(Exit(0), &["instance 1", "instance 2", "instance 3"]);
}

crate::common::runner::tests![
    garbage_from_unprivileged_instances_does_not_stop_root_supervisor,
    flood_of_signals_and_children_does_not_delay_restart,
    instance_as_nobody_reaches_no_other_page_of_its_supervisor,
    process_left_by_an_instance_cannot_send_heartbeats_for_a_hung_successor,
];
