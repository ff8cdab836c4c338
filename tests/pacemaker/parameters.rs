//! The parameters of the agent, and its conformance to OCF.

use super::machine::install_script;
use super::resource::*;
use crate::common::host::{Ability, require, require_programs};
use crate::common::shell::assert_contains;
use crate::common::tools::output_of;
use crate::common::wait_until;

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
        .with(
            "environment",
            "A=$(echo >/dev/stderr && echo 1) B='two words'",
        );

    resource.expect("start", SUCCESS);

    machine.wait_for_log("\nerror\n");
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

pub fn command_does_not_inherit_the_umask_of_pacemaker() {
    let machine = Machine::new();
    let command = "touch /run/file; sam-run --listen /run/socket -- sleep 1000";

    for logfile in ["/dev/null", LOG_FILE] {
        let mut resource = machine.resource("web", command).with("logfile", logfile);
        resource.wrapper = &["sh", "-c", "umask 026; exec \"$0\" \"$1\""];
        resource.expect("start", SUCCESS);

        let modes = machine.shell("stat -c %a /run/file /run/socket; rm /run/file");
        assert_eq!(modes, "644\n666");
        resource.expect_complete_stop();
    }
    assert_eq!(machine.shell(&format!("stat -c %a {LOG_FILE}")), "640");
}

pub fn errors_without_a_log_file_are_discarded() {
    let machine = Machine::new();
    // The helper writes again when it is asked to stop, which is after the supervisor has exited.
    let script = r#"
        trap 'sleep 0.5; echo bye >&2 && touch /run/data/stopped; exit' TERM
        head -c 50000000 /dev/zero >/dev/stderr && touch /run/data/written
        while :; do sleep 0.1; done"#;
    install_script(&machine.namespace, "helper", script);
    machine.shell("install -d -o nobody /run/data");
    let resource = machine
        .resource("web", &format!("helper & {WITH_SAM_RUN}"))
        .with("user", "nobody")
        .with("logfile", "/dev/null");

    resource.expect("start", SUCCESS);

    wait_until("the output", || machine.shell("ls /run/data") == "written");
    let used_kib = machine.shell("df --output=used /run | tail -n 1");
    assert!(
        used_kib.trim().parse::<u32>().unwrap() < 10_000,
        "{used_kib}"
    );
    assert_eq!(resource.expect("stop", SUCCESS), "", "needs no SIGKILL");
    assert_eq!(machine.shell("ls /run/data"), "stopped\nwritten");
    machine.assert_no_process();
}

pub fn variables_appear_on_no_command_line() {
    require_programs(&["strace"]);
    require(&[Ability::Tracing]);
    let machine = Machine::new();
    // Quotes, a backslash, and more text than a pipe holds.
    let padding = "x".repeat(70_000);
    let environment = format!(r#"A='secret "$1" \n' PADDING={padding} B=$(echo "$USER")"#);
    let command = "C=secret sam-run --check 'pgrep -x sleep' -- \
                   sh -c 'printenv A B C; readlink /dev/fd/0; exec sleep 1000'";
    let mut resource = machine.resource("web", command).with("user", "nobody");
    resource = resource.with("environment", &environment);
    // The trace also has the commands that are too brief for ps(1).
    resource.wrapper = &[
        "sh",
        "-c",
        r#"strace -f -e trace=execve -s 1000 -o /run/trace sh -c '"$0" start && "$0" stop' "$0""#,
    ];

    resource.expect("start", SUCCESS);

    let output = "secret \"$1\" \\n\nnobody\nsecret\n/dev/null\n";
    assert_contains(&machine.log(), &[output]);
    let trace = machine.shell("cat /run/trace");
    assert_contains(&trace, &[r#"["sleep", "1000"]"#]);
    assert!(!trace.contains("secret"), "{trace}");
}

/// The shells that distributions install as sh. They differ in what they reject, and in what their
/// error messages quote.
const SHELLS: [&str; 2] = ["dash", "bash"];

/// Returns a machine whose sh is this shell.
fn machine_with_shell(shell: &str) -> Machine {
    let machine = Machine::new();
    machine.shell(&format!("ln -sf $(command -v {shell}) /usr/bin/sh"));
    machine
}

pub fn environment_may_be_any_list_of_words() {
    let cases = [
        (r#"A='1&2;3' B="<4>|"\("#, "1&2;3,<4>|("),
        ("A='one\ntwo' \\\n B=2\n", "one\ntwo,2"),
        ("A=1#2 # it's no B=3 & more\n\n# nor this", "1#2,"),
        ("A='1$x' B=$A", "1$x,"),
        ("A=€ B=2;", "€,2"),
        ("A=$(cat /run/value) B=`echo x | tr x y`", "a & b,y"),
        ("$(cat /run/variables)", "1&2,3;4"),
        ("# nothing", ","),
        ("", ","),
    ];
    // The command must get its standard error back, and not the agent's copy of it.
    let command = format!(
        r#"sh -c 'echo "[$A,$B]"' >&2; test -e /dev/fd/3 || test -e /dev/fd/4 || {WITH_SAM_RUN}"#
    );

    for shell in SHELLS {
        let machine = machine_with_shell(shell);
        machine.shell(r"echo 'a & b' >/run/value; printf 'A=1&2\nB=3;4\n' >/run/variables");

        for (environment, values) in cases {
            let resource = machine.resource("web", &command);
            let mut resource = resource.with("environment", environment);
            // make(1) may have passed this descriptor to the test.
            resource.wrapper = &["sh", "-c", r#"exec "$0" "$1" 3>&- 4>&-"#];

            resource.expect("validate-all", SUCCESS);
            resource.expect("start", SUCCESS);

            assert_contains(&machine.log(), &[&format!("[{values}]\n")]);
            resource.expect("stop", SUCCESS);
            assert!(!machine.log().contains("environment"), "{}", machine.log());
            machine.shell(&format!("rm {LOG_FILE}"));
        }
    }
}

pub fn environment_with_an_operator_is_refused_without_being_quoted() {
    for shell in SHELLS {
        let machine = machine_with_shell(shell);
        let valid = machine.resource("web", WITH_SAM_RUN);

        for operator in [
            "&", "&&", ";", "|", ">", "<", "(", ")", "\n", "'", "\"", "`",
        ] {
            let resource = valid.with("environment", &format!("A=secret{operator}/run/secret"));

            for action in ["validate-all", "start"] {
                let errors = resource.expect(action, ERR_CONFIGURED);
                assert_contains(&errors, &["\"environment\" is not a line of words"]);
                assert!(!errors.contains("secret"), "{shell}: {errors}");
            }
        }
        machine.shell(&format!("test ! -e /run/secret; test ! -e {LOG_FILE}"));
    }
}

pub fn error_in_an_expansion_of_the_environment_is_not_quoted() {
    for shell in SHELLS {
        let machine = machine_with_shell(shell);
        let failing = machine.resource("web", "exit 3");

        for (environment, reason) in [
            ("A=$HOME a-secret", "\"environment\""),
            ("$(echo A=1 a-secret)", "\"environment\""),
            ("A=${secret?}", "\"environment\""),
            ("A=${secret!}", "\"environment\""),
            ("A=$(secret)", "a variable may be empty"),
        ] {
            let resource = failing.with("environment", environment);

            let errors = resource.expect("start", ERR_GENERIC);

            assert_contains(&errors, &[reason]);
            let messages = errors + &machine.log();
            assert!(!messages.contains("secret"), "{shell}: {messages}");
        }
    }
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

    // The start finds these only by trying.
    for (parameter, value) in [
        ("restart_limit", "5/10mn"),
        ("environment", "JAVA_OPTS=-Xms1g -Xmx2g"),
    ] {
        let resource = valid.with(parameter, value);
        resource.expect_reason("validate-all", ERR_CONFIGURED, parameter);

        let resource = resource.with("command", "sam-run --check false false");
        resource.expect_reason("start", ERR_GENERIC, parameter);
    }

    // An invalid limit does no harm if the command overrides it.
    let resource = machine
        .resource("web", "sam-run --restart-limit 1/1h sleep 1000")
        .with("restart_limit", "5/10mn");
    resource.expect("start", SUCCESS);
    resource.expect_complete_stop();

    // Validation runs no part of a parameter.
    let resource = valid.with("environment", "A=$(touch /run/ran) B='a b'");
    resource.expect("validate-all", SUCCESS);
    machine.shell("test ! -e /run/ran");

    // At this level, a parameter need not be valid on the host.
    let mut resource = valid.with("user", "no-such-user");
    resource.wrapper = &["env", "OCF_CHECK_LEVEL=0"];
    resource.expect("validate-all", SUCCESS);

    let resource = valid.with("logfile", "/no/such/file");
    resource.expect_reason("start", ERR_GENERIC, "/no/such/file");
    resource.expect_complete_stop();
}
