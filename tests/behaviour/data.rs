//! Data that survives restarts (`sam_data_store` and `sam_data_restore`).

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::{Exit, KilledBy};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [store_and_restore(), large_data()]
        .into_iter()
        .flatten()
        .collect()
}

fn store_and_restore() -> Vec<Row> {
    let restore = "restore 8; try restore 4; try restore 3; try restore 0";
    let four = "four----, four----, sam_data_restore: 1, sam_data_restore: 7, sam_data_restore: 7";
    vec![
        row("stored_data_survives_restarts")
            .steps(&[
                "initialize 0; getsize; store draft; store before; restore 8; register; getsize; restore 8",
                "start; exit 1",
                "store second; restore 8; start; raise KILL",
                "start; store x; store while; exit 1",
                "store; getsize; start; exit 1",
                "store x; store_size 0; start; exit 1",
                "",
            ])
            .both(
                Exit(0),
                "0 bytes, before--, instance 1, 6 bytes, before--, instance 2, 6 bytes, before--, second--, \
                 instance 3, 6 bytes, second--, instance 4, 5 bytes, while---, 0 bytes, instance 5, 0 bytes, \
                 instance 6, 0 bytes",
            ),
        row("restore_writes_the_data_and_no_byte_more")
            .steps(&[&format!("initialize 0 quit; restore 8; store four; {restore}; register; {restore}")])
            .both(Exit(0), &format!("{four}, instance 1, {four}")),
        row("large_data_survives_restarts")
            .steps(&[
                "initialize 0; register",
                "store small; fill 8388608; start; exit 1",
                "whole; store small; start; exit 1",
                "restore 8",
            ])
            .both(Exit(0), "instance 1, instance 2, instance 3, small---"),
        row("store_beyond_the_limit_of_the_file_size_does_not_end_the_instance")
            .steps(&["initialize 0; register; start; store small; any store_size 1048576; stop; exit 4"])
            .wrapped_by(&["sh", "-c", r#"ulimit -f 8; exec "$@""#, "sh"])
            .both(Exit(4), "instance 1"),
        row("data_is_readable_after_supervisor_was_killed")
            .steps(&["ignore TERM; initialize 0; register; start; store kept; kill supervisor KILL; \
                      orphan; getsize; restore 8"])
            .both(KilledBy(SIGKILL), "instance 1, 4 bytes, kept----"),
        row("instance_that_dropped_privileges_is_supervised")
            .steps(&[
                "initialize 1500; register; user 65534",
                "start; fill 1048576; raise KILL",
                "whole; start; fill 1048576; hang",
                "whole",
            ])
            .both(Exit(0), "instance 1, instance 2, instance 3"),
    ]
}

fn large_data() -> Vec<Row> {
    let large = "repeat 3 fill 67108864; whole";
    vec![
        row("large data replaced by no or little data")
            .steps(&[
                "initialize 0; register; start",
                &format!(
                    "{large}; used; store; used; {large}; store little; used; {large}; fill 300000; store x; \
                     store little; used; restore 8; {large}; raise KILL"
                ),
                "store; used; stop",
            ])
            .libsam_rs(
                Exit(0),
                "instance 1, much memory, little memory, little memory, little memory, little--, instance 2, \
                 little memory",
            ),
        row("a store larger than the memory that the supervisor may use")
            .steps(&[
                "initialize 0 quit; register; store x; limit supervisor AS 16777216; try fill 67108864; \
                 store more; restore 8",
            ])
            .corosync_misbehaves() // it answers after half a minute, in which its supervisor does nothing else
            .libsam_rs(Exit(0), "instance 1, sam_data_store: 1, more----"),
        row("a store larger than the memory that the instance may use")
            .steps(&[
                "initialize 0; register",
                "start; store first; limit self AS 65536; try store_size 8388608; restore 8; raise KILL",
                "restore 8",
            ])
            .libsam_rs(Exit(0), "instance 1, sam_data_store: 8, first---, instance 2, first---"),
        row("data that is read without memory, or after all descriptors were closed")
            .steps(&[
                "initialize 0; register",
                "start; fill 100000; exit 1",
                "limit self AS 1; try getsize; try restore 8; start; exit 1",
                "close 3 1023; try getsize; try restore 8",
            ])
            .libsam_rs(
                Exit(0),
                "instance 1, instance 2, sam_data_getsize: 8, sam_data_restore: 8, instance 3, \
                 sam_data_getsize: 2, sam_data_restore: 2",
            ),
        row("an instance killed in the middle of a store, 25 times")
            .steps(&["initialize 0; fill 2097152; register quietly; whole; at 25 exit 0; start; \
                      timer KILL 5000 0; repeat 100000 fill 2097152"])
            .libsam_rs(Exit(0), ""), // theirs may die of SIGPIPE if an instance dies between the end of a store and the answer
        row("a store beyond the limit of locked memory")
            .steps(&["initialize 0; register; user 65534; lock_memory; store old; try store_size 2000000; restore 8"])
            .libsam_rs(Exit(0), "instance 1, sam_data_store: 8, old-----"),
    ]
}
