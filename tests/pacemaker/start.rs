//! The start action.

use std::time::Instant;

use nix::sys::signal::Signal::SIGKILL;

use super::machine::install_script;
use super::resource::*;
use crate::common::host::{Ability, require};
use crate::common::shell::assert_contains;

pub fn start_returns_once_the_program_works() {
    let machine = Machine::new();
    let commands = [
        "steps 'initialize 0; register; sleep 1500; say ready; start; sleep'",
        "steps 'initialize 0; register; sleep 1500; say ready; start; stop; sleep'",
        // The command exits before there is a supervisor.
        "(sleep 1.5; echo ready; steps 'initialize 0; register; start; sleep') &",
        "sam-run --check 'grep -x ready /run/service.log' -- \
         sh -c 'sleep 1.5; echo ready; exec sleep 1000'",
    ];

    for command in commands {
        let resource = machine.start(command);

        assert!(
            machine.log().lines().any(|line| line == "ready"),
            "{command}"
        );
        resource.expect("monitor", SUCCESS);
        resource.expect_complete_stop();
        machine.shell(&format!("rm {LOG_FILE}"));
    }
}

pub fn start_fails_at_once_if_the_program_exits() {
    let machine = Machine::new();
    let cases = [
        ("true", ERR_GENERIC, "exited with status 0"),
        ("sleep 1000 & exit 3", ERR_GENERIC, "exited with status 3"),
        ("/no/such/file", ERR_INSTALLED, "not found"),
        ("sam-run -- /no/such/file", ERR_INSTALLED, "not found"),
        (
            "steps 'initialize 0; register; exit 4'",
            ERR_GENERIC,
            "exited with status 4",
        ),
        (
            "sam-run --restart-delay 1h --check false -- sh -c 'exit 5'",
            ERR_GENERIC,
            "exited with status 5",
        ),
        (
            "sam-run --restart-delay 1h --check false -- sh -c 'kill -KILL $$'",
            ERR_GENERIC,
            "terminated by SIGKILL",
        ),
    ];

    for (command, code, reason) in cases {
        let began = Instant::now();
        machine
            .resource("web", command)
            .expect_reason("start", code, reason);

        assert!(began.elapsed() < LONG_TIMEOUT / 2, "{command}");
        machine.assert_no_process();
    }
}

pub fn failed_start_gives_the_error_of_the_command() {
    let machine = Machine::new();
    let cases = [
        ("sam-run --intervall 2s sleep 1000", "'--intervall'"),
        ("sam-run sleep --forever", "option '--forever'"),
        (
            &format!("SAM_RESTART_DELAY=soon {WITH_LIBRARY}"),
            "SAM_RESTART_DELAY is \"soon\"",
        ),
        (
            r#"sam-run --check false -- sh -c 'printf "one\nno\033%%s \\\\c\n\n" >&2; exit 3'"#,
            r": no %s \c",
        ),
    ];

    for logfile in ["/dev/null", LOG_FILE] {
        for (command, reason) in cases {
            let resource = machine.resource("web", command).with("logfile", logfile);
            resource.expect_reason("start", ERR_GENERIC, reason);
            machine.assert_no_process();
        }
    }

    // The errors of earlier runs are still in the log file.
    let errors = machine
        .resource("web", "exit 3")
        .expect("start", ERR_GENERIC);
    assert_contains(&errors, &["exited with status 3\n"]);
}

pub fn failed_start_gives_the_error_of_the_first_attempt() {
    let machine = Machine::new();
    // Only the first attempt gets as far as the error. The others say more once the log has
    // marked the restart.
    let script = format!(
        r#"
        echo "$(date +%T.%N) [$$] starting, id $(cat /proc/sys/kernel/random/uuid)" >&2
        if [ -e /run/tried ]; then
            until grep -qs 'is restarted' {LOG_FILE} /run/resource-agents/*.errors; do
                sleep 0.05
            done
            echo recovering >&2
            exec sleep 1000
        fi
        touch /run/tried
        printf 'worker %s is up\n' 1 2 >&2
        echo 'address already in use' >&2
        exit 1"#
    );
    install_script(&machine.namespace, "server", &script);
    let sam_run = "sam-run --interval 1h --check false --restart-delay 0";

    for logfile in ["/dev/null", LOG_FILE] {
        for command in [
            // As with a syslog daemon, nothing separates the attempts.
            format!("SAM_LOG=off {sam_run} server"),
            format!("SAM_LOG=stderr {sam_run} server"),
        ] {
            let resource = machine.resource("web", &command).with("logfile", logfile);

            let reason = "exited with status 1: address already in use";
            resource.expect_reason("start", ERR_GENERIC, reason);
            machine.shell("rm /run/tried");
        }
    }
}

pub fn failed_start_gives_the_last_error_despite_earlier_ones() {
    let machine = Machine::new();
    // As in a chained traceback, the error appears twice.
    let script = "
        echo 'error: an optional plugin is missing' >&2
        seq -f 'loading module %g of the server' 400 >&2
        printf '%s\\n' 'no database' 'trying again' 'no database' >&2
        exit 1";
    install_script(&machine.namespace, "server", script);

    for options in ["--restart never", "--restart-delay 0"] {
        let command = format!("SAM_LOG=off sam-run --check false {options} server");

        let reason = "exited with status 1: no database";
        machine
            .resource("web", &command)
            .expect_reason("start", ERR_GENERIC, reason);
    }
}

pub fn failed_start_gives_an_error_that_is_also_the_first_line() {
    let machine = Machine::new();
    let script = "printf '%s\\n' 'no database' 'trying again' 'no database' >&2; exit 1";
    install_script(&machine.namespace, "server", script);

    for log in ["off", "stderr"] {
        let command = format!("SAM_LOG={log} sam-run --check false --restart-delay 1min server");

        let reason = "exited with status 1: no database";
        machine
            .resource("web", &command)
            .expect_reason("start", ERR_GENERIC, reason);
    }
}

pub fn failed_start_gives_the_error_if_the_supervisor_gives_up_during_the_read() {
    let machine = Machine::new();
    // The second and last attempt waits between its two lines.
    let server = "
        echo starting
        if [ -e /run/tried ]; then
            touch /run/waiting
            until [ -e /run/read ]; do sleep 0.05; done
        fi
        touch /run/tried
        echo 'no database'
        exit 1";
    install_script(&machine.namespace, "server", server);

    // The agent reads the log with tail(1). This one reads in the middle of that attempt, and
    // returns only after the supervisor has exited.
    let tail = format!(
        r#"
        [ "$3" = {LOG_FILE} ] || exec /usr/libexec/tail "$@"
        timeout 60 sh -c 'until [ -e /run/waiting ]; do sleep 0.05; done'
        /usr/libexec/tail "$@"
        touch /run/read
        timeout 60 sh -c 'while pgrep -x sam-run; do sleep 0.05; done' >/dev/null"#
    );
    machine.shell("cp /usr/bin/tail /usr/libexec; rm /usr/bin/tail");
    install_script(&machine.namespace, "tail", &tail);
    let command = "SAM_LOG=off sam-run --interval 1h --check false server";
    let resource = machine
        .resource("web", command)
        .with("restart_limit", "1/1h");

    resource.expect_reason("start", ERR_GENERIC, "exited with status 1: no database");

    assert_eq!(machine.log(), "starting\nno database\n".repeat(2));
}

pub fn error_is_within_the_part_of_the_reason_that_pacemaker_shows() {
    const SHOWN_CHARACTERS: usize = 128;
    let machine = Machine::new();
    let error = "cannot connect to the database".repeat(3);
    install_script(&machine.namespace, "server", &format!("echo {error}; $1"));

    for command in [
        "sam-run --check false server false",
        "sam-run --ready --start-timeout 1s server 'sleep 1000'",
        "sam-run --ready --start-timeout 1s --restart never server 'sleep 1000'",
        "sam-run --ready server 'sleep 1000'",
        // The shell adds a line of its own when a signal kills a command.
        "bash -c 'server; sh -c \"kill -KILL \\$\\$\"; exit 1'",
        "server 'sleep 1000'",
    ] {
        let resource = machine.resource("web", command).with_short_timeout();

        let errors = resource.expect("start", ERR_GENERIC);

        let (_, reason) = errors.split_once("ocf-exit-reason:").unwrap();
        let shown: String = reason.chars().take(SHOWN_CHARACTERS).collect();
        assert_contains(&shown, &[&error]);
    }
}

pub fn start_that_the_supervisor_cuts_short_names_the_limit() {
    let machine = Machine::new();

    for options in [
        "--interval 1s --check false --check-start 1s",
        "--interval 1s --check false --check-start 3s --restart never",
        "--ready --start-timeout 3s",
    ] {
        let resource = machine.resource("web", &format!("sam-run {options} sleep 1000"));
        resource.expect_reason("start", ERR_GENERIC, "--start-timeout, --check-start");
    }

    let command = "SAM_START_TIMEOUT=1s steps 'initialize 1000; register; sleep'";
    let resource = machine.resource("web", command);
    resource.expect_reason("start", ERR_GENERIC, "SAM_START_TIMEOUT or");
}

pub fn start_fails_and_cleans_up_if_the_program_is_not_supervised() {
    require(&[Ability::CorosyncLibsam]);
    let machine = Machine::new();
    let with_corosyncs_libsam = format!("/usr/libexec/{WITH_LIBRARY}");
    let cases = [
        ("trap '' TERM; sleep 1000", "not supervised"),
        (&with_corosyncs_libsam, "corosync's libsam"),
        ("steps 'initialize 0; register; sleep'", "\"registered\""),
    ];

    for (command, reason) in cases {
        let resource = machine.resource("web", command).with_short_timeout();

        resource.expect_reason("start", ERR_GENERIC, reason);
        machine.assert_no_process();
    }
}

pub fn start_replaces_leftovers_but_not_a_working_service() {
    let machine = Machine::new();
    let resource = machine.start(&format!("sleep 2000 & {WITH_LIBRARY}"));
    let first_supervisor = machine.supervisor("web");
    let first_helper = machine.shell("pgrep -x sleep");

    resource.expect("start", SUCCESS);
    assert_eq!(machine.supervisor("web"), first_supervisor);

    machine.namespace.signal(first_supervisor, SIGKILL);
    resource.expect("start", SUCCESS);
    assert_ne!(machine.supervisor("web"), first_supervisor);
    let helpers = machine.shell("pgrep -x sleep");
    assert!(
        helpers != first_helper && !helpers.contains('\n'),
        "{helpers}"
    );
}

pub fn start_mounts_the_cgroup_hierarchy_if_necessary() {
    let machine = Machine::new();
    machine.shell("mount -t tmpfs tmpfs /sys/fs/cgroup");
    let mut resource = machine.resource("web", WITH_SAM_RUN);
    // A mount in the initial cgroup namespace would change the options of the host's mount.
    resource.wrapper = &["unshare", "--cgroup"];

    resource.expect("start", SUCCESS);
    assert_contains(&machine.shell("ls /run/ocf-libsam-cgroup"), &[".web"]);
    resource.expect("monitor", SUCCESS);
    resource.expect_complete_stop();
}

pub fn only_the_start_fails_on_a_host_without_cgroups() {
    let machine = Machine::new();
    let running = machine.start(WITH_SAM_RUN);
    machine.shell("mount -t tmpfs tmpfs /sys/fs/cgroup; touch /run/ocf-libsam-cgroup");

    let other = machine.resource("other", WITH_SAM_RUN);
    other.expect("monitor", NOT_RUNNING);
    other.expect_reason("start", ERR_INSTALLED, "cgroup v2");
    other.expect("stop", SUCCESS);

    // A service that the agent cannot reach is neither missing nor stopped.
    running.expect_reason("monitor", ERR_GENERIC, "cgroup v2");
    running.expect_reason("stop", ERR_GENERIC, "cgroup v2");
}
