//! How the `SAM_*` variables are parsed, and how a malformed value is reported.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::chroot::{chrooted, syslog_in};
use crate::common::constants::{CS_ERR_INVALID_PARAM, CS_OK};
use crate::common::host::{Ability, NOBODY, require};
use crate::common::supervised::{CALL_FAILED, supervised};
use crate::common::tools::{Scratch, copy_program, flags, output_of};
use crate::common::{Outcome, Status::Exit, prefix};

/// Fails unless the program exited because `sam_initialize` refused a setting.
fn assert_refused(outcome: &Outcome) {
    let refusal = format!("sam_initialize: {CS_ERR_INVALID_PARAM}");
    outcome.expect(Exit(CALL_FAILED), &[&refusal]);
}

pub fn malformed_variable_is_refused_and_named() {
    let malformed = [
        ("SAM_RESTART_LIMIT", ""),
        ("SAM_RESTART_LIMIT", "5"),
        ("SAM_RESTART_LIMIT", "0/60"),
        ("SAM_RESTART_LIMIT", "5/60x"),
        ("SAM_RESTART_DELAY", ""),
        ("SAM_RESTART_DELAY", "20..10"),
        ("SAM_HANG_SIGNAL", "0"),
        ("SAM_HANG_SIGNAL", "SIGABORT"),
        ("SAM_WARN_SIGNAL", "65"),
        ("SAM_HANG_GRACE", "0"),
        ("SAM_DEBUG_HOLD", "2"),
        ("SAM_NOTIFY", "2"),
    ];
    for (variable, value) in malformed {
        let outcome = supervised(0, &["stop"]).envs(&[(variable, value)]).run();

        assert_refused(&outcome);
        assert_eq!(outcome.log_events(), ["setting"], "{outcome}");
        let message = format!("{variable} is {value:?}, expected ");
        assert!(outcome.text().contains(&message), "{outcome}");
    }
}

pub fn malformed_sam_log_is_reported_to_syslog() {
    let error_priority = format!("<{}>", libc::LOG_DAEMON | libc::LOG_ERR);

    for value in ["", "syslogd", "stdout", "1"] {
        let root = Scratch::new("route");
        let syslog = syslog_in(&root);
        let program = chrooted(&root, supervised(0, &["stop"]));

        let outcome = program.envs(&[("SAM_LOG", value)]).run();

        assert_refused(&outcome);
        let [line] = syslog.unread().try_into().expect("one line");
        assert!(line.starts_with(&error_priority), "{line}");
        assert!(line.contains("SAM_LOG is"), "{line}");
    }
}

pub fn malformed_variable_is_named_on_stderr_unless_a_log_daemon_receives_it() {
    const MESSAGE: &str = "SAM_RESTART_LIMIT is \"5/60x\", expected N/TIME, such as 5/60";

    let cases = [
        // Each case is a value of SAM_LOG, and whether a syslog daemon is listening. Only in the
        // last case does a daemon receive the message.
        ("off", true),
        ("syslog", false),
        ("journal", false),
        ("syslog", true),
    ];
    for (destination, syslog_is_listening) in cases {
        let root = Scratch::new("unread");
        let syslog = syslog_is_listening.then(|| syslog_in(&root));
        let program = chrooted(&root, supervised(0, &["stop"]))
            .envs(&[("SAM_LOG", destination), ("SAM_RESTART_LIMIT", "5/60x")]);

        let outcome = program.run();

        assert_refused(&outcome);
        let expected_in_syslog = destination == "syslog" && syslog_is_listening;
        let in_syslog = syslog.is_some_and(|syslog| !syslog.unread().is_empty());
        let on_stderr = outcome.text().contains(MESSAGE);
        assert_eq!(in_syslog, expected_in_syslog, "{outcome}");
        assert_eq!(on_stderr, !expected_in_syslog, "{outcome}");
    }
}

/// `docker --env-file` keeps quotes, and files written on Windows have carriage returns.
pub fn values_are_accepted_in_the_forms_in_which_people_type_them() {
    let program = supervised(0, &["exit 3", "stop"]).envs(&[
        ("SAM_LOG", "STDERR\r"),
        ("SAM_RESTART_LIMIT", "\"5/1min\""),
        ("SAM_RESTART_DELAY", "'0.01s..1m'\r"),
        ("SAM_WARN_SIGNAL", "rtmin+3"),
        ("SAM_KILL_GROUP", "Yes"),
    ]);

    let outcome = program.expect_instances(2);

    let summary = "at most 5 restarts within 60 s, restart delay 10..60000 ms";
    assert!(outcome.logged("started")[0].contains(summary), "{outcome}");
}

pub fn misspelt_variable_is_named_in_the_log() {
    let program = supervised(0, &["stop"]).envs(&[("SAM_RESTART_LIMT", "5/60")]);

    let outcome = program.expect_instances(1);

    let line = outcome.logged("setting")[0];
    assert!(line.contains("SAM_RESTART_LIMT "), "{line}");
    assert!(line.contains("did you mean SAM_RESTART_LIMIT?"), "{line}");
}

pub fn name_of_an_unknown_variable_is_escaped_in_the_log() {
    let program = supervised(0, &["stop"]).envs(&[("SAM_X\x1b[2J\nsecond line", "1")]);

    let outcome = program.expect_instances(1);

    let line = outcome.logged("setting")[0];
    assert!(line.contains(r"SAM_X\u{1b}[2J\nsecond line"), "{line}");
}

pub fn timeout_without_a_unit_gets_one_warning_despite_restarts() {
    for variable in ["SAM_START_TIMEOUT", "SAM_HANG_GRACE", "SAM_CORE_GRACE"] {
        // The long interval lets an instance that starts late survive its warning.
        let settings = [(variable, "999"), ("SAM_WARN_SIGNAL", "0")];
        let program = supervised(60_000, &["exit 3", "exit 3", "stop"]).envs(&settings);

        let outcome = program.expect_instances(3);

        let [line] = outcome.logged("setting").try_into().expect("one line");
        let meaning = format!("{variable} 999 means 999ms");
        assert!(line.contains(&meaning), "{line}");
        assert!(line.contains("add a unit"), "{line}");
    }
}

pub fn unambiguous_time_gets_no_warning() {
    let program = supervised(0, &["stop"]).envs(&[
        ("SAM_START_TIMEOUT", "0"),
        ("SAM_HANG_GRACE", "1000"),
        ("SAM_CORE_GRACE", "30ms"),
        ("SAM_RESTART_DELAY", "100"),
    ]);

    let outcome = program.expect_instances(1);

    assert!(!outcome.log_events().contains(&"setting"), "{outcome}");
}

/// Builds a program that exits with the return code of `sam_initialize`.
fn build_initializer(directory: &Scratch) -> PathBuf {
    const SOURCE: &str = "#include <corosync/sam.h>\n\
        int main(void) { return (int)sam_initialize(0, SAM_RECOVERY_POLICY_QUIT); }";
    let source = directory.path("program.c");
    fs::write(&source, SOURCE).unwrap();

    // The loader ignores LD_LIBRARY_PATH for a setuid program (ld.so(8)), so use an rpath.
    let library = directory.path("libsam.so.4");
    copy_program(&prefix().join("lib/libsam.so.4"), &library);
    let rpath = format!("-Wl,-rpath,{}", directory.0);

    let binary = directory.path("program");
    let mut compiler = Command::new("cc");
    compiler.arg(source).arg("-o").arg(&binary);
    output_of(compiler.args(flags()).arg(rpath));
    binary
}

fn exit_code_with_malformed_setting(binary: &Path) -> Option<i32> {
    let mut command = Command::new(binary);
    command.env("SAM_RESTART_LIMIT", "nonsense");
    command.status().unwrap().code()
}

pub fn setuid_program_ignores_environment_settings() {
    require(&[Ability::OtherUser]);
    let directory = Scratch::new("setuid");
    let binary = build_initializer(&directory);
    // An ordinary program refuses the malformed setting.
    let ordinary_result = exit_code_with_malformed_setting(&binary);
    assert_eq!(ordinary_result, Some(CS_ERR_INVALID_PARAM));

    // A setuid program does not read it, so sam_initialize succeeds.
    chown(&binary, Some(NOBODY), Some(NOBODY)).unwrap();
    fs::set_permissions(&binary, Permissions::from_mode(libc::S_ISUID | 0o755)).unwrap();

    assert_eq!(exit_code_with_malformed_setting(&binary), Some(CS_OK));
}
