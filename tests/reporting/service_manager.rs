//! SAM_NOTIFY: the notifications to systemd, received by a stand-in for its socket.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal::{
    SIGABRT, SIGHUP, SIGKILL, SIGSEGV, SIGSTOP, SIGTERM, SIGUSR1, SIGUSR2,
};

use crate::common::Status::{Exit, KilledBy};
use crate::common::supervised::{crash_loop, supervised};
use crate::common::tools::{Scratch, command_of, output_of};
use crate::common::{Program, Running, TEST_TIMEOUT, daemon::Daemon, log::event_of, signal};

/// How long a test waits to show that no notification arrives.
const QUIET_PERIOD: Duration = Duration::from_millis(300);

/// Enables systemd's watchdog, with a timeout of 20 s.
const WATCHDOG: (&str, &str) = ("WATCHDOG_USEC", "20000000");

/// Starts a program under a new service manager, and returns both.
fn start_service(program: Program) -> (Daemon, Running) {
    let manager = Daemon::at_abstract_name();
    let service = program.envs(&[("NOTIFY_SOCKET", &manager.name)]).start();
    (manager, service)
}

/// Returns a program with SAM_NOTIFY=ready that the test controls with signals.
///
/// An instance calls `sam_start` on SIGUSR1, crashes on SIGUSR2, and executes `after_sigterm` on
/// SIGTERM. It prints `started`, `SIGTERM` and `SIGABRT` when these happen.
fn signal_driven(after_sigterm: &str) -> Program {
    let script = format!(
        "on USR1 set A; on USR2 raise SEGV; on TERM {{ say SIGTERM; set B }}; on ABRT say SIGABRT; \
         initialize 0; register; pid; await A; start; say started; await B; {after_sigterm}"
    );
    Program::steps(&[&script]).envs(&[("SAM_NOTIFY", "ready")])
}

#[track_caller]
fn assert_only_status(messages: &[String]) {
    for message in messages {
        assert!(message.starts_with("STATUS="), "{messages:#?}");
    }
}

pub fn every_change_is_notified_to_service_manager() {
    let directory = Scratch::new("notify");
    let abstract_socket = Daemon::at_abstract_name();
    let path_socket = Daemon::at(&directory.path("notify"));

    for manager in [abstract_socket, path_socket] {
        let service = supervised(1500, &["sleep 200; exit 1", "hang", "stop"])
            .envs(&[("SAM_NOTIFY", "1"), ("NOTIFY_SOCKET", &manager.name)])
            .start();

        let messages = manager.receive_until(service.pid(), "STATUS=no instance");

        // The first status describes instance 1.
        let first = &messages[0];
        assert!(first.starts_with("STATUS=instance 1 (pid "), "{first}");
        assert!(first.ends_with(", 0 restarts\n"), "{first}");

        // A status quotes the last log line. The third instance exits at once, so the supervisor
        // may or may not have sent a status for it.
        let events: Vec<&str> = messages
            .iter()
            .filter(|message| message.contains("last: "))
            .filter(|message| !message.starts_with("STATUS=instance 3"))
            .map(|message| event_of(message))
            .collect();

        // Instance 1 is lost, instance 2 is warned and killed, and instance 3 stops.
        let expected = ["lost", "warned", "killed", "stopped"];
        assert_eq!(events, expected, "{messages:#?}");
        service.expect_instances(3);
    }
}

pub fn ready_is_sent_once_after_the_first_start_and_stopping_after_the_last_exit() {
    let (manager, service) = start_service(signal_driven("stop"));
    let supervisor = service.pid();

    // Before sam_start, there is only a status.
    let first = service.wait_for_instance(1);
    assert_eq!(manager.receive_until(supervisor, "STATUS").len(), 1);
    assert_eq!(manager.receive(QUIET_PERIOD), None);

    // The first sam_start makes the service ready. "=1" would also match STOPPING=1 or RELOADING=1.
    signal(&first, SIGUSR1);
    assert_eq!(manager.receive_until(supervisor, "=1"), ["READY=1\n"]);
    service.wait_for_stdout("started");

    // Crash the first instance.
    signal(&first, SIGUSR2);
    let second = service.wait_for_instance(2);
    manager.receive_until(supervisor, &format!("(pid {second}), 1 restart"));

    // The second sam_start does not send READY=1 again.
    signal(&second, SIGUSR1);
    signal(supervisor, SIGTERM);
    let messages = manager.receive_until(supervisor, "STOPPING=1");
    let (_stopping, earlier) = messages.split_last().unwrap();
    assert_only_status(earlier);
    assert_eq!(service.finish(TEST_TIMEOUT).status, Exit(0));
}

pub fn ready_is_sent_for_an_instance_that_exits_right_after_its_start() {
    let program = Program::steps(&["initialize 0; register; settle; start; stop"]);

    let (manager, service) = start_service(program.envs(&[("SAM_NOTIFY", "ready")]));

    manager.receive_until(service.pid(), "READY=1");
    assert_eq!(service.finish(TEST_TIMEOUT).status, Exit(0));
}

pub fn reload_that_upgrades_the_program_ends_with_ready() {
    // The program sends no heartbeats, so only sam_finalize can complete the reload.
    let script = "on HUP set A; on TERM set B; initialize 600000; register; start; \
                  await A; finalize; await B";
    let program = Program::steps(&[script]).envs(&[("SAM_NOTIFY", "ready")]);
    let (manager, service) = start_service(program);
    manager.receive_until(service.pid(), "READY=1");

    // On SIGHUP (event A), the program calls sam_finalize, as it would before an upgrade.
    signal(service.pid(), SIGHUP);
    manager.receive_until(service.pid(), "RELOADING=1");
    manager.receive_until(service.pid(), "READY=1");

    signal(service.pid(), SIGTERM);
    assert_eq!(service.finish(TEST_TIMEOUT).status, Exit(0));
}

pub fn stopping_is_not_sent_while_the_program_survives_its_signal() {
    let (manager, service) = start_service(signal_driven("hang"));
    let instance = service.wait_for_instance(1);

    // SIGUSR1 makes the instance call sam_start.
    signal(&instance, SIGUSR1);
    manager.receive_until(service.pid(), "READY=1");
    service.wait_for_stdout("started");

    // The instance survives SIGTERM. A status mentions the signal, but nothing else is sent.
    signal(service.pid(), SIGTERM);
    manager.receive_until(service.pid(), "SIGTERM");
    service.wait_for_stdout("SIGTERM");
    assert_eq!(manager.receive(QUIET_PERIOD), None);

    // STOPPING=1 follows only when the instance has died.
    signal(&instance, SIGKILL);
    manager.receive_until(service.pid(), "STOPPING=1");
    let outcome = service.finish(TEST_TIMEOUT);
    outcome.expect(KilledBy(SIGKILL), &["instance 1", "started", "SIGTERM"]);
}

pub fn program_that_crashes_before_sam_start_is_never_ready() {
    let (manager, service) = start_service(signal_driven("stop"));

    // SIGUSR2 makes the instance crash.
    signal(service.wait_for_instance(1), SIGUSR2);

    let outcome = service.finish(TEST_TIMEOUT);
    outcome.expect(KilledBy(SIGSEGV), &["instance 1"]);
    assert_only_status(&manager.unread());
}

pub fn sigabrt_of_the_watchdog_terminates_the_program_without_a_core_or_a_restart() {
    // The instance receives SIGTERM instead of SIGABRT. The result is the same whether it then
    // exits or hangs.
    for after_sigterm in ["stop", "hang"] {
        let (_manager, service) = start_service(signal_driven(after_sigterm).envs(&[WATCHDOG]));
        // SIGUSR1 makes the instance call sam_start.
        signal(service.wait_for_instance(1), SIGUSR1);
        service.wait_for_stdout("started");

        // Like systemd, this process is the supervisor's parent.
        signal(service.pid(), SIGABRT);

        service.wait_for_log_event("aborted");
        let outcome = service.finish(TEST_TIMEOUT);
        outcome.expect(KilledBy(SIGABRT), &["instance 1", "started", "SIGTERM"]);
        assert!(outcome.lifetime < Duration::from_secs(30), "{outcome}");
    }
}

/// Fails unless the instance receives the SIGABRT that `send_sigabrt` sends to the supervisor.
fn assert_sigabrt_is_forwarded(program: Program, send_sigabrt: impl FnOnce(u32)) {
    let (_manager, service) = start_service(program);
    // SIGUSR1 makes the instance call sam_start.
    signal(service.wait_for_instance(1), SIGUSR1);
    service.wait_for_stdout("started");

    send_sigabrt(service.pid());
    service.wait_for_stdout("SIGABRT");

    signal(service.pid(), SIGTERM);
    let outcome = service.finish(TEST_TIMEOUT);
    outcome.expect(Exit(0), &["instance 1", "started", "SIGABRT", "SIGTERM"]);
}

pub fn sigabrt_of_another_process_or_without_watchdog_is_forwarded() {
    // The signal is sent by a shell, which is not the supervisor's parent.
    let with_watchdog = signal_driven("stop").envs(&[WATCHDOG]);
    assert_sigabrt_is_forwarded(with_watchdog, |supervisor| {
        let kill = format!("kill -ABRT {supervisor}");
        output_of(&mut command_of(&["sh", "-c", &kill]));
    });

    // The signal is sent by the parent, but no watchdog is enabled.
    let without_watchdog = signal_driven("stop");
    assert_sigabrt_is_forwarded(without_watchdog, |supervisor| signal(supervisor, SIGABRT));
}

pub fn watchdog_notifications_stop_when_supervisor_is_stopped() {
    // Without an interval, nothing but the watchdog timer wakes the supervisor.
    let settings = [("SAM_NOTIFY", "1"), ("WATCHDOG_USEC", "200000")];
    let program = supervised(0, &["hang"]).envs(&settings);

    // The supervisor notifies every 100 ms, which is half the timeout. Ten notifications are nine
    // such periods apart.
    let started_at = Instant::now();
    let (manager, service) = start_service(program);
    for _ in 0..10 {
        manager.receive_until(service.pid(), "WATCHDOG=1");
    }
    let elapsed = started_at.elapsed();
    assert!(
        elapsed >= Duration::from_millis(9 * 100),
        "10 notifications within {elapsed:?}, expected one per 100 ms"
    );

    // The loop finishes only if the notifications stop.
    signal(service.pid(), SIGSTOP);
    while manager.receive(Duration::from_millis(500)).is_some() {}
}

/// Runs a program with one restart and a short watchdog timeout, and returns its notifications.
fn notifications_with(variables: &[(&str, &str)]) -> Vec<String> {
    let program = supervised(0, &["sleep 100; exit 1", "stop"])
        .envs(&[("WATCHDOG_USEC", "20000")])
        .envs(variables);

    let (manager, service) = start_service(program);
    service.expect_instances(2);
    manager.unread()
}

pub fn nothing_is_notified_unless_the_variables_are_for_the_supervisor() {
    let by_default = notifications_with(&[]);
    assert!(by_default.is_empty(), "{by_default:#?}");

    let disabled = notifications_with(&[("SAM_NOTIFY", "0")]);
    assert!(disabled.is_empty(), "{disabled:#?}");

    // The watchdog is meant for process 1, so the supervisor sends no WATCHDOG=1.
    let foreign_watchdog = notifications_with(&[("SAM_NOTIFY", "1"), ("WATCHDOG_PID", "1")]);
    assert_only_status(&foreign_watchdog);
}

pub fn busy_or_absent_service_manager_does_not_delay_supervisor() {
    const RESTARTS: usize = 60;
    let directory = Scratch::new("busy");
    let busy = Daemon::at(&directory.path("notify"));

    // The first socket is never read, so it fills up. The others do not exist or are malformed.
    for socket in [&busy.name, "/nowhere/notify", "@nobody", "nonsense", ""] {
        let program = crash_loop(RESTARTS, "stop").envs(&[
            ("SAM_NOTIFY", "1"),
            ("NOTIFY_SOCKET", socket),
            ("WATCHDOG_USEC", "1000"),
        ]);
        program.expect_instances(RESTARTS + 1);
    }

    // The socket must really have been full: it holds fewer messages than the supervisor sent.
    let received = busy.unread().len();
    assert!((1..=RESTARTS).contains(&received), "{received}");
}
