//! The parameters of the agent, and its conformance to OCF.

use super::resource::*;
use crate::common::shell::assert_contains;
use crate::common::tools::output_of;

pub fn ocf_tester_passes() {
    let machine = Machine::new();

    for command in [WITH_LIBRARY, WITH_SAM_RUN] {
        let parameter = format!("command={}", command.replace('\'', "\""));
        let words = ["ocf-tester", "-n", "web", "-o", &parameter, AGENT];

        let output = output_of(&mut machine.namespace.command(&words));

        assert_contains(&output, &["passed all tests"]);
        machine.assert_no_process();
    }
}

pub fn command_gets_its_user_directory_environment_and_log() {
    let machine = Machine::new();
    let script = "id -un; pwd; env; grep SigIgn /proc/self/status; echo error >&2; exec sleep 1000";
    machine.shell(&format!("mkdir '/run/a b'; echo earlier >{LOG_FILE}"));
    let resource = machine
        .resource("web", &format!("sam-run -- sh -c '{script}'"))
        .with("user", "nobody")
        .with("directory", "/run/a b")
        .with("environment", "A=1 B='two words'");

    resource.expect("start", SUCCESS);

    machine.wait_for_log("error\n");
    let log = machine.log();
    let lines = [
        "\nnobody\n/run/a b\n",
        "\nA=1\n",
        "\nB=two words\n",
        "\nUSER=nobody\n",
    ];
    assert_contains(&log, &lines);
    assert!(log.starts_with("earlier\n"), "{log}");
    // The last digits of SigIgn are the signals 1 to 16. glibc reserves some of the others.
    assert_contains(&log, &["0000\nerror\n"]);
    assert!(!log.contains("OCF_RESKEY"), "{log}");
    machine.shell("sam-status --user nobody web");
    resource.expect("monitor", SUCCESS);
    resource.expect_complete_stop();
}

pub fn invalid_parameters_fail_the_start_but_not_the_probe_or_the_stop() {
    let machine = Machine::new();
    let valid = machine.resource("web", WITH_SAM_RUN);
    let cases = [
        ("command", "", ERR_CONFIGURED, "is required"),
        ("command", "sam-run '", ERR_CONFIGURED, "shell syntax"),
        ("environment", "A='", ERR_CONFIGURED, "shell syntax"),
        ("restart_limit", "often", ERR_CONFIGURED, "expected N/TIME"),
        ("user", "no-such-user", ERR_INSTALLED, "does not exist"),
        ("directory", "/no/such", ERR_INSTALLED, "does not exist"),
    ];

    for (parameter, value, code, reason) in cases {
        let resource = valid.with(parameter, value);

        resource.expect("monitor", NOT_RUNNING);
        resource.expect_reason("validate-all", code, reason);
        resource.expect_reason("start", code, reason);
        resource.expect_complete_stop();
    }

    // At this level, a parameter need not be valid on the host.
    let mut resource = valid.with("user", "no-such-user");
    resource.wrapper = &["env", "OCF_CHECK_LEVEL=0"];
    resource.expect("validate-all", SUCCESS);

    let resource = valid.with("logfile", "/no/such/file");
    resource.expect_reason("start", ERR_GENERIC, "/no/such/file");
    resource.expect_complete_stop();
}
