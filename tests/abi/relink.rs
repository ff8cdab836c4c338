//! Programs that were built for corosync's libsam run unchanged with libsam-rs, whether it is
//! loaded through `LD_LIBRARY_PATH` or through `LD_PRELOAD`.

use std::{collections::BTreeSet, fs, path::PathBuf};

use crate::common::rows::finish_with_corosync;
use crate::common::{Built, Library, Program, Status::Exit, TEST_TIMEOUT, prefix};

const ALL_LIBRARIES: [Library; 3] = [
    Library::Corosync,
    Library::LibsamRs,
    Library::LibsamRsPreloaded,
];

/// The program stores data and selects a warning signal. Its instances crash, hang, and fail a
/// health check.
fn unchanged_program_behaves_the_same() {
    let program = Program::steps(&[
        "on USR1 say warned; initialize 1500; warn_signal USR1; store before; register",
        "start; restore 8; fill 8388608; raise SEGV",
        // Instance 2 checks the 8 MiB that instance 1 has stored.
        "whole; start; hang",
        "callback { unhealthy; say unhealthy }; start; hang",
        "exit 5",
    ])
    .built(Built::WithCorosync);
    let expected = [
        "instance 1",
        "before--",
        "instance 2",
        "warned",
        "instance 3",
        "unhealthy",
        "warned",
        "instance 4",
    ];

    for library in ALL_LIBRARIES {
        let outcome = match library {
            Library::Corosync => finish_with_corosync("abi::relink", &program),
            _ => program.start_with(library).finish(TEST_TIMEOUT),
        };
        outcome.expect(Exit(5), &expected);
    }
}

/// Returns the copies of libsam and of libqb, which corosync's libsam needs, that a process maps.
fn mapped_libraries(pid: &str) -> BTreeSet<PathBuf> {
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).expect("read a process's maps");

    let mut libraries = BTreeSet::new();
    for line in maps.lines() {
        let Some(start) = line.find('/') else {
            continue;
        };
        let path = PathBuf::from(&line[start..]);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("libsam.") || name.starts_with("libqb.") {
            libraries.insert(path);
        }
    }
    libraries
}

fn corosyncs_libsam_is_not_mapped() {
    let script = "initialize 0 quit; register; start; pid; hang";
    let program = Program::steps(&[script]).built(Built::WithCorosync);
    let libsam_rs = prefix().join("lib/libsam.so.4").canonicalize().unwrap();

    for library in ALL_LIBRARIES {
        let running = program.start_with(library);
        let instance = running.wait_for_instance(1);
        let supervisor = running.pid().to_string();

        for pid in [instance, supervisor] {
            let mapped = mapped_libraries(&pid);
            if library == Library::Corosync {
                assert!(!mapped.contains(&libsam_rs), "pid {pid} maps {mapped:?}");
            } else {
                let expected = BTreeSet::from([libsam_rs.clone()]);
                assert_eq!(mapped, expected, "pid {pid} with {library:?}");
            }
        }
    }
}

crate::common::runner::tests![
    unchanged_program_behaves_the_same,
    corosyncs_libsam_is_not_mapped
];
