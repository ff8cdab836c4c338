//! The options of sam-status, its exit codes, and its output on a terminal.

use std::fmt::Display;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use nix::{fcntl::OFlag, unistd::pipe2};
use serde_json::{Value, json};

use super::query::{
    ERROR, HEALTHY, NOT_FOUND, sam_status, sam_status_path, start_idle, wait_for_entry,
    wait_for_members,
};
use crate::common::host::{Ability, as_nobody, require};
use crate::common::tools::{Scratch, command, command_of, copy_program};
use crate::common::{Built, Running, build, prefix, unique_name};

/// Fails unless sam-status succeeds and prints nothing but `pid`.
#[track_caller]
fn assert_prints_pid(arguments: &[&str], pid: impl Display) {
    let output = sam_status(arguments);
    assert_eq!(output.stdout, format!("{pid}\n"), "{output:?}");
    assert_eq!(output.stderr, "", "{output:?}");
    assert_eq!(output.exit_code, HEALTHY, "{output:?}");
}

pub fn pid_is_printed_only_if_exactly_one_program_matches() {
    let name = unique_name("alone");
    let running = start_idle(&[("SAM_NAME", &name)]);
    let instance = running.wait_for_instance(1);
    let supervisor = running.pid().to_string();

    // One program has the name.
    assert_prints_pid(&["--pid", &name], &instance);
    assert_prints_pid(&["--supervisor", &name], &supervisor);
    let metrics = sam_status(&["--metrics", &name]);
    let series = format!("sam_programs{{program=\"{name}\",");
    assert_eq!(metrics.exit_code, HEALTHY, "{metrics:?}");
    assert!(metrics.stdout.contains(&series), "{metrics:?}");

    // Two programs have the name, so only the supervisor's pid is unambiguous.
    let namesake = start_idle(&[("SAM_NAME", &name)]);
    let ambiguous = sam_status(&["--pid", &name]);
    let candidate = format!(" {} ", namesake.pid());
    assert_eq!(ambiguous.stdout, "");
    assert_eq!(ambiguous.exit_code, ERROR, "{ambiguous:?}");
    assert!(ambiguous.stderr.contains(&candidate), "{ambiguous:?}");
    assert_prints_pid(&["--pid", &supervisor], &instance);

    // No program has the name.
    let absent = "nobody-has-this";
    for arguments in [&[absent][..], &[&supervisor, absent], &["--pid", absent]] {
        let output = sam_status(arguments);
        assert_eq!(output.exit_code, NOT_FOUND, "{arguments:?}: {output:?}");
        assert!(output.stderr.contains(absent), "{arguments:?}: {output:?}");
    }
}

/// Starts a program with this name as the user nobody. The program and the library are copied to
/// `directory`, because that user may not be able to read the originals.
fn start_as_nobody(directory: &Scratch, name: &str) -> Running {
    let binary = directory.path("steps");
    let library = directory.path("libsam.so.4");
    copy_program(&build(Built::WithLibsamRs, "steps"), &binary);
    copy_program(&prefix().join("lib/libsam.so.4"), &library);

    let mut command = command(binary);
    as_nobody(&mut command)
        .arg("initialize 0; register; start; pid; hang")
        .current_dir(&directory.0)
        .env("LD_LIBRARY_PATH", &directory.0)
        .env("SAM_NAME", name);
    Running::start_with_one_pipe(command)
}

pub fn name_given_by_root_does_not_match_the_program_of_another_user() {
    require(&[Ability::OtherUser, Ability::ProcOfOtherUser]);
    let directory = Scratch::new("stranger");
    let name = unique_name("httpd");
    let foreign = start_as_nobody(&directory, &name);
    let foreign_instance = foreign.wait_for_instance(1);
    let expected = json!({"state": "running", "program": name, "user": "nobody"});
    wait_for_members(foreign.pid(), expected);

    let without_user = sam_status(&["--pid", &name]);
    assert_eq!(without_user.stdout, "");
    assert_eq!(without_user.exit_code, NOT_FOUND, "{without_user:?}");
    assert!(without_user.stderr.contains("--user"), "{without_user:?}");

    let with_user = sam_status(&["--user", "nobody", "--pid", &name]);
    assert_eq!(with_user.stdout, format!("{foreign_instance}\n"));

    // The other user's program does not make root's own ambiguous.
    let own = start_idle(&[("SAM_NAME", &name)]);
    let output = sam_status(&["--supervisor", &name]);
    assert_eq!(output.stdout, format!("{}\n", own.pid()));
}

/// Returns what sam-status prints about a program on a terminal of this width. `no_color` is the
/// value of NO_COLOR.
fn table_on_terminal(program: &Running, columns: usize, no_color: &str) -> String {
    let command_line = format!(
        "stty cols {columns} rows 9; '{}' {}",
        sam_status_path().display(),
        program.pid()
    );
    let mut script = command_of(&["script", "-qec", &command_line, "/dev/null"]);
    script.env("TERM", "xterm").env("NO_COLOR", no_color);

    String::from_utf8(script.output().unwrap().stdout).unwrap()
}

pub fn table_fits_the_terminal_and_has_colors_unless_no_color_is_set() {
    const GREEN_RUNNING: &str = "\x1b[32mrunning\x1b[0m";
    require(&[Ability::Terminal]);
    let running = start_idle(&[("SAM_NAME", "a-daemon-with-quite-a-long-name")]);

    // With NO_COLOR=1, the table has no escape sequences. A narrow terminal loses a column.
    for (columns, has_room_for_policy) in [(60, false), (200, true)] {
        let table = table_on_terminal(&running, columns, "1");

        let lines: Vec<&str> = table.lines().map(str::trim_end).collect();
        let [header, row] = lines[..] else {
            panic!("expected a header and one row:\n{table}")
        };
        assert!(header.len() <= columns, "{columns} columns:\n{table}");
        assert!(row.len() <= columns, "{columns} columns:\n{table}");
        assert_eq!(header.contains("POLICY"), has_room_for_policy, "{table}");
        assert!(!table.contains('\x1b'), "{table:?}");
    }

    // An empty NO_COLOR counts as unset.
    let colored = table_on_terminal(&running, 80, "");
    assert!(colored.contains(GREEN_RUNNING), "{colored:?}");
}

pub fn exit_code_distinguishes_an_error_from_an_absent_program() {
    // The pid of a spare does not identify a program.
    let with_spare = start_idle(&[("SAM_STANDBY", "1")]);
    let shown = wait_for_entry(with_spare.pid(), |entry| entry["spare"].is_u64());
    let output = sam_status(&[&shown.entry["spare"].to_string()]);
    assert_eq!(output.exit_code, NOT_FOUND, "{output:?}");
    assert!(output.stderr.contains("is the spare"), "{output:?}");

    // A running program is found, and an unknown option is an error.
    let running = start_idle(&[]);
    let supervisor = running.pid().to_string();
    assert_eq!(sam_status(&[&supervisor]).exit_code, HEALTHY);
    assert_eq!(sam_status(&["--nonsense"]).exit_code, ERROR);

    // It is also an error if the output cannot be written.
    let full_device = File::options().write(true).open("/dev/full").unwrap();
    let mut command = Command::new(sam_status_path());
    command.arg(&supervisor);
    command.stdout(full_device).stderr(Stdio::null());
    assert_eq!(command.status().unwrap().code(), Some(ERROR));

    // A program that has been killed is absent.
    drop(running);
    assert_eq!(sam_status(&[&supervisor]).exit_code, NOT_FOUND);
}

pub fn watch_exits_when_its_reader_closes_the_pipe() {
    let running = start_idle(&[]);
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC).unwrap();
    let mut command = Command::new(sam_status_path());
    command
        .args(["--json", "--watch=0.1", &running.pid().to_string()])
        .stdout(writer);
    let mut watcher = Running::start(command);

    // The loop owns the reader, and closes it after three updates.
    for line in BufReader::new(File::from(reader)).lines().take(3) {
        let entries: Value = serde_json::from_str(&line.unwrap()).unwrap();
        assert_eq!(entries[0]["supervisor"], running.pid(), "{entries}");
    }

    watcher.wait_for_exit();
}
