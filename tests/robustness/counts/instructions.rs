//! The instructions that a heartbeat executes, counted by Valgrind's callgrind.

use std::collections::HashMap;

use super::{assert_at_most, read_all_files};
use crate::common::host::{Ability, require};
use crate::common::{Program, Status::Exit, tools::Scratch};

/// The library's instructions for each heartbeat, not counting those that read the clock. The limit
/// is 25% above the measured value, to allow for other compilers.
const MAX_HEARTBEAT_INSTRUCTIONS: u64 = 52;

/// The object files in a callgrind profile, which gives each name once, as `(ID) NAME`, and from
/// then on only the `(ID)`.
#[derive(Default)]
struct Objects<'a> {
    names: HashMap<&'a str, &'a str>,
}

impl<'a> Objects<'a> {
    /// Returns the name of the object that `reference` denotes, and remembers it if it is new.
    fn resolve(&mut self, reference: &'a str) -> &'a str {
        let (id, name) = reference.split_once(' ').unwrap_or((reference, ""));
        self.names.entry(id).or_insert(name)
    }
}

/// Parses a cost line, which has the form `POSITION COST`. Returns `None` for any other line.
fn parse_cost(line: &str) -> Option<u64> {
    // A position is a number, an offset from the previous position, or `*` for the same one.
    if !line.starts_with(|c: char| c.is_ascii_digit() || "+-*".contains(c)) {
        return None;
    }
    line.split(' ').nth(1)?.parse().ok()
}

/// Returns the instructions that a callgrind profile attributes to the library's own code.
fn instructions_in_library(profile: &str) -> u64 {
    let mut objects = Objects::default();
    let mut in_library = false;
    let mut total = 0;

    let mut lines = profile.lines();
    while let Some(line) = lines.next() {
        if let Some(object) = line.strip_prefix("ob=") {
            // The following costs belong to this object.
            in_library = objects.resolve(object).contains("/libsam.so");
        } else if let Some(callee_object) = line.strip_prefix("cob=") {
            // This may be the only line that gives the object's name.
            objects.resolve(callee_object);
        } else if line.starts_with("calls=") {
            // Skip the next line, which holds the cost of the callee.
            lines.next();
        } else if in_library {
            total += parse_cost(line).unwrap_or(0);
        }
    }
    total
}

/// Returns the library's instructions in an instance that sends this many heartbeats.
fn count_instructions(heartbeats: u64) -> u64 {
    let profiles = Scratch::new(&format!("instructions-{heartbeats}"));
    let output_option = format!("--callgrind-out-file={}", profiles.path("%p").display());
    let options = ["--tool=callgrind", &output_option];
    let program = Program::named(&format!("counts sam 0 {heartbeats}")).under_valgrind(&options);

    let outcome = program.run();
    assert_eq!(outcome.status, Exit(0), "{outcome}");

    // There is one profile for each process. The supervisor's count can exceed the instance's.
    read_all_files(&profiles)
        .iter()
        .filter(|profile| profile.contains("sam_hc_send"))
        .map(|profile| instructions_in_library(profile))
        .max()
        .unwrap_or(0)
}

pub fn heartbeat_takes_few_instructions() {
    const FEW: u64 = 1000;
    const MANY: u64 = 3000;
    require(&[Ability::Valgrind, Ability::Optimised]);

    // The difference between two runs cancels out everything but the heartbeats.
    let with_few = count_instructions(FEW);
    let with_many = count_instructions(MANY);
    let per_heartbeat = (with_many - with_few) / (MANY - FEW);

    assert!(per_heartbeat > 0, "callgrind did not find the library");
    assert_at_most(
        "instructions of the library per heartbeat",
        per_heartbeat,
        MAX_HEARTBEAT_INSTRUCTIONS,
        [with_few, with_many],
    );
}
