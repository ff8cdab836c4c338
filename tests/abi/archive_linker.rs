//! The choice of the linker for `libsam.a`. Scripts stand in for the linkers here, and
//! `make check-builds` uses real ones.

use std::fs;
use std::process::Command;

use crate::common::host::require_programs;
use crate::common::prefix;
use crate::common::shell::{assert_contains, cmd, output, output_with_code, source_dir};
use crate::common::tools::{Scratch, write_script};

const LINKS: &str = r#"exec ld.bfd "$@""#;
/// What mold, gold and older versions of lld do with `--force-group-allocation`.
const REFUSES: &str = "echo 'ld: unknown option' >&2; exit 1";
const BROKEN: &str = "echo 'ld.bfd: broken' >&2; exit 1";

/// Returns the step of make that writes `libsam.a`, for a compiler whose `ld` and `ld.bfd` run these
/// scripts. The installed archive stands in for cargo's.
fn archive_step(scratch: &Scratch, ld: &str, ld_bfd: &str) -> Command {
    require_programs(&["gcc", "ld.bfd"]);
    for (name, script) in [("ld", ld), ("ld.bfd", ld_bfd)] {
        write_script(&scratch.path(name), &format!("#!/bin/sh\n{script}\n"));
    }

    let script = source_dir().join("scripts/build/static-library");
    let input = prefix().join("lib/libsam.a");
    let mut step = cmd!(script, input, scratch.path("libsam.a"));
    step.env("CC", format!("gcc -B {}/", scratch.0));
    // `mold -run make check` would redirect the scripts to mold.
    step.env_remove("LD_PRELOAD");
    step
}

fn assert_archive_is_written(scratch: &Scratch) {
    let symbols = output(cmd!("nm", scratch.path("libsam.a")));
    assert_contains(&symbols, &[" T sam_register\n"]);
}

fn default_linker_is_used_if_it_works_and_its_warnings_are_shown() {
    let scratch = Scratch::new("linker");
    let warns = format!("echo 'ld: warning' >&2; {LINKS}");

    let printed = output(archive_step(&scratch, &warns, BROKEN));

    assert_eq!(printed, "ld: warning\n");
    assert_archive_is_written(&scratch);
}

fn gnu_ld_is_used_without_ld_preload_if_the_default_linker_fails() {
    let scratch = Scratch::new("linker");
    let redirected_as_by_mold = format!(r#"[ -z "$LD_PRELOAD" ] || {{ {REFUSES}; }}; {LINKS}"#);
    let mut step = archive_step(&scratch, REFUSES, &redirected_as_by_mold);
    step.env("LD_PRELOAD", prefix().join("lib/libsam.so.4"));

    assert_eq!(output(step), "");
    assert_archive_is_written(&scratch);
}

fn failure_of_both_linkers_shows_both_errors_and_keeps_the_old_archive() {
    let scratch = Scratch::new("linker");
    let archive = scratch.path("libsam.a");
    fs::write(&archive, "old").unwrap();

    let printed = output_with_code(1, archive_step(&scratch, REFUSES, BROKEN));

    let advice = "libsam.a needs GNU ld, or lld 19 or later";
    assert_contains(&printed, &["ld: unknown option", "ld.bfd: broken", advice]);
    assert_eq!(fs::read_to_string(archive).unwrap(), "old");
}

crate::common::runner::tests![
    default_linker_is_used_if_it_works_and_its_warnings_are_shown,
    gnu_ld_is_used_without_ld_preload_if_the_default_linker_fails,
    failure_of_both_linkers_shows_both_errors_and_keeps_the_old_archive,
];
