//! The monitor action.

use std::fs;

use nix::sys::signal::Signal::{SIGCONT, SIGKILL, SIGSTOP};

use super::machine::install_script;
use super::resource::*;
use crate::common::{prefix, wait_until};

pub fn monitor_succeeds_during_a_restart() {
    let machine = Machine::new();

    for command in [WITH_LIBRARY, WITH_SAM_RUN] {
        let resource = machine.start(&format!("SAM_RESTART_DELAY=1h {command}"));

        // A stopped instance is the supervisor's business.
        machine.shell("kill -STOP $(sam-status --pid web)");
        resource.expect("monitor", SUCCESS);

        machine.shell("kill -KILL $(sam-status --pid web)");
        machine.wait_for_status("\"delayed\"");

        resource.expect("monitor", SUCCESS);
        resource.expect_complete_stop();
    }
}

pub fn monitor_fails_while_the_supervisor_is_stopped() {
    let machine = Machine::new();

    for command in [WITH_LIBRARY, WITH_SAM_RUN] {
        let resource = machine.start(command);
        let supervisor = machine.supervisor("web");

        machine.namespace.signal(supervisor, SIGSTOP);
        resource.expect_reason("monitor", ERR_GENERIC, "is stopped");
        machine.namespace.signal(supervisor, SIGCONT);
        resource.expect("monitor", SUCCESS);

        machine.namespace.signal(supervisor, SIGSTOP);
        assert_eq!(resource.expect("stop", SUCCESS), "", "needs no SIGKILL");
        machine.assert_no_process();
    }
}

pub fn monitor_fails_while_the_supervisor_is_frozen() {
    let machine = Machine::new();
    let resource = machine.start(WITH_SAM_RUN);

    fs::write(machine.cgroups.of("web").join("cgroup.freeze"), "1").unwrap();

    resource.expect_reason("monitor", ERR_GENERIC, "is frozen");
    assert_eq!(resource.expect("stop", SUCCESS), "", "needs no SIGKILL");
    machine.assert_no_process();
}

pub fn monitor_fails_if_only_a_nested_supervisor_remains() {
    let machine = Machine::new();
    // The helper's supervisor inherits the name of the resource.
    let resource = machine
        .start("steps 'initialize 0; register; fork { exec sam-run sleep 1000 }; start; sleep'");
    wait_until("the helper", || {
        machine.processes().contains(&"sleep\x001000\0".into())
    });

    machine.shell("kill -KILL $(pgrep --oldest -x steps)");

    resource.expect_reason("monitor", ERR_GENERIC, "processes of the service remain");
    resource.expect_complete_stop();
}

pub fn monitor_follows_a_program_that_has_upgraded_itself() {
    let machine = Machine::new();
    let resource =
        machine.start("steps 'initialize 0; register; on HUP set U; start; await U; upgrade 1'");
    let first = machine.supervisor("web");

    let second = machine.shell("sam-status --pid web");
    machine.shell(&format!("kill -HUP {second}"));
    machine.wait_for_status(&format!("\"supervisor\":{second},"));
    assert!(machine.namespace.process(first).is_alive());
    resource.expect("monitor", SUCCESS);

    machine.shell(&format!("kill -STOP {second}"));
    resource.expect_reason(
        "monitor",
        ERR_GENERIC,
        &format!("(pid {second}) is stopped"),
    );
    resource.expect_complete_stop();
}

pub fn monitor_that_cannot_tell_does_not_say_not_running() {
    let machine = Machine::new();
    let break_sam_status = format!(
        "mount --bind /bin/false '{}/bin/sam-status'",
        prefix().display()
    );

    for damage in ["rm -r /run/resource-agents", &break_sam_status] {
        let resource = machine.start(WITH_SAM_RUN);

        machine.shell(damage);

        resource.expect("monitor", ERR_GENERIC);
        resource.expect_complete_stop();
    }
}

pub fn agent_reads_json_in_any_order_and_spacing() {
    let machine = Machine::new();
    let reformat = "import json, sys
programs = json.load(sys.stdin)
for program in programs:
    program['added'] = {'state': 'ended', 'inner': {'supervisor': 1}, 'list': [1, ':', '}']}
json.dump(programs, sys.stdout, indent=1, sort_keys=True, separators=(' ,', ' : '))";
    fs::write(machine.namespace.outside_path("/run/reformat"), reformat).unwrap();
    // The agent prefers a PATH that already has the directory of the tools.
    let tools = prefix().join("bin").display().to_string();
    let script = format!("'{tools}/sam-status' \"$@\" | /usr/bin/python3 /run/reformat");
    install_script(&machine.namespace, "sam-status", &script);
    let path = format!("PATH=/usr/bin:/bin:{tools}");
    let wrapper = ["env", &path];

    let mut resource = machine.resource("web", r#"sam-run --name '\"},{"state":\' sleep 1000"#);
    resource.wrapper = &wrapper;
    resource.expect("start", SUCCESS);
    resource.expect("monitor", SUCCESS);
    resource.expect_complete_stop();

    let command = "sam-run --restart-delay 1h --check false -- sh -c 'exit 5'";
    let resource = resource.with("command", command);
    resource.expect_reason("start", ERR_GENERIC, "exited with status 5");
}

pub fn monitor_gives_the_exit_status_after_the_restart_limit() {
    let machine = Machine::new();
    let resource = machine
        .resource("web", WITH_LIBRARY)
        .with("restart_limit", "1/1h");
    resource.expect("start", SUCCESS);
    let kill_instance = || {
        let pid = machine.shell("sam-status --pid web");
        machine.namespace.signal(pid.parse().unwrap(), SIGKILL);
    };

    kill_instance();
    machine.wait_for_status("\"restarts\":1");
    machine.wait_for_status("\"running\"");
    resource.expect("monitor", SUCCESS);

    kill_instance();
    wait_until("the supervisor to exit", || machine.processes().is_empty());
    resource.expect_reason("monitor", NOT_RUNNING, "exited with status 137");
}
