//! A log destination that is full or blocked must not delay the supervisor.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::{fs::File, iter, sync::mpsc, thread};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::signal::Signal::SIGKILL;
use nix::sys::socket::{getsockopt, sockopt};
use nix::unistd::pipe2;

use super::{accept, records};
use crate::common::chroot::{chrooted, path_in, syslog_in};
use crate::common::supervised::crash_loop;
use crate::common::{Program, Running, TEST_TIMEOUT, lines_until, signal};
use crate::common::{log::event_of, tools::Scratch};

/// Enough restarts to log more lines than the kernel buffers.
const RESTARTS: usize = 300;

/// Each restart logs `lost` and `restarted`.
const LINES_PER_RESTART: usize = 2;

/// Returns the number in a `lines-lost` report.
fn lost_line_count(report: &str) -> Option<usize> {
    let (before, _) = report.split_once(" line")?;
    before.rsplit(' ').next()?.parse().ok()
}

/// Checks that every line that was logged during `RESTARTS` restarts is received or reported as
/// lost.
///
/// The caller must have made room in the log by reading `already_read`. This function then causes
/// one more restart, so that the supervisor logs again and reports the lost lines.
fn assert_all_lines_accounted_for(
    running: &Running,
    already_read: Vec<String>,
    remaining: impl Iterator<Item = String>,
) {
    // Kill the running instance, whose id is one more than the number of restarts so far.
    let running_instance = RESTARTS + 1;
    signal(running.wait_for_instance(running_instance), SIGKILL);
    let last_line = format!("restarted as instance {} ", running_instance + 1);
    let lines = lines_until(already_read.into_iter().chain(remaining), &last_line);

    let mut received = 0;
    let mut lost = 0;
    for line in &lines {
        if event_of(line) == "lines-lost" {
            lost += lost_line_count(line).unwrap_or(0);
        } else {
            received += 1;
        }
    }

    assert!(lost > 0, "the log reports no lost line: {lines:#?}");
    // The supervisor has logged `started`, the earlier restarts, and the one caused above.
    let logged = 1 + LINES_PER_RESTART * (RESTARTS + 1);
    assert_eq!(received + lost, logged, "{lines:#?}");
}

pub fn full_syslog_socket_does_not_delay_supervisor() {
    let root = Scratch::new("full");
    let syslog = syslog_in(&root);

    // Nobody reads the socket yet, so it fills up. The program must still reach its last instance.
    let running = chrooted(&root, crash_loop(RESTARTS, "hang")).start();
    running.wait_for_instance(RESTARTS + 1);

    let already_read = syslog.unread();
    let remaining = iter::from_fn(|| syslog.receive(TEST_TIMEOUT)).map(|(line, _sender)| line);
    assert_all_lines_accounted_for(&running, already_read, remaining);
}

pub fn full_syslog_stream_does_not_delay_supervisor() {
    // The kernel charges at least this much to the send buffer for each line.
    const BYTES_PER_LINE: usize = 512;
    let root = Scratch::new("stream-full");
    let syslog = UnixListener::bind(path_in(&root, "/dev/log")).unwrap();

    // Restart often enough to overflow the send buffer, while nobody reads the socket.
    let restarts = getsockopt(&syslog, sockopt::SndBuf).unwrap() / BYTES_PER_LINE;

    chrooted(&root, crash_loop(restarts, "stop")).expect_instances(restarts + 1);

    // The stream must really have been full: some records arrived, but not all.
    let received = records(&accept(&syslog)).count();
    assert!(
        (1..LINES_PER_RESTART * restarts).contains(&received),
        "the daemon received {received} records"
    );
}

/// Writes to a pipe or socket until it is full, and returns the number of bytes written.
fn fill(writer: &mut File) -> usize {
    fcntl(&*writer, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).unwrap();
    let mut written = 0;
    while writer.write_all(b"x").is_ok() {
        written += 1;
    }
    fcntl(&*writer, FcntlArg::F_SETFL(OFlag::empty())).unwrap();
    written
}

/// Returns the lines of a pipe or socket, until none arrives for `TEST_TIMEOUT`.
fn lines_with_timeout(reader: File) -> impl Iterator<Item = String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut lines = BufReader::new(reader).lines();
        lines.try_for_each(|line| sender.send(line.unwrap()))
    });
    iter::from_fn(move || receiver.recv_timeout(TEST_TIMEOUT).ok())
}

pub fn full_stderr_does_not_delay_supervisor() {
    let pipe = pipe2(OFlag::O_CLOEXEC).unwrap();
    let (left, right) = UnixStream::pair().unwrap();
    let socket_pair = (left.into(), right.into());

    for (reader, writer) in [pipe, socket_pair] {
        let mut reader = File::from(reader);
        let mut stderr = File::from(writer);
        let filler_bytes = fill(&mut stderr);

        // The program must reach its last instance although standard error is full.
        let running = crash_loop(RESTARTS, "hang").start_with_stderr(&stderr);
        running.wait_for_instance(RESTARTS + 1);

        // Discard the filler, and read ten lines of the log to make room: the supervisor can log
        // again only after its log writer has passed on some lines.
        reader.read_exact(&mut vec![0; filler_bytes]).unwrap();
        let mut lines = lines_with_timeout(reader);
        let already_read = lines.by_ref().take(10).collect();
        assert_all_lines_accounted_for(&running, already_read, lines);
    }
}

/// Instance 1 of `c-tests/hold_log.c` hangs in the kernel while it holds the lock of the pipe that
/// is standard error. A supervisor that wrote to the pipe itself would block, and never start
/// instance 2.
pub fn instance_that_holds_the_pipe_of_stderr_is_killed_and_restarted() {
    Program::named("hold_log").expect_instances(2);
}
