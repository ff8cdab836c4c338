//! Three nodes with corosync and Pacemaker.

use std::{fs, thread};

use super::machine::{self, ResourceCgroups};
use crate::cluster::corosync::Cluster;
use crate::cluster::namespace::Namespace;
use crate::cluster::timing::observe_for;
use crate::common::runner::explain_failure;
use crate::common::shell::read;
use crate::common::tools::output_of;
use crate::common::{Running, wait_until};

/// corosync's default. With a shorter timeout, a busy host could make a healthy node look lost.
const TOKEN_MS: u64 = 3000;

/// The pause between two queries, each of which starts a large program.
const QUERY_PAUSE_MS: u64 = 500;

const LOG_PATH: &str = "/var/log/pacemaker/pacemaker.log";

/// The initial configuration. Fencing is off. By default, the first election would
/// begin only after 20 seconds, and a busy host would get one action at a time.
const CIB: &str = r#"
<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="fencing" name="stonith-enabled" value="false"/>
        <nvpair id="election" name="dc-deadtime" value="5s"/>
        <nvpair id="throttle" name="load-threshold" value="10000%"/>
      </cluster_property_set>
    </crm_config>
    <nodes/>
    <resources/>
    <constraints/>
  </configuration>
  <status/>
</cib>"#;

/// Does what the installation of the package would, and starts the node `$1` with the CIB `$2`.
const START_SCRIPT: &str = r#"
    hostname "$1"
    getent group haclient || groupadd --system haclient
    getent passwd hacluster || useradd --system --gid haclient hacluster
    mkdir -p /var/lib/pacemaker/cib /var/lib/pacemaker/pengine /var/log/pacemaker
    echo "$2" >/var/lib/pacemaker/cib/cib.xml
    chown -R hacluster:haclient /var/lib/pacemaker /var/log/pacemaker
    exec pacemakerd"#;

pub struct Pacemaker {
    // The fields are dropped in this order.
    _daemons: Vec<Running>,
    pub corosync: Cluster,
    _cgroups: Vec<ResourceCgroups>,
}

impl Pacemaker {
    /// The names of the nodes, in the order of their indexes.
    pub const NODES: [&str; 3] = ["node1", "node2", "node3"];

    /// Starts the cluster, and waits until all nodes are online.
    pub fn start() -> Pacemaker {
        let corosync = Cluster::with_token_timeout(TOKEN_MS);

        let mut daemons = Vec::new();
        let mut cgroups = Vec::new();
        for (node, name) in corosync.nodes.iter().zip(Self::NODES) {
            cgroups.push(machine::install(&node.namespace));
            machine::install_test_program(&node.namespace, "exclusive_server");

            let words = ["sh", "-ec", START_SCRIPT, "sh", name, CIB];
            daemons.push(Running::start_with_one_pipe(node.namespace.command(&words)));
        }

        let pacemaker = Pacemaker {
            _daemons: daemons,
            corosync,
            _cgroups: cgroups,
        };
        pacemaker.wait_until_complete();
        pacemaker
    }

    pub fn node(&self, index: usize) -> &Namespace {
        &self.corosync.nodes[index].namespace
    }

    /// Runs a shell script on the first node. It must succeed.
    pub fn shell(&self, script: &str) -> String {
        output_of(&mut self.node(0).command(&["sh", "-ec", script]))
    }

    /// Runs the first block of commands in docs/pacemaker.md that contains `text`.
    pub fn run_documented(&self, text: &str) {
        let guide = read("docs/pacemaker.md");
        let commands = guide
            .split("```sh\n")
            .skip(1)
            .map(|rest| rest.split_once("```").unwrap().0)
            .find(|commands| commands.contains(text));
        self.shell(commands.expect(text));
    }

    /// Runs the first block of commands in docs/pacemaker.md, and then the script `adjustments`.
    /// The resources start only after that.
    pub fn create_documented_resources(&self, adjustments: &str) {
        self.shell("crm_attribute --name maintenance-mode --update true");
        self.run_documented("pcs resource create");
        self.shell(adjustments);
        self.shell("crm_attribute --name maintenance-mode --delete");
    }

    /// Returns the state of the cluster, with all failures, as the first node sees it.
    pub fn status(&self) -> String {
        self.node(0)
            .output("crm_mon --one-shot --inactive --failcounts")
    }

    /// Waits until all nodes are online.
    pub fn wait_until_complete(&self) {
        wait_until("all nodes to be online", || {
            observe_for(QUERY_PAUSE_MS);
            self.status().contains("Online: [ node1 node2 node3 ]")
        });
    }

    /// Waits until Pacemaker has nothing left to do.
    pub fn settle(&self) {
        self.shell("crm_resource --wait --timeout 60s");
    }
}

impl Drop for Pacemaker {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }

        explain_failure(&self.status());
        for index in 0..Self::NODES.len() {
            let log = fs::read_to_string(self.node(index).outside_path(LOG_PATH));
            let words = ["notice: Result of", "notice: Actions:", "error:", "crit:"];
            for line in log.unwrap_or_default().lines() {
                if words.iter().any(|word| line.contains(word)) {
                    explain_failure(line);
                }
            }
        }
    }
}
