//! Programs that close, reuse or pass on file descriptors.

use crate::common::Status::Exit;
use crate::common::constants::{CS_ERR_BAD_HANDLE, CS_ERR_LIBRARY, CS_OK};
use crate::common::rows::{Row, row};

/// Closes every descriptor except standard input, output and error.
const CLOSE_ALL: &str = "close 3 1023";

pub fn rows() -> Vec<Row> {
    [
        inherited_descriptors(),
        closed_descriptors(),
        reused_descriptor_numbers(),
    ]
    .concat()
}

/// Other processes inherit none of the library's descriptors, or are not affected by them.
fn inherited_descriptors() -> Vec<Row> {
    // What the last row prints in each of its two rounds: the data that the worker sees before
    // sam_register, in instance 1 and in instance 2, and then the data that its parent sees.
    let one_worker = "before--, instance 1, draft---, instance 2, worker--, parent--";
    vec![
        // Corosync's supervisor waits for the end of a pipe that the child holds open.
        row("a program started by the instance outlives its crash")
            .script("initialize 0; register")
            .instance(1, "start; fork exec sleep 60; sleep 100; raise KILL")
            .instance(2, "kill child KILL")
            .corosync_hangs("instance 1")
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        // The output lists the descriptors of ls(1), of which 3 is the directory that it reads.
        // Corosync's libsam adds 4 and 5.
        row("a program started by the instance inherits no descriptor of the library")
            .script(format!(
                "{CLOSE_ALL}; initialize 1000 quit; store x; register; \
                 fork exec ls /proc/self/fd; wait"
            ))
            .corosync(Exit(0), "instance 1, 0, 1, 2, 3, 4, 5")
            .libsam_rs(Exit(0), "instance 1, 0, 1, 2, 3"),
        // Each worker starts with what was stored before the fork. P: the parent has stored since.
        row("workers forked before sam_register have their own data")
            .script(
                "initialize 0; store before; \
                 repeat 2 { \
                     fork { \
                         await P; restore 8; store draft; \
                         register; restore 8; at 2 exit 0; \
                         start; store worker; raise KILL \
                     }; \
                     store parent; set P; wait; restore 8; store before \
                 }",
            )
            .both(Exit(0), format!("{one_worker}, {one_worker}")),
    ]
}

/// The instance closes all descriptors, as daemons do. With corosync's libsam, that closes the pipe
/// to the supervisor.
fn closed_descriptors() -> Vec<Row> {
    let started = format!("instance 1, sam_start: {CS_OK}");
    let not_started = format!("instance 1, sam_start: {CS_ERR_LIBRARY}");
    vec![
        // With corosync's libsam the first heartbeat fails, so the steps program exits with 99.
        row("all descriptors closed, then heartbeats")
            .script("initialize 1500; register")
            .instance(
                1,
                format!("{CLOSE_ALL}; try start; beat; sleep 6000; say alive; stop"),
            )
            .corosync(
                Exit(99),
                format!("{not_started}, sam_hc_send: {CS_ERR_BAD_HANDLE}"),
            )
            .libsam_rs(Exit(0), format!("{started}, alive")),
        row("all descriptors closed, then a hang")
            .script("on TERM say warned; initialize 1500; store kept; register")
            .instance(1, format!("{CLOSE_ALL}; try start; hang"))
            .instance(2, "restore 8")
            .corosync_hangs(&not_started)
            .libsam_rs(Exit(0), format!("{started}, warned, instance 2, kept----")),
        row("all descriptors closed, then a crash")
            .script("initialize 1500; store kept; register")
            .instance(1, format!("{CLOSE_ALL}; try start; raise KILL"))
            .instance(2, "restore 8")
            .corosync(Exit(0), &not_started)
            .libsam_rs(Exit(0), format!("{started}, instance 2, kept----")),
        // 64 KiB, or 65536 bytes, is the most that an instance can store without a descriptor.
        row("all descriptors closed, then 64 KiB of data and a crash")
            .script("initialize 0; register")
            .instance(
                1,
                format!(
                    "start; fill 1000000; {CLOSE_ALL}; \
                     fill 65536; whole; fill 8; fill 65536; raise KILL"
                ),
            )
            .instance(2, format!("{CLOSE_ALL}; whole; store small; restore 8"))
            .libsam_rs(Exit(0), "instance 1, instance 2, small---"),
    ]
}

/// The library and the program must not write to each other's files.
fn reused_descriptor_numbers() -> Vec<Row> {
    vec![
        // `files` opens one file under 40 numbers. Corosync's libsam writes to that file. The store
        // of 1000000 bytes needs a descriptor and fails, so instance 2 finds `small`.
        row("the program opens files under the library's descriptor numbers")
            .script("initialize 2500; store before; register")
            .instance(
                1,
                format!(
                    "{CLOSE_ALL}; files 40; \
                     start; heartbeat; warn_signal 0; store small; any fill 1000000; \
                     file; hang"
                ),
            )
            .instance(2, "restore 8")
            .corosync_misbehaves()
            .libsam_rs(
                Exit(0),
                "instance 1, the file is empty, instance 2, small---",
            ),
        // Standard output is saved as descriptor 100. `astray` checks that writes to 0, 1 and 2
        // fail. With corosync's libsam, they reach the supervisor as commands.
        row("stdin, stdout and stderr are closed before sam_initialize")
            .script(
                "copy 1 100; close 0 2; \
                 initialize 0; store kept; register quietly; astray; start",
            )
            .instance(1, "raise KILL")
            .instance(2, "stop; copy 100 1; restore 8")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "kept----"),
    ]
}
