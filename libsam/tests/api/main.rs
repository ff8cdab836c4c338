//! The interface for Rust, and its examples. A process with threads cannot register, so each test runs this executable again,
//! as one of `programs`.

mod programs;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;
use std::{env, fs, io, thread};

use libtest_mimic::{Arguments, Trial};
use nix::sys::resource::{Resource, setrlimit};

const PATIENCE: Option<Duration> = Some(Duration::from_secs(60));

struct Program {
    supervisor: Child,
    stdout: BufReader<UnixStream>,
    stderr: UnixStream,
}

impl Program {
    fn start(name: &str, variables: &[(&str, &str)]) -> Program {
        // Sockets, because a pipe has no timeout.
        let [stdout, stderr] = [(); 2].map(|()| UnixStream::pair().unwrap());
        stdout.0.set_read_timeout(PATIENCE).unwrap();
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .env_clear()
            .env("TEST_PROGRAM", name)
            .env("SAM_LOG", "stderr")
            .envs(variables.iter().copied());
        command
            .arg("127.0.0.1:0")
            .stdout(OwnedFd::from(stdout.1))
            .stderr(OwnedFd::from(stderr.1));
        Program {
            supervisor: command.spawn().unwrap(),
            stdout: BufReader::new(stdout.0),
            stderr: stderr.0,
        }
    }

    fn line(&mut self) -> String {
        (&mut self.stdout)
            .lines()
            .next()
            .expect("the program has ended")
            .unwrap()
    }

    /// Waits for the name that sam-status shows.
    fn name(&mut self) -> String {
        while self.supervisor.try_wait().unwrap().is_none() {
            let mut files = fs::read_dir(format!("/proc/{}/fd", self.supervisor.id()))
                .unwrap()
                .flatten()
                .map(|fd| fd.path());
            let page = files.find(|fd| {
                fs::read_link(fd)
                    .is_ok_and(|file| file.to_string_lossy().contains("memfd:sam-status"))
            });
            let text = page.and_then(|page| fs::read_to_string(page).ok());
            let text = text.unwrap_or_default();
            if let Some(name) = text.lines().find_map(|line| line.strip_prefix("program ")) {
                return name.to_owned();
            }
            thread::sleep(Duration::from_millis(10));
        }
        panic!("the supervisor has ended without a status page");
    }

    /// Compares the rest of the output, and looks for `errors` on standard error. Returns the exit status.
    fn finish(mut self, output: &str, errors: &[&str]) -> ExitStatus {
        let printed = io::read_to_string((&mut self.stdout).take(4096)).unwrap();
        assert_eq!(printed, output);
        let log = io::read_to_string(&self.stderr).unwrap();
        assert!(
            errors.iter().all(|error| log.contains(error)),
            "expected {errors:?} in:\n{log}"
        );
        self.supervisor.wait().unwrap()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.supervisor.kill();
        let _ = self.supervisor.wait();
    }
}

fn run(name: &str, output: &str, errors: &[&str]) -> ExitStatus {
    Program::start(name, &[]).finish(output, errors)
}

/// Crashes and hangs an example that serves with `threads` threads.
fn survives(example: &str, threads: usize, errors: &[&str]) {
    let mut server = Program::start(example, &[("SAM_RESTART_DELAY", "100ms")]);
    let address = server.line().replace("listening on ", "");
    let ask = |line: &str| {
        let mut client = TcpStream::connect(&address).expect("no client is refused");
        client.set_read_timeout(PATIENCE).unwrap();
        client.write_all(format!("{line}\n").as_bytes()).unwrap();
        io::read_to_string(client).unwrap()
    };
    assert_eq!(server.line(), "instance 1 begins at 0");
    assert_eq!(ask("hello"), "visitor 1\n");
    for (next, fault) in (2..).zip(["crash", "hang", "crash"]) {
        assert_eq!(ask(fault), "");
        // Other threads go on serving until the restart. Without them, this client comes while there is no instance.
        let early = (threads == 1).then(|| ask("hello"));
        assert_eq!(
            server.line(),
            format!("instance {next} begins at {}", next - 1)
        );
        assert_eq!(
            early.unwrap_or_else(|| ask("hello")),
            format!("visitor {next}\n")
        );
    }
    (0..threads).for_each(|_| assert_eq!(ask("quit"), ""));
    assert!(server.finish("", errors).success());
}

fn server_keeps_data_and_clients_over_crashes_and_hangs() {
    survives("server", 1, &["exited 101", "died of SIGTERM"]);
}

fn tokio_server_keeps_data_and_clients_over_crashes_and_hangs() {
    survives("tokio", 1, &["died of SIGABRT", "died of SIGTERM"]);
}

fn worker_that_panics_or_hangs_restarts_the_server() {
    survives("workers", 3, &["worker \"server "]);
}

fn refusal_that_leaves_main_is_a_sentence() {
    for (program, sentence) in [
        ("thread", "cannot register a process with 2 threads"),
        (
            "runtime",
            "cannot register a process that holds an epoll descriptor",
        ),
        ("twice", "this process has called register before"),
        (
            "zero interval",
            "the interval is 0ns, expected 1 ms to 24 days",
        ),
        ("endless interval", "the interval is 18446744073709551615"),
        (
            "bad default",
            "the program's default for SAM_RESTART_LIMIT is \"0/1000ms\", expected",
        ),
        ("check without interval", "a health check needs an interval"),
        ("failed without cmap", "mark_failed needs Supervisor::cmap"),
        (
            "worker after the end",
            "the program has ended its supervision",
        ),
    ] {
        assert_eq!(
            run(program, "", &[&format!("Error: {sentence}")]).code(),
            Some(1),
            "{program}"
        );
    }
    let program = Program::start("plain", &[("SAM_NOTIFY", "2")]);
    assert_eq!(
        program
            .finish("", &["Error: SAM_NOTIFY is \"2\", expected 0, 1 or ready"])
            .code(),
        Some(1)
    );
}

fn register_works_after_a_failure_and_after_a_thread_has_ended() {
    assert!(
        run(
            "second attempt",
            "cannot start the supervisor: Too many open files (os error 24)\n",
            &[]
        )
        .success()
    );
}

fn error_panic_and_return_restart_but_end_does_not() {
    let own_reports = ["Error: my error", "panicked at", "\nmy panic\n"];
    assert!(
        run(
            "ends",
            "once None\nSome([1])\nSome([2])\nNone\n",
            &own_reports
        )
        .success()
    );
}

fn environment_overrides_defaults_of_the_program() {
    let variables = [
        ("SAM_NAME", "store"),
        ("SAM_RESTART_LIMIT", "2/600"),
        ("SAM_WARN_SIGNAL", "USR2"),
    ];
    for (variables, name, instances, signal) in [
        (&variables[..], "store", "1\n2\n3\n", libc::SIGUSR2),
        (&[], "shop", "1\n2\n", libc::SIGUSR1),
    ] {
        let mut program = Program::start("defaults", variables);
        let shown = program.name();
        assert_eq!(
            (program.finish(instances, &[]).signal(), shown.as_str()),
            (Some(signal), name)
        );
    }
}

fn waits_finished_workers_and_stopped_instances_are_not_silent() {
    assert!(run("waits", "", &[]).success());
}

fn health_check_keeps_alive_until_it_fails_panics_or_is_stopped() {
    assert!(run("checks", "1\n2\n3\n4\n", &["my panic"]).success());
}

fn log_names_the_worker_that_fell_silent_first() {
    for (program, name) in [
        ("all hang", "first??one?"),
        ("main hangs", "main"),
        ("only worker hangs beside a check", "only"),
    ] {
        assert_eq!(
            run(program, "", &[&format!("worker \"{name}\"")]).signal(),
            Some(libc::SIGTERM),
            "{program}"
        );
    }
}

macro_rules! trials {
    ($($test:ident,)*) => { vec![$(Trial::test(stringify!($test), || { $test(); Ok(()) })),*] };
}

fn main() -> libsam::Result<()> {
    if let Ok(program) = env::var("TEST_PROGRAM") {
        return programs::run(&program);
    }
    setrlimit(Resource::RLIMIT_CORE, 0, 0).unwrap();
    let tests = trials![
        server_keeps_data_and_clients_over_crashes_and_hangs,
        tokio_server_keeps_data_and_clients_over_crashes_and_hangs,
        worker_that_panics_or_hangs_restarts_the_server,
        refusal_that_leaves_main_is_a_sentence,
        register_works_after_a_failure_and_after_a_thread_has_ended,
        error_panic_and_return_restart_but_end_does_not,
        environment_overrides_defaults_of_the_program,
        waits_finished_workers_and_stopped_instances_are_not_silent,
        health_check_keeps_alive_until_it_fails_panics_or_is_stopped,
        log_names_the_worker_that_fell_silent_first,
    ];
    libtest_mimic::run(&Arguments::from_args(), tests).exit()
}
