//! The script interpreter (`c-tests/steps`) rejects mistakes, and its reference is complete.

use std::collections::BTreeSet;
use std::process::Stdio;

use crate::common::shell::read;
use crate::common::{Library, Program, Running, Status::Exit, TEST_TIMEOUT};

/// The exit code after a mistake in a script.
const BAD_SCRIPT: i32 = 97;
/// The exit code after a failed call or check.
const CHECK_FAILED: i32 = 99;

fn mistake_is_rejected_before_any_script_runs() {
    let mistakes = [
        ("kill supervsor KILL", "kill expects <process>"),
        ("kill supervisor KIL", "kill expects <signal>"),
        ("kill supervisor", "kill expects <signal>"),
        ("block HUP USR3", "unexpected word"),
        ("sleep 10O", "unexpected word"),
        ("exit", "exit expects <status>"),
        ("exit 3x", "exit expects <status>"),
        ("exit 99999999999999999999", "exit expects <status>"),
        ("initialize 0 quiet", "unexpected word"),
        ("start stop", "unexpected word"),
        ("set Always", "set expects <event>"),
        ("limit self NOFILES 3", "limit expects NPROC|NOFILE|AS"),
        ("unshare net", "unshare expects pid|time"),
        ("try sleep 1", "try expects <call>"),
        ("on TERM", "on expects <statement>"),
        ("on TERM { sya warned }", "unknown command"),
        ("fork { say child", "unclosed brace"),
        ("fork { say child } wait", "unexpected word"),
        ("say parent }; exit 1", "unmatched brace"),
    ];

    for (script, problem) in mistakes {
        // The mistake is in the last script. The first would print `ran` if it were executed.
        let outcome = Program::steps(&["say ran", "", script]).run();

        let lines = outcome.stdout_lines();
        let message = format!("bad script: {problem} at ");
        assert_eq!(outcome.status, Exit(BAD_SCRIPT), "{script}: {outcome}");
        assert_eq!(lines.len(), 1, "{script}: {outcome}");
        assert!(lines[0].starts_with(&message), "{script}: {outcome}");
    }
}

fn mistake_on_standard_input_is_rejected() {
    let too_long = "x".repeat(200);

    // A line must be spelt correctly, hold a single statement, and fit into the input buffer.
    for line in ["kill supervsor KILL", "say one; say two", &too_long] {
        let mut command = Program::steps(&[]).command(Library::LibsamRs);
        command.stdin(Stdio::piped());
        let mut program = Running::start(command);
        program.send_line(line);

        let outcome = program.finish(TEST_TIMEOUT);
        assert_eq!(outcome.status, Exit(BAD_SCRIPT), "{line}: {outcome}");
    }
}

/// prlimit(2) would take a pid of 0 to mean the caller.
fn absent_process_does_not_stand_for_the_caller() {
    let outcome = Program::steps(&["limit spare NOFILE 0"]).run();

    outcome.expect(Exit(CHECK_FAILED), &["no such process: spare NOFILE 0"]);
}

/// Returns the syntax in a line of the form ``- `SYNTAX`: description``.
fn syntax_in_list_item(line: &str) -> Option<&str> {
    let (syntax, _description) = line.strip_prefix("- `")?.split_once('`')?;
    Some(syntax)
}

fn reference_lists_every_command_with_its_syntax() {
    let reference = read("c-tests/steps/README.md");
    let listed: BTreeSet<&str> = reference.lines().filter_map(syntax_in_list_item).collect();

    let outcome = Program::named("steps --commands").run();
    let defined: BTreeSet<&str> = outcome.stdout_lines().into_iter().collect();

    assert!(defined.contains("start"), "{outcome}");
    let differences: Vec<_> = listed.symmetric_difference(&defined).collect();
    assert!(differences.is_empty(), "{differences:#?}");
}

crate::common::runner::tests![
    mistake_is_rejected_before_any_script_runs,
    mistake_on_standard_input_is_rejected,
    absent_process_does_not_stand_for_the_caller,
    reference_lists_every_command_with_its_syntax,
];
