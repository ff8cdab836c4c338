//! `sam_register`. The `register` command itself checks the id, the parent and the memory of each
//! instance.

use crate::common::Status::Exit;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    vec![
        row("register_with_null_id_returns_in_a_new_process")
            .steps(&["initialize 1000; register null"])
            .both(Exit(0), "instance 1"),
        row("failed_register_can_be_retried")
            .steps(&[
                "user 65534; initialize 1000 quit; store x; limit self NPROC 0; any register; \
                      limit self NPROC max; try start; register; exit 3",
            ])
            .both(Exit(3), "sam_start: 9, instance 1"),
    ]
}
