//! The programs of `examples/`: they compile without a warning, and show what they are meant to show.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Stdio;

use nix::sys::signal::Signal;

use crate::common::machine::{Ability, require};
use crate::common::shell::{assert_contains, cmd, exits, files, output, read};
use crate::common::tools::{Scratch, build_example, command, example, run};
use crate::common::{Running, Status, TEST_TIMEOUT, signal};

/// Compiles an example with the first compiler if it is in C, and otherwise with the second.
fn compile_with([c, cxx]: [&str; 2], scratch: &Scratch, file: &str) -> PathBuf {
    let (compiler, standard) = if file.ends_with(".c") {
        (c, "-std=c11")
    } else {
        (cxx, "-std=c++11")
    };
    build_example(scratch, &[compiler, standard, "-D_GNU_SOURCE"], file)
}

fn compile(scratch: &Scratch, file: &str) -> PathBuf {
    compile_with(["gcc", "g++"], scratch, file)
}

fn every_example_compiles_with_clang() {
    let scratch = Scratch::new("clang");
    for file in files(&example("")) {
        if file.ends_with(".c") || file.ends_with(".cpp") {
            compile_with(["clang", "clang++"], &scratch, &file);
        }
    }
}

/// Runs an example and compares its exit code and its output.
fn prints(file: &str, arguments: &[&str], exit: i32, lines: &[&str]) {
    let scratch = Scratch::new(file);
    assert_eq!(
        exits(exit, cmd!(compile(&scratch, file); arguments)),
        lines.join("\n") + "\n"
    );
}

/// tests/servers/test_alerts.py tests `alerts.yml`, and tests/drop_in/test_upgrade_example.py `upgrade.c`.
fn every_example_is_tested() {
    let mut there = files(&example(""));
    there.retain(|name| !name.starts_with('.'));
    let tested = "alerts.yml daemon.c poll_loop.c quorum.c raii.cpp ready.py server.c state.c supervised.py \
        supervised.service upgrade.c visitors.c warning.c";
    assert_eq!(there.join(" "), tested);
}

/// tests/docs/readme.rs runs this server, and `ready.py`, as README does.
fn server_of_the_quick_start_compiles_without_a_warning() {
    compile(&Scratch::new("visitors"), "visitors.c");
}

fn daemon_that_crashes_is_restarted() {
    prints(
        "daemon.c",
        &["3"],
        0,
        &["instance 1 works", "instance 2 works", "instance 2 is done"],
    );
}

fn poll_loop_that_hangs_is_restarted() {
    let says = [
        "instance 1: hello",
        "instance 1: hang",
        "instance 2: hello",
        "instance 2: hang",
        "instance 2: quit",
    ];
    prints("poll_loop.c", &[], 0, &says);
}

fn state_survives_crash_and_item_that_caused_it_is_skipped() {
    let says = [
        "instance 1: \"state\", 5 letters so far",
        "instance 1: \"survives\", 13 letters so far",
        "instance 2: the one before ended at \"poison\", which is left out",
        "instance 2: \"as\", 15 letters so far",
        "instance 2: \"well\", 19 letters so far",
    ];
    prints("state.c", &[], 0, &says);
}

fn warning_handler_saves_only_consistent_state() {
    let says = [
        "instance 1: credit 0, debit 0",
        "warned: saves",
        "instance 2: credit 20, debit 20",
        "instance 2: credit 60, debit 60",
    ];
    prints("warning.c", &[], 0, &says);
}

fn quorum_is_waited_for_or_corosync_reported_unreachable() {
    let scratch = Scratch::new("quorum");
    let (status, text) = run(command(compile(&scratch, "quorum.c")));
    let works = ["instance 1 waits for quorum", "instance 1 works"];
    match status.code() {
        // The machine runs corosync.
        Some(0) => assert!(text.lines().eq(works), "{text}"),
        Some(1) => assert!(
            text.lines()
                .any(|line| line.starts_with("quorum: corosync")),
            "{text}"
        ),
        _ => panic!("the quorum example ended with {status}:\n{text}"),
    }
}

fn exception_that_leaves_cxx_block_stops_health_checking() {
    let says = [
        "instance 1: step 1",
        "instance 1: step 2",
        "instance 2: step 1",
        "instance 2: step 2",
        "instance 2: step 3",
        "instance 2 gives up: no paper",
    ];
    prints("raii.cpp", &[], 3, &says);
}

fn python_program_that_crashes_is_restarted_with_its_data() {
    assert_eq!(
        output(cmd!("/usr/bin/python3", example("supervised.py"))),
        "instance 2 has one two three\n"
    );
}

/// Sends a server one line. Returns the connection and the answer, which is empty if the server closes the connection.
fn ask(server: SocketAddr, line: &str) -> (TcpStream, String) {
    let mut client = TcpStream::connect(server).unwrap_or_else(|error| panic!("{line}: {error}"));
    client.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    client.write_all(line.as_bytes()).unwrap();
    let mut answer = [0; 64];
    // A server that dies before it reads the line resets the connection.
    let length = client.read(&mut answer).unwrap_or(0);
    (
        client,
        String::from_utf8_lossy(&answer[..length]).into_owned(),
    )
}

fn server_refuses_no_client_and_loses_no_sum_when_it_crashes_or_hangs() {
    require(&[Ability::Loopback]);
    let scratch = Scratch::new("server");
    // The command of docs/writing.md selects no standard and no feature macro.
    let mut server = command(build_example(&scratch, &["cc", "-pthread"], "server.c"));
    // Clients come during the delay.
    server.env("SAM_RESTART_DELAY", "3000");
    server
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let server = Running::start(server);
    let port: u16 = server.wait_for("port ").trim().parse().unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    server.wait_for("instance 1 serves, sum 0");
    assert_eq!(ask(address, "add 5\n").1, "5\n");
    assert_eq!(ask(address, "crash\n").1, "");
    // The kernel accepts the connection although there is no instance. The next instance answers.
    let waiting = TcpStream::connect(address).expect("connect during the restart delay");
    let said = server.lines_so_far();
    assert!(
        !said.iter().any(|line| line.starts_with("instance 2")),
        "connected too late: {said:?}"
    );
    assert_eq!(ask(address, "add 1\n").1, "6\n");
    drop(waiting);

    let mut hung = TcpStream::connect(address).unwrap();
    hung.write_all(b"hang\n").unwrap();
    server.wait_for_stderr("instance 2 hangs");
    assert_eq!(ask(address, "add 1\n").1, "7\n");
    signal(server.pid(), Signal::SIGTERM);
    let serves = [
        "instance 1 serves, sum 0",
        "instance 2 serves, sum 5",
        "instance 3 serves, sum 6",
    ];
    let port = format!("port {port}");
    server.finish(TEST_TIMEOUT).expect(
        Status::Exit(0),
        &[&[&*port], &serves[..], &["instance 3 stops"]].concat(),
    );
}

fn systemd_accepts_the_unit() {
    let scratch = Scratch::new("unit");
    let unit = scratch.path("supervised.service");
    let verify = |text: &str| {
        fs::write(&unit, text.replace("/usr/local/bin/daemon", "/bin/true")).unwrap();
        cmd!(
            "systemd-analyze",
            "verify",
            "--man=no",
            "--recursive-errors=no",
            unit
        )
    };
    let text = read(example("supervised.service"));
    assert_contains(&text, &["/usr/local/bin/daemon"]);
    assert_contains(
        &run(verify(
            &text.replace("KillMode=mixed", "KillMode=sometimes"),
        ))
        .1,
        &["kill mode"],
    );
    assert_eq!(output(verify(&text)), "");
}

crate::common::runner::tests![
    every_example_is_tested,
    every_example_compiles_with_clang,
    server_of_the_quick_start_compiles_without_a_warning,
    daemon_that_crashes_is_restarted,
    poll_loop_that_hangs_is_restarted,
    state_survives_crash_and_item_that_caused_it_is_skipped,
    warning_handler_saves_only_consistent_state,
    quorum_is_waited_for_or_corosync_reported_unreachable,
    exception_that_leaves_cxx_block_stops_health_checking,
    python_program_that_crashes_is_restarted_with_its_data,
    server_refuses_no_client_and_loses_no_sum_when_it_crashes_or_hangs,
    systemd_accepts_the_unit,
];
