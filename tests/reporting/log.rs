//! The destinations of the log, and the format of its lines in each.

pub mod full;

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};

use libc::{LOG_DAEMON, LOG_ERR, LOG_INFO, LOG_NOTICE, LOG_WARNING};
use nix::sys::{
    signal::Signal::{SIGKILL, SIGTERM},
    stat::fstat,
};
use nix::{fcntl::OFlag, unistd::pipe2};

use crate::common::chroot::{chrooted, journal_in, path_in, syslog_in};
use crate::common::host::{Ability, require, require_programs};
use crate::common::supervised::{CALL_FAILED, supervised};
use crate::common::{Process, Program, Status::Exit, TEST_TIMEOUT, eventually, signal};
use crate::common::{daemon::Daemon, log::event_of, tools::Scratch};

#[track_caller]
fn assert_received_nothing(daemon: &Daemon) {
    let messages = daemon.unread();
    assert!(messages.is_empty(), "{messages:#?}");
}

const SAMPLE_TIMESTAMP: &str = "Nov 22 04:05:06 ";

/// Returns `true` if `text` has digits, letters and separators where [`SAMPLE_TIMESTAMP`] has them.
/// A space may replace a digit, because a day before the 10th is padded with one.
fn is_timestamp(text: &str) -> bool {
    let mut characters = text.chars().zip(SAMPLE_TIMESTAMP.chars());
    characters.all(|(actual, model)| {
        if model.is_ascii_digit() {
            actual.is_ascii_digit() || actual == ' '
        } else if model.is_ascii_alphabetic() {
            actual.is_ascii_alphabetic()
        } else {
            actual == model
        }
    })
}

/// Checks that a syslog record has the form `<PRIORITY>Nov 22 04:05:06 steps[PID]: sam: ...` and
/// the facility LOG_DAEMON. Returns its level and its log event.
fn parse_syslog(record: &str, supervisor: u32) -> (i32, &'static str) {
    let rest = record.strip_prefix('<').expect(record);
    let (priority, rest) = rest.split_once('>').expect(record);
    let (timestamp, message) = rest.split_at(SAMPLE_TIMESTAMP.len());

    assert!(is_timestamp(timestamp), "{record:?}");
    let tag = format!("steps[{supervisor}]: sam: ");
    assert!(message.starts_with(&tag), "{record:?}");

    let priority: i32 = priority.parse().expect("a number");
    let level = priority & libc::LOG_PRIMASK;
    assert_eq!(priority, LOG_DAEMON | level, "{record:?}");
    (level, event_of(record))
}

pub fn lines_for_syslog_have_date_name_and_priority() {
    let root = Scratch::new("syslog");
    let syslog = syslog_in(&root);
    let journal = journal_in(&root);

    let running = chrooted(&root, supervised(1500, &["raise KILL", "hang", "stop"])).start();
    let supervisor = running.pid();
    let outcome = running.expect_instances(3);

    assert!(outcome.stderr_lines().is_empty(), "{outcome}");
    assert_received_nothing(&journal);
    let records: Vec<_> = syslog
        .unread()
        .iter()
        .map(|record| parse_syslog(record, supervisor))
        .collect();
    let expected = [
        (LOG_INFO, "started"),
        // Instance 1 crashes.
        (LOG_ERR, "lost"),
        (LOG_NOTICE, "restarted"),
        // Instance 2 hangs.
        (LOG_WARNING, "warned"),
        (LOG_ERR, "killed"),
        (LOG_ERR, "lost"),
        (LOG_NOTICE, "restarted"),
        (LOG_INFO, "stopped"),
    ];
    assert_eq!(records, expected);
}

pub fn syslog_daemon_that_starts_after_the_program_receives_the_later_lines() {
    let root = Scratch::new("late-syslog");
    // The sleep is longer than the time for which the log remembers that there is no daemon.
    let program = supervised(0, &["exit 3", "hang", "sleep 10; stop"]);
    let running = chrooted(&root, program).start();
    let supervisor = running.pid();
    // A line on standard error shows that the supervisor has looked for a daemon in vain.
    running.wait_for_log_event("lost");

    let syslog = syslog_in(&root);
    signal(running.wait_for_instance(2), SIGKILL);
    running.expect_instances(3);

    let last_record = syslog.unread().pop().expect("a line in syslog");
    let expected = (LOG_INFO, "stopped");
    assert_eq!(parse_syslog(&last_record, supervisor), expected);
}

/// Returns the MESSAGE_ID that docs/log.md gives for a log event.
fn documented_message_id(event: &str) -> &'static str {
    const ID_LENGTH: usize = 32;
    let documentation = include_str!("../../docs/log.md");
    let row_start = format!("| `{event}` | ");
    let (_, rest) = documentation.split_once(&row_start).expect(event);
    &rest[..ID_LENGTH]
}

/// Returns the fields that follow MESSAGE in a journal entry. `details` lists the fields that are
/// specific to the event, separated by spaces and without their prefix `SAM_`.
fn journal_fields(instance: u32, pid: i64, level: i32, event: &str, details: &str) -> String {
    let mut fields = format!(
        "PRIORITY={level}\n\
         SYSLOG_FACILITY=3\n\
         SYSLOG_IDENTIFIER=steps\n\
         MESSAGE_ID={}\n\
         SAM_STEP={event}\n\
         SAM_INSTANCE={instance}\n\
         SAM_PID={pid}\n",
        documented_message_id(event)
    );
    for detail in details.split_whitespace() {
        fields += &format!("SAM_{detail}\n");
    }
    fields
}

pub fn lines_in_the_journal_have_fields() {
    let root = Scratch::new("journal");
    let syslog = syslog_in(&root);
    let journal = journal_in(&root);
    let program = chrooted(&root, supervised(1500, &["exit 3", "hang", "stop"]));

    let outcome = program.envs(&[("SAM_LOG", "journal")]).expect_instances(3);

    assert!(outcome.stderr_lines().is_empty(), "{outcome}");
    assert_received_nothing(&syslog);

    let version = env!("CARGO_PKG_VERSION");
    let settings = format!("POLICY=restart INTERVAL_MS=1500 VERSION={version}");
    let expected = [
        // instance, level, event, details
        (1, LOG_INFO, "started", settings.as_str()),
        (1, LOG_ERR, "lost", "REASON=exited EXIT_STATUS=3"),
        (2, LOG_NOTICE, "restarted", ""),
        (2, LOG_WARNING, "warned", "REASON=silent SIGNAL=SIGTERM"),
        (2, LOG_ERR, "killed", "REASON=silent SIGNAL=SIGKILL"),
        (2, LOG_ERR, "lost", "REASON=silent SIGNAL=SIGKILL CORE=0"),
        (3, LOG_NOTICE, "restarted", ""),
        (3, LOG_INFO, "stopped", "REASON=exited EXIT_STATUS=0"),
    ];
    let entries = journal.unread();
    assert_eq!(entries.len(), expected.len(), "{entries:#?}");
    for (entry, (instance, level, event, details)) in entries.iter().zip(expected) {
        let pid = outcome.noted_number(&format!("pid of {instance}"));
        let (message, fields) = entry.split_once('\n').expect("several lines");
        assert!(message.starts_with("MESSAGE=sam: "), "{entry}");
        assert_eq!(fields, journal_fields(instance, pid, level, event, details));
    }
}

pub fn absent_log_daemon_is_harmless_and_stderr_gets_only_failures() {
    let cases = [
        // Each case is a value of SAM_LOG, and the events that reach standard error. Only `auto`
        // falls back to standard error, and only for failures.
        ("syslog", vec![]),
        ("journal", vec![]),
        ("off", vec![]),
        ("auto", vec!["lost"]),
    ];
    for (destination, events_on_stderr) in cases {
        let root = Scratch::new("absent");
        // With SAM_LOG=off, even a daemon that is listening must receive nothing.
        let syslog = (destination == "off").then(|| syslog_in(&root));
        let program = chrooted(&root, supervised(0, &["exit 3", "stop"]));

        let outcome = program
            .envs(&[("SAM_LOG", destination)])
            .expect_instances(2);

        let line_count = outcome.stderr_lines().len();
        assert_eq!(outcome.log_events(), events_on_stderr, "{outcome}");
        assert_eq!(line_count, events_on_stderr.len(), "{outcome}");
        if let Some(syslog) = syslog {
            assert_received_nothing(&syslog);
        }
    }
}

pub fn closed_reader_of_stderr_does_not_disturb_supervision() {
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC).unwrap();
    drop(reader);

    let running = supervised(0, &["exit 3", "stop"]).start_with_stderr(&writer);

    running.expect_instances(2);
}

pub fn log_lines_in_file_do_not_overwrite_lines_of_the_program() {
    let directory = Scratch::new("file");
    let path = directory.path("errors");
    let mut file = File::create(&path).unwrap();

    writeln!(file, "written before").unwrap();
    let running = supervised(0, &["exit 3", "stop"]).start_with_stderr(&file);
    running.expect_instances(2);
    writeln!(file, "written after").unwrap();

    let text = fs::read_to_string(&path).unwrap();
    assert!(text.starts_with("written before\nsam["), "{text}");
    assert!(text.ends_with("\nwritten after\n"), "{text}");

    // Between the two lines of the test, the log has `started`, `lost`, `restarted` and `stopped`.
    assert_eq!(text.lines().count(), 2 + 4, "{text}");
}

pub fn instance_has_no_descriptor_of_the_log() {
    let root = Scratch::new("descriptors");
    let _syslog = syslog_in(&root);
    let running = chrooted(&root, supervised(0, &["exit 3", "hang"])).start();

    // Inspect instance 2, which is forked after the supervisor has logged.
    let mut remaining = Vec::new();
    for (_, file) in Process::of(running.wait_for_instance(2)).descriptors() {
        let is_standard_stream = file.starts_with("pipe:") || file == "/dev/null";
        let is_shared_memory = file.starts_with("/memfd:");
        if is_standard_stream || is_shared_memory {
            continue;
        }
        remaining.push(file);
    }

    // What remains is the one socket by which sam_finalize wakes the supervisor.
    assert_eq!(remaining.len(), 1, "{remaining:?}");
    assert!(remaining[0].starts_with("socket:"), "{remaining:?}");
}

/// Waits for a connection to a syslog stream socket, and accepts it.
fn accept(syslog: &UnixListener) -> UnixStream {
    syslog.set_nonblocking(true).unwrap();
    let (connection, _) = eventually("a connection to the syslog socket", || syslog.accept().ok());
    connection.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    connection
}

/// Returns the NUL-terminated records of a syslog connection.
fn records(connection: &UnixStream) -> impl Iterator<Item = String> {
    BufReader::new(connection)
        .split(b'\0')
        .map(|record| String::from_utf8(record.expect("a record")).unwrap())
}

pub fn closed_syslog_stream_is_reconnected_and_gets_every_line() {
    let root = Scratch::new("stream");
    let syslog = UnixListener::bind(path_in(&root, "/dev/log")).unwrap();
    let running = chrooted(&root, supervised(0, &["exit 3", "hang", "stop"])).start();
    let supervisor = running.pid();
    let parse = |record: String| parse_syslog(&record, supervisor);

    // The first connection receives the three lines up to the start of instance 2.
    let connection = accept(&syslog);
    let before: Vec<_> = records(&connection).take(3).map(parse).collect();
    let expected = [
        (LOG_INFO, "started"),
        (LOG_ERR, "lost"),
        (LOG_NOTICE, "restarted"),
    ];
    assert_eq!(before, expected);

    // Close the connection, and cause another restart. close(2) is not enough while a child of
    // another test has a copy of the descriptor.
    connection.shutdown(Shutdown::Both).unwrap();
    drop(connection);
    signal(running.wait_for_instance(2), SIGKILL);
    running.expect_instances(3);

    // The remaining lines arrive on a new connection.
    let after: Vec<_> = records(&accept(&syslog)).map(parse).collect();
    let expected = [
        (LOG_ERR, "lost"),
        (LOG_NOTICE, "restarted"),
        (LOG_INFO, "stopped"),
    ];
    assert_eq!(after, expected);
}

/// Runs a program with one restart, whose standard error is a pipe that JOURNAL_STREAM identifies
/// as the journal. Returns the lines that the pipe received.
///
/// `restart_limit` is the value of SAM_RESTART_LIMIT, and `exit_code` is the code with which the
/// program must exit.
fn run_with_journal_stream(root: &Scratch, restart_limit: &str, exit_code: i32) -> Vec<String> {
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC).unwrap();
    let stat = fstat(&writer).unwrap();
    let device_and_inode = format!("{}:{}", stat.st_dev, stat.st_ino);
    let program = chrooted(root, supervised(0, &["exit 3", "stop"])).envs(&[
        ("JOURNAL_STREAM", &device_and_inode),
        ("SAM_RESTART_LIMIT", restart_limit),
    ]);

    let outcome = program.start_with_stderr(&writer).finish(TEST_TIMEOUT);
    drop(writer);
    assert_eq!(outcome.status, Exit(exit_code), "{outcome}");

    let lines = BufReader::new(File::from(reader)).lines();
    lines.map(Result::unwrap).collect()
}

pub fn log_goes_to_the_journal_if_stderr_does() {
    let valid_limit = "5/60";
    let expected = [
        (LOG_INFO, "started"),
        (LOG_ERR, "lost"),
        (LOG_NOTICE, "restarted"),
        (LOG_INFO, "stopped"),
    ];

    // The library prefers the journal's socket, which supports fields.
    let root = Scratch::new("stream-journal");
    let syslog = syslog_in(&root);
    let journal = journal_in(&root);
    let lines = run_with_journal_stream(&root, valid_limit, 0);
    assert!(lines.is_empty(), "{lines:#?}");
    assert_received_nothing(&syslog);
    let entries = journal.unread();
    assert_eq!(entries.len(), expected.len(), "{entries:#?}");
    for (entry, (_, event)) in entries.iter().zip(expected) {
        assert!(entry.contains(&format!("SAM_STEP={event}\n")), "{entry}");
    }

    // Without the socket, it writes to the stream, with the level as a prefix.
    let root = Scratch::new("stream-alone");
    let lines = run_with_journal_stream(&root, valid_limit, 0);
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for (line, (level, event)) in lines.iter().zip(expected) {
        assert!(line.starts_with(&format!("<{level}>sam: ")), "{line}");
        assert_eq!(event_of(line), event, "{line}");
    }
}

/// journald looks up the unit of a datagram by the sender's pid, which fails if the sender has
/// already exited.
pub fn malformed_variable_is_reported_on_stderr_if_the_journal_reads_it() {
    let root = Scratch::new("stream-malformed");
    let journal = journal_in(&root);

    let malformed_limit = "often";
    let lines = run_with_journal_stream(&root, malformed_limit, CALL_FAILED);

    let [line] = &lines[..] else {
        panic!("expected one line: {lines:#?}")
    };
    assert!(line.starts_with(&format!("<{LOG_ERR}>sam: ")), "{line}");
    assert!(line.contains("SAM_RESTART_LIMIT"), "{line}");
    assert_received_nothing(&journal);
}

pub fn log_is_not_written_to_a_file_that_reuses_descriptor_2() {
    let root = Scratch::new("taken");
    // The program closes standard error and opens an empty file, which gets descriptor 2. After a
    // restart, `file` prints whether anything was written to it.
    let program = Program::steps(&[
        "close 2 2; files 1; initialize 0; register; start",
        "raise KILL",
        "file; stop",
    ]);

    let outcome = chrooted(&root, program).run();

    outcome.expect(Exit(0), &["instance 1", "instance 2", "the file is empty"]);
}

pub fn connection_of_inetd_gets_the_log_only_on_request() {
    // The program may move its connection away from descriptor 0 before it registers.
    for (destination, stdin, first_step, gets_log) in [
        ("auto", "<&2", "", false),
        ("auto", "<&2", "close 0 0;", false),
        ("auto", "</dev/null", "", true),
        ("stderr", "<&2", "", true),
    ] {
        let root = Scratch::new("inetd");
        let start = format!("{first_step} initialize 0; register; start");
        let program = chrooted(&root, Program::steps(&[&start, "exit 3", "stop"]))
            .envs(&[("SAM_LOG", destination)])
            .wrapped_by(&["sh", "-c", &format!(r#"exec "$@" {stdin}"#), "sh"]);
        let (client, connection) = UnixStream::pair().unwrap();

        program.start_with_stderr(&connection).expect_instances(2);

        drop(connection);
        let received = io::read_to_string(client).unwrap();
        assert_eq!(received.contains("exited 3"), gets_log, "{received}");
        assert_eq!(received.is_empty(), !gets_log, "{received}");
    }
}

pub fn file_that_is_standard_input_too_gets_the_log() {
    let root = Scratch::new("shared");
    let path = root.path("console");
    let program = chrooted(&root, supervised(0, &["exit 3", "stop"])).wrapped_by(&[
        "sh",
        "-c",
        r#"exec "$@" <&2"#,
        "sh",
    ]);

    let console = File::create(&path).unwrap();
    program.start_with_stderr(&console).expect_instances(2);

    assert!(fs::read_to_string(path).unwrap().contains("exited 3"));
}

pub fn supervisor_does_not_reuse_descriptor_2_if_stderr_is_closed() {
    let without_stderr = ["sh", "-c", r#"exec "$@" 2>&-"#, "sh"];
    let program = supervised(0, &["settle; say settled; hang"]).wrapped_by(&without_stderr);

    // Until the supervisor sleeps, it may have a file open briefly, or still be opening its own.
    let running = program.start();
    running.wait_for_stdout("settled");

    let target = fs::read_link(format!("/proc/{}/fd/2", running.pid()));
    assert!(target.is_err(), "descriptor 2 is {target:?}");
}

/// A handler that waits for a child of the program would reap a zombie of the writer instead.
pub fn log_writer_is_reaped_before_the_exit_handlers_run() {
    /// What `wait` prints if there is no child. It prints nothing if it reaps the writer.
    const NO_CHILD: &str = "the child ended with status 0";
    require(&[Ability::Tracing]);
    require_programs(&["strace"]);

    // Delay the supervisor whenever it asks whether a child has exited. A writer that has reached
    // end of file by then exits first.
    let delay = "--inject=waitid:delay_enter=100ms";
    let strace = ["strace", "-o", "/dev/null", "--trace=waitid", delay];
    let script = "initialize 0; atexit { who; wait }; register; start; stop; quick_exit";

    let outcome = Program::steps(&[script]).wrapped_by(&strace).run();

    assert_eq!(outcome.logged("started").len(), 1, "{outcome}");
    outcome.expect(Exit(0), &["instance 1", "in the supervisor", NO_CHILD]);
}

pub fn threads_that_stay_in_the_supervisor_are_reported_once() {
    // The program starts one thread before sam_register. The restart must not repeat the report.
    let program = Program::steps(&[
        "initialize 0; thread sleep; register; start",
        "raise KILL",
        "stop",
    ]);

    let outcome = program.expect_instances(2);

    assert_eq!(outcome.logged("threads").len(), 1, "{outcome}");
    assert!(outcome.text().contains("1 thread "), "{outcome}");
}

pub fn threads_that_a_fork_handler_stops_are_not_reported() {
    for (setup, expected) in [
        // The handler joins the only other thread, as that of OpenBLAS does.
        ("thread sleep; next_fork { cancel_other }", None),
        // The handler starts a new thread in its place.
        (
            "thread sleep; next_fork { cancel_other; thread sleep }",
            None,
        ),
        // The handler stops one of three threads.
        (
            "repeat 3 thread sleep; next_fork { cancel_other }",
            Some("2 threads were"),
        ),
    ] {
        let program = Program::steps(&[&format!("initialize 0; {setup}; register")]);

        let outcome = program.expect_instances(1);

        let lines = outcome.logged("threads");
        match expected {
            Some(text) => assert!(lines.len() == 1 && lines[0].contains(text), "{outcome}"),
            None => assert!(lines.is_empty(), "{outcome}"),
        }
    }
}

pub fn flood_of_exits_with_0_is_summarised_and_a_failure_keeps_its_line() {
    let script = "initialize 0; register quietly; start; \
                  at 300 exit 3; at 500 { say last; sleep }; exit 0";
    let running = Program::steps(&[script])
        .envs(&[("SAM_LOG", "stderr")])
        .start();

    // The log names the last instance although no further event follows.
    running.wait_for_stderr("restarted as instance 500 ");
    signal(running.pid() as i32, SIGTERM);
    let outcome = running.finish(TEST_TIMEOUT);

    let lines = outcome.stderr_lines();
    let count = |text| lines.iter().filter(|line| line.contains(text)).count();
    let summarised: usize = lines
        .iter()
        .filter_map(|line| line.split_once(" instances exited 0 and were restarted"))
        .map(|(start, _)| start.rsplit(' ').next().unwrap().parse::<usize>().unwrap())
        .sum();
    assert!(summarised > 0, "{outcome}");
    assert_eq!(
        summarised + count("exited 0 and is restarted"),
        498,
        "{outcome}"
    );
    assert_eq!(count("exited 3 and is restarted"), 1, "{outcome}");
}
