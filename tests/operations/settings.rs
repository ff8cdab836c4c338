//! The restart limit and delay, values that are refused, and programs that end early or cannot be restarted.

use std::os::unix::fs::{PermissionsExt, chown};
use std::{fs, os::unix::process::ExitStatusExt, process::Command, time::Duration};

use nix::sys::signal::Signal::{SIGINT, SIGKILL, SIGSEGV, SIGTERM, SIGUSR1};

use super::{chrooted, program, syslog};
use crate::common::Status::{Exit, KilledBy};
use crate::common::machine::{Ability, require, unshare};
use crate::common::tools::{Scratch, copy_program, flags, output_of};
use crate::common::{Program, TEST_TIMEOUT, prefix, signal};

pub fn malformed_variable_is_refused_and_named() {
    for (variable, values) in [
        ("SAM_RESTART_LIMIT", &["", "5", "0/60", "5/60x"][..]),
        ("SAM_RESTART_DELAY", &["", "20..10"]),
        ("SAM_HANG_SIGNAL", &["0", "SIGABORT"]),
        ("SAM_WARN_SIGNAL", &["65"]),
        ("SAM_HANG_GRACE", &["0"]),
        ("SAM_DEBUG_HOLD", &["2"]),
        ("SAM_NOTIFY", &["2"]),
    ] {
        for value in values {
            let outcome = program(0, &["stop"]).envs(&[(variable, value)]).run();
            outcome.expect(Exit(99), &["sam_initialize: 7"]);
            let named = format!("{variable} is {value:?}, expected ");
            assert!(
                outcome.log_events() == ["setting"] && outcome.text().contains(&named),
                "{outcome}"
            );
        }
    }
}

pub fn malformed_sam_log_is_reported_to_syslog() {
    for value in ["", "syslogd", "stdout", "1"] {
        let folder = Scratch::new("route");
        let syslog = syslog(&folder);
        let outcome = chrooted(&folder, program(0, &["stop"]))
            .envs(&[("SAM_LOG", value)])
            .run();
        outcome.expect(Exit(99), &["sam_initialize: 7"]);
        let [line] = syslog.unread().try_into().expect("one line");
        assert!(
            line.starts_with("<27>") && line.contains("SAM_LOG is"),
            "{line}"
        );
    }
}

pub fn malformed_variable_is_named_on_stderr_unless_a_log_reads_it() {
    for (route, has_daemon) in [
        ("off", true),
        ("syslog", false),
        ("journal", false),
        ("syslog", true),
    ] {
        let folder = Scratch::new("unread");
        let daemon = has_daemon.then(|| syslog(&folder));
        let settings = [("SAM_LOG", route), ("SAM_RESTART_LIMIT", "5/60x")];
        let outcome = chrooted(&folder, program(0, &["stop"]))
            .envs(&settings)
            .run();
        outcome.expect(Exit(99), &["sam_initialize: 7"]);
        let is_read = daemon.is_some_and(|daemon| !daemon.unread().is_empty());
        let line = "SAM_RESTART_LIMIT is \"5/60x\", expected N/TIME, such as 5/60";
        assert_eq!(is_read, route == "syslog" && has_daemon, "{outcome}");
        assert_ne!(is_read, outcome.text().contains(line), "{outcome}");
    }
}

/// As files for `docker --env-file` and from Windows leave them.
pub fn values_are_accepted_in_the_forms_in_which_people_type_them() {
    let settings = [
        ("SAM_LOG", "STDERR\r"),
        ("SAM_RESTART_LIMIT", "\"5/1min\""),
        ("SAM_RESTART_DELAY", "'0.01s..1m'\r"),
        ("SAM_WARN_SIGNAL", "rtmin+3"),
        ("SAM_KILL_GROUP", "Yes"),
    ];
    let outcome = program(0, &["exit 3", "stop"])
        .envs(&settings)
        .expect_instances(2);
    let told = "at most 5 restarts within 60 s, restart delay 10..60000 ms";
    assert!(outcome.logged("started")[0].contains(told), "{outcome}");
}

pub fn misspelt_variable_is_named_in_the_log() {
    let outcome = program(0, &["stop"])
        .envs(&[("SAM_RESTART_LIMT", "5/60")])
        .expect_instances(1);
    let line = outcome.logged("setting")[0];
    assert!(
        line.contains("SAM_RESTART_LIMT ") && line.contains("did you mean SAM_RESTART_LIMIT?"),
        "{outcome}"
    );
}

pub fn setuid_program_ignores_environment_settings() {
    require(&[Ability::OtherUser]);
    let folder = Scratch::new("setuid");
    // The loader ignores LD_LIBRARY_PATH for a setuid program (ld.so(8)), so the path of the library is built in.
    copy_program(
        &prefix().join("lib/libsam.so.4"),
        &folder.path("libsam.so.4"),
    );
    let (source, program) = (folder.path("program.c"), folder.path("program"));
    let text = "#include <corosync/sam.h>\nint main(void) { return (int)sam_initialize(0, \
                SAM_RECOVERY_POLICY_QUIT); }";
    fs::write(&source, text).unwrap();
    let rpath = format!("-Wl,-rpath,{}", folder.0);
    output_of(
        Command::new("cc")
            .arg(source)
            .arg("-o")
            .arg(&program)
            .args(flags())
            .arg(rpath),
    );
    let code = || {
        Command::new(&program)
            .env("SAM_RESTART_LIMIT", "nonsense")
            .status()
            .unwrap()
            .code()
    };
    assert_eq!(code(), Some(7));
    let nobody = Some(65534);
    chown(&program, nobody, nobody).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o4755)).unwrap();
    assert_eq!(code(), Some(1));
}

pub fn restart_limit_ends_supervisor_as_last_instance_ended() {
    for (end, ended) in [
        ("exit 3", Exit(3)),
        ("exit 0", Exit(0)),
        ("raise KILL", KilledBy(SIGKILL)),
    ] {
        let outcome = program(0, &[end])
            .envs(&[("SAM_RESTART_LIMIT", "20/3600")])
            .run();
        assert_eq!(
            (outcome.ended, outcome.stdout_lines().len()),
            (ended, 21),
            "{outcome}"
        );
        assert!(
            outcome.log_events().ends_with(&["lost", "gave-up"]),
            "{outcome}"
        );
        assert!(outcome.left_behind.is_empty(), "{outcome}");
    }
}

pub fn restarts_below_the_limit_continue() {
    let late = "sleep 1100; exit 1";
    program(0, &[late, late, late, "stop"])
        .envs(&[("SAM_RESTART_LIMIT", "1/1")])
        .expect_instances(4);
}

pub fn restart_delay_doubles_up_to_its_maximum() {
    // A program whose port is in use, for example, needs a moment to fail, which may be longer than the delay.
    let fails = "sleep 100; exit 1";
    let program = program(0, &[fails, fails, fails, fails, "stop"]);
    let outcome = program.envs(&[("SAM_RESTART_DELAY", "50..200")]).run();
    let delays = outcome.logged("delayed");
    let is_expected = |(line, ms): (&&str, u32)| line.contains(&format!(" {ms} ms"));
    assert!(
        delays.len() == 4 && delays.iter().zip([50, 100, 200, 200]).all(is_expected),
        "{outcome}"
    );
    assert!(
        outcome.ended == Exit(0) && outcome.lived >= Duration::from_millis(950),
        "{outcome}"
    );
}

pub fn crash_loop_is_delayed_unless_a_setting_or_success_says_otherwise() {
    let delayed = |end: &str, settings: &[(&str, &str)]| {
        let outcome = program(0, &[&[end; 12][..], &["stop"]].concat())
            .envs(settings)
            .expect_instances(13);
        outcome
            .logged("delayed")
            .iter()
            .map(|line| (*line).to_owned())
            .collect::<Vec<_>>()
    };
    let lines = delayed("exit 3", &[]);
    assert!(
        lines.len() == 2 && lines[0].contains(" 10 ms") && lines[1].contains(" 20 ms"),
        "{lines:?}"
    );
    assert_eq!(delayed("exit 0", &[]), [""; 0]);
    assert_eq!(delayed("exit 3", &[("SAM_RESTART_DELAY", "0")]), [""; 0]);
    assert_eq!(
        delayed("exit 3", &[("SAM_RESTART_LIMIT", "20/3600")]),
        [""; 0]
    );
}

pub fn limit_that_the_delays_keep_from_being_exceeded_is_told_in_the_first_line() {
    for (limit, is_told) in [("20/10", true), ("5/60", false)] {
        let settings = [
            ("SAM_RESTART_LIMIT", limit),
            ("SAM_RESTART_DELAY", "100..5000"),
        ];
        let line = program(0, &["hang"])
            .envs(&settings)
            .start()
            .wait_for_log_event("started");
        assert_eq!(
            line.contains("too long to ever reach the limit"),
            is_told,
            "{line}"
        );
    }
}

/// Starts a program as a shell starts a background job of a script.
const IN_BACKGROUND: [&str; 4] = ["sh", "-c", r#"trap "" INT QUIT; exec "$@""#, "sh"];

pub fn termination_signal_ends_a_restart_delay_unless_the_program_ignores_it() {
    for (number, delay, ended, last) in [
        (SIGTERM, "600s", KilledBy(SIGTERM), 1),
        (SIGINT, "2s", Exit(0), 2),
    ] {
        let program = program(0, &["exit 1", "stop"]).envs(&[("SAM_RESTART_DELAY", delay)]);
        let program = program.wrapped_by(&IN_BACKGROUND).start();
        program.wait_for_log_event("delayed");
        signal(program.pid(), number);
        program
            .finish(TEST_TIMEOUT)
            .expect(ended, &["instance 1", "instance 2"][..last]);
    }
}

pub fn interrupt_that_the_program_ignores_does_not_end_supervision() {
    let program = program(0, &["hang", "stop"])
        .wrapped_by(&IN_BACKGROUND)
        .start();
    program.instance(1);
    signal(program.pid(), SIGINT);
    // The supervisor takes both signals in order, and would log the first one. The second one kills the instance.
    signal(program.pid(), SIGUSR1);
    let outcome = program.expect_instances(2);
    assert!(outcome.logged("stopping").is_empty(), "{outcome}");
}

pub fn end_before_sam_start_is_final_unless_restart_early_is_set() {
    let early = Program::steps(&[
        "initialize 0; register",
        "start; raise SEGV",
        "raise SEGV",
        "exit 4",
    ]);
    let outcome = early.run();
    outcome.expect(KilledBy(SIGSEGV), &["instance 1", "instance 2"]);
    assert_eq!(
        outcome.log_events(),
        ["started", "lost", "restarted", "lost"],
        "{outcome}"
    );

    // The third instance exits with 4 before sam_start as well, which the limit forbids to restart.
    let settings = [("SAM_RESTART_EARLY", "1"), ("SAM_RESTART_LIMIT", "2/3600")];
    early
        .envs(&settings)
        .run()
        .expect(Exit(4), &["instance 1", "instance 2", "instance 3"]);
    // The first instance is never restarted before sam_start.
    let first = Program::steps(&["initialize 0; register; exit 5"]);
    first.envs(&settings).run().expect(Exit(5), &["instance 1"]);
}

pub fn program_whose_children_are_in_a_new_namespace_is_refused_with_a_reason() {
    // 10 is SAM_RECOVERY_POLICY_QUORUM_RESTART, for which sam_initialize forks.
    for (kind, call, policy) in [("time", "register", 2), ("pid", "initialize", 10)] {
        let outcome = Program::steps(&[&format!(
            "unshare {kind}; initialize 1000 {policy}; register"
        )])
        .run();
        outcome.expect(Exit(99), &[&format!("sam_{call}: 19")]);
        assert_eq!(outcome.log_events(), ["namespace"], "{outcome}");
    }
}

pub fn program_in_a_time_namespace_is_supervised_as_usual() {
    require(&[Ability::TimeNamespace]);
    let words = unshare("--time --fork --kill-child --monotonic 100000");
    let recovers = "await R; beat; sleep 3000; stop";
    let outcome = program(1000, &["raise KILL", recovers])
        .wrapped_by(&words)
        .expect_instances(2);
    assert_eq!(outcome.logged("recovered").len(), 1, "{outcome}");
}

pub fn supervisor_ends_with_its_last_line_if_no_process_can_be_forked() {
    require(&[Ability::PidNamespace]);
    let outcome = program(0, &["exit 3"]).wrapped_by(&unshare("--pid")).run();
    outcome.expect(Exit(3), &["instance 1"]);
    assert_eq!(outcome.log_events().last(), Some(&"gave-up"), "{outcome}");
}

pub fn writer_of_the_log_gives_way_to_an_instance_at_a_limit_of_processes() {
    require(&[Ability::OtherUser]);
    // A user without other processes. The limit does not apply to root.
    let begin = "user 61184; limit self NPROC 2; initialize 0; register; start; sleep 50";
    let program = Program::steps(&[begin, "exit 1", "exit 1", "stop"]);
    let outcome = program
        .envs(&[("SAM_RESTART_DELAY", "100")])
        .expect_instances(3);
    assert_eq!(outcome.logged("restarted").len(), 2, "{outcome}");
}

/// The supervisor ends by the signal that ended its instance, but only the instance may leave a core file.
pub fn supervisor_that_ends_by_sigsegv_leaves_no_core_file() {
    let folder = Scratch::new("crash");
    let program = Program::steps(&["initialize 0 quit; register; start; raise SEGV"]);
    let outcome = program
        .wrapped_by(&["prlimit", "--core=unlimited", "env", "-C", &folder.0])
        .run();
    outcome.expect(KilledBy(SIGSEGV), &["instance 1"]);
    assert!(!outcome.status.unwrap().core_dumped(), "{outcome}");
}

pub fn program_killed_by_its_warning_signal_is_restarted_and_the_log_tells_why() {
    let by_kill = [("SAM_WARN_SIGNAL", "KILL")];
    let outcome = program(1000, &["hang", "stop"])
        .envs(&by_kill)
        .expect_instances(2);
    assert_eq!(
        outcome.log_events(),
        [
            "started",
            "warned",
            "diagnosis",
            "lost",
            "restarted",
            "stopped"
        ],
        "{outcome}"
    );
    assert!(
        outcome.logged("lost")[0].contains("after its silence"),
        "{outcome}"
    );
    // A health check that fails has the instance send itself the warning signal.
    let program = Program::steps(&[
        "initialize 2000; register",
        "callback unhealthy; start; hang",
        "start; stop",
    ]);
    let outcome = program.envs(&by_kill).expect_instances(2);
    assert!(
        outcome.logged("lost")[0].contains("health check"),
        "{outcome}"
    );
}

pub fn warn_signal_of_the_environment_overrides_that_of_the_program() {
    let begin = "on USR1 say USR1; on USR2 say USR2; initialize 1000; warn_signal USR1; register";
    let warned_by =
        |signal| Program::steps(&[begin, "start; hang", ""]).envs(&[("SAM_WARN_SIGNAL", signal)]);
    warned_by("USR2")
        .run()
        .expect(Exit(0), &["instance 1", "USR2", "instance 2"]);
    warned_by("0").expect_instances(2);
}
