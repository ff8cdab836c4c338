//! `sam_register`. The `register` command itself checks the id, the parent and the memory of each
//! instance.

use crate::common::Status::Exit;
use crate::common::constants::CS_ERR_BAD_HANDLE;
use crate::common::host::NOBODY;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    vec![
        row("sam_register with a null id returns in a new process")
            .script("initialize 1000; register null")
            .both(Exit(0), "instance 1"),
        // RLIMIT_NPROC makes the first fork fail. The limit does not apply to root.
        row("a failed sam_register can be retried")
            .script(format!(
                "user {NOBODY}; initialize 1000 quit; store x; \
                 limit self NPROC 0; any register; \
                 limit self NPROC max; try start; register; exit 3"
            ))
            .both(
                Exit(3),
                format!("sam_start: {CS_ERR_BAD_HANDLE}, instance 1"),
            ),
    ]
}
