//! A root supervisor with hostile instances that run as user nobody. They write garbage to all memory shared with the
//! supervisor, and flood it with signals and children. The supervisor keeps running, signals only its instance, uses
//! little processor time, and ends silent instances on time. The next instance starts whatever it finds in the data
//! store.

use std::{thread, time::Duration};

use crate::common::{
    Outcome, Program,
    Status::{Exit, KilledBy, KilledByRealTime},
    machine::{Ability, require},
};

/// The time for which each instance does harm.
const HARM: Duration = Duration::from_secs(4);

/// Runs hostile instances and returns the outcome. Fails if they left a process behind.
fn run(harm: &str, seed: u64, time: Duration) -> Outcome {
    let outcome = Program::named(&format!("hostile {harm} {seed} {}", time.as_millis())).run();
    assert!(outcome.left_behind.is_empty(), "seed {seed}: {outcome}");
    outcome
}

/// Returns `true` if the instances reached their hang. Fails if the supervisor did not replace the hung instance within
/// `TEST_TIMEOUT`.
fn was_replaced(seed: u64, outcome: &Outcome) -> bool {
    let said = outcome.stdout_lines();
    let expected = ["hangs", "instance after the hang", "new data"];
    if !said.starts_with(&expected[..1]) {
        return false;
    }
    // Before its hang the instance restores the page as it was after sam_start: started and silent.
    assert!(
        said == expected && outcome.ended == Exit(0),
        "seed {seed}: {outcome}"
    );
    true
}

fn garbage_from_unprivileged_instances_does_not_stop_root_supervisor() {
    const SEEDS: u64 = 24;
    require(&[Ability::OtherUser]);
    let outcomes: Vec<_> = thread::scope(|scope| {
        let start = |seed| scope.spawn(move || (seed, run("words", seed, HARM)));
        let running: Vec<_> = (1..=SEEDS).map(start).collect();
        running
            .into_iter()
            .map(|one| one.join().expect("no thread panics"))
            .collect()
    });
    let mut replaced = 0;
    for (seed, outcome) in outcomes {
        if was_replaced(seed, &outcome) {
            replaced += 1;
        } else {
            // The garbage ended the recovery: the instance exited or was killed, or was warned by a deadly signal that the
            // garbage named, while its page said that health checking was stopped.
            let is_end = matches!(outcome.ended, Exit(0) | KilledBy(_) | KilledByRealTime(_));
            assert!(
                is_end && outcome.stdout_lines().is_empty(),
                "seed {seed}: {outcome}"
            );
        }
        let (busy, lived) = (outcome.note("processor"), outcome.lived.as_millis() as i64);
        assert!(
            busy * 20 < lived,
            "seed {seed}: the supervisor used {busy} ms of processor time in {lived} ms: {outcome}"
        );
    }
    println!("{replaced} of {SEEDS} programs reached the hang after {HARM:?}");
    assert!(replaced > 0, "no program reached the hang");
}

fn flood_of_signals_and_children_does_not_delay_restart() {
    require(&[Ability::OtherUser]);
    let outcome = run("signals", 1, Duration::from_secs(1));
    assert!(was_replaced(1, &outcome), "{outcome}");
}

fn instance_as_nobody_reaches_no_other_page_of_its_supervisor() {
    require(&[Ability::OtherUser]);
    // The children of the supervisor are the instance, the writer of the log, and a spare.
    for (standby, command) in [("0", "reach_pages 2"), ("1", "reach_pages 3")] {
        let outcome = Program::named(command)
            .envs(&[("SAM_STANDBY", standby)])
            .run();
        outcome.expect(Exit(0), &["looked everywhere"]);
    }
}

fn process_left_by_an_instance_cannot_send_heartbeats_for_a_hung_successor() {
    let program = Program::steps(&[
        "on USR1 set G; initialize 1500; register",
        // Not before the supervisor has read the page of the first instance for the last time.
        "start; fork { await G; repeat 600 { scribble now; sleep 20 } }; raise KILL",
        "start; kill child USR1; hang",
        "kill child KILL",
    ]);
    program
        .envs(&[("SAM_STANDBY", "0")])
        .run()
        .expect(Exit(0), &["instance 1", "instance 2", "instance 3"]);
}

crate::common::runner::tests![
    garbage_from_unprivileged_instances_does_not_stop_root_supervisor,
    flood_of_signals_and_children_does_not_delay_restart,
    instance_as_nobody_reaches_no_other_page_of_its_supervisor,
    process_left_by_an_instance_cannot_send_heartbeats_for_a_hung_successor,
];
