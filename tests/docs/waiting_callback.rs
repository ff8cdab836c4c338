//! With the waiting callback of docs/writing.md, examples/poll_loop.c gets a diagnosis and can be
//! debugged.

use std::path::PathBuf;
use std::time::Duration;

use super::reader::guide_code;
use crate::common::host::{Ability, require};
use crate::common::runner::allow_lateness;
use crate::common::shell::{assert_contains, cmd, output, read};
use crate::common::tools::{Scratch, build_code, command};

/// Compiles the example with the guide's code as the body of its callback.
fn build_poll_loop(scratch: &Scratch) -> PathBuf {
    const SIGNATURE: &str = "static int healthy(void)";
    let example = read("examples/poll_loop.c");
    let (before, rest) = example.split_once(SIGNATURE).unwrap();
    let (_, after) = rest.split_once("\n}\n").unwrap();
    let body = guide_code("atomic_load");

    let code = format!("{before}{SIGNATURE} {{\n{body}}}{after}");
    build_code(scratch, &["cc", "-g"], "waiting.c", &code)
}

fn hang_is_diagnosed_and_followed_by_a_restart() {
    // A supervisor that is late skips the diagnosis.
    allow_lateness(Duration::from_millis(20));
    let scratch = Scratch::new("waiting");
    let mut program = command(build_poll_loop(&scratch));
    program.env("SAM_LOG", "stderr");

    let printed = output(program);

    assert_contains(&printed, &["instance 1 was stuck: ", "instance 2: quit"]);
}

fn loop_that_a_debugger_holds_for_four_intervals_gets_no_warning() {
    require(&[Ability::Tracing]);
    allow_lateness(Duration::from_millis(500));
    let scratch = Scratch::new("stepping");
    let program = build_poll_loop(&scratch);
    let source = read(program.with_extension("c"));
    let index = source.lines().position(|line| line.contains("printf("));
    let breakpoint = format!("tbreak waiting.c:{}", index.unwrap() + 1);

    // As during a step, the callback's thread runs while the loop makes no progress. The other
    // instance number then keeps the example from hanging.
    let commands = [
        "set follow-fork-mode child",
        "set non-stop on",
        &breakpoint,
        "run",
        "thread 2.1",
        "shell sleep 4",
        "set variable instance = 7",
        "continue",
    ];
    let options = commands.into_iter().flat_map(|command| ["-ex", command]);
    let mut gdb = cmd!("gdb", "-nx", "-batch", program; options);
    gdb.env("SAM_LOG", "stderr")
        .env("SAM_DEBUG_HOLD", "1")
        .env_remove("DEBUGINFOD_URLS");

    let printed = output(gdb);

    assert_contains(&printed, &["is traced", "instance 7: quit"]);
    assert!(!printed.contains("instance 2"), "{printed}");
}

crate::common::runner::tests![
    hang_is_diagnosed_and_followed_by_a_restart,
    loop_that_a_debugger_holds_for_four_intervals_gets_no_warning,
];
