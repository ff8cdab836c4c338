//! The monitor fails when the program has not been working for longer than its start timeout.

use std::path::Path;
use std::time::Duration;

use super::machine::{install_script, mount_dead_storage};
use super::resource::*;
use crate::common::host::{Ability, require};
use crate::common::shell::assert_contains;

const OUTAGE: &str = "has not been working";

/// The beginning of the names of the files in which the agent remembers the resource `web`.
const FILES: &str = "/run/resource-agents/libsam-web";

/// Longer than the start timeout of [`Machine::start`].
const TOO_LONG: Duration = LONG_TIMEOUT.saturating_mul(2);

const HANGS_WHEN_RESTARTED: &str = "steps 'initialize 0; register' 'start; sleep' sleep";
const CRASH: &str = "kill -KILL $(sam-status --pid web)";

/// Makes the outage that the agent has recorded, if any, older by `time`.
fn let_time_pass(machine: &Machine, time: Duration) {
    machine.shell(&format!(
        "[ -e {FILES}.outage ] || exit 0
        read -r since_ms <{FILES}.outage
        sed -i \"1 c $((since_ms - {}))\" {FILES}.outage",
        time.as_millis()
    ));
}

/// Asserts that the monitor keeps succeeding, however much time passes.
#[track_caller]
fn expect_lasting_success(machine: &Machine, resource: &Resource) {
    for _ in 0..4 {
        resource.expect("monitor", SUCCESS);
        let_time_pass(machine, TOO_LONG);
    }
}

pub fn monitor_fails_once_an_outage_has_outlasted_the_start_timeout() {
    let machine = Machine::new();
    let terminate = "kill $(sam-status --supervisor web)";
    let upgrade = "kill -HUP $(sam-status --pid web)";
    // This program's second version hangs before sam_start.
    let script = "exec steps 'initialize 0; register; sleep'";
    install_script(&machine.namespace, "second", script);
    let cases = [
        (HANGS_WHEN_RESTARTED, CRASH, "registered"),
        ("sam-run --restart-delay 1h sleep 1000", CRASH, "delayed"),
        (
            "sam-run --check 'test ! -e /run/broken' --check-start 1h sleep 1000",
            &format!("touch /run/broken; {CRASH}"),
            "starting",
        ),
        (
            "steps 'initialize 0; register; on TERM { stop; on TERM exit 0 }; start; sleep'",
            terminate,
            "told to end",
        ),
        (
            "steps 'initialize 0; register; on HUP set U; start; await U; finalize; exec second'",
            upgrade,
            "registered",
        ),
    ];

    for (command, fault, state) in cases {
        let resource = machine.start(command);
        machine.shell(fault);
        machine.wait_for_status(&format!("\"{state}\""));

        resource.expect("monitor", SUCCESS);
        // Neither the monitor's timeout nor the suggested start timeout of 60 s applies.
        let_time_pass(&machine, Duration::from_secs(61));
        let resource = resource.with_short_timeout();
        resource.expect("monitor", SUCCESS);
        resource.expect("monitor", SUCCESS);
        let_time_pass(&machine, Duration::from_secs(30));
        assert_contains(&resource.expect("monitor", ERR_GENERIC), &[OUTAGE, state]);

        resource.expect_complete_stop();
    }

    // In real time, and with a timeout that is shorter than that of the monitor.
    let resource = machine.resource("web", HANGS_WHEN_RESTARTED);
    resource.with_short_timeout().expect("start", SUCCESS);
    machine.shell(CRASH);
    resource.wait_for_failure("(start timeout: 6000 ms)");

    // A start does not take such a service for a running one.
    resource.expect("start", SUCCESS);
    machine.wait_for_status("\"running\"");
    resource.expect_complete_stop();
}

pub fn monitor_and_stop_fail_if_the_program_cannot_be_killed() {
    let machine = Machine::new();
    machine.shell("mkdir /run/storage");
    mount_dead_storage(&machine.namespace, Path::new("/run/storage"));
    let resource = machine.start(
        "steps 'initialize 1000; register; on HUP set U; start; beat; await U; \
         exec /run/storage/file'",
    );

    machine.shell("kill -HUP $(sam-status --pid web)");
    machine.wait_for_status("\"being killed\"");

    resource.expect("monitor", SUCCESS);
    let_time_pass(&machine, TOO_LONG);
    resource.expect("monitor", SUCCESS);
    let resource = resource.with_short_timeout();
    resource.expect_reason("monitor", ERR_GENERIC, OUTAGE);
    resource.expect_reason("stop", ERR_GENERIC, "have survived SIGKILL");
}

pub fn monitor_succeeds_while_a_debugger_holds_the_program() {
    require(&[Ability::Tracing]);
    let machine = Machine::new();
    let resource = machine.start(
        "SAM_DEBUG_HOLD=1 steps 'initialize 1000; register; on HUP set U; start; beat; await U; \
         fork { hold instance 600000 }; sleep'",
    );

    machine.shell("kill -HUP $(sam-status --pid web)");
    machine.wait_for_status("\"held by a debugger\"");

    expect_lasting_success(&machine, &resource);
}

pub fn monitor_succeeds_in_the_states_that_were_asked_for() {
    let machine = Machine::new();
    let script = "exec steps 'initialize 0; register; say helper; sleep'";
    install_script(&machine.namespace, "helper", script);
    let cases = [
        ("stop", "stopped"),
        ("finalize", "finalized"),
        // The helper is no new version of the program, so it need not call sam_start.
        ("finalize; fork { exec helper }", "registered"),
        ("upgrade 1", "finalized"),
    ];

    for (step, state) in cases {
        let script = format!("initialize 0; register; on HUP set U; start; await U; {step}; sleep");
        let resource = machine.start(&format!("steps '{script}'"));
        machine.shell("kill -HUP $(sam-status --pid web)");
        machine.wait_for_status(&format!("\"{state}\""));
        if step.starts_with("upgrade") {
            machine.wait_for_status("\"running\"");
        }

        expect_lasting_success(&machine, &resource);
        resource.expect_complete_stop();
    }
}

pub fn only_an_uninterrupted_outage_counts() {
    let machine = Machine::new();
    let resource = machine.start(
        "SAM_LOG=off steps 'initialize 0; register; on HUP set U' 'start; sleep' \
         'say waiting; await U; start; sleep'",
    );
    let restart = |instance: u32| {
        machine.shell(CRASH);
        machine.wait_for_log(&format!("instance {instance}\nwaiting"));
    };
    let recover = || {
        machine.shell("kill -HUP $(sam-status --pid web)");
        machine.wait_for_status("\"running\"");
    };

    // A monitor sees the recovery.
    restart(2);
    resource.expect("monitor", SUCCESS);
    let_time_pass(&machine, TOO_LONG);
    recover();
    resource.expect("monitor", SUCCESS);

    // With a long interval, two monitors in a row each meet a restart.
    restart(3);
    resource.expect("monitor", SUCCESS);
    let_time_pass(&machine, TOO_LONG);
    recover();
    restart(4);
    resource.expect("monitor", SUCCESS);

    resource.expect_complete_stop();
    assert_eq!(machine.shell("ls /run/resource-agents"), "");
}

pub fn instance_that_works_when_the_third_monitor_watches_it_does_not_fail() {
    let machine = Machine::new();
    let mut resource = machine.start(
        "steps 'initialize 0; register; on HUP set U' 'start; sleep' 'await U; start; sleep'",
    );
    machine.shell(CRASH);
    machine.wait_for_log("instance 2\n");

    // For all that these monitors can tell, the instance has been late twice.
    for _ in 0..2 {
        resource.expect("monitor", SUCCESS);
        let_time_pass(&machine, TOO_LONG);
    }

    let recover_during_the_monitor = format!(
        r#""$0" "$1" &
        until [ $(wc -l <{FILES}.outage) = 3 ]; do sleep 0.1; done
        kill -HUP $(sam-status --pid web)
        wait $!"#
    );
    let wrapper = ["sh", "-c", &recover_during_the_monitor];
    resource.wrapper = &wrapper;
    resource.expect("monitor", SUCCESS);

    machine.shell(&format!("test ! -e {FILES}.outage"));
}

pub fn program_that_restarts_often_fails_only_if_it_never_works() {
    let machine = Machine::new();
    let start = |later_instances: &str| {
        let command = format!("steps 'initialize 0; register' 'start; sleep' '{later_instances}'");
        let resource = machine
            .resource("web", &command)
            .with("environment", "SAM_RESTART_EARLY=1")
            .with("restart_limit", "1000/1min");
        resource.expect("start", SUCCESS);
        machine.shell(CRASH);
        resource
    };

    // The first program works half of the time. The second is never seen working, but finishes
    // its jobs.
    for script in [
        "sleep 1000; start; sleep 1000; exit 1",
        "sleep 1100; start; exit 0",
    ] {
        let resource = start(script);
        for instance in 3..7 {
            machine.wait_for_log(&format!("instance {instance}\n"));
            resource.expect("monitor", SUCCESS);
            let_time_pass(&machine, TOO_LONG);
        }
        resource.expect_complete_stop();
        machine.shell(&format!("rm {LOG_FILE}"));
    }

    for script in ["sleep 300; exit 1", "sleep 300; exit 0"] {
        let resource = start(script).with_short_timeout();
        machine.wait_for_status("\"failing\":true");
        resource.expect("monitor", SUCCESS);

        let_time_pass(&machine, TOO_LONG);
        resource.wait_for_failure(OUTAGE);
        resource.expect_complete_stop();
    }
}

pub fn outage_has_no_limit_if_the_start_timeout_is_not_recorded() {
    let machine = Machine::new();
    let resource = machine.start(HANGS_WHEN_RESTARTED);
    machine.shell(&format!("rm {FILES}.start-timeout; {CRASH}"));
    machine.wait_for_status("\"registered\"");

    expect_lasting_success(&machine, &resource.with_short_timeout());
    resource.expect_complete_stop();
}
