//! Programs built for corosync's libsam run unchanged with this library, which is found by `LD_LIBRARY_PATH` or forced
//! in by `LD_PRELOAD`.

use std::{collections::BTreeSet, fs, path::PathBuf};

use crate::common::{Built, Library, Program, Status::Exit, TEST_TIMEOUT, prefix};

/// Crashes, hangs, its own warning signal, an unhealthy callback, and data.
fn unchanged_program_behaves_the_same() {
    let program = Program::steps(&[
        "on USR1 say warned; initialize 1500; warn_signal USR1; store before; register",
        "start; restore 8; fill 8388608; raise SEGV",
        "whole; start; hang",
        "callback { unhealthy; say unhealthy }; start; hang",
        "exit 5",
    ]);
    let says =
        "instance 1, before--, instance 2, warned, instance 3, unhealthy, warned, instance 4";
    for library in [
        Library::Corosync,
        Library::LibsamRs,
        Library::LibsamRsPreloaded,
    ] {
        let outcome = program
            .clone()
            .built(Built::WithCorosync)
            .start_with(library)
            .finish(TEST_TIMEOUT);
        outcome.expect(Exit(5), &says.split(", ").collect::<Vec<_>>());
    }
}

/// Returns the files named libsam or libqb that a process has mapped.
fn mapped(pid: &str) -> BTreeSet<PathBuf> {
    let maps =
        fs::read_to_string(format!("/proc/{pid}/maps")).expect("the maps of a living process");
    let paths = maps
        .lines()
        .filter_map(|line| line.find('/').map(|at| &line[at..]));
    let is_library = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("libsam.") || name.starts_with("libqb.")
    };
    paths.map(PathBuf::from).filter(is_library).collect()
}

fn corosyncs_libsam_is_not_mapped() {
    let program = Program::steps(&["initialize 0 quit; register; start; pid; hang"])
        .built(Built::WithCorosync);
    let ours = BTreeSet::from([prefix().join("lib/libsam.so.4").canonicalize().unwrap()]);
    for library in [
        Library::Corosync,
        Library::LibsamRs,
        Library::LibsamRsPreloaded,
    ] {
        let running = program.start_with(library);
        let instance = running.wait_for("# pid of 1 ");
        for pid in [instance, running.pid().to_string()] {
            let mapped = mapped(&pid);
            match library {
                Library::Corosync => {
                    assert!(mapped.is_disjoint(&ours), "pid {pid} has mapped {mapped:?}")
                }
                _ => assert_eq!(mapped, ours, "files mapped by pid {pid} with {library:?}"),
            }
        }
    }
}

crate::common::runner::tests![
    unchanged_program_behaves_the_same,
    corosyncs_libsam_is_not_mapped
];
