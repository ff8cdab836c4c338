//! The destinations of the log.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::{iter, net::Shutdown, sync::mpsc, thread};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::socket::{getsockopt, sockopt};
use nix::sys::{signal::Signal::SIGKILL, stat::fstat};
use nix::unistd::pipe2;

use super::{chrooted, fails_at_once, inside, journal, program, syslog};
use crate::common::{
    Process, Program, Running, Status::Exit, TEST_TIMEOUT, eventually, lines_until, signal,
};
use crate::common::{log::event_of, tools::Scratch};

fn message_id(step: &str) -> &'static str {
    &include_str!("../../docs/log.md")
        .split_once(&format!("| `{step}` | "))
        .expect(step)
        .1[..32]
}

/// Returns the priority and the step of a line for syslog: `<PRIORITY>Nov 22 04:05:06 steps[PID]: sam: ..`
fn parse(record: &str, supervisor: u32) -> (u32, &'static str) {
    let (priority, rest) = record
        .strip_prefix('<')
        .and_then(|rest| rest.split_once('>'))
        .expect(record);
    let is_date = rest
        .bytes()
        .zip("Nov 22 04:05:06 ".bytes())
        .all(|(byte, model)| match model {
            b'0'..=b'9' => byte.is_ascii_digit() || byte == b' ',
            b'A'..=b'z' => byte.is_ascii_alphabetic(),
            _ => byte == model,
        });
    assert!(
        is_date && rest[16..].starts_with(&format!("steps[{supervisor}]: sam: ")),
        "{record:?}"
    );
    (priority.parse().expect("a number"), event_of(record))
}

pub fn lines_for_syslog_have_date_name_and_priority() {
    let folder = Scratch::new("syslog");
    let (syslog, journal) = (syslog(&folder), journal(&folder));
    let program = chrooted(&folder, program(1500, &["raise KILL", "hang", "stop"])).start();
    let supervisor = program.pid();
    let outcome = program.expect_instances(3);
    assert!(
        outcome.stderr_lines().is_empty() && journal.unread().is_empty(),
        "{outcome}"
    );
    let (priorities, steps): (Vec<_>, Vec<_>) = syslog
        .unread()
        .iter()
        .map(|line| parse(line, supervisor))
        .unzip();
    assert_eq!(
        steps,
        [
            "started",
            "lost",
            "restarted",
            "warned",
            "killed",
            "lost",
            "restarted",
            "stopped"
        ]
    );
    assert_eq!(priorities, [30, 27, 29, 28, 27, 27, 29, 30]);
}

pub fn lines_in_the_journal_have_fields() {
    let folder = Scratch::new("journal");
    let (syslog, journal) = (syslog(&folder), journal(&folder));
    let program = chrooted(&folder, program(1500, &["exit 3", "hang", "stop"]))
        .envs(&[("SAM_LOG", "journal")]);
    let outcome = program.expect_instances(3);
    assert!(
        outcome.stderr_lines().is_empty() && syslog.unread().is_empty(),
        "{outcome}"
    );
    let version = env!("CARGO_PKG_VERSION");
    let expected = [
        (
            1,
            6,
            "started",
            &*format!("POLICY=restart INTERVAL_MS=1500 VERSION={version}"),
        ),
        (1, 3, "lost", "REASON=exited EXIT_STATUS=3"),
        (2, 5, "restarted", ""),
        (2, 4, "warned", "REASON=silent SIGNAL=SIGTERM"),
        (2, 3, "killed", "REASON=silent SIGNAL=SIGKILL"),
        (2, 3, "lost", "REASON=silent SIGNAL=SIGKILL CORE=0"),
        (3, 5, "restarted", ""),
        (3, 6, "stopped", "REASON=exited EXIT_STATUS=0"),
    ];
    let entries = journal.unread();
    assert_eq!(entries.len(), expected.len(), "{entries:#?}");
    for (entry, (instance, priority, step, fields)) in entries.iter().zip(expected) {
        let pid = outcome.note(&format!("pid of {instance}"));
        let fields: String = fields
            .split_whitespace()
            .map(|field| format!("SAM_{field}\n"))
            .collect();
        let fields = format!(
            "PRIORITY={priority}\nSYSLOG_FACILITY=3\nSYSLOG_IDENTIFIER=steps\nMESSAGE_ID={}\nSAM_STEP={step}\n\
             SAM_INSTANCE={instance}\nSAM_PID={pid}\n{fields}",
            message_id(step)
        );
        let (message, rest) = entry.split_once('\n').expect("lines");
        assert!(
            message.starts_with("MESSAGE=sam: ") && rest == fields,
            "expected {fields}, got {entry}"
        );
    }
}

pub fn absent_log_does_not_disturb_and_stderr_gets_only_what_went_wrong() {
    for (route, steps) in [
        ("syslog", &[][..]),
        ("journal", &[]),
        ("off", &[]),
        ("auto", &["lost"]),
    ] {
        let folder = Scratch::new("absent");
        let daemon = (route == "off").then(|| syslog(&folder));
        let program = chrooted(&folder, program(0, &["exit 3", "stop"]));
        let outcome = program.envs(&[("SAM_LOG", route)]).expect_instances(2);
        assert!(
            outcome.log_events() == steps && outcome.stderr_lines().len() == steps.len(),
            "{outcome}"
        );
        assert!(daemon.is_none_or(|daemon| daemon.unread().is_empty()));
    }
}

/// The number of restarts in a storm. More lines than the kernel keeps for a log that is full.
const STORM: usize = 300;

/// Checks a log that was full during a storm: each line is received or counted as lost. Taking `first` out of the log has
/// made room, so the lines about one more restart report the lost ones.
fn expect_all_lines_accounted_for(
    program: &Running,
    first: Vec<String>,
    rest: impl Iterator<Item = String>,
) {
    signal(program.instance(STORM + 1), SIGKILL);
    let lines = lines_until(
        first.into_iter().chain(rest),
        &format!("restarted as instance {} ", STORM + 2),
    );
    let (reports, received): (Vec<_>, Vec<_>) = lines
        .iter()
        .partition(|line| event_of(line) == "lines-lost");
    let number = |line: &String| {
        line.split_once(" line")?
            .0
            .rsplit(' ')
            .next()?
            .parse::<usize>()
            .ok()
    };
    let lost: usize = reports.into_iter().filter_map(number).sum();
    assert!(lost > 0, "the log reports no lost line: {lines:#?}");
    // The first line, and two for each restart.
    assert_eq!(received.len() + lost, 1 + 2 * (STORM + 1), "{lines:#?}");
}

pub fn full_syslog_socket_does_not_delay_supervisor() {
    let folder = Scratch::new("full");
    let syslog = syslog(&folder);
    let program = chrooted(&folder, fails_at_once(STORM, "hang")).start();
    program.instance(STORM + 1);
    let rest = iter::from_fn(|| syslog.receive(TEST_TIMEOUT)).map(|(line, _)| line);
    expect_all_lines_accounted_for(&program, syslog.unread(), rest);
}

/// Returns the lines of a file, until none arrives for `TEST_TIMEOUT`.
fn lines_of(file: File) -> impl Iterator<Item = String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        BufReader::new(file)
            .lines()
            .try_for_each(|line| sender.send(line.unwrap()))
    });
    iter::from_fn(move || receiver.recv_timeout(TEST_TIMEOUT).ok())
}

pub fn full_stderr_does_not_delay_supervisor() {
    let (ours, theirs) = UnixStream::pair().unwrap();
    for (reader, stderr) in [
        pipe2(OFlag::O_CLOEXEC).unwrap(),
        (ours.into(), theirs.into()),
    ] {
        let (mut reader, mut stderr) = (File::from(reader), File::from(stderr));
        fcntl(&stderr, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).unwrap();
        let filled = (0..).take_while(|_| stderr.write_all(b"x").is_ok()).count();
        fcntl(&stderr, FcntlArg::F_SETFL(OFlag::empty())).unwrap();
        let program = fails_at_once(STORM, "hang").start_with_stderr(&stderr);
        program.instance(STORM + 1);
        reader.read_exact(&mut vec![0; filled]).unwrap();
        let mut lines = lines_of(reader);
        // The supervisor has room only when the log writer has taken some lines.
        expect_all_lines_accounted_for(&program, lines.by_ref().take(10).collect(), lines);
    }
}

pub fn instance_that_holds_the_pipe_of_stderr_is_killed_and_restarted() {
    Program::named("hold_log").expect_instances(2);
}

pub fn closed_reader_of_stderr_does_not_disturb_supervision() {
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC).unwrap();
    drop(reader);
    program(0, &["exit 3", "stop"])
        .start_with_stderr(&writer)
        .expect_instances(2);
}

pub fn log_lines_in_file_do_not_overwrite_lines_of_the_program() {
    let folder = Scratch::new("file");
    let path = folder.path("errors");
    let mut file = File::create(&path).unwrap();
    writeln!(file, "written before").unwrap();
    program(0, &["exit 3", "stop"])
        .start_with_stderr(&file)
        .expect_instances(2);
    writeln!(file, "written after").unwrap();
    let text = fs::read_to_string(&path).unwrap();
    assert!(
        text.starts_with("written before\nsam[") && text.ends_with("\nwritten after\n"),
        "{text}"
    );
    assert_eq!(text.lines().count(), 6, "{text}");
}

pub fn instance_has_no_descriptor_of_the_log() {
    let folder = Scratch::new("descriptors");
    let _syslog = syslog(&folder);
    let program = chrooted(&folder, program(0, &["exit 3", "hang"])).start();
    let mut others = Vec::new();
    for (_, file) in Process::of(program.instance(2)).descriptors() {
        if !(file.starts_with("pipe:") || file.starts_with("/memfd:") || file == "/dev/null") {
            others.push(file);
        }
    }

    // What remains is the one socket by which sam_finalize wakes the supervisor.
    assert!(
        matches!(&others[..], [file] if file.starts_with("socket:")),
        "{others:?}"
    );
}

/// Returns the records of a connection, each ended by a NUL byte.
fn records(connection: &UnixStream) -> impl Iterator<Item = String> {
    BufReader::new(connection)
        .split(0)
        .map(|record| String::from_utf8(record.expect("a record")).unwrap())
}

/// Waits for a connection to the daemon and accepts it.
fn accept(daemon: &UnixListener) -> UnixStream {
    daemon.set_nonblocking(true).unwrap();
    let connection = eventually("a connection to the syslog socket", || {
        Some(daemon.accept().ok()?.0)
    });
    connection.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    connection
}

pub fn closed_syslog_stream_is_reconnected_and_gets_every_line() {
    let folder = Scratch::new("stream");
    let daemon = UnixListener::bind(inside(&folder, "/dev/log")).unwrap();
    let program = chrooted(&folder, program(0, &["exit 3", "hang", "stop"])).start();
    let supervisor = program.pid();
    let connection = accept(&daemon);
    let first: Vec<_> = records(&connection)
        .take(3)
        .map(|record| parse(&record, supervisor))
        .collect();
    assert_eq!(first, [(30, "started"), (27, "lost"), (29, "restarted")]);
    // close(2) is not enough while a child of another test has a copy of the descriptor.
    connection.shutdown(Shutdown::Both).unwrap();
    drop(connection);
    signal(program.instance(2), SIGKILL);
    program.expect_instances(3);
    let rest: Vec<_> = records(&accept(&daemon))
        .map(|record| parse(&record, supervisor))
        .collect();
    assert_eq!(rest, [(27, "lost"), (29, "restarted"), (30, "stopped")]);
}

pub fn full_syslog_stream_does_not_delay_supervisor() {
    let folder = Scratch::new("stream-full");
    let daemon = UnixListener::bind(inside(&folder, "/dev/log")).unwrap();
    // More than the connection takes while the daemon does not read: a line needs 512 bytes at least, a restart logs two.
    let restarts = getsockopt(&daemon, sockopt::SndBuf).unwrap() / 512;
    chrooted(&folder, fails_at_once(restarts, "stop")).expect_instances(restarts + 1);
    let received = records(&accept(&daemon)).count();
    assert!(
        (1..2 * restarts).contains(&received),
        "the daemon received {received} records"
    );
}

/// Runs a program whose standard error is a pipe that JOURNAL_STREAM names. Returns what the pipe received.
fn run_with_journal_stream(folder: &Scratch, limit: &str, code: i32) -> Vec<String> {
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC).unwrap();
    let stat = fstat(&writer).unwrap();
    let stream = format!("{}:{}", stat.st_dev, stat.st_ino);
    let program = chrooted(folder, program(0, &["exit 3", "stop"]));
    let program = program.envs(&[("JOURNAL_STREAM", &stream), ("SAM_RESTART_LIMIT", limit)]);
    let outcome = program.start_with_stderr(&writer).finish(TEST_TIMEOUT);
    drop(writer);
    assert_eq!(outcome.ended, Exit(code), "{outcome}");
    BufReader::new(File::from(reader))
        .lines()
        .map(Result::unwrap)
        .collect()
}

pub fn log_goes_to_the_journal_if_stderr_does() {
    let steps = ["started", "lost", "restarted", "stopped"];
    let folder = Scratch::new("stream-journal");
    let (syslog, journal) = (syslog(&folder), journal(&folder));
    assert_eq!(run_with_journal_stream(&folder, "5/60", 0), [""; 0]);
    assert_eq!(syslog.unread(), [""; 0]);
    let entries = journal.unread();
    let has_step = |(entry, step): (&String, &str)| entry.contains(&format!("SAM_STEP={step}\n"));
    assert!(
        entries.len() == 4 && entries.iter().zip(steps).all(has_step),
        "{entries:#?}"
    );

    // The socket of the journal is hidden, but the stream is not.
    let folder = Scratch::new("stream-alone");
    let lines = run_with_journal_stream(&folder, "5/60", 0);
    let expected = ["<6>sam: ", "<3>sam: ", "<5>sam: ", "<6>sam: "]
        .into_iter()
        .zip(steps);
    assert!(
        lines
            .iter()
            .map(|line| (&line[..8], event_of(line)))
            .eq(expected),
        "{lines:#?}"
    );
}

/// journald finds the unit of a datagram by the pid, and would find none for a process that has ended.
pub fn malformed_variable_is_told_on_stderr_if_the_journal_reads_it() {
    let folder = Scratch::new("stream-malformed");
    let journal = journal(&folder);
    let lines = run_with_journal_stream(&folder, "often", 99);
    let [line] = &lines[..] else {
        panic!("expected one line: {lines:#?}")
    };
    assert!(
        line.starts_with("<3>sam: ") && line.contains("SAM_RESTART_LIMIT"),
        "{line}"
    );
    assert_eq!(journal.unread(), [""; 0]);
}

pub fn log_goes_to_no_file_that_the_program_has_opened_as_stderr() {
    let program = Program::steps(&[
        "close 2 2; files 1; initialize 0; register; start",
        "raise KILL",
        "file; stop",
    ]);
    let folder = Scratch::new("taken");
    chrooted(&folder, program)
        .run()
        .expect(Exit(0), &["instance 1", "instance 2", "the file is empty"]);
}

pub fn supervisor_leaves_the_number_of_a_closed_standard_error_free() {
    let closed = ["sh", "-c", r#"exec "$@" 2>&-"#, "sh"];
    let program = program(0, &["settle; say settled; hang"])
        .wrapped_by(&closed)
        .start();
    // Until it sleeps, the supervisor may open a file for a moment, or not have opened its descriptors yet.
    program.wait_for("settled");
    let path = format!("/proc/{}/fd/2", program.pid());
    assert!(
        fs::read_link(&path).is_err(),
        "{path} is {:?}",
        fs::read_link(&path)
    );
}

pub fn threads_that_stay_in_the_supervisor_are_counted_once() {
    let outcome = Program::steps(&[
        "initialize 0; thread sleep; register; start",
        "raise KILL",
        "stop",
    ])
    .expect_instances(2);
    assert!(
        outcome.logged("threads").len() == 1 && outcome.text().contains("1 thread "),
        "{outcome}"
    );
}
