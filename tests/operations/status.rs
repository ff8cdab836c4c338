//! sam-status: what it finds in /proc, and what it prints about it. Its unit tests have the forms of the output.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{FileExt, fchown};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{num::NonZero, path::PathBuf, sync::Mutex, thread};

use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::mman::{MapFlags, ProtFlags, mmap};
use nix::sys::signal::Signal::{SIGSTOP, SIGTERM};
use nix::{fcntl::OFlag, unistd::pipe2};
use serde_json::{Value, json};

use super::program;
use crate::common::machine::{Ability, PID_NAMESPACE, as_nobody, require, unshare};
use crate::common::tools::{Scratch, command, command_of, copy_program, example};
use crate::common::{Built, Process, Program, Running, Status::Exit, TEST_TIMEOUT, build};
use crate::common::{eventually, lock, prefix, signal, unique_name, wait_until};

fn sam_status() -> PathBuf {
    prefix().join("bin/sam-status")
}

/// Runs sam-status. Returns its standard output, its standard error and its exit code.
fn said(arguments: &[&str]) -> (String, String, i32) {
    let output = Command::new(sam_status()).args(arguments).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();

    // A test that runs at the same time may start processes with too many descriptors.
    let errors = text(output.stderr)
        .split_inclusive('\n')
        .filter(|line| !line.contains("the search was cut short"))
        .collect();
    (text(output.stdout), errors, output.status.code().unwrap())
}

/// Returns the list that `sam-status --json` prints with these arguments, and its exit code.
fn listed(arguments: &[&str]) -> (Vec<Value>, i32) {
    let (text, errors, code) = said(&[&["--json"], arguments].concat());
    // With exit code 3, standard error says what was not found. A test that runs at the same time makes a page unreadable.
    let complaints = errors
        .lines()
        .filter(|line| !line.contains("whose status this version cannot read"));
    assert!(
        (complaints.count() == 0) == (code != 3),
        "exit code {code}: {errors}"
    );
    (
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text:?}")),
        code,
    )
}

/// Waits until `wanted` is true of the entry of one program. Returns the entry and the exit code.
pub fn listed_when(program: &Running, wanted: impl Fn(&Value) -> bool) -> (Value, i32) {
    named_when(&program.pid().to_string(), wanted)
}

/// Does the same as [`listed_when`] for the one program that has the name or the supervisor's pid `name`.
fn named_when(name: &str, wanted: impl Fn(&Value) -> bool) -> (Value, i32) {
    eventually(&format!("an entry of {name}"), || match listed(&[name]) {
        (list, code) if list.len() == 1 && wanted(&list[0]) => Some((list[0].clone(), code)),
        _ => None,
    })
}

/// Returns `true` if a value has at least these members.
fn has(value: &Value, members: &Value) -> bool {
    match members {
        Value::Object(members) => members
            .iter()
            .all(|(name, member)| has(&value[name], member)),
        other => value == other,
    }
}

/// Returns the age of the last heartbeat, the time left and the uptime in an entry.
fn times_ms(one: &Value) -> [u64; 3] {
    ["heartbeat_age_ms", "time_left_ms", "uptime_ms"].map(|time| one[time].as_u64().expect(time))
}

/// Starts a program that hangs without an interval, and waits until it is listed.
fn start_running(variables: &[(&str, &str)]) -> Running {
    let program = program(0, &["hang"]).envs(variables).start();
    listed_when(&program, |one| one["state"] == "running");
    program
}

pub fn hundred_programs_are_listed_with_all_fields() {
    let program = program(86_400_000, &["hang"]).envs(&[("SAM_LOG", "off"), ("SAM_STANDBY", "0")]);
    let programs: Vec<Running> = (0..100).map(|_| program.start()).collect();
    let supervisors: Vec<String> = programs
        .iter()
        .map(|program| program.pid().to_string())
        .collect();
    let names: Vec<&str> = supervisors.iter().map(String::as_str).collect();
    let list = eventually("100 running programs", || {
        let (list, code) = listed(&names);
        let all_run = list.len() == 100 && list.iter().all(|one| one["state"] == "running");
        (all_run && code == 0).then_some(list)
    });
    for program in &programs {
        let one = list
            .iter()
            .find(|one| one["supervisor"] == program.pid())
            .unwrap();
        let pid: u32 = program.instance(1).parse().unwrap();
        let [age, left, uptime] = times_ms(one);
        assert!(
            (86_399_999..=86_400_000).contains(&(age + left)) && uptime >= age,
            "{one}"
        );
        let expected = json!({
            "program": "steps", "supervisor": program.pid(), "user": one["user"], "instance": 1, "pid": pid,
            "state": "running", "failing": false, "well": true, "policy": "restart", "interval_ms": 86_400_000,
            "heartbeat_age_ms": age, "time_left_ms": left, "restarts": 0, "recent_restarts": 0, "uptime_ms": uptime,
            "last": null, "last_end": null, "last_diagnosis": null, "library": env!("CARGO_PKG_VERSION"), "library_is_old": false,
            "service": one["service"], "spare": null,
        });
        assert_eq!(*one, expected);
    }
    // Without arguments all programs of this machine are listed, in the order of their supervisors' pids.
    let (all, _) = listed(&[]);
    let found: Vec<u64> = all
        .iter()
        .map(|one| one["supervisor"].as_u64().unwrap())
        .collect();
    assert!(
        found.is_sorted() && programs.iter().all(|one| found.contains(&one.pid().into())),
        "{found:?}"
    );
}

pub fn state_and_last_end_of_a_program_are_shown() {
    let shows = |program: Program, expected: Value| {
        let (one, code) = listed_when(&program.start(), |one| has(one, &expected));
        assert_eq!(code == 0, one["well"] == true, "{one}");
        one
    };
    shows(
        program(0, &["exit 3", "raise KILL", "hang"]),
        json!({"state": "running", "well": true, "restarts": 2, "instance": 3, "interval_ms": null, "time_left_ms": null,
               "last_end": {"instance": 2, "reason": "signal", "signal": "SIGKILL", "core": false, "exit_code": null}}),
    );
    shows(
        program(0, &["exit 3", "exit 3", "exit 3", "hang"]),
        json!({"state": "running", "failing": true, "well": false, "recent_restarts": 3,
               "last_end": {"reason": "exited", "exit_code": 3}}),
    );
    let early = Program::steps(&["initialize 0; register; at 4 hang; start; exit 3"]);
    shows(
        early,
        json!({"state": "registered", "failing": true, "well": false, "restarts": 3}),
    );
    let hangs_once = program(200, &["hang", "beat; sleep"]);
    shows(
        hangs_once,
        json!({"last_end": {"reason": "silent", "signal": "SIGKILL"}}),
    );
    shows(
        program(3000, &["hang"]),
        json!({"state": "warned", "well": false}),
    );
    let hangs_in_clean_up = program(0, &["kill supervisor TERM; await R; stop; hang"]);
    shows(
        hangs_in_clean_up,
        json!({"state": "told to end", "well": false}),
    );

    let grace = [("SAM_HANG_SIGNAL", "ABRT"), ("SAM_HANG_GRACE", "86400000")];
    let delayed = program(200, &["exit 3"]).envs(&[("SAM_RESTART_DELAY", "86400000")]);
    for one in [
        shows(
            program(200, &["ignore ABRT; hang"]).envs(&grace),
            json!({"state": "being killed", "well": false}),
        ),
        shows(
            delayed,
            json!({"state": "delayed", "well": false, "pid": null, "heartbeat_age_ms": null}),
        ),
    ] {
        assert!(
            (86_000_000..=86_400_000).contains(&one["time_left_ms"].as_u64().unwrap()),
            "{one}"
        );
    }
}

pub fn program_whose_supervisor_is_stopped_is_not_watched() {
    let program = program(1500, &["beat; sleep"]).start();
    let (one, _) = listed_when(&program, |one| one["state"] == "running");
    signal(program.pid(), SIGSTOP);
    signal(&one["pid"], SIGSTOP);
    let (one, code) = listed_when(&program, |one| one["state"] == "not watched");
    assert!(one["well"] == false && code == 1, "{one}");
}

pub fn program_is_shown_as_it_was_when_a_slow_search_saw_it() {
    require(&[Ability::Tracing]);
    let program = program(500, &["beat; sleep"]).start();
    listed_when(&program, |one| one["state"] == "running");
    // Their pids follow the program's. Each takes the search 50 ms, so it goes on for 3 s after it has seen the program.
    let others = Program::named("many_files 60 3").start();
    others.wait_for("ready");
    let mut slow = command_of(&[
        "strace",
        "-f",
        "-qq",
        "-o",
        "/dev/null",
        "-e",
        "inject=openat:delay_enter=10000",
    ]);
    let begin = Instant::now();
    let output = slow
        .arg(sam_status())
        .args(["--json", &program.pid().to_string()])
        .output()
        .unwrap();
    assert!(
        begin.elapsed() > Duration::from_secs(3),
        "{:?} {output:?}",
        begin.elapsed()
    );
    let list: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {output:?}"));
    assert!(
        has(&list[0], &json!({"state": "running", "well": true})),
        "{list}"
    );
}

pub fn pid_of_one_program_is_printed_and_none_of_several() {
    let name = unique_name("alone");
    let program = start_running(&[("SAM_NAME", &name)]);
    let (pid, supervisor) = (program.instance(1), program.pid().to_string());
    let printed = |pid: &str| (format!("{pid}\n"), String::new(), 0);
    assert_eq!(said(&["--pid", &name]), printed(&pid));
    assert_eq!(said(&["--supervisor", &name]), printed(&supervisor));
    let (metrics, _, code) = said(&["--metrics", &name]);
    let count = format!("sam_programs{{program=\"{name}\",");
    assert!(code == 0 && metrics.contains(&count), "{metrics}");
    let other = start_running(&[("SAM_NAME", &name)]);
    let (text, errors, code) = said(&["--pid", &name]);
    assert!(
        text.is_empty() && code == 2 && errors.contains(&format!(" {} ", other.pid())),
        "{errors}"
    );
    assert_eq!(said(&["--pid", &supervisor]), printed(&pid));
    let absent = "nobody-has-this";
    for arguments in [&[absent][..], &[&supervisor, absent], &["--pid", absent]] {
        let (text, errors, code) = said(arguments);
        assert!(
            code == 3 && errors.contains(absent),
            "{arguments:?}: {text} {errors}"
        );
    }
}

pub fn name_given_by_root_does_not_mean_the_program_of_another_user() {
    require(&[Ability::OtherUser]);
    let (folder, name) = (Scratch::new("stranger"), unique_name("httpd"));
    let (copy, library) = (folder.path("steps"), folder.path("libsam.so.4"));
    copy_program(&build(Built::WithLibsamRs, "steps"), &copy);
    copy_program(&prefix().join("lib/libsam.so.4"), &library);
    let mut command = command(copy);
    command
        .arg("initialize 0; register; start; pid; hang")
        .current_dir(&folder.0);
    as_nobody(&mut command)
        .env("LD_LIBRARY_PATH", &folder.0)
        .env("SAM_NAME", &name);
    let stranger = Running::start_with_one_pipe(command);
    let pid = stranger.instance(1);
    listed_when(&stranger, |one| {
        has(
            one,
            &json!({"state": "running", "program": name, "user": "nobody"}),
        )
    });
    let (text, errors, code) = said(&["--pid", &name]);
    assert!(
        text.is_empty() && code == 3 && errors.contains("--user"),
        "{errors}"
    );
    assert_eq!(
        said(&["--user", "nobody", "--pid", &name]).0,
        format!("{pid}\n")
    );
    let own = start_running(&[("SAM_NAME", &name)]);
    assert_eq!(said(&["--supervisor", &name]).0, format!("{}\n", own.pid()));
}

pub fn pid_under_sam_run_is_that_of_the_program() {
    for options in [&[][..], &["--check", "true"]] {
        let mut sam_run = command_of(&[prefix().join("bin/sam-run")]);
        sam_run.args(options).args(["sleep", "1000"]);
        listed_when(&Running::start(sam_run), |one| {
            Process::of(&one["pid"]).status("Name") == "sleep"
        });
    }
}

pub fn times_of_a_program_in_a_time_namespace_are_converted() {
    require(&[Ability::TimeNamespace]);
    let clocks = unshare("--time --fork --kill-child --monotonic 100000 --boottime 200000");
    let name = unique_name("elsewhere");
    let begin = Instant::now();
    let program =
        program(86_400_000, &["exit 3", "hang"]).envs(&[("SAM_LOG", "off"), ("SAM_NAME", &name)]);
    let _program = program.wrapped_by(&clocks).start();
    let (one, _) = named_when(&name, |one| {
        has(
            one,
            &json!({"restarts": 1, "state": "running", "recent_restarts": 1}),
        )
    });
    let passed = begin.elapsed().as_millis() as u64;
    let [age, left, uptime] = times_ms(&one);
    assert!(age.max(uptime) <= passed, "{passed} ms: {one}");
    assert!(
        (86_399_999 - passed..=86_400_000).contains(&left),
        "{passed} ms: {one}"
    );
}

pub fn table_fits_the_terminal_and_has_colors_unless_no_color_is_set() {
    require(&[Ability::Terminal]);
    let program = start_running(&[("SAM_NAME", "a-daemon-with-quite-a-long-name")]);
    // Runs sam-status in a terminal with this number of columns.
    let on_terminal = |columns: usize, no_color: &str| {
        let inner = format!(
            "stty cols {columns} rows 9; '{}' {}",
            sam_status().display(),
            program.pid()
        );
        let mut script = command_of(&["script", "-qec", &inner, "/dev/null"]);
        script.env("TERM", "xterm").env("NO_COLOR", no_color);
        String::from_utf8(script.output().unwrap().stdout).unwrap()
    };
    for columns in [60, 200] {
        let text = on_terminal(columns, "1");
        let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
        assert!(
            lines.len() == 2 && lines.iter().all(|line| line.len() <= columns),
            "{columns}:\n{text}"
        );
        assert!(
            !text.contains('\x1b') && lines[0].contains("POLICY") == (columns == 200),
            "{text:?}"
        );
    }
    assert!(on_terminal(80, "").contains("\x1b[32mrunning\x1b[0m"));
}

pub fn program_has_the_name_of_its_file_or_script() {
    let folder = Scratch::new("names");
    // The kernel keeps 15 bytes of the name of a process, and cuts this one inside a character.
    let copy = folder.path("fourteen-bytesä");
    copy_program(&build(Built::WithLibsamRs, "steps"), &copy);
    let binary = command_of(&[
        copy.to_str().unwrap(),
        "initialize 0; register; start; hang",
    ]);
    // The example ends by itself. The copy waits to be looked at before it does anything.
    let text = fs::read_to_string(example("supervised.py")).unwrap();
    let text = text.replace("sam_initialize(1000", "sam_initialize(0");
    let text = text.replace(
        "sam.sam_start()",
        "sam.sam_start()); __import__('time').sleep(86400); str(0",
    );
    fs::write(folder.path("feed.py"), text).unwrap();
    let script = command_of(&["python3".into(), folder.path("feed.py")]);
    for (command, name) in [(binary, "fourteen-bytesä"), (script, "feed.py")] {
        let program = Running::start_with_one_pipe(command);
        listed_when(&program, |one| {
            has(one, &json!({"state": "running", "program": name}))
        });
    }
}

/// Held by a test while this process has a status page open. sam-status would find that of another test, too.
static PAGES: Mutex<()> = Mutex::new(());

/// Opens the status page of a supervisor.
fn status_page(supervisor: &Running) -> File {
    let descriptors = Process::of(supervisor.pid()).descriptors();
    let page = descriptors
        .iter()
        .find(|(_, file)| file == "/memfd:sam-status (deleted)");
    File::options()
        .read(true)
        .write(true)
        .open(&page.expect("a status page").0)
        .unwrap()
}

pub fn page_of_another_version_is_read_as_far_as_it_is_known() {
    let _alone = lock(&PAGES);
    let program = start_running(&[]);
    let page = status_page(&program);
    // A supervisor that wakes writes its own page again.
    signal(program.pid(), SIGSTOP);
    wait_until("the supervisor to stop", || {
        Process::of(program.pid()).status("State").starts_with('T')
    });
    let mut text = vec![0; 4096];
    page.read_exact_at(&mut text, 0).unwrap();
    let text = String::from_utf8(text).unwrap();
    let rename = |key: &str, other: &str| {
        assert!(text.contains(key), "{text}");
        page.write_all_at(text.replace(key, other).as_bytes(), 0)
            .unwrap();
    };
    let pid = program.pid().to_string();
    rename("\npolicy ", "\nfuture ");
    let (list, code) = listed(&[&pid]);
    assert!(
        code == 0 && has(&list[0], &json!({"state": "running", "policy": null})),
        "{list:?}"
    );
    rename("\nactivity ", "\npastness ");
    let (text, errors, code) = said(&[&pid]);
    assert!(text.contains(&pid) && text.contains("unknown"), "{text}");
    assert!(
        code == 1 && errors.contains(&pid),
        "exit code {code}: {errors}"
    );
}

pub fn page_of_another_process_or_user_is_not_listed() {
    let _alone = lock(&PAGES);
    let own_pid = std::process::id().to_string();
    // A child process inherits the descriptors of its parent.
    let inherited = status_page(&start_running(&[]));
    assert_eq!(listed(&[&own_pid]), (vec![], 3));
    drop(inherited);
    // A program with the set-user-id bit inherits those of its caller.
    require(&[Ability::OtherUser]);
    let page = File::from(memfd_create(c"sam-status", MFdFlags::MFD_CLOEXEC).unwrap());
    page.write_all_at(b"written\nprogram forged\nactivity over\n", 0)
        .unwrap();
    let length = NonZero::new(4096).unwrap();
    // SAFETY: the kernel chooses an unused address, and nothing accesses the memory.
    unsafe {
        mmap(
            None,
            length,
            ProtFlags::PROT_READ,
            MapFlags::MAP_SHARED,
            &page,
            0,
        )
        .unwrap()
    };
    assert_eq!(listed(&[&own_pid]).0[0]["program"], "forged");
    fchown(&page, Some(65534), None).unwrap();
    assert_eq!(listed(&[&own_pid]), (vec![], 3));
}

pub fn program_whose_library_was_replaced_is_shown_as_old() {
    let folder = Scratch::new("replaced");
    let copy = folder.path("libsam.so.4");
    copy_program(&prefix().join("lib/libsam.so.4"), &copy);
    let program = program(0, &["hang"])
        .envs(&[("LD_LIBRARY_PATH", &folder.0)])
        .start();
    listed_when(&program, |one| {
        has(one, &json!({"state": "running", "library_is_old": false}))
    });
    fs::remove_file(copy).unwrap();
    listed_when(&program, |one| one["library_is_old"] == true);
}

pub fn heartbeat_age_follows_heartbeats() {
    let programs = ["hang", "beat; sleep"].map(|end| program(86_400_000, &[end]).start());
    let age = |program| times_ms(&listed_when(program, |one| one["state"] == "running").0)[0];
    let (begin, first) = (Instant::now(), age(&programs[0]));
    thread::sleep(Duration::from_millis(500));
    let (second, passed) = (age(&programs[0]), begin.elapsed().as_millis() as u64);
    assert!(
        (first + 500..=first + passed + 1).contains(&second),
        "{first}, {second} after {passed} ms"
    );
    // A heartbeat is sent every 20 ms.
    wait_until("a recent heartbeat", || age(&programs[1]) < 400);
}

pub fn exit_code_tells_an_error_from_an_absent_program() {
    let with_spare = start_running(&[("SAM_STANDBY", "1")]);
    let (one, _) = listed_when(&with_spare, |one| one["spare"].is_u64());
    let (_, note, code) = said(&[&one["spare"].to_string()]);
    assert!(code == 3 && note.contains("is the spare"), "{note}");
    let program = start_running(&[]);
    let pid = program.pid().to_string();
    assert_eq!((said(&[&pid]).2, said(&["--nonsense"]).2), (0, 2));
    let full = File::options().write(true).open("/dev/full").unwrap();
    let status = Command::new(sam_status())
        .arg(&pid)
        .stdout(full)
        .stderr(Stdio::null())
        .status()
        .unwrap();
    assert_eq!(
        status.code(),
        Some(2),
        "exit code when the output cannot be written"
    );
    drop(program);
    assert_eq!(said(&[&pid]).2, 3, "exit code after the program has ended");
}

pub fn watch_ends_when_its_reader_closes_the_pipe() {
    let program = start_running(&[]);
    let mut command = Command::new(sam_status());
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC).unwrap();
    command
        .args(["--json", "--watch=0.1", &program.pid().to_string()])
        .stdout(writer);
    let mut watcher = Running::start(command);
    for line in BufReader::new(File::from(reader)).lines().take(3) {
        let list: Value = serde_json::from_str(&line.unwrap()).unwrap();
        assert_eq!(list[0]["supervisor"], program.pid(), "{list}");
    }
    watcher.wait_for_exit();
}

pub fn programs_that_start_and_end_during_listing_cause_no_error() {
    let storm =
        program(0, &["exit 3"]).envs(&[("SAM_LOG", "off"), ("SAM_RESTART_LIMIT", "3000/3600")]);
    let _storms: Vec<Running> = (0..4).map(|_| storm.start()).collect();
    for _ in 0..60 {
        let (list, code) = listed(&["steps"]);
        assert!([0, 1, 3].contains(&code), "exit code {code}: {list:#?}");
        drop(program(0, &["hang"]).start());
    }
}

pub fn program_in_pid_namespace_is_listed_from_outside() {
    require(&[Ability::PidNamespace]);
    let name = unique_name("inside");
    let program = program(0, &["exit 3", "hang"]).envs(&[("SAM_LOG", "off"), ("SAM_NAME", &name)]);
    let program = program.wrapped_by(&unshare(PID_NAMESPACE)).start();
    let (one, _) = named_when(&name, |one| {
        has(one, &json!({"state": "running", "instance": 2}))
    });
    let parent = |pid: &Value| Process::of(pid).status("PPid");
    assert_eq!(
        parent(&one["supervisor"]),
        program.pid().to_string(),
        "{one}"
    );
    assert_eq!(parent(&one["pid"]), one["supervisor"].to_string(), "{one}");
}

pub fn program_without_page_files_is_supervised_but_not_listed() {
    let program = program(1500, &["exit 3", "hang", "sleep 500; stop"])
        .wrapped_by(&["prlimit", "--fsize=0"])
        .start();
    program.instance(2);
    assert_eq!(listed(&[&program.pid().to_string()]), (vec![], 3));
    program.expect_instances(3);
}

pub fn other_user_sees_no_program() {
    require(&[Ability::OtherUser]);
    let folder = Scratch::new("nobody");
    let copy = folder.path("sam-status");
    copy_program(&sam_status(), &copy);
    let program = start_running(&[]);
    let output = as_nobody(Command::new(&copy).args(["--json", &program.pid().to_string()]))
        .output()
        .unwrap();
    assert_eq!(
        (output.status.code(), &*output.stdout),
        (Some(3), &b"[]\n"[..]),
        "{output:?}"
    );
}

pub fn adopted_process_is_shown_with_its_control_page() {
    let script = "on TERM set A; initialize 0; register; start; go_on; orphan; heartbeat; pid; await A; exit 6";
    let program = Program::steps(&[script]).start();
    let pid: u32 = program.instance(1).parse().unwrap();
    let (shown, _) = listed_when(&program, |one| {
        has(one, &json!({"pid": pid, "state": "running", "instance": 1}))
    });
    assert!(
        shown["heartbeat_age_ms"].is_u64(),
        "sam-status did not find the control page: {shown}"
    );
    signal(program.pid(), SIGTERM);
    program
        .finish(TEST_TIMEOUT)
        .expect(Exit(6), &["instance 1"]);
}
