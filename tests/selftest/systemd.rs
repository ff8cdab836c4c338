//! The runner of `make check-systemd`, with a simulated systemd whose units are all active.

use std::fs;

use crate::common::shell::{assert_contains, cmd, output, read};
use crate::common::tools::Scratch;

const FAKE_SYSTEMD: &str = "systemctl() { echo active; }; journalctl() { :; }";

fn failed_assertion_fails_its_test_wherever_it_stands() {
    let scratch = Scratch::new("systemd-runner");
    let helpers = read("tests/systemd/helpers") + FAKE_SYSTEMD;
    fs::write(scratch.path("helpers"), helpers).unwrap();
    fs::write(scratch.path("inside"), read("tests/systemd/inside")).unwrap();
    let cases = [
        ("is web ActiveState active; not says web hello", "ok"),
        ("eventually 'true && ! false'", "ok"),
        ("is web ActiveState failed", "FAILED"),
        ("says web hello", "FAILED"),
        ("for n in 1 2; do [ $n = 2 ]; done", "FAILED"),
        ("not is web ActiveState active", "FAILED"),
        ("not no_such_helper", "FAILED"),
        ("! is web ActiveState active", "FAILED"),
        ("is web ActiveState failed && true", "FAILED"),
        ("{ says web hello; true; } || return", "FAILED"),
    ];

    for (assertion, expected) in cases {
        let test = format!("example() {{ {assertion}; systemctl stop web; }}");
        fs::write(scratch.path("tests"), test).unwrap();

        let text = output(cmd!("bash", scratch.path("inside"), "example"));

        let result = format!(" s  {expected} ");
        assert_contains(&format!("{assertion}: {text}"), &[&result]);
    }
}

crate::common::runner::tests![failed_assertion_fails_its_test_wherever_it_stands];
