//! `make check-fencing`: a service that cannot be killed moves once its node has been fenced.
//!
//! The resources are those of docs/pacemaker.md with their real timeouts, so a test takes minutes.

use std::fs;
use std::time::Duration;

use nix::sys::signal::Signal::SIGKILL;

use super::cluster::Pacemaker;
use super::machine::{install_script, mount_dead_storage};
use super::service::Service;
use crate::cluster::timing::{now_ms, observe_for};
use crate::common::runner::{Module, test_list};
use crate::common::shell::assert_contains;
use crate::common::tools::Scratch;
use crate::common::{Process, signal, wait_until};

/// The index of the node whose storage fails. The test runs its commands on the first node.
const VICTIM: usize = 2;

/// How long Pacemaker may take to ask for fencing: the start and stop timeouts, and a margin.
const PATIENCE_MS: u64 = 240_000;

/// The fence agent. It runs inside a node, so it only writes the name of the target to `$request`,
/// and waits until the test has removed that file.
const FENCE_AGENT: &str = r#"
    options=$(cat)
    case $options in
    *action=metadata*)
        echo '<resource-agent name="fence_test"><parameters><parameter name="port"/></parameters>
              <actions><action name="off"/><action name="monitor"/></actions></resource-agent>' ;;
    *action=off*)
        echo "$options" | sed -n 's/^port=//p' >"$request.new"
        mv "$request.new" "$request"
        while [ -e "$request" ]; do sleep 0.1; done ;;
    *action=monitor*) ;;
    *) exit 1 ;;
    esac"#;

const ENABLE_FENCING: &str = r#"
    cibadmin --create --scope resources --xml-text '
        <primitive id="fence" class="stonith" type="fence_test">
          <instance_attributes id="fence-options">
            <nvpair id="fence-hosts" name="pcmk_host_list" value="node1 node2 node3"/>
            <nvpair id="fence-action" name="pcmk_reboot_action" value="off"/>
          </instance_attributes>
        </primitive>'
    crm_attribute --name stonith-enabled --update true"#;

/// A fence device that turns a node off by killing all its processes.
struct FenceDevice<'a> {
    pacemaker: &'a Pacemaker,
    scratch: Scratch,
}

impl FenceDevice<'_> {
    fn install(pacemaker: &Pacemaker) -> FenceDevice<'_> {
        let scratch = Scratch::new("fence");
        let request = scratch.path("request");
        let script = format!("request='{}'{FENCE_AGENT}", request.display());
        for node in &pacemaker.corosync.nodes {
            install_script(&node.namespace, "fence_test", &script);
            node.namespace.run("mv /usr/bin/fence_test /usr/sbin");
        }

        pacemaker.shell(ENABLE_FENCING);
        FenceDevice { pacemaker, scratch }
    }

    /// Waits until Pacemaker asks to turn a node off, and returns the name of that node.
    fn wait_for_request(&self) -> String {
        let deadline_ms = now_ms() + PATIENCE_MS;
        loop {
            if let Ok(target) = fs::read_to_string(self.scratch.path("request")) {
                return target.trim_end().to_owned();
            }
            assert!(now_ms() < deadline_ms, "no node is fenced");
            observe_for(100);
        }
    }

    /// Turns the node off, and tells the fence agent.
    fn turn_off(&self, index: usize) {
        self.pacemaker.corosync.disconnect(index);

        // The init process of a PID namespace is the last one to terminate.
        let init_pid = self.pacemaker.node(index).init_pid;
        signal(init_pid, SIGKILL);
        wait_until("the node to be off", || !Process::of(init_pid).is_alive());

        fs::remove_file(self.scratch.path("request")).unwrap();
    }
}

/// Starts the resources of the guide, and lets the storage of one of them fail.
fn storage_fails_under(resource: &str) {
    let pacemaker = Pacemaker::start();
    let fence = FenceDevice::install(&pacemaker);
    let mut web = Service::install(&pacemaker, "server", "http");
    let mut counter = Service::install(&pacemaker, "counter", "library");
    let service = if resource == "web" {
        &mut web
    } else {
        &mut counter
    };

    let victim = Pacemaker::NODES[VICTIM];
    pacemaker.create_documented_resources(&format!(
        "cibadmin --create --scope constraints --xml-text \
         \"<rsc_location id='victim' rsc='{resource}' node='{victim}' score='50'/>\""
    ));
    assert_eq!(service.wait_for_next_instance().node, VICTIM);
    pacemaker.settle();

    // The next instance blocks when it opens its file.
    mount_dead_storage(pacemaker.node(VICTIM), service.directory());
    service.crash();
    let failed_at = service.recorded("failed")[0].at;

    assert_eq!(fence.wait_for_request(), victim);
    let fenced_at = Duration::from_millis(now_ms());
    assert_contains(&pacemaker.status(), &["have survived SIGKILL"]);
    assert_eq!(service.recorded("began").len(), 1, "started before fencing");
    fence.turn_off(VICTIM);

    let successor = service.wait_for_next_instance();
    assert_ne!(successor.node, VICTIM);
    assert_eq!(service.recorded("overlap"), []);
    pacemaker.settle();
    let location = pacemaker.shell(&format!("crm_resource --locate --resource {resource}"));
    assert_contains(&location, &[Pacemaker::NODES[successor.node]]);

    println!(
        "\n{resource}: fenced after {} s, running on another node after {} s",
        (fenced_at - failed_at).as_secs(),
        (successor.at - failed_at).as_secs()
    );
}

fn program_with_the_library_moves_when_its_storage_fails() {
    storage_fails_under("counter");
}

fn program_under_sam_run_moves_when_its_storage_fails() {
    storage_fails_under("web");
}

pub fn tests() -> Module {
    let tests = test_list![
        program_with_the_library_moves_when_its_storage_fails,
        program_under_sam_run_moves_when_its_storage_fails,
    ];
    Module::new("system::pacemaker_fencing", tests)
}
