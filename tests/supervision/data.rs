//! Data that survives restarts (`sam_data_store` and `sam_data_restore`).
//!
//! `restore` prints a buffer of eight dashes with the data written over it. `fill` stores a pattern
//! of the given size, and `whole` checks that the pattern is intact.

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::{Exit, KilledBy};
use crate::common::constants::{CS_ERR_INVALID_PARAM, CS_ERR_LIBRARY, CS_ERR_NO_MEMORY, CS_OK};
use crate::common::host::NOBODY;
use crate::common::rows::{Row, row};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

pub fn rows() -> Vec<Row> {
    let mut rows = vec![
        latest_data_survives_restarts(),
        restore_respects_the_buffer_size(),
        memory_of_replaced_data_is_released(),
        row("a worker restores whole records while the instance stores")
            .c_program("worker_restores")
            .libsam_rs(Exit(0), "0 mixed records"),
    ];
    rows.extend(large_data());
    rows.extend(failing_processes());
    rows.extend(stores_beyond_limits());
    rows.push(reads_without_resources());
    rows
}

/// Each instance prints the data that it finds, and then replaces or removes it.
fn latest_data_survives_restarts() -> Row {
    row("the latest data survives restarts")
        .script(
            "initialize 0; getsize; store draft; store before; restore 8; \
             register; getsize; restore 8",
        )
        .instance(1, "start; exit 1")
        .instance(2, "store second; restore 8; start; raise KILL")
        // Only the later of two stores counts.
        .instance(3, "start; store x; store while; exit 1")
        // Both a `store` without a text and a store of 0 bytes remove the data.
        .instance(4, "store; getsize; start; exit 1")
        .instance(5, "store x; store_size 0; start; exit 1")
        .instance(6, "exit 0")
        .both(
            Exit(0),
            "0 bytes, before--, \
             instance 1, 6 bytes, before--, \
             instance 2, 6 bytes, before--, second--, \
             instance 3, 6 bytes, second--, \
             instance 4, 5 bytes, while---, 0 bytes, \
             instance 5, 0 bytes, \
             instance 6, 0 bytes",
        )
}

/// Restores four bytes into buffers of several sizes, before and after `sam_register`.
fn restore_respects_the_buffer_size() -> Row {
    // A buffer of 8 or 4 bytes is large enough, but one of 3 or 0 bytes is refused.
    let restores = "restore 8; try restore 4; try restore 3; try restore 0";
    let results = format!(
        "four----, \
         four----, sam_data_restore: {CS_OK}, \
         sam_data_restore: {CS_ERR_INVALID_PARAM}, \
         sam_data_restore: {CS_ERR_INVALID_PARAM}"
    );

    row("sam_data_restore writes the data and nothing beyond it")
        .script(format!(
            "initialize 0 quit; restore 8; store four; {restores}; register; {restores}"
        ))
        .both(Exit(0), format!("{results}, instance 1, {results}"))
}

/// Stores 4 MiB and then replaces it in four ways: with no data, with a little data, in several
/// steps, and from the next instance. `used` prints `much memory` the first time, while the large
/// data is stored, and `little memory` after each replacement.
fn memory_of_replaced_data_is_released() -> Row {
    let store_large = format!("repeat 3 fill {}; whole", 4 * MIB);

    row("memory is released when large data is replaced by little or none")
        .script("initialize 0; register; start")
        .instance(
            1,
            format!(
                "{store_large}; used; store; used; \
                 {store_large}; store little; used; \
                 {store_large}; fill 300000; store x; store little; used; restore 8; \
                 {store_large}; raise KILL"
            ),
        )
        .instance(2, "store; used; stop")
        .libsam_rs(
            Exit(0),
            "instance 1, much memory, little memory, little memory, little memory, little--, \
             instance 2, little memory",
        )
}

/// Returns the rows in which the next instance checks, with `whole`, that 1 MiB or more is intact.
fn large_data() -> Vec<Row> {
    vec![
        row("large_data_survives_restarts")
            .script("initialize 0; register")
            .instance(1, format!("store small; fill {}; start; exit 1", 8 * MIB))
            .instance(2, "whole; store small; start; exit 1")
            .instance(3, "restore 8")
            .both(Exit(0), "instance 1, instance 2, instance 3, small---"),
        row("an instance that has dropped its privileges is supervised and keeps its data")
            .script(format!("initialize 1500; register; user {NOBODY}"))
            .instance(1, format!("start; fill {MIB}; raise KILL"))
            .instance(2, format!("whole; start; fill {MIB}; hang"))
            .instance(3, "whole")
            .both(Exit(0), "instance 1, instance 2, instance 3"),
    ]
}

/// The data stays intact when the supervisor or an instance is killed.
fn failing_processes() -> Vec<Row> {
    let size = 2 * MIB;
    vec![
        row("the data is readable after the supervisor was killed")
            .script(
                "ignore TERM; initialize 0; register; start; store kept; \
                 kill supervisor KILL; orphan; getsize; restore 8",
            )
            .both(KilledBy(SIGKILL), "instance 1, 4 bytes, kept----"),
        // A timer kills each instance after 5 ms. Corosync's supervisor may die of SIGPIPE if that
        // happens between a store and its acknowledgement.
        row("an instance is killed in the middle of a store, 25 times")
            .script(format!(
                "initialize 0; fill {size}; register quietly; whole; at 25 exit 0; \
                 start; timer KILL 5000 0; repeat 100000 fill {size}"
            ))
            .libsam_rs(Exit(0), ""),
    ]
}

/// A store that exceeds a resource limit does no harm.
fn stores_beyond_limits() -> Vec<Row> {
    vec![
        row("a store beyond the file size limit does not kill the instance")
            .script(format!(
                "initialize 0; register; start; store small; any store_size {MIB}; stop; exit 4"
            ))
            .wrapped_by(&["sh", "-c", r#"ulimit -f 8; exec "$@""#, "sh"])
            .both(Exit(4), "instance 1"),
        // Corosync's supervisor answers after half a minute, and does nothing else until then.
        row("a store larger than the memory that the supervisor may use")
            .script(format!(
                "initialize 0 quit; register; store x; limit supervisor AS {limit}; \
                 try fill {size}; store more; restore 8",
                limit = 16 * MIB,
                size = 64 * MIB,
            ))
            .corosync_misbehaves()
            .libsam_rs(
                Exit(0),
                format!("instance 1, sam_data_store: {CS_OK}, more----"),
            ),
        row("a store larger than the memory that the instance may use")
            .script("initialize 0; register")
            .instance(
                1,
                format!(
                    "start; store first; limit self AS {limit}; \
                     try store_size {size}; restore 8; raise KILL",
                    limit = 64 * KIB,
                    size = 8 * MIB,
                ),
            )
            .instance(2, "restore 8")
            .libsam_rs(
                Exit(0),
                format!(
                    "instance 1, sam_data_store: {CS_ERR_NO_MEMORY}, first---, instance 2, first---"
                ),
            ),
        // `lock_memory` sets a limit of 1 MiB, which does not apply to root.
        row("a store beyond the limit of locked memory")
            .script(format!(
                "initialize 0; register; user {NOBODY}; lock_memory; \
                 store old; try store_size 2000000; restore 8"
            ))
            .libsam_rs(
                Exit(0),
                format!("instance 1, sam_data_store: {CS_ERR_NO_MEMORY}, old-----"),
            ),
    ]
}

/// Instance 1 stores more than the 64 KiB that every instance has mapped in advance. To map that
/// data, instance 2 lacks the address space, and instance 3 lacks the descriptor.
fn reads_without_resources() -> Row {
    row("reading data fails without memory, or after all descriptors were closed")
        .script("initialize 0; register")
        .instance(1, "start; fill 100000; exit 1")
        .instance(
            2,
            "limit self AS 1; try getsize; try restore 8; start; exit 1",
        )
        .instance(3, "close 3 1023; try getsize; try restore 8")
        .libsam_rs(
            Exit(0),
            format!(
                "instance 1, \
                 instance 2, \
                 sam_data_getsize: {CS_ERR_NO_MEMORY}, sam_data_restore: {CS_ERR_NO_MEMORY}, \
                 instance 3, \
                 sam_data_getsize: {CS_ERR_LIBRARY}, sam_data_restore: {CS_ERR_LIBRARY}"
            ),
        )
}
