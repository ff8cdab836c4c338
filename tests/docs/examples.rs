//! The programs in `examples/` compile without a warning, and show what they are meant to show.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::Signal::{SIGHUP, SIGKILL, SIGTERM};

use super::man_reader::section;
use super::reader::blocks;
use crate::common::host::{Ability, require};
use crate::common::runner::allow_lateness;
use crate::common::shell::{assert_contains, cmd, files, output, output_with_code, read};
use crate::common::tools::{Scratch, build_code, build_example, command, example, run};
use crate::common::{
    Process, Running, Status::Exit, TEST_TIMEOUT, eventually, prefix, signal, wait_until,
};

/// A pair of compilers for C and C++.
struct Toolchain {
    c: &'static str,
    cxx: &'static str,
}

const GCC: Toolchain = Toolchain {
    c: "gcc",
    cxx: "g++",
};

const CLANG: Toolchain = Toolchain {
    c: "clang",
    cxx: "clang++",
};

impl Toolchain {
    /// Compiles an example in C or C++, and returns the path of the program.
    fn compile(&self, scratch: &Scratch, file: &str) -> PathBuf {
        let compiler = if file.ends_with(".c") {
            [self.c, "-std=c11", "-D_GNU_SOURCE"]
        } else {
            [self.cxx, "-std=c++11", "-D_GNU_SOURCE"]
        };
        build_example(scratch, &compiler, file)
    }
}

/// Compiles an example and runs it with `arguments`. It must exit with `exit_code`, after printing
/// exactly `lines`.
fn assert_example_prints(file: &str, arguments: &[&str], exit_code: i32, lines: &[&str]) {
    let scratch = Scratch::new(file);
    let binary = GCC.compile(&scratch, file);

    let printed = output_with_code(exit_code, cmd!(binary; arguments));

    assert_eq!(printed, lines.join("\n") + "\n");
}

fn every_example_compiles_with_clang() {
    let scratch = Scratch::new("clang");
    for file in files(&example("")) {
        if file.ends_with(".c") || file.ends_with(".cpp") {
            CLANG.compile(&scratch, &file);
        }
    }
}

fn server_of_the_quick_start_compiles_without_a_warning() {
    GCC.compile(&Scratch::new("visitors"), "visitors.c");
}

fn daemon_that_crashes_is_restarted() {
    let expected = ["instance 1 works", "instance 2 works", "instance 2 is done"];
    // With the argument 3, the daemon works three times. Its first instance crashes on the way.
    assert_example_prints("daemon.c", &["3"], 0, &expected);
}

fn poll_loop_that_hangs_is_restarted() {
    let expected = [
        "instance 1: hello",
        "instance 1: hang",
        "instance 2: hello",
        "instance 2: hang",
        "instance 2: quit",
    ];
    assert_example_prints("poll_loop.c", &[], 0, &expected);
}

/// Compiles `poll_loop.c` with a handler for SIGHUP, and lets its loop serve standard input.
fn build_poll_loop_with_a_handler(scratch: &Scratch) -> PathBuf {
    const HANDLER: &str = r#"
        static void reload(int number) {
            (void)number;
            if (write(STDOUT_FILENO, "reload\n", 7) != 7)
                abort();
        }

        __attribute__((constructor)) static void handle_sighup(void) {
            signal(SIGHUP, reload);
        }
    "#;
    let code = read(example("poll_loop.c")).replace("ends[0]", "STDIN_FILENO") + HANDLER;

    build_code(scratch, &["cc"], "poll_loop.c", &code)
}

fn poll_loop_survives_a_handled_signal() {
    allow_lateness(Duration::from_millis(500));
    let scratch = Scratch::new("handler");
    let mut program = command(build_poll_loop_with_a_handler(&scratch));
    program.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut program = Running::start(program);
    // A message has 16 bytes, of which the last is the newline.
    let message = |text: &str| format!("{text:\0<15}");

    program.send_line(&message("hello"));
    program.wait_for_stdout("instance 1: hello");
    let instance = Process::of(instance_of(&program));
    wait_until("the loop waits in poll(2)", || {
        instance.status("State").starts_with('S')
    });

    signal(program.pid(), SIGHUP);
    program.wait_for_stdout("reload");
    program.send_line(&message("quit"));

    let expected = ["instance 1: hello", "reload", "instance 1: quit"];
    program.finish(TEST_TIMEOUT).expect(Exit(0), &expected);
}

fn state_survives_crash_and_item_that_caused_it_is_skipped() {
    let expected = [
        "instance 1: \"state\", 5 letters so far",
        "instance 1: \"survives\", 13 letters so far",
        "instance 2: the one before ended at \"poison\", which is left out",
        "instance 2: \"as\", 15 letters so far",
        "instance 2: \"well\", 19 letters so far",
    ];
    assert_example_prints("state.c", &[], 0, &expected);
}

fn warning_handler_saves_only_consistent_state() {
    let expected = [
        "instance 1: credit 0, debit 0",
        "warned: saves",
        "instance 2: credit 20, debit 20",
        "instance 2: credit 60, debit 60",
    ];
    assert_example_prints("warning.c", &[], 0, &expected);
}

fn quorum_is_waited_for_or_corosync_reported_unreachable() {
    let scratch = Scratch::new("quorum");
    let binary = GCC.compile(&scratch, "quorum.c");

    let (status, text) = run(command(binary));

    let lines: Vec<&str> = text.lines().collect();
    match status.code() {
        // The host runs corosync.
        Some(0) => assert_eq!(lines, ["instance 1 waits for quorum", "instance 1 works"]),
        // corosync is unreachable, and the example says so.
        Some(1) => assert!(
            lines
                .iter()
                .any(|line| line.starts_with("quorum: corosync")),
            "{text}"
        ),
        _ => panic!("the quorum example failed with {status}:\n{text}"),
    }
}

fn exception_that_leaves_cxx_block_stops_health_checking() {
    let expected = [
        "instance 1: step 1",
        "instance 1: step 2",
        "instance 2: step 1",
        "instance 2: step 2",
        "instance 2: step 3",
        "instance 2 gives up: no paper",
    ];
    let exit_code_after_exception = 3;
    assert_example_prints("raii.cpp", &[], exit_code_after_exception, &expected);
}

/// Sends a request on a new connection. Returns the response, which is empty if the server closes
/// the connection.
fn request(server: SocketAddr, line: &str) -> String {
    let mut client = TcpStream::connect(server).unwrap_or_else(|error| panic!("{line}: {error}"));
    client.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    client.write_all(line.as_bytes()).unwrap();

    // A server that dies before it reads the request resets the connection.
    let mut response = [0; 64];
    let length = client.read(&mut response).unwrap_or(0);
    String::from_utf8_lossy(&response[..length]).into_owned()
}

/// Starts `server.c`, with a restart delay that is long enough for a client to connect during it.
fn start_server(scratch: &Scratch) -> Running {
    // Like the command in docs/writing.md, this selects no standard and no feature test macro.
    let binary = build_example(scratch, &["cc", "-pthread"], "server.c");

    let mut server = command(binary);
    server
        .env("SAM_RESTART_DELAY", "3000")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    Running::start(server)
}

fn server_refuses_no_client_and_loses_no_sum_when_it_crashes_or_hangs() {
    require(&[Ability::Loopback]);
    let scratch = Scratch::new("server");
    let server = start_server(&scratch);
    let port: u16 = server.wait_for_stdout("port ").trim().parse().unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], port));

    // The server answers each `add` with the sum so far.
    server.wait_for_stdout("instance 1 serves, sum 0");
    assert_eq!(request(address, "add 5\n"), "5\n");

    // After a crash, the kernel accepts connections although there is no instance.
    assert_eq!(request(address, "crash\n"), "");
    let waiting_client = TcpStream::connect(address).expect("connect during the restart delay");
    let lines = server.lines_so_far();
    let has_restarted = lines.iter().any(|line| line.starts_with("instance 2"));
    assert!(!has_restarted, "connected too late: {lines:?}");
    assert_eq!(request(address, "add 1\n"), "6\n");
    drop(waiting_client);

    // During a hang, a request waits for the next instance.
    let mut hung_client = TcpStream::connect(address).unwrap();
    hung_client.write_all(b"hang\n").unwrap();
    server.wait_for_stderr("instance 2 hangs");
    assert_eq!(request(address, "add 1\n"), "7\n");

    signal(server.pid(), SIGTERM);
    let expected = [
        &format!("port {port}"),
        "instance 1 serves, sum 0",
        "instance 2 serves, sum 5",
        "instance 3 serves, sum 6",
        "instance 3 stops",
    ];
    server.finish(TEST_TIMEOUT).expect(Exit(0), &expected);
}

fn server_serves_others_between_the_bytes_of_a_slow_client() {
    require(&[Ability::Loopback]);
    let scratch = Scratch::new("slow");
    let server = start_server(&scratch);
    let port: u16 = server.wait_for_stdout("port ").trim().parse().unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], port));

    let mut slow_client = TcpStream::connect(address).unwrap();
    slow_client.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    for byte in "add 5".bytes() {
        slow_client.write_all(&[byte]).unwrap();
        assert_eq!(request(address, "add 0\n"), "0\n");
    }
    slow_client.write_all(b"\n").unwrap();

    let mut response = [0; 2];
    slow_client.read_exact(&mut response).unwrap();
    assert_eq!(&response, b"5\n");

    signal(server.pid(), SIGTERM);
    let expected = [
        &format!("port {port}"),
        "instance 1 serves, sum 0",
        "instance 1 stops",
    ];
    server.finish(TEST_TIMEOUT).expect(Exit(0), &expected);
}

pub fn instance_of(supervisor: &Running) -> u32 {
    let sam_status = prefix().join("bin/sam-status");
    eventually("the pid of the instance", || {
        let (_, printed) = run(cmd!(sam_status, "--pid", supervisor.pid().to_string()));
        printed.trim().parse().ok()
    })
}

/// Kills the current instance, as docs/operations.md recommends for a restart.
pub fn kill_instance(supervisor: &Running) {
    signal(instance_of(supervisor), SIGKILL);
}

fn reloaded_configuration_survives_a_crash() {
    let scratch = Scratch::new("reload");
    let config = scratch.path("reload.conf");
    fs::write(&config, "allow\n").unwrap();
    let mut daemon = cmd!(GCC.compile(&scratch, "reload.c"), config);
    daemon.stdout(Stdio::piped()).stderr(Stdio::piped());
    let daemon = Running::start(daemon);
    daemon.wait_for_stdout("instance 1");

    fs::write(&config, "deny\n").unwrap();
    signal(daemon.pid(), SIGHUP);
    daemon.wait_for_stdout("reloaded");
    kill_instance(&daemon);
    daemon.wait_for_stdout("instance 2");

    // An invalid file neither stops the service nor brings back the first configuration.
    fs::write(&config, "maybe\n").unwrap();
    kill_instance(&daemon);
    daemon.wait_for_stdout("instance 3");

    signal(daemon.pid(), SIGTERM);
    let expected = [
        "instance 1: allows guests",
        "reloaded: denies guests",
        "instance 2: denies guests",
        "instance 3: denies guests",
    ];
    daemon.finish(TEST_TIMEOUT).expect(Exit(0), &expected);
}

/// The program that `supervised.service` starts, which is not installed on the host.
const DAEMON_PATH: &str = "/usr/local/bin/daemon";

/// Writes a unit file, and returns the command that verifies it.
fn verify_unit(scratch: &Scratch, unit: &str) -> Command {
    let path = scratch.path("supervised.service");
    fs::write(&path, unit.replace(DAEMON_PATH, "/bin/true")).unwrap();

    let mut verify = cmd!("systemd-analyze", "verify");
    verify.args(["--man=no", "--recursive-errors=no"]).arg(path);
    verify
}

fn systemd_accepts_the_unit() {
    let scratch = Scratch::new("unit");
    let unit = read(example("supervised.service"));
    assert_contains(&unit, &[DAEMON_PATH]);

    // First make sure that a mistake would be reported.
    let broken_unit = unit.replace("KillMode=mixed", "KillMode=sometimes");
    let (_, warnings) = run(verify_unit(&scratch, &broken_unit));
    assert_contains(&warnings, &["kill mode"]);

    assert_eq!(output(verify_unit(&scratch, &unit)), "");
}

/// Returns the lines of a unit that are neither empty nor comments.
fn settings(unit: &str) -> Vec<&str> {
    unit.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect()
}

fn excerpt_in_the_operations_guide_agrees_with_the_unit() {
    let unit = read(example("supervised.service"));
    let excerpt = &blocks(&read("docs/operations.md"), "ini")[0];

    let mut differing = settings(excerpt);
    assert!(differing.len() > 5, "{excerpt}");
    differing.retain(|line| !settings(&unit).contains(line));

    assert!(differing.is_empty(), "the unit lacks {differing:?}");
}

fn printed_units_keep_running_after_an_oom_kill() {
    let mut units = blocks(&read("docs/operations.md"), "ini");
    units.push(read(example("supervised.service")));
    units.push(section("man7/sam_environment.7", "EXAMPLES"));

    for unit in units {
        let has_policy = unit.lines().any(|line| line.trim() == "OOMPolicy=continue");
        assert!(has_policy, "OOMPolicy=continue is missing from:\n{unit}");
    }
}

crate::common::runner::tests![
    every_example_compiles_with_clang,
    server_of_the_quick_start_compiles_without_a_warning,
    daemon_that_crashes_is_restarted,
    poll_loop_that_hangs_is_restarted,
    poll_loop_survives_a_handled_signal,
    state_survives_crash_and_item_that_caused_it_is_skipped,
    warning_handler_saves_only_consistent_state,
    quorum_is_waited_for_or_corosync_reported_unreachable,
    exception_that_leaves_cxx_block_stops_health_checking,
    server_refuses_no_client_and_loses_no_sum_when_it_crashes_or_hangs,
    server_serves_others_between_the_bytes_of_a_slow_client,
    reloaded_configuration_survives_a_crash,
    systemd_accepts_the_unit,
    excerpt_in_the_operations_guide_agrees_with_the_unit,
    printed_units_keep_running_after_an_oom_kill,
];
