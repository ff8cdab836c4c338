//! SAM_NOTIFY: the notifications to systemd, received by a socket like systemd's.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal::{
    SIGABRT, SIGHUP, SIGKILL, SIGSEGV, SIGSTOP, SIGTERM, SIGUSR1, SIGUSR2,
};

use super::{fails_at_once, program};
use crate::common::Status::{Exit, KilledBy};
use crate::common::tools::{Scratch, command_of, output_of};
use crate::common::{Program, Running, TEST_TIMEOUT, daemon::Daemon, log::event_of, signal};

/// Starts a program with the socket of a new service manager.
fn manage(program: Program) -> (Daemon, Running) {
    let manager = Daemon::at_abstract_name();
    let program = program.envs(&[("NOTIFY_SOCKET", &manager.name)]).start();
    (manager, program)
}

fn assert_only_status(messages: &[String]) {
    assert!(
        messages
            .iter()
            .all(|message| message.starts_with("STATUS=")),
        "{messages:#?}"
    );
}

pub fn every_change_is_notified_to_service_manager() {
    let folder = Scratch::new("notify");
    for manager in [
        Daemon::at_abstract_name(),
        Daemon::at(&folder.path("notify")),
    ] {
        let program = program(1500, &["sleep 200; exit 1", "hang", "stop"]);
        let program = program
            .envs(&[("SAM_NOTIFY", "1"), ("NOTIFY_SOCKET", &manager.name)])
            .start();
        let messages = manager.receive_until(program.pid(), "STATUS=no instance");
        // Each message has the state, and the last line of the log. The third instance ends at once, maybe before the
        // supervisor has told of it.
        let last = |message: &&String| {
            message.contains("last: ") && !message.starts_with("STATUS=instance 3")
        };
        let steps: Vec<&str> = messages
            .iter()
            .filter(last)
            .map(|message| event_of(message))
            .collect();
        assert!(
            messages[0].starts_with("STATUS=instance 1 (pid ")
                && messages[0].ends_with(", 0 restarts\n")
        );
        assert_eq!(
            steps,
            ["lost", "warned", "killed", "stopped"],
            "{messages:#?}"
        );
        program.expect_instances(3);
    }
}

/// A program whose instances call `sam_start` on SIGUSR1 and crash on SIGUSR2. SIGTERM is followed by `at_end`.
fn waiting(at_end: &str) -> Program {
    let begin = "on USR1 set A; on USR2 raise SEGV; on TERM { say SIGTERM; set B }; on ABRT say SIGABRT; \
                 initialize 0; register; pid; await A; start; say started; await B; ";
    Program::steps(&[&format!("{begin}{at_end}")]).envs(&[("SAM_NOTIFY", "ready")])
}

pub fn ready_is_sent_once_after_the_first_start_and_stopping_after_the_last_end() {
    let (manager, program) = manage(waiting("stop"));
    let first = program.instance(1);
    assert_eq!(manager.receive_until(program.pid(), "STATUS").len(), 1);
    assert_eq!(
        manager.receive(Duration::from_millis(300)),
        None,
        "nothing more before sam_start"
    );
    signal(&first, SIGUSR1);
    assert_eq!(manager.receive_until(program.pid(), "=1"), ["READY=1\n"]);
    program.wait_for("started");
    signal(&first, SIGUSR2);
    let second = program.instance(2);
    manager.receive_until(program.pid(), &format!("(pid {second}), 1 restart"));
    signal(&second, SIGUSR1);
    signal(program.pid(), SIGTERM);
    let messages = manager.receive_until(program.pid(), "STOPPING=1");
    assert_only_status(&messages[..messages.len() - 1]);
    assert_eq!(program.finish(TEST_TIMEOUT).ended, Exit(0));
}

pub fn ready_is_sent_for_an_instance_that_exits_right_after_its_start() {
    let program = Program::steps(&["initialize 0; register; settle; start; stop"]);
    let (manager, program) = manage(program.envs(&[("SAM_NOTIFY", "ready")]));
    manager.receive_until(program.pid(), "READY=1");
    assert_eq!(program.finish(TEST_TIMEOUT).ended, Exit(0));
}

pub fn reload_that_upgrades_the_program_ends_with_ready() {
    // Without heartbeats, only sam_finalize can end the reload.
    let script = "on HUP set A; on TERM set B; initialize 600000; register; start; await A; finalize; await B";
    let (manager, program) = manage(Program::steps(&[script]).envs(&[("SAM_NOTIFY", "ready")]));
    manager.receive_until(program.pid(), "READY=1");

    signal(program.pid(), SIGHUP);
    manager.receive_until(program.pid(), "RELOADING=1");
    manager.receive_until(program.pid(), "READY=1");

    signal(program.pid(), SIGTERM);
    assert_eq!(program.finish(TEST_TIMEOUT).ended, Exit(0));
}

pub fn stopping_is_not_sent_while_the_program_survives_its_signal() {
    let (manager, program) = manage(waiting("hang"));
    let first = program.instance(1);
    signal(&first, SIGUSR1);
    manager.receive_until(program.pid(), "READY=1");
    program.wait_for("started");
    signal(program.pid(), SIGTERM);
    manager.receive_until(program.pid(), "SIGTERM");
    program.wait_for("SIGTERM");
    assert_eq!(manager.receive(Duration::from_millis(300)), None);
    signal(&first, SIGKILL);
    manager.receive_until(program.pid(), "STOPPING=1");
    program
        .finish(TEST_TIMEOUT)
        .expect(KilledBy(SIGKILL), &["instance 1", "started", "SIGTERM"]);
}

pub fn program_that_ends_before_it_started_is_never_ready() {
    let (manager, program) = manage(waiting("stop"));
    signal(program.instance(1), SIGUSR2);
    program
        .finish(TEST_TIMEOUT)
        .expect(KilledBy(SIGSEGV), &["instance 1"]);
    assert_only_status(&manager.unread());
}

/// The test is the parent of the supervisor, as systemd is.
pub fn sigabrt_of_the_watchdog_ends_the_program_without_a_core_or_a_restart() {
    for at_end in ["stop", "hang"] {
        let (_manager, program) = manage(waiting(at_end).envs(&[("WATCHDOG_USEC", "20000000")]));
        signal(program.instance(1), SIGUSR1);
        program.wait_for("started");
        signal(program.pid(), SIGABRT);
        program.wait_for_log_event("aborted");
        let outcome = program.finish(TEST_TIMEOUT);
        outcome.expect(KilledBy(SIGABRT), &["instance 1", "started", "SIGTERM"]);
        assert!(outcome.lived < Duration::from_secs(30), "{outcome}");
    }
}

pub fn sigabrt_of_another_process_or_without_watchdog_is_forwarded() {
    for watchdog in [Some(("WATCHDOG_USEC", "20000000")), None] {
        let (_manager, program) = manage(waiting("stop").envs(watchdog.as_slice()));
        signal(program.instance(1), SIGUSR1);
        program.wait_for("started");
        if watchdog.is_some() {
            output_of(&mut command_of(&[
                "sh",
                "-c",
                &format!("kill -ABRT {}", program.pid()),
            ]));
        } else {
            signal(program.pid(), SIGABRT);
        }
        program.wait_for("SIGABRT");
        signal(program.pid(), SIGTERM);
        program
            .finish(TEST_TIMEOUT)
            .expect(Exit(0), &["instance 1", "started", "SIGABRT", "SIGTERM"]);
    }
}

pub fn watchdog_notifications_stop_when_supervisor_is_stopped() {
    // Without an interval, nothing but the watchdog wakes the supervisor.
    let program = program(0, &["hang"]).envs(&[("SAM_NOTIFY", "1"), ("WATCHDOG_USEC", "200000")]);
    let begin = Instant::now();
    let (manager, program) = manage(program);
    for _ in 0..10 {
        manager.receive_until(program.pid(), "WATCHDOG=1");
    }
    let took = begin.elapsed();
    assert!(
        took >= Duration::from_millis(900),
        "10 notifications within {took:?}, expected one per 100 ms"
    );
    signal(program.pid(), SIGSTOP);
    while manager.receive(Duration::from_millis(500)).is_some() {}
}

pub fn nothing_is_notified_unless_the_variables_are_for_the_supervisor() {
    let program = program(0, &["sleep 100; exit 1", "stop"]).envs(&[("WATCHDOG_USEC", "20000")]);
    for variables in [&[][..], &[("SAM_NOTIFY", "0")]] {
        let (manager, program) = manage(program.clone().envs(variables));
        program.expect_instances(2);
        assert_eq!(manager.unread(), [""; 0]);
    }
    // The watchdog is that of another process.
    let (manager, program) = manage(program.envs(&[("SAM_NOTIFY", "1"), ("WATCHDOG_PID", "1")]));
    program.expect_instances(2);
    assert_only_status(&manager.unread());
}

pub fn busy_or_absent_service_manager_does_not_delay_supervisor() {
    let folder = Scratch::new("busy");
    let manager = Daemon::at(&folder.path("notify"));
    for socket in [&*manager.name, "/nowhere/notify", "@nobody", "nonsense", ""] {
        let variables = [
            ("SAM_NOTIFY", "1"),
            ("NOTIFY_SOCKET", socket),
            ("WATCHDOG_USEC", "1000"),
        ];
        fails_at_once(60, "stop")
            .envs(&variables)
            .expect_instances(61);
    }
    // The manager has not read until now, and its socket holds fewer messages than the supervisor sent.
    let received = manager.unread().len();
    assert!((1..61).contains(&received), "{received}");
}
