//! A program that follows the manual survives an outage of its database, a crash in the middle of
//! a request, and a reload during a slow restart. It can be stopped while its start hangs, and it
//! can be tested and debugged.

use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::Signal::{SIGHUP, SIGTERM, SIGUSR1};

use super::examples::{instance_of, kill_instance};
use super::reader::{blocks, guide_code};
use crate::common::Status::{Exit, KilledBy};
use crate::common::host::{Ability, require, require_programs};
use crate::common::runner::allow_lateness;
use crate::common::shell::{assert_contains, cmd, output, output_with_code, read};
use crate::common::tools::{Scratch, build_code, command};
use crate::common::{Process, Running, TEST_TIMEOUT, eventually, signal, wait_until};

const OUTAGE: Duration = Duration::from_secs(3);

/// The files that recommend a restart limit as `SAM_RESTART_LIMIT=VALUE`.
const PAGES_WITH_LIMITS: [&str; 5] = [
    "SECURITY.md",
    "docs/operations.md",
    "examples/supervised.service",
    "man/sam_environment.7",
    "man/sam_overview.3",
];

/// The values of `SAM_RESTART_LIMIT` and `SAM_RESTART_DELAY`.
struct Restarts {
    limit: String,
    delay: String,
}

/// Compiles the guide's outline, with the statements of `setup` in front of it.
fn build_outline(scratch: &Scratch, setup: &str) -> PathBuf {
    build_main(scratch, &format!("{setup}{}", guide_code("main_loop")))
}

/// Compiles the guide's outline with other statements in place of the one that blocks signals.
fn build_outline_without_blocking(scratch: &Scratch, statements: &str) -> PathBuf {
    let outline = guide_code("main_loop");
    let changed = outline.replacen("block_handled_signals();", statements, 1);
    assert_ne!(changed, outline);
    build_main(scratch, &changed)
}

fn build_main(scratch: &Scratch, body: &str) -> PathBuf {
    let functions = read("tests/docs/outline.c");
    let program = format!("{functions}int main(void) {{\n{body}}}\n");

    build_code(scratch, &["cc"], "outline.c", &program)
}

/// A running outline, for which the test acts as the database.
struct Service {
    program: Running,
    database: UnixListener,
    directory: Scratch,
}

impl Service {
    fn start(binary: &Path, variables: &[(&str, &str)]) -> Service {
        let directory = Scratch::new("outline");
        let database = UnixListener::bind(directory.path("database")).unwrap();
        database.set_nonblocking(true).unwrap();

        let mut program = command(binary);
        program
            .current_dir(&directory.0)
            .env("SAM_LOG", "stderr")
            .envs(variables.iter().copied())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        Service {
            program: Running::start(program),
            database,
            directory,
        }
    }

    fn can_reach_its_limit(&self) -> bool {
        let line = self.program.wait_for_log_event("started");
        !line.contains("too long to ever reach the limit")
    }

    fn accept(&self) -> UnixStream {
        let (connection, _) = eventually("a new connection", || self.database.accept().ok());
        connection.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        connection
    }

    /// Crashes the first instance, and returns the connection of the second. Until the database has
    /// greeted it, that instance does not get to `sam_start`.
    fn begin_slow_restart(&self) -> UnixStream {
        let mut first = self.accept();
        let request = receive_request(&mut first);

        kill_instance(&self.program);
        self.program.wait_for_log_event("restarted");
        let late_answer = first.write_all(&request);
        assert!(late_answer.is_err(), "the instances share a connection");

        self.accept()
    }

    /// Renames the database's socket, which takes the database away or brings it back.
    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.directory.path(from), self.directory.path(to)).unwrap();
    }

    /// Answers a request, after which the program must exit with `lines` as its output.
    fn finish(self, mut connection: UnixStream, lines: &[&str]) {
        let request = receive_request(&mut connection);
        connection.write_all(&request).unwrap();
        self.program.finish(TEST_TIMEOUT).expect(Exit(0), lines);
    }
}

fn receive_request(connection: &mut UnixStream) -> [u8; 1] {
    let mut request = [0];
    connection.write_all(b"+").unwrap();
    connection.read_exact(&mut request).unwrap();
    request
}

/// Returns the word that follows each occurrence of `start` in `text`.
fn words_after<'a>(text: &'a str, start: &str) -> Vec<&'a str> {
    text.split(start)
        .skip(1)
        .filter_map(|rest| rest.split([' ', '\n', '`']).next())
        .collect()
}

fn restarts_in(page: &str) -> Vec<Restarts> {
    let text = read(page);
    let limits = words_after(&text, "SAM_RESTART_LIMIT=");
    let delays = words_after(&text, "SAM_RESTART_DELAY=");
    assert!(!limits.is_empty(), "{page} recommends no limit");
    assert_eq!(limits.len(), delays.len(), "a delay is missing in {page}");

    std::iter::zip(limits, delays)
        .map(|(limit, delay)| Restarts {
            limit: limit.into(),
            delay: delay.into(),
        })
        .collect()
}

/// Translates the example of the Rust builder into the variables that its methods stand for.
fn restarts_in_rust_example() -> Restarts {
    let source = read("libsam/src/api/supervisor.rs");
    let arguments = |method: &str, separator: &str| {
        let (_, rest) = source
            .split_once(&format!("///     .{method}("))
            .expect(method);
        let (list, _) = rest.split_once(")\n").unwrap();
        let values: Vec<String> = list.split(", ").map(value_of_argument).collect();
        values.join(separator)
    };

    Restarts {
        limit: arguments("restart_limit", "/"),
        delay: arguments("restart_delay", ".."),
    }
}

fn value_of_argument(argument: &str) -> String {
    match argument.trim_end_matches(')').split_once('(') {
        Some(("Duration::from_secs", number)) => format!("{number}s"),
        Some(("Duration::from_millis", number)) => format!("{number}ms"),
        _ => argument.to_owned(),
    }
}

fn recommended_restarts() -> impl Iterator<Item = Restarts> {
    let in_pages = PAGES_WITH_LIMITS.into_iter().flat_map(restarts_in);
    in_pages.chain([restarts_in_rust_example()])
}

/// Returns the longest recommended delay, plus the start timeout and two intervals of
/// docs/adapting.md.
fn longest_restart_after_a_hung_start() -> Duration {
    const LONGEST_DELAY: Duration = Duration::from_secs(5);
    let guide = read("docs/adapting.md");

    let timeout = words_after(&guide, r#""SAM_START_TIMEOUT", ""#)[0];
    let seconds = timeout.strip_suffix(r#"s","#).expect("a time in seconds");
    let start_timeout = Duration::from_secs(seconds.parse().unwrap());
    let interval_ms = words_after(&guide, "sam_initialize(")[0];
    let interval = Duration::from_millis(interval_ms.parse().unwrap());

    LONGEST_DELAY + start_timeout + 2 * interval
}

fn recommended_limits_leave_time_for_hangs() {
    let scratch = Scratch::new("hangs");
    let binary = build_outline(&scratch, "");
    // The supervisor counts only delays, so this delay stands for all the time that a hang takes.
    let delay = format!("{}s", longest_restart_after_a_hung_start().as_secs());
    let can_be_reached = |limit: &str| {
        let variables = [("SAM_RESTART_LIMIT", limit), ("SAM_RESTART_DELAY", &delay)];
        let service = Service::start(&binary, &variables);
        let result = service.can_reach_its_limit();

        let connection = service.accept();
        service.finish(connection, &["right answer"]);
        result
    };

    assert!(!can_be_reached("10/1min"));
    for Restarts { limit, .. } in recommended_restarts() {
        assert!(can_be_reached(&limit), "{limit}");
    }
}

fn recommended_limits_outlast_an_outage_and_can_be_reached() {
    let (plain, with_defaults) = (Scratch::new("plain"), Scratch::new("defaults"));
    let binary = build_outline(&with_defaults, &guide_code("setenv"));
    let mut services = vec![Service::start(&binary, &[])];

    let binary = build_outline(&plain, "");
    for restarts in recommended_restarts() {
        let variables = [
            ("SAM_RESTART_EARLY", "1"),
            ("SAM_RESTART_LIMIT", &restarts.limit),
            ("SAM_RESTART_DELAY", &restarts.delay),
        ];
        services.push(Service::start(&binary, &variables));
    }
    for service in &services {
        assert!(service.can_reach_its_limit());
    }

    for service in &services {
        let mut connection = service.accept();
        receive_request(&mut connection);
        service.rename("database", "away");
    }
    thread::sleep(OUTAGE);
    for service in &services {
        service.rename("away", "database");
    }

    for service in services {
        let connection = service.accept();
        service.finish(connection, &["right answer"]);
    }
}

fn outline_survives_a_crash_during_a_request_and_a_reload_during_the_restart() {
    let scratch = Scratch::new("crash");
    assert_survives_a_reload_during_a_restart(&build_outline(&scratch, ""));
}

fn registration_for_existing_daemons_survives_a_reload_during_a_restart() {
    let scratch = Scratch::new("adapting");
    let registration = &blocks(&read("docs/adapting.md"), "c")[0];
    let outline = guide_code("main_loop");
    let start = outline.find("block_handled_signals();").unwrap();
    let end = outline.find("open_log_file();").unwrap();

    let body = [&outline[..start], registration, &outline[end..]].concat();

    assert_survives_a_reload_during_a_restart(&build_main(&scratch, &body));
}

fn assert_survives_a_reload_during_a_restart(binary: &Path) {
    let service = Service::start(binary, &[]);
    let second = service.begin_slow_restart();

    signal(service.program.pid(), SIGHUP);
    let instance = Process::of(instance_of(&service.program));
    wait_until("the signal is pending in the instance", || {
        instance.status("ShdPnd").ends_with('1')
    });

    service.finish(second, &["reload", "right answer"]);
}

fn outline_can_be_stopped_while_its_start_hangs() {
    let scratch = Scratch::new("stop");
    let service = Service::start(&build_outline(&scratch, ""), &[]);
    let _second = service.begin_slow_restart();

    signal(service.program.pid(), SIGTERM);

    let outcome = service.program.finish(TEST_TIMEOUT);
    outcome.expect(KilledBy(SIGTERM), &[]);
}

fn start_timeout_stops_a_hung_start_that_handles_sigterm() {
    allow_lateness(Duration::from_secs(1));
    let scratch = Scratch::new("handlers");
    let binary = build_outline_without_blocking(&scratch, "install_signal_handlers();");
    let service = Service::start(&binary, &[("SAM_START_TIMEOUT", "3s")]);
    let _second = service.begin_slow_restart();

    signal(service.program.pid(), SIGTERM);

    // The outline has one handler for both signals.
    let outcome = service.program.finish(TEST_TIMEOUT);
    outcome.expect(KilledBy(SIGUSR1), &["reload"]);
}

fn restart_early_survives_a_reload_that_kills_a_starting_instance() {
    let scratch = Scratch::new("unblocked");
    let binary = build_outline_without_blocking(&scratch, "");
    let service = Service::start(&binary, &[("SAM_RESTART_EARLY", "1")]);
    let _second = service.begin_slow_restart();

    signal(service.program.pid(), SIGHUP);

    let third = service.accept();
    service.finish(third, &["right answer"]);
}

/// Compiles `./daemon`, which selects its policy as the guide does. Its first instance overflows a
/// buffer in the function `work`.
fn build_faulty_daemon(scratch: &Scratch, compiler: &[&str]) -> PathBuf {
    let initialization = guide_code("NO_RESTART");
    let program = format!(
        "#include <corosync/sam.h>
        #include <stdlib.h>

        static void work(unsigned int instance) {{
            char *buffer = malloc(4);
            buffer[instance == 1 ? 4 : 0] = 1;
            free(buffer);
        }}

        int main(void) {{
            unsigned int instance;
            {initialization}
            sam_register(&instance);
            sam_start();
            work(instance);
            sam_stop();
        }}
        "
    );

    build_code(scratch, compiler, "daemon.c", &program)
}

fn sanitizer_error_fails_the_run_only_without_restarts() {
    require(&[Ability::Sanitizers]);
    allow_lateness(Duration::from_secs(1));
    let scratch = Scratch::new("sanitizer");
    let daemon = build_faulty_daemon(&scratch, &["cc", "-fsanitize=address"]);
    let test_run = || {
        let mut daemon = command(&daemon);
        // Without symbols, the report takes far less than an interval.
        daemon.env("ASAN_OPTIONS", "detect_leaks=0:symbolize=0");
        daemon
    };

    assert_contains(&output(test_run()), &["heap-buffer-overflow"]);

    let mut without_restarts = test_run();
    without_restarts.env("NO_RESTART", "1");
    let report = output_with_code(1, without_restarts);
    assert_contains(&report, &["heap-buffer-overflow"]);
}

fn gdb_stops_in_the_instance_and_causes_no_restart() {
    require(&[Ability::Tracing]);
    require_programs(&["gdb"]);
    let scratch = Scratch::new("gdb");
    build_faulty_daemon(&scratch, &["cc", "-g"]);

    let session = &blocks(&read("docs/writing.md"), "console")[0];
    let gdb = session.trim_start_matches("$ ").trim_end();
    // cat(1) waits for the supervisor, which outlives gdb. gdb prints its lines in pieces, so they
    // must not share a pipe with the log.
    let script = format!("{gdb} -nx -batch -ex 'break work' -ex run 2>&1 >stdout | cat");
    let mut shell = cmd!("sh", "-c", script);
    shell
        .current_dir(&scratch.0)
        .env("SAM_LOG", "stderr")
        .env_remove("DEBUGINFOD_URLS");
    let log = output(shell);

    assert_contains(&read(scratch.path("stdout")), &["work (instance=1)"]);
    assert_contains(&log, &["the supervisor ends"]);
    assert!(!log.contains("instance 2"), "{log}");
}

fn only_a_global_object_is_destroyed_in_the_supervisor_too() {
    const PROGRAM: &str = r#"
        #include <corosync/sam.h>
        #include <cstdio>

        struct State {
            const char *name;
            int value;
            ~State() { std::printf("%s saves %d\n", name, value); }
        };

        State global{"global", 0};

        int main() {
            sam_initialize(0, SAM_RECOVERY_POLICY_RESTART);
            sam_register(nullptr);
            static State local{"local", 0};
            global.value = local.value = 42;
        }
    "#;
    let scratch = Scratch::new("destructors");
    let program = build_code(&scratch, &["g++", "-std=c++11"], "state.cpp", PROGRAM);

    let printed = output(command(program));

    assert_eq!(printed, "local saves 42\nglobal saves 42\nglobal saves 0\n");
}

crate::common::runner::tests![
    recommended_limits_leave_time_for_hangs,
    recommended_limits_outlast_an_outage_and_can_be_reached,
    outline_survives_a_crash_during_a_request_and_a_reload_during_the_restart,
    registration_for_existing_daemons_survives_a_reload_during_a_restart,
    outline_can_be_stopped_while_its_start_hangs,
    start_timeout_stops_a_hung_start_that_handles_sigterm,
    restart_early_survives_a_reload_that_kills_a_starting_instance,
    sanitizer_error_fails_the_run_only_without_restarts,
    gdb_stops_in_the_instance_and_causes_no_restart,
    only_a_global_object_is_destroyed_in_the_supervisor_too,
];
