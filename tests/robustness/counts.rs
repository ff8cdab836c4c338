//! The cost of a restart, a heartbeat, a store and a run of sam-status, in units that do not depend
//! on the speed or the load of the host.

mod instructions;
mod memory;
mod strace;
mod system_calls;

use std::{fmt::Debug, fs};

use crate::common::tools::Scratch;

/// Prints a count, and fails with `details` if it exceeds `limit`.
#[track_caller]
fn assert_at_most<T: PartialOrd + Debug>(what: &str, count: T, limit: T, details: impl Debug) {
    println!("{what}: {count:?}");
    assert!(
        count <= limit,
        "{what}: {count:?}, expected at most {limit:?}: {details:#?}"
    );
}

/// Returns the contents of every file in a directory.
fn read_all_files(directory: &Scratch) -> Vec<String> {
    let entries = fs::read_dir(&directory.0).expect("a directory").flatten();
    entries
        .map(|entry| fs::read_to_string(entry.path()).expect("a text file"))
        .collect()
}

crate::common::runner::tests![
    memory::page_faults_and_memory_stay_close_to_a_minimal_supervisor,
    system_calls::restart_heartbeat_and_store_make_few_system_calls,
    system_calls::sam_status_makes_few_system_calls_for_a_program,
    system_calls::supervisor_is_found_among_processes_with_too_many_descriptors,
    instructions::heartbeat_takes_few_instructions,
];
