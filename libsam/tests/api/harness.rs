//! Runs a supervised program as a child process, and talks to it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;
use std::{env, fs, io, thread};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A program in a process group of its own, which is killed when the value is dropped.
pub struct Program {
    supervisor: Child,
    has_exited: bool,
    stdout: BufReader<UnixStream>,
    stderr: BufReader<UnixStream>,
    /// The part of standard error that has been read.
    log: String,
}

/// Returns the two ends of an output stream. It is a socket, because a pipe has no timeout.
fn output_stream() -> (BufReader<UnixStream>, OwnedFd) {
    let (reader, writer) = UnixStream::pair().unwrap();
    reader.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    (BufReader::new(reader), writer.into())
}

/// Keeps programs from inheriting an ignored SIGINT, as they would if the tests run as a background
/// job of a script. Our handler acts like the default, and execve(2) resets it to the default.
fn undo_ignored_sigint() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let always = std::sync::Arc::new(true.into());
        signal_hook::flag::register_conditional_default(Signal::SIGINT as i32, always).unwrap();
    });
}

impl Program {
    /// Starts the program `name` from `programs.rs`, with `variables` in its environment.
    pub fn start(name: &str, variables: &[(&str, &str)]) -> Program {
        undo_ignored_sigint();

        let (stdout, child_stdout) = output_stream();
        let (stderr, child_stderr) = output_stream();
        let supervisor = Command::new(env::current_exe().unwrap())
            .arg("127.0.0.1:0") // the address on which an example listens
            .env_clear()
            .env("TEST_PROGRAM", name)
            .env("SAM_LOG", "stderr")
            .envs(variables.iter().copied())
            .stdout(child_stdout)
            .stderr(child_stderr)
            .process_group(0)
            .spawn()
            .unwrap();

        Program {
            supervisor,
            has_exited: false,
            stdout,
            stderr,
            log: String::new(),
        }
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.supervisor.id() as i32)
    }

    pub fn signal_supervisor(&self, signal: Signal) {
        kill(self.pid(), signal).unwrap();
    }

    pub fn signal_group(&self, signal: Signal) {
        killpg(self.pid(), signal).unwrap();
    }

    /// Returns the next line of standard output.
    pub fn line(&mut self) -> String {
        let line = (&mut self.stdout).lines().next();
        line.expect("the program has exited").unwrap()
    }

    /// Reads the address that an example prints first.
    pub fn address(&mut self) -> SocketAddr {
        self.line().replace("listening on ", "").parse().unwrap()
    }

    /// Waits until `text` has appeared on standard error.
    pub fn wait_for_log(&mut self, text: &str) {
        while !self.log.contains(text) {
            // A length of 0 means end of file, a timeout or another error.
            let length = self.stderr.read_line(&mut self.log).unwrap_or(0);
            assert_ne!(length, 0, "expected {text:?} in:\n{}", self.log);
        }
    }

    /// Returns what has been read from standard error so far.
    pub fn log(&self) -> &str {
        &self.log
    }

    /// Waits for the name that sam-status shows.
    pub fn name(&mut self) -> String {
        while self.supervisor.try_wait().unwrap().is_none() {
            let page = self.status_page().unwrap_or_default();
            if let Some(name) = page.lines().find_map(|line| line.strip_prefix("program ")) {
                return name.to_owned();
            }
            thread::sleep(Duration::from_millis(10));
        }
        self.has_exited = true;
        panic!("the supervisor has exited without a status page");
    }

    fn status_page(&self) -> Option<String> {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", self.pid())).ok()?;
        for descriptor in descriptors.flatten() {
            let target = fs::read_link(descriptor.path()).unwrap_or_default();
            if target.to_string_lossy().contains("memfd:sam-status") {
                return fs::read_to_string(descriptor.path()).ok();
            }
        }
        None
    }

    /// Checks that the rest of standard output is `output`, and that standard error contains each
    /// of `errors`. Returns the exit status.
    #[track_caller]
    pub fn finish(mut self, output: &str, errors: &[&str]) -> ExitStatus {
        // Limit the read, so that a program that restarts endlessly cannot keep the test waiting.
        let printed = io::read_to_string((&mut self.stdout).take(4096)).unwrap();
        assert_eq!(printed, output);

        self.stderr.read_to_string(&mut self.log).unwrap();
        for error in errors {
            assert!(
                self.log.contains(error),
                "expected {error:?} in:\n{}",
                self.log
            );
        }

        self.has_exited = true;
        self.supervisor.wait().unwrap()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if !self.has_exited {
            let _ = killpg(self.pid(), Signal::SIGKILL);
            let _ = self.supervisor.wait();
        }
    }
}

/// Runs the program `name` to completion, and returns its exit status. Checks that it prints
/// exactly `output`, and that its standard error contains each of `errors`.
#[track_caller]
pub fn run(name: &str, output: &str, errors: &[&str]) -> ExitStatus {
    Program::start(name, &[]).finish(output, errors)
}

/// Connects to an example, and sends it one line.
pub fn send(address: SocketAddr, line: &str) -> BufReader<TcpStream> {
    let mut client =
        TcpStream::connect_timeout(&address, TEST_TIMEOUT).expect("no client is refused");
    client.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    client.write_all(format!("{line}\n").as_bytes()).unwrap();
    BufReader::new(client)
}

/// Sends one line to an example, and returns the whole answer.
pub fn ask(address: SocketAddr, line: &str) -> String {
    io::read_to_string(send(address, line)).unwrap()
}

/// Defines `trials`, which returns the listed functions as the tests of this module.
macro_rules! trials {
    ($($test:ident),* $(,)?) => {
        pub fn trials() -> Vec<libtest_mimic::Trial> {
            let module = module_path!().trim_start_matches("api::");
            vec![$(
                libtest_mimic::Trial::test(format!("{module}::{}", stringify!($test)), || {
                    $test();
                    Ok(())
                })
            ),*]
        }
    };
}
pub(crate) use trials;
