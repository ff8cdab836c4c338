//! The programs in `examples/`, as their clients see them.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::harness::{Program, ask, send, trials};

trials![
    server_keeps_data_and_clients_over_crashes_and_hangs,
    tokio_server_keeps_data_and_clients_over_crashes_and_hangs,
    worker_that_panics_or_hangs_restarts_the_server,
    idle_workers_exit_on_sigterm,
    slow_client_does_not_restart_the_server,
    slow_client_does_not_restart_the_workers,
    slow_client_does_not_restart_the_tokio_server,
    tokio_server_recovers_from_a_stall_during_a_long_request,
    tokio_server_recovers_from_a_deadlock_on_an_async_mutex,
    tokio_server_recovers_from_a_deadlock_on_a_std_mutex,
    tokio_server_recovers_from_a_poisoned_mutex,
    tokio_server_serves_400_clients_that_connected_during_a_hang,
    tokio_server_drains_and_exits_0_on_sigterm,
];

/// Starts an example, and lets it count one visitor.
fn start(example: &str) -> (Program, SocketAddr) {
    let mut server = Program::start(example, &[("SAM_RESTART_DELAY", "100ms")]);
    let address = server.address();
    assert_eq!(server.line(), "instance 1 begins at 0");
    assert_eq!(ask(address, "hello"), "visitor 1\n");
    (server, address)
}

/// Crashes and hangs an example, and checks that the visitor count survives. `accept_loops` is the
/// number of loops in which the example accepts clients. `errors` must appear in the log.
fn survives_crashes_and_a_hang(example: &str, accept_loops: usize, errors: &[&str]) {
    let (mut server, address) = start(example);

    // Each instance counts one visitor, so instance N begins at N - 1 and greets visitor N.
    for (next, fault) in (2..).zip(["crash", "hang", "crash"]) {
        assert_eq!(ask(address, fault), "");
        let restarted = format!("instance {next} begins at {}", next - 1);
        let answer = format!("visitor {next}\n");

        if accept_loops == 1 {
            // This client connects while there is no instance.
            assert_eq!(ask(address, "hello"), answer);
            assert_eq!(server.line(), restarted);
        } else {
            // The other loops keep serving until the restart.
            assert_eq!(server.line(), restarted);
            assert_eq!(ask(address, "hello"), answer);
        }
    }

    // Each "quit" stops one loop.
    for _ in 0..accept_loops {
        assert_eq!(ask(address, "quit"), "");
    }
    assert!(server.finish("", errors).success());
}

fn server_keeps_data_and_clients_over_crashes_and_hangs() {
    // A crash is a panic, which exits with 101. A hang ends with the default warning signal.
    survives_crashes_and_a_hang("server", 1, &["exited 101", "died of SIGTERM"]);
}

fn tokio_server_keeps_data_and_clients_over_crashes_and_hangs() {
    // In this example, a crash is an abort, and the warning signal is SIGUSR1.
    survives_crashes_and_a_hang("tokio", 1, &["died of SIGABRT", "died of SIGUSR1"]);
}

fn worker_that_panics_or_hangs_restarts_the_server() {
    // The example has three threads, called "server 1" to "server 3". The log names the silent one.
    survives_crashes_and_a_hang("workers", 3, &["worker \"server "]);
}

fn idle_workers_exit_on_sigterm() {
    let (server, _) = start("workers");
    server.signal_supervisor(Signal::SIGTERM);
    assert!(server.finish("", &[]).success());
}

/// Sends an example one byte after another, without ever completing the line. The example may drop
/// the client, but its first instance must keep serving.
fn outlasts_a_slow_client(example: &str) {
    let (server, address) = start(example);

    // Thirty bytes take longer than the example's interval of two seconds.
    let mut client = TcpStream::connect(address).unwrap();
    for _ in 0..30 {
        if client.write_all(b"x").is_err() {
            break;
        }
        thread::sleep(Duration::from_millis(100));
    }

    assert_eq!(ask(address, "hello"), "visitor 2\n");
    drop(client);
    server.signal_supervisor(Signal::SIGTERM);
    // A second instance would have printed a line.
    server.finish("", &[]);
}

fn slow_client_does_not_restart_the_server() {
    outlasts_a_slow_client("server");
}

fn slow_client_does_not_restart_the_workers() {
    outlasts_a_slow_client("workers");
}

fn slow_client_does_not_restart_the_tokio_server() {
    outlasts_a_slow_client("tokio");
}

/// Starts a request that takes `seconds`, and waits until the server is working on it.
fn begin_slow_request(address: SocketAddr, seconds: u32) -> BufReader<TcpStream> {
    let mut client = send(address, &format!("slow {seconds}"));
    let mut line = String::new();
    client.read_line(&mut line).unwrap();
    assert_eq!(line, "working\n");
    client
}

/// Injects `fault` into the tokio server while it has a long request in flight. Checks that a
/// second instance continues the count, and that the log contains `cause`.
fn recovers_from(fault: &str, cause: &str) {
    let (mut server, address) = start("tokio");
    let _long_request = begin_slow_request(address, 3600);

    let _fault = send(address, fault);
    assert_eq!(server.line(), "instance 2 begins at 1");
    assert_eq!(ask(address, "hello"), "visitor 2\n");

    server.signal_supervisor(Signal::SIGTERM);
    assert!(server.finish("", &[cause]).success());
}

fn tokio_server_recovers_from_a_stall_during_a_long_request() {
    recovers_from("stall", "died of SIGUSR1");
}

fn tokio_server_recovers_from_a_deadlock_on_an_async_mutex() {
    recovers_from("deadlock", "died of SIGUSR1");
}

fn tokio_server_recovers_from_a_deadlock_on_a_std_mutex() {
    recovers_from("deadlock-std", "died of SIGUSR1");
}

fn tokio_server_recovers_from_a_poisoned_mutex() {
    recovers_from("poison", "Error: a handler has poisoned the state");
}

fn tokio_server_serves_400_clients_that_connected_during_a_hang() {
    let (mut server, address) = start("tokio");
    let _fault = send(address, "hang");
    server.wait_for_log("blocking with the state locked");

    // Hold up the restart, so that every client has to fit into the backlog.
    server.signal_supervisor(Signal::SIGSTOP);
    let clients: Vec<_> = (0..400).map(|_| send(address, "hello")).collect();
    server.signal_supervisor(Signal::SIGCONT);

    let mut numbers = vec![];
    for client in clients {
        let answer = io::read_to_string(client).unwrap();
        let number = answer.trim_start_matches("visitor ").trim_end();
        numbers.push(number.parse::<u32>().unwrap());
    }
    numbers.sort_unstable();

    // `start` was visitor 1, and each of the 400 clients has a number of its own.
    assert_eq!(numbers, Vec::from_iter(2..=401));
    assert_eq!(server.line(), "instance 2 begins at 1");
}

fn tokio_server_drains_and_exits_0_on_sigterm() {
    let (server, address) = start("tokio");

    // Five seconds are more than two intervals, so the heartbeats must continue during the drain.
    let request = begin_slow_request(address, 5);

    server.signal_supervisor(Signal::SIGTERM);
    assert_eq!(io::read_to_string(request).unwrap(), "visitor 2\n");
    assert_eq!(server.finish("", &[]).code(), Some(0));
}
