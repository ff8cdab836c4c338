//! The destinations of the log.

use std::{
    collections::BTreeSet,
    fs::{self, File, OpenOptions},
    io::{BufRead, BufReader, Read, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{
            fs::OpenOptionsExt,
            net::{UnixDatagram, UnixListener, UnixStream},
        },
    },
    sync::mpsc,
    thread,
};

use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    sys::{
        signal::Signal::SIGKILL,
        socket::{getsockopt, sockopt},
        stat::{Mode, fstat},
    },
    unistd::{mkfifo, pipe, pipe2},
};

use super::{Daemon, Folder, STORM, fails_at_once, program, signal, start_storm, wait_for};
use crate::common::{Ended::Exit, PATIENCE, Program, log::step};

fn message_id(step: &str) -> &'static str {
    &include_str!("../../docs/log.md").split_once(&format!("| `{step}` | ")).expect(step).1[..32]
}

/// Returns the priority and the step of a line for syslog: `<PRIORITY>Nov 22 04:05:06 steps[PID]: sam: ..`
fn parse(record: &str, supervisor: u32) -> (u32, &'static str) {
    let (priority, rest) = record.strip_prefix('<').and_then(|rest| rest.split_once('>')).expect(record);
    let is_date = rest.bytes().zip("Nov 22 04:05:06 ".bytes()).all(|(byte, model)| match model {
        b'0'..=b'9' => byte.is_ascii_digit() || byte == b' ',
        b'A'..=b'z' => byte.is_ascii_alphabetic(),
        _ => byte == model,
    });
    assert!(is_date && rest[16..].starts_with(&format!("steps[{supervisor}]: sam: ")), "{record:?}");
    (priority.parse().expect("a number"), step(record))
}

pub fn lines_for_syslog_have_date_name_and_priority() {
    let folder = Folder::new("syslog");
    let (syslog, journal) = (Daemon::listen(folder.syslog()), Daemon::listen(folder.journal()));
    let program = folder.hold(program(1500, &["raise KILL", "hang", "stop"])).start();
    let supervisor = program.pid();
    let outcome = program.finish(PATIENCE);
    outcome.expect(Exit(0), &["instance 1", "instance 2", "instance 3"]);
    assert!(outcome.errors().is_empty() && journal.end().is_empty(), "{outcome}");
    let lines: Vec<_> = syslog.end().iter().map(|line| parse(line, supervisor)).collect();
    let expected = [
        (30, "started"),
        (27, "lost"),
        (29, "restarted"),
        (28, "warned"),
        (27, "killed"),
        (27, "lost"),
        (29, "restarted"),
        (30, "stopped"),
    ];
    assert_eq!(lines, expected);
}

pub fn lines_in_the_journal_have_fields() {
    let folder = Folder::new("journal");
    let (syslog, journal) = (Daemon::listen(folder.syslog()), Daemon::listen(folder.journal()));
    let program = folder.hold(program(1500, &["exit 3", "hang", "stop"])).with(&[("SAM_LOG", "journal")]);
    let outcome = program.run();
    outcome.expect(Exit(0), &["instance 1", "instance 2", "instance 3"]);
    assert!(outcome.errors().is_empty() && syslog.end().is_empty(), "{outcome}");
    let version = env!("CARGO_PKG_VERSION");
    let expected = [
        (1, 6, "started", &*format!("POLICY=restart INTERVAL_MS=1500 VERSION={version}")),
        (1, 3, "lost", "REASON=exited EXIT_STATUS=3"),
        (2, 5, "restarted", ""),
        (2, 4, "warned", "REASON=silent SIGNAL=SIGTERM"),
        (2, 3, "killed", "REASON=silent SIGNAL=SIGKILL"),
        (2, 3, "lost", "REASON=silent SIGNAL=SIGKILL CORE=0"),
        (3, 5, "restarted", ""),
        (3, 6, "stopped", "REASON=exited EXIT_STATUS=0"),
    ];
    let entries = journal.end();
    assert_eq!(entries.len(), expected.len(), "{entries:#?}");
    for (entry, (instance, priority, step, fields)) in entries.iter().zip(expected) {
        let pid = outcome.note(&format!("pid of {instance}"));
        let fields: String = fields.split_whitespace().map(|field| format!("SAM_{field}\n")).collect();
        let fields = format!(
            "PRIORITY={priority}\nSYSLOG_FACILITY=3\nSYSLOG_IDENTIFIER=steps\nMESSAGE_ID={}\nSAM_STEP={step}\n\
             SAM_INSTANCE={instance}\nSAM_PID={pid}\n{fields}",
            message_id(step)
        );
        let (message, rest) = entry.split_once('\n').expect("lines");
        assert!(message.starts_with("MESSAGE=sam: ") && rest == fields, "expected {fields}, got {entry}");
    }
}

pub fn absent_or_unwanted_log_does_not_disturb_supervision() {
    for route in ["syslog", "journal", "off"] {
        let folder = Folder::new(&format!("absent-{route}"));
        let daemon = (route == "off").then(|| Daemon::listen(folder.syslog()));
        let outcome = folder.hold(program(0, &["exit 3", "stop"])).with(&[("SAM_LOG", route)]).run();
        outcome.expect(Exit(0), &["instance 1", "instance 2"]);
        assert!(
            outcome.errors().is_empty() && daemon.is_none_or(|daemon| daemon.end().is_empty()),
            "{outcome}"
        );
    }
}

pub fn stderr_gets_only_what_went_wrong_where_no_log_daemon_is() {
    let folder = Folder::new("no-daemon");
    let outcome = folder.hold(program(0, &["exit 3", "stop"])).run();
    outcome.expect(Exit(0), &["instance 1", "instance 2"]);
    assert_eq!(outcome.steps(), ["lost"], "{outcome}");
}

/// Returns how many lines were lost, according to the log itself.
fn lost(lines: &[String]) -> usize {
    let lost = |line: &&String| step(line) == "lines-lost";
    let number = |line: &String| line.split_once(" line")?.0.rsplit(' ').next()?.parse::<usize>().ok();
    lines.iter().filter(lost).filter_map(number).sum()
}

/// Checks the lines of a log that was full during a storm and has been emptied since: each line was received or counted
/// as lost.
fn expect_all_lines_accounted_for(lines: &[String]) {
    let about_lost = lines.iter().filter(|line| step(line) == "lines-lost").count();
    assert!(lost(lines) > 0, "the log reports no lost line: {lines:#?}");
    // The first line, two for each restart of the storm, then two for the end of the hanging instance and the restart
    // after it.
    assert_eq!(lines.len() - about_lost + lost(lines), 1 + 2 * STORM + 2, "{lines:#?}");
}

pub fn full_syslog_socket_does_not_delay_supervisor() {
    let folder = Folder::new("full");
    let socket = UnixDatagram::bind(folder.syslog()).unwrap();
    let (program, pid) = start_storm(|program| folder.hold(program).start());
    // Empty the socket before anything more is logged, so that the next line reports the lost lines.
    socket.set_nonblocking(true).unwrap();
    let receive = || {
        let mut buffer = [0; 4096];
        let length = socket.recv(&mut buffer).ok()?;
        Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
    };
    let mut lines: Vec<String> = std::iter::from_fn(receive).collect();
    signal(pid, SIGKILL);
    while !lines.last().is_some_and(|line| line.contains(&format!("restarted as instance {} ", STORM + 2))) {
        lines.push(wait_for("a line", receive));
    }
    drop(program);
    expect_all_lines_accounted_for(&lines);
}

/// Writes until the file takes no more. Returns the number of bytes written.
fn fill(mut file: impl Write) -> usize {
    (0..).take_while(|_| file.write_all(b"x").is_ok()).count()
}

/// Returns a channel that receives the lines of a file as they arrive.
fn lines_of(file: File) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut lines = BufReader::new(file).lines();
        while lines.next().is_some_and(|line| sender.send(line.unwrap()).is_ok()) {}
    });
    receiver
}

pub fn full_stderr_does_not_delay_supervisor() {
    let folder = Folder::new("stderr");
    let path = folder.0.join("fifo");
    mkfifo(&path, Mode::S_IRWXU).unwrap();
    // Opened for reading and writing, because an open for reading alone would wait for a writer.
    let reader = OpenOptions::new().read(true).write(true).open(&path).unwrap();
    let pipe = OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(&path).unwrap();
    let in_pipe = fill(&pipe);
    fcntl(&pipe, FcntlArg::F_SETFL(OFlag::empty())).unwrap();

    let (ours, theirs) = UnixStream::pair().unwrap();
    theirs.set_nonblocking(true).unwrap();
    let in_socket = fill(&theirs);
    theirs.set_nonblocking(false).unwrap();

    let pipe = (OwnedFd::from(pipe), reader, in_pipe);
    let socket = (OwnedFd::from(theirs), File::from(OwnedFd::from(ours)), in_socket);
    for (stderr, mut reader, filled) in [pipe, socket] {
        let (program, pid) = start_storm(|program| program.start_with_stderr(&stderr));
        // Empty the pipe before anything more is logged, so that the next line reports the lost lines.
        reader.read_exact(&mut vec![0; filled]).unwrap();
        let lines = lines_of(reader);
        let next = || lines.recv_timeout(PATIENCE).expect("a further line");
        // The supervisor drops a line for which there is no room yet.
        let mut all: Vec<String> = (0..10).map(|_| next()).collect();
        signal(pid, SIGKILL);
        while !all.last().is_some_and(|line| line.contains(&format!("restarted as instance {} ", STORM + 2)))
        {
            all.push(next());
        }
        drop(program);
        expect_all_lines_accounted_for(&all);
    }
}

pub fn instance_that_holds_the_pipe_of_stderr_is_killed_and_restarted() {
    Program::named("hold_log").run().expect(Exit(0), &["instance 1", "instance 2"]);
}

pub fn closed_reader_of_stderr_does_not_disturb_supervision() {
    let (reader, writer) = pipe().unwrap();
    drop(reader);
    let program = program(0, &["exit 3", "stop"]).start_with_stderr(&writer);
    program.finish(PATIENCE).expect(Exit(0), &["instance 1", "instance 2"]);
}

pub fn log_lines_in_file_do_not_overwrite_lines_of_the_program() {
    let folder = Folder::new("file");
    let path = folder.0.join("errors");
    let mut file = File::create(&path).unwrap();
    writeln!(file, "written before").unwrap();
    let outcome = program(0, &["exit 3", "stop"]).start_with_stderr(&file).finish(PATIENCE);
    outcome.expect(Exit(0), &["instance 1", "instance 2"]);
    writeln!(file, "written after").unwrap();
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.starts_with("written before\nsam[") && text.ends_with("\nwritten after\n"), "{text}");
    assert_eq!(text.lines().count(), 6, "{text}");
}

pub fn instance_has_no_descriptor_of_the_log() {
    let folder = Folder::new("descriptors");
    let _syslog = Daemon::listen(folder.syslog());
    let program = folder.hold(program(0, &["exit 3", "hang"])).start();
    let pid = program.wait_for("# pid of 2 ");
    let links = fs::read_dir(format!("/proc/{pid}/fd")).unwrap();
    let links =
        links.map(|entry| fs::read_link(entry.unwrap().path()).unwrap().to_string_lossy().into_owned());
    let links: BTreeSet<String> = links
        .filter(|link| !link.starts_with("pipe:") && !link.starts_with("/memfd:") && link != "/dev/null")
        .collect();
    assert!(links.is_empty(), "{links:?}");
}

/// Reads records from a connection, each ended by a NUL byte, until it is closed or a record contains `last`.
fn records(connection: UnixStream, last: &str) -> Vec<String> {
    connection.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut records = vec![];
    for record in BufReader::new(connection).split(0) {
        records.push(String::from_utf8(record.expect("a record")).unwrap());
        if !last.is_empty() && records.last().is_some_and(|record| record.contains(last)) {
            break;
        }
    }
    records
}

/// Waits for a connection to the daemon and accepts it.
fn accept(daemon: &UnixListener) -> UnixStream {
    daemon.set_nonblocking(true).unwrap();
    let connection = wait_for("a connection to the syslog socket", || Some(daemon.accept().ok()?.0));
    connection.set_nonblocking(false).unwrap();
    connection
}

pub fn closed_syslog_stream_is_reconnected_and_gets_every_line() {
    let folder = Folder::new("stream");
    let daemon = UnixListener::bind(folder.syslog()).unwrap();
    let program = folder.hold(program(0, &["exit 3", "hang", "stop"])).start();
    let supervisor = program.pid();
    let parsed =
        |records: Vec<String>| -> Vec<_> { records.iter().map(|record| parse(record, supervisor)).collect() };
    let first = records(accept(&daemon), "restarted as instance 2");
    assert_eq!(parsed(first), [(30, "started"), (27, "lost"), (29, "restarted")]);
    signal(program.wait_for("# pid of 2 "), SIGKILL);
    let connection = accept(&daemon);
    program.finish(PATIENCE).expect(Exit(0), &["instance 1", "instance 2", "instance 3"]);
    assert_eq!(parsed(records(connection, "")), [(27, "lost"), (29, "restarted"), (30, "stopped")]);
}

pub fn full_syslog_stream_does_not_delay_supervisor() {
    let folder = Folder::new("stream-full");
    let daemon = UnixListener::bind(folder.syslog()).unwrap();
    // More than the connection takes while the daemon does not read: a line needs 512 bytes at least, a restart logs two.
    let restarts = getsockopt(&daemon, sockopt::SndBuf).unwrap() / 512;
    let outcome = folder.hold(fails_at_once(restarts, "stop")).run();
    assert_eq!((outcome.ended, outcome.says().len()), (Exit(0), restarts + 1), "{outcome}");
    let records = records(accept(&daemon), "");
    assert!(
        !records.is_empty() && records.len() < 2 * restarts,
        "the daemon received {} records",
        records.len()
    );
}

/// Runs a program whose standard error is a pipe that JOURNAL_STREAM names. Returns what the pipe received.
fn run_with_journal_stream(folder: &Folder, limit: &str, code: i32) -> Vec<String> {
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC).unwrap();
    let stat = fstat(writer.as_fd()).unwrap();
    let stream = format!("{}:{}", stat.st_dev, stat.st_ino);
    let program = folder.hold(program(0, &["exit 3", "stop"]));
    let program = program.with(&[("JOURNAL_STREAM", &stream), ("SAM_RESTART_LIMIT", limit)]);
    let outcome = program.start_with_stderr(&writer).finish(PATIENCE);
    drop(writer);
    assert_eq!(outcome.ended, Exit(code), "{outcome}");
    BufReader::new(File::from(reader)).lines().map(Result::unwrap).collect()
}

pub fn log_goes_to_the_journal_if_stderr_does() {
    let steps = ["started", "lost", "restarted", "stopped"];
    let folder = Folder::new("stream-journal");
    let (syslog, journal) = (Daemon::listen(folder.syslog()), Daemon::listen(folder.journal()));
    assert_eq!(run_with_journal_stream(&folder, "5/60", 0), [""; 0]);
    let (entries, others) = (journal.end(), syslog.end());
    let has_step = |(entry, step): (&String, &str)| entry.contains(&format!("SAM_STEP={step}\n"));
    assert!(
        entries.len() == 4 && entries.iter().zip(steps).all(has_step) && others.is_empty(),
        "{entries:#?} {others:?}"
    );

    // The socket of the journal is hidden, but the stream is not.
    let folder = Folder::new("stream-alone");
    let lines = run_with_journal_stream(&folder, "5/60", 0);
    let prefixes: Vec<_> = lines.iter().map(|line| (&line[..8], step(line))).collect();
    assert_eq!(
        prefixes,
        ["<6>sam: ", "<3>sam: ", "<5>sam: ", "<6>sam: "].into_iter().zip(steps).collect::<Vec<_>>()
    );
}

/// journald finds the unit of a datagram by the pid, and would find none for a process that has ended.
pub fn malformed_variable_is_told_on_stderr_if_the_journal_reads_it() {
    let folder = Folder::new("stream-malformed");
    let journal = Daemon::listen(folder.journal());
    let lines = run_with_journal_stream(&folder, "often", 99);
    assert!(
        lines.len() == 1 && lines[0].starts_with("<3>sam: ") && lines[0].contains("SAM_RESTART_LIMIT"),
        "{lines:#?}"
    );
    assert_eq!(journal.end(), [""; 0]);
}

pub fn log_goes_to_no_file_that_the_program_has_opened_as_stderr() {
    let program =
        Program::steps(&["close 2 2; files 1; initialize 0; register; start", "raise KILL", "file; stop"]);
    let folder = Folder::new("taken");
    folder.hold(program).run().expect(Exit(0), &["instance 1", "instance 2", "the file is empty"]);
}

pub fn supervisor_leaves_the_number_of_a_closed_standard_error_free() {
    let program = program(0, &["hang"]).through(&["sh", "-c", r#"exec "$@" 2>&-"#, "sh"]).start();
    program.wait_for("# pid of 1 ");
    let path = format!("/proc/{}/fd/2", program.pid());
    assert!(fs::read_link(&path).is_err(), "{path} is {:?}", fs::read_link(&path));
}

pub fn threads_that_stay_in_the_supervisor_are_counted_once() {
    let outcome =
        Program::steps(&["initialize 0; thread sleep; register; start", "raise KILL", "stop"]).run();
    outcome.expect(Exit(0), &["instance 1", "instance 2"]);
    assert!(outcome.logged("threads").len() == 1 && outcome.text().contains("1 thread "), "{outcome}");
}
