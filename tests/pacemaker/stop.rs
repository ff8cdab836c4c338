//! The stop action.

use std::fs;
use std::path::Path;

use super::machine::{Cgroup, cgroup_v2, install_script};
use super::resource::*;
use crate::common::Running;
use crate::common::runner::skip;
use crate::common::shell::assert_contains;

/// Starts a process that ignores SIGTERM, and has none of the session, user, environment, title
/// and parent of the service.
const DISGUISED_HELPER: &str = "
    trap '' TERM
    setsid --fork setpriv --reuid 65534 env -i bash -c 'echo disguised; exec -a other sleep 1000'";

pub fn stop_lets_the_program_shut_down_in_order() {
    let machine = Machine::new();
    // The worker must outlive the program's handler, and each must get one signal.
    let script = r#"
        sh -c 'trap "echo worker; exit" TERM; echo ready; while :; do sleep 0.1; done' &
        trap 'sleep 1; echo program; exit' TERM
        wait"#;
    install_script(&machine.namespace, "program", script);
    let resource = machine.start("SAM_LOG=off sam-run -- program");
    machine.wait_for_log("ready");

    assert_eq!(resource.expect("stop", SUCCESS), "", "needs no SIGKILL");

    let log = machine.log().replace("Terminated\n", "");
    assert_eq!(log, "ready\nprogram\nworker\n");
    machine.assert_no_process();
    assert!(!machine.cgroups.of("web").exists());
}

pub fn stop_ends_the_leftovers_that_sam_run_keeps() {
    let elsewhere = Cgroup::new(&cgroup_v2());
    let machine = Machine::new();
    install_script(&machine.namespace, "helper", DISGUISED_HELPER);
    let resource = machine.start("sam-run --keep-leftovers -- sh -c 'helper; exec sleep 1000'");
    machine.wait_for_log("disguised");

    // The first helper moves to another cgroup, as a login does with pam_systemd(8).
    let directory = elsewhere.0.display();
    machine.shell(&format!(
        "helper=$(pgrep -o -u 65534)
        sam-restart web && kill -0 $helper && echo $helper >{directory}/cgroup.procs"
    ));

    resource.expect("monitor", SUCCESS);
    resource.with_short_timeout().expect_complete_stop();
}

pub fn stop_kills_what_remains_after_the_supervisor_was_killed() {
    let commands = [
        "steps 'initialize 0; register; ignore TERM; fork { exec helper }; start; sleep'",
        // A change of user clears the parent-death signal.
        "sam-run -- sh -c 'helper; trap \"\" TERM; exec setpriv --reuid 65534 sleep 1000'",
    ];

    for command in commands {
        let machine = Machine::new();
        install_script(&machine.namespace, "helper", DISGUISED_HELPER);
        let resource = machine.start(command);
        machine.wait_for_log("disguised");

        // Kill sam-run's helpers, the supervisor and its parent. All are stopped first, and
        // children come before their parents, so that none can react.
        machine.shell(
            "supervisor=$(sam-status --supervisor web)
            helpers=$(pgrep -x sam-agent; pgrep -x sam-guard) || true
            all=\"$helpers $supervisor $(ps -o ppid= $supervisor)\"
            kill -STOP $all
            kill -KILL $all",
        );

        resource.expect_reason("monitor", ERR_GENERIC, "processes of the service remain");
        assert!(machine.processes().len() >= 2, "{:?}", machine.processes());
        resource.with_short_timeout().expect_complete_stop();
    }
}

pub fn stop_kills_a_forking_service_with_and_without_cgroup_kill() {
    for has_cgroup_kill in [true, false] {
        let machine = Machine::new();
        // Each process starts its successor and exits.
        let script = "trap '' TERM; sleep 0.05; relay &";
        install_script(&machine.namespace, "relay", script);
        let resource = machine.start("relay; sam-run -- sh -c 'trap \"\" TERM; sleep 1000'");

        let file = machine.cgroups.of("web").join("cgroup.kill");
        if !has_cgroup_kill && file.exists() {
            machine.shell(&format!("mount -o bind,ro {0} {0}", file.display()));
        }

        resource.with_short_timeout().expect_complete_stop();
    }
}

pub fn stop_terminates_a_descendant_in_another_cgroup() {
    let elsewhere = Cgroup::new(&cgroup_v2());
    let machine = Machine::new();
    let resource = machine.start(WITH_SAM_RUN);

    let directory = elsewhere.0.display();
    machine.shell(&format!(
        "for pid in $(pgrep -x 'sam-.*|sleep'); do echo $pid >{directory}/cgroup.procs; done
        echo 1 >{directory}/cgroup.freeze"
    ));

    resource.expect("monitor", ERR_GENERIC);
    resource.expect_complete_stop();
}

pub fn stop_thaws_a_service_under_the_freezer_of_cgroup_v1() {
    let hierarchy = Path::new("/sys/fs/cgroup/freezer");
    if !hierarchy.exists() {
        skip("the freezer of cgroup v1 is not mounted");
    }
    let freezer = Cgroup::new(hierarchy);
    let machine = Machine::new();
    let resource = machine.start(WITH_LIBRARY);

    let directory = freezer.0.display();
    machine.shell(&format!(
        "for pid in $(pgrep -x steps); do echo $pid >{directory}/cgroup.procs; done"
    ));
    let _frozen = Frozen::new(&freezer);

    resource.expect_reason("monitor", ERR_GENERIC, "is frozen");
    resource.expect_complete_stop();
}

/// Keeps a cgroup of v1 frozen. If a test fails, its processes can be killed only after the drop.
struct Frozen<'a>(&'a Cgroup);

impl Frozen<'_> {
    fn new(cgroup: &Cgroup) -> Frozen<'_> {
        fs::write(cgroup.0.join("freezer.state"), "FROZEN").unwrap();
        Frozen(cgroup)
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        fs::write(self.0.0.join("freezer.state"), "THAWED").unwrap();
    }
}

pub fn stop_spares_other_resources_and_a_process_with_the_remembered_pid() {
    let machine = Machine::new();
    let others = ["web2", "web:0", "web:1"].map(|name| machine.resource(name, WITH_SAM_RUN));
    for other in &others {
        other.expect("start", SUCCESS);
    }
    // A supervisor that Pacemaker has not started has the name of the resource.
    let words = ["sam-run", "--name", "web", "--", "sleep", "1000"];
    let _stranger = Running::start_with_one_pipe(machine.namespace.command(&words));
    machine.shell("sam-status --wait 30s web");
    let stranger = machine.supervisor("web");
    let resource = machine.resource("web", &format!("sleep 2000 & {WITH_SAM_RUN}"));
    resource.expect("monitor", NOT_RUNNING);
    resource.expect("start", SUCCESS);

    // The agent now remembers the stranger's pid, as if that pid had been reused.
    let file = "/run/resource-agents/libsam-web.supervisor";
    machine.shell(&format!("test -s {file}; echo {stranger} >{file}"));
    resource.expect("monitor", ERR_GENERIC);
    resource.expect("stop", SUCCESS);
    others[1].expect("stop", SUCCESS);

    assert_eq!(machine.supervisor("web"), stranger);
    assert_contains(&machine.shell("sam-status web"), &["running"]);
    others[0].expect("monitor", SUCCESS);
    others[1].expect("monitor", NOT_RUNNING);
    others[2].expect("monitor", SUCCESS);
    assert_eq!(machine.shell("pgrep -c -x sleep"), "3");
}
