//! The scripts that prepare the host for a build or for the tests, and the one that judges a step
//! of `.ci/run`. The package manager is simulated.

use std::env;
use std::fs;
use std::os::unix::fs::{chown, symlink};
use std::path::Path;
use std::process::Command;

use crate::common::host::{Ability, NOBODY, require, require_programs};
use crate::common::runner::skip;
use crate::common::shell::{
    MAKE_FAILED, assert_contains, cmd, output, output_with_code, source_dir,
};
use crate::common::tools::{Scratch, write_script};

const MAKE_INSTALL: &str = r#"make install prefix="$CARGO_TARGET_DIR" LDCONFIG=no"#;

/// Returns a command line for sh(1) that runs in the source directory. The programs in `scratch`
/// take precedence in its PATH, and its target directory is there too.
fn shell(scratch: &Scratch, script: &str) -> Command {
    let mut command = cmd!("sh", "-c", script);
    command
        .current_dir(source_dir())
        .env("PATH", scratch.0.clone() + ":" + &env::var("PATH").unwrap())
        .env("CARGO_TARGET_DIR", scratch.path("target"));

    // These belong to the make and the cargo that run the tests.
    for variable in ["MAKEFLAGS", "MFLAGS", "CARGO", "INSTALL_PACKAGES"] {
        command.env_remove(variable);
    }
    command
}

fn fake(scratch: &Scratch, program: &str, script: &str) {
    write_script(&scratch.path(program), &format!("#!/bin/sh\n{script}\n"));
}

fn goals_say_which_rust_they_need_before_they_run_an_older_one() {
    let scratch = Scratch::new("old-rust");
    let old_cargo = r#"[ "$1" = --version ] && echo 'cargo 1.75.0' || echo 'failed to parse'"#;
    fake(&scratch, "cargo", old_cargo);

    for goal in ["all", "demo", "check", "test", "static", "wheel", "lint"] {
        let make = format!("make {goal} INSTALL_PACKAGES=no");
        let text = output_with_code(MAKE_FAILED, shell(&scratch, &make));

        assert_contains(&text, &["needs Rust 1.85", "1.75.0", "rustup"]);
        assert!(!text.contains("failed to parse"), "{goal}: {text}");
    }
}

fn only_a_job_that_still_runs_is_signalled_at_the_end_of_a_script() {
    let script = r#"
        . scripts/ci/results.sh
        kill() { builtin kill "$1" && echo "signalled ${1/#$running/the running job}"; }
        sleep 1000 &
        running=$!
        true &
        while [ -e /proc/$! ]; do :; done
        trap 'terminate_jobs 2>&1' EXIT
    "#;
    let mut bash = cmd!("bash", "-c", script);
    bash.current_dir(source_dir());

    assert_eq!(output(bash).trim(), "signalled the running job");
}

fn only_a_missing_or_older_cargo_is_refused() {
    let scratch = Scratch::new("rust versions");
    let cases = [
        ("echo 'cargo 1.9.0'", 1),
        ("echo 'cargo 1.84.1 (66221abde 2024-11-19)'", 1),
        ("exit 127", 1),
        ("echo 'cargo 1.85.0'", 0),
        ("echo 'cargo 1.100.0-nightly'", 0),
        ("echo 'cargo 2.0.0'", 0),
        ("echo 'wrapper 0.2.5'", 0),
    ];

    for (script, code) in cases {
        fake(&scratch, "other-cargo", script);
        let path = scratch.path("other-cargo").display().to_string();

        for cargo in [path.as_str(), "other-cargo +stable"] {
            let mut check = shell(&scratch, "scripts/build/check-rust");
            check.env("CARGO", cargo);
            output_with_code(code, check);
        }
    }
}

/// Returns a directory of this user's with links to the sources. It is not a git repository.
fn linked_sources() -> Scratch {
    let sources = Scratch::new("sources");
    for entry in fs::read_dir(source_dir()).unwrap() {
        let name = entry.unwrap().file_name();
        if name != ".git" {
            symlink(source_dir().join(&name), sources.path("").join(&name)).unwrap();
        }
    }
    sources
}

/// Runs a make command that must fail in `sources`, and returns its output.
fn failure_in(sources: &Scratch, scratch: &Scratch, make: &str) -> String {
    let mut command = shell(scratch, make);
    command.current_dir(&sources.0);
    output_with_code(MAKE_FAILED, command)
}

fn sources_of_another_user() -> Scratch {
    require(&[Ability::OtherUser]);
    let sources = linked_sources();
    chown(&sources.0, Some(NOBODY), None).unwrap();
    sources
}

/// Under sudo, the user's cargo is not in PATH, and root's rustup has no toolchain.
fn install_without_a_build_or_a_usable_cargo_names_the_remedy_and_creates_nothing() {
    let sources = sources_of_another_user();
    let scratch = Scratch::new("unbuilt");

    for cargo in ["exit 127", "exit 1", "echo 'cargo 1.75.0'"] {
        fake(&scratch, "cargo", cargo);
        let text = failure_in(&sources, &scratch, MAKE_INSTALL);

        assert_contains(&text, &["Run `make` first", "CARGO_TARGET_DIR"]);
        assert!(!scratch.path("target").exists(), "{cargo}: {text}");
    }
}

fn install_without_a_build_starts_one_if_cargo_is_usable() {
    let scratch = Scratch::new("builds");
    let cargo = r#"[ "$1" = --version ] && echo 'cargo 2.0.0' || { echo compiling >&2; exit 1; }"#;
    fake(&scratch, "cargo", cargo);

    let text = failure_in(&sources_of_another_user(), &scratch, MAKE_INSTALL);

    assert_contains(&text, &["compiling"]);
}

fn install_in_ones_own_checkout_names_the_rust_version_and_accepts_a_wrapper() {
    let scratch = Scratch::new("own");
    let wrapper = r#"[ "$1" = --version ] || echo compiling >&2; exit 1"#;

    for (cargo, expected) in [
        ("echo 'cargo 1.75.0'", "needs Rust 1.85"),
        (wrapper, "compiling"),
    ] {
        fake(&scratch, "cargo", cargo);
        let text = failure_in(&linked_sources(), &scratch, MAKE_INSTALL);

        assert_contains(&text, &[expected]);
    }
}

fn lint_refuses_sources_that_git_does_not_track() {
    require_programs(&["git"]);
    let scratch = Scratch::new("lint");
    // If the refusal is missing, nothing must be downloaded.
    fake(&scratch, "pip3", "exit 1");

    for make in ["make lint", "git init --quiet && make lint"] {
        let text = failure_in(&linked_sources(), &scratch, make);

        assert_contains(&text, &["make lint needs a git checkout"]);
    }
}

/// Returns a directory with programs that simulate Debian for an ordinary user. All packages are
/// installed but those that match the shell pattern `missing`. sudo(8) only prints its command.
fn debian_without(missing: &str) -> Scratch {
    // Each package holds one file, which has the name of the package.
    const APT_GET: &str = r#"
        mode=
        for word; do
            case $word/$mode in
            install/ | download/) mode=$word ;;
            */install) echo "Inst $word" ;;
            */download) mkdir -p tree/usr && touch tree/usr/$word && tar -C tree -cf $word.deb . ;;
            esac
        done"#;
    if !Path::new("/etc/debian_version").exists() {
        skip("this system is not Debian");
    }

    let scratch = Scratch::new("packages");
    let status = format!("case $4 in {missing}) exit 1 ;; *) echo installed ;; esac");
    fake(&scratch, "dpkg-query", &status);
    fake(&scratch, "apt-get", APT_GET);
    fake(&scratch, "dpkg-deb", r#"cat "$2""#);
    fake(&scratch, "id", "echo 1000");
    fake(&scratch, "sudo", r#"echo sudo "$@""#);
    scratch
}

fn packages_are_announced_before_sudo_runs_and_none_may_be_removed() {
    let debian = debian_without("gdb | libsam4 | libsam4-rs");

    let text = output(shell(&debian, "make test-packages"));

    let (announcement, installation) = text.split_once("sudo true").expect(&text);
    assert_contains(announcement, &["libsam4 gdb", "INSTALL_PACKAGES=no"]);
    let command = "install -y --no-remove --no-install-recommends libsam4 gdb\n";
    assert_contains(installation, &[command]);
}

fn corosyncs_libsam_is_unpacked_once_if_our_packages_are_installed() {
    let debian = debian_without("libsam4 | libsam-dev");

    let first = output(shell(&debian, "make test-packages"));
    let second = output(shell(&debian, "make test-packages"));

    assert!(!first.contains("sudo"), "{first}");
    for package in ["libsam4", "libsam-dev"] {
        let file = debian.path("target/corosync-libsam/usr").join(package);
        assert!(file.exists(), "{first}");
    }
    assert!(!second.contains("unpacking"), "{second}");
}

fn tests_can_run_without_installing_anything() {
    let debian = debian_without("gdb");

    let text = output(shell(&debian, "make try-test-packages INSTALL_PACKAGES=no"));

    assert_contains(&text, &["missing: gdb\n", "Continuing"]);
    assert!(!text.contains("sudo"), "{text}");
}

fn step_fails_if_it_skips_everything_or_for_an_unexpected_reason() {
    let scratch = Scratch::new("steps");
    let expected = "cannot set the clock: Operation not permitted";
    let cases = [
        (1, expected, 0),
        (0, expected, 1),
        (1, "cannot run valgrind: Permission denied", 1),
        (1, "cannot fork: Operation not permitted", 1),
    ];

    for (passed, reason, code) in cases {
        let step = format!("echo skipped: {reason}; echo {passed} passed, 0 failed, 30 skipped");
        let run = format!("scripts/ci/run-commands --expected-skips=.ci/expected-skips '{step}'");

        output_with_code(code, shell(&scratch, &run));
    }
}

crate::common::runner::tests![
    goals_say_which_rust_they_need_before_they_run_an_older_one,
    only_a_missing_or_older_cargo_is_refused,
    only_a_job_that_still_runs_is_signalled_at_the_end_of_a_script,
    install_without_a_build_or_a_usable_cargo_names_the_remedy_and_creates_nothing,
    install_without_a_build_starts_one_if_cargo_is_usable,
    install_in_ones_own_checkout_names_the_rust_version_and_accepts_a_wrapper,
    lint_refuses_sources_that_git_does_not_track,
    packages_are_announced_before_sudo_runs_and_none_may_be_removed,
    corosyncs_libsam_is_unpacked_once_if_our_packages_are_installed,
    tests_can_run_without_installing_anything,
    step_fails_if_it_skips_everything_or_for_an_unexpected_reason,
];
