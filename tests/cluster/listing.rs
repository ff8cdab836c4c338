//! Another client lists cmap while a program's keys are written. If a key is deleted and written
//! again while an iteration stands at it, corosync drops it when the iteration moves on.

use std::process::Stdio;

use super::cmap::{assert_state_after, program_with_stale_keys};
use super::corosync::{Node, PROGRAM_KEYS};
use super::outage::{cluster_helper, wait_for_next_helper};
use super::program::Program;
use crate::common::constants::{CMAP, QUIT};
use crate::common::{Built, Running, Status::Exit, build};

/// A client whose iterations stand at keys of a program.
struct Listing(Running);

impl Listing {
    fn stand_at(node: &Node, program: &Program, names: &[&str]) -> Listing {
        let client = build(Built::WithLibsamRs, "cmap_iteration");
        let mut command = node.namespace.command(&[client.to_str().unwrap()]);
        for name in names {
            command.arg(format!("resources.process.{}.{name}", program.supervisor));
        }
        command.stdin(Stdio::piped());

        let running = Running::start_with_one_pipe(command);
        running.wait_for_stdout("standing");
        Listing(running)
    }

    fn finish(mut self) {
        self.0.send_line("");
        assert_eq!(self.0.wait_for_exit(), Exit(0));
    }
}

/// Checks that cmap has exactly these keys for a program with an interval of 4 s that is stopped.
fn assert_keys_of_stopped_program(node: &Node, program: &Program, recovery: &str) {
    let keys = node.keys_of(program);

    assert_eq!(Vec::from_iter(keys.keys()), PROGRAM_KEYS);
    assert_eq!(keys["last_updated"], "(u64) = 0");
    assert_eq!(keys["poll_period"], "(u64) = 4000");
    assert_eq!(keys["recovery"], format!("(str) = {recovery}"));
    assert_eq!(keys["state"], "(str) = stopped");
}

pub fn keys_survive_a_listing_while_a_change_of_state_stalls() {
    let node = Node::alone();
    let mut program = node.register(4000, QUIT | CMAP);
    let listing = Listing::stand_at(&node, &program, &PROGRAM_KEYS);

    // The helper is killed in the middle of publishing "running".
    let blocked_helper = cluster_helper(&node, &program);
    node.freeze();
    program.execute_ok(&["start", "beat"]);
    wait_for_next_helper(&node, &program, blocked_helper);
    node.thaw();
    node.wait_for_state(&program, "running");

    // Only the new helper can publish this, so it has written all keys by then.
    program.execute_ok(&["silence", "stop"]);
    node.wait_for_state(&program, "stopped");
    listing.finish();

    assert_keys_of_stopped_program(&node, &program, "quit");
}

pub fn keys_survive_a_listing_while_those_of_an_earlier_process_are_replaced() {
    let node = Node::alone();
    let mut program = program_with_stale_keys(&node);
    // The old `state` has to be deleted, so an iteration at that key still makes it vanish.
    let overwritten = ["last_updated", "poll_period", "recovery"];
    let listing = Listing::stand_at(&node, &program, &overwritten);

    assert_state_after(&node, &mut program, &["register"], "stopped");
    listing.finish();

    assert_keys_of_stopped_program(&node, &program, "restart");
}
