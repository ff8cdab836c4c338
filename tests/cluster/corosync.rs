//! Real corosync daemons, each in a namespace of its own, and clusters of them.

use std::{collections::BTreeMap, fs, thread};

use nix::sys::signal::Signal::{SIGCONT, SIGSTOP};

use super::{namespace::Namespace, program::Program};
use crate::common::tools::{command_of, output_of};
use crate::common::{Process, Running, runner::explain_failure, signal, wait_until};

const CONFIG: &str = "/run/corosync/corosync.conf";
const LOG: &str = "/run/corosync/corosync.log";
const QUORATE: &str = "Quorate:          Yes";

/// The time without a token after which corosync declares a node lost.
pub const TOKEN_MS: u64 = 1000;

/// A namespace with a corosync daemon.
pub struct Node {
    // Dropped before the namespace, which ends only when all its processes have been reaped.
    daemon: Option<Running>,
    pub namespace: Namespace,
}

impl Node {
    /// Starts a node that is alone in its cluster, and waits until it is quorate.
    pub fn alone() -> Node {
        let mut node = Node::prepare(&["127.0.0.1"]);
        node.start();
        node
    }

    /// Starts the same node, and makes it lose quorum.
    pub fn without_quorum() -> Node {
        let node = Node::alone();
        node.lose_quorum();
        node
    }

    /// Makes a namespace in which corosync is configured and not started.
    fn prepare(addresses: &[&str]) -> Node {
        let node = Node {
            daemon: None,
            namespace: Namespace::new(),
        };
        fs::write(node.namespace.path(CONFIG), config(addresses)).unwrap();
        node
    }

    fn spawn(&mut self) {
        // Started by a shell, because nsenter itself would stop together with a frozen child, and never reap it.
        let shell = self
            .namespace
            .command(&["sh", "-c", "corosync -f -c \"$0\" & wait", CONFIG]);
        self.daemon = Some(Running::start_with_one_pipe(shell));
    }

    /// Starts corosync, and waits until it is quorate.
    pub fn start(&mut self) {
        self.spawn();
        self.wait_for_status(&[QUORATE]);
    }

    /// Starts `c-tests/steps` on this node, and lets it register.
    pub fn register(&self, interval_ms: u64, policy: u32) -> Program {
        Program::steps(&self.namespace, &[]).register(interval_ms, policy)
    }

    /// Returns the pid of corosync, as seen from outside.
    fn pid(&self) -> i32 {
        let shell = Process::of(self.daemon.as_ref().expect("corosync runs").pid()).first_child();
        Process::of(shell).first_child()
    }

    /// Kills corosync.
    pub fn kill(&mut self) {
        drop(self.daemon.take().expect("corosync runs"));
    }

    /// Stops corosync by SIGSTOP, so that it does not answer.
    pub fn freeze(&self) {
        signal(self.pid(), SIGSTOP);
        wait_until("corosync to stop", || {
            Process::of(self.pid()).status("State").starts_with('T')
        });
    }

    /// Continues a frozen corosync.
    pub fn thaw(&self) {
        signal(self.pid(), SIGCONT);
    }

    /// Makes the node, which has one vote, lose quorum.
    pub fn lose_quorum(&self) {
        self.namespace
            .must("corosync-cmapctl -s quorum.expected_votes u32 3");
        self.wait_for_status(&["Quorate:          No"]);
    }

    /// Makes the node quorate again.
    pub fn regain_quorum(&self) {
        self.namespace
            .must("corosync-cmapctl -s quorum.expected_votes u32 1");
        self.wait_for_status(&[QUORATE]);
    }

    fn wait_for_status(&self, lines: &[&str]) {
        wait_until(&lines.join(", "), || {
            let status = self.namespace.run("corosync-quorumtool -s");
            lines.iter().all(|line| status.contains(line))
        });
    }

    /// Returns the keys below `resources.process.` and `below`. Maps the rest of each name to "(type) = value".
    pub fn keys(&self, below: &str) -> BTreeMap<String, String> {
        let prefix = format!("resources.process.{below}");
        let shown = self.namespace.run(&format!("corosync-cmapctl -b {prefix}"));
        let keys = shown
            .lines()
            .filter_map(|line| line.strip_prefix(&prefix)?.split_once(' '));
        keys.map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    pub fn keys_of(&self, program: &Program) -> BTreeMap<String, String> {
        self.keys(&format!("{}.", program.supervisor))
    }

    /// Waits until cmap has all keys of a program, with this state.
    pub fn wait_for_state(&self, program: &Program, state: &str) {
        wait_until(&format!("the state {state:?}"), || {
            let keys = self.keys_of(program);
            let is_whole = keys
                .keys()
                .eq(["last_updated", "poll_period", "recovery", "state"]);
            is_whole && keys["state"] == format!("(str) = {state}")
        });
    }

    /// Waits until cmap has no keys of any supervisor.
    pub fn wait_for_no_keys(&self) {
        wait_until("the keys to go", || self.keys("").is_empty());
    }

    /// Returns all that corosync has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(self.namespace.path(LOG)).unwrap_or_default()
    }

    /// Waits until corosync has logged `text`.
    pub fn logs(&self, text: &str) {
        wait_until(text, || self.log().contains(text));
    }

    /// Fails if corosync's watchdog service has logged a failure.
    pub fn assert_no_failure(&self) {
        let is_failure = |line: &str| line.contains("failed!") || line.contains("too late");
        assert_eq!(
            self.log()
                .lines()
                .find(|line| line.contains("[WD ") && is_failure(line)),
            None
        );
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if thread::panicking() {
            explain_failure(&format!(
                "keys: {:#?}\ncorosync: {}",
                self.keys(""),
                self.log()
            ));
        }
    }
}

/// Returns a configuration of corosync for nodes with these addresses.
fn config(addresses: &[&str]) -> String {
    let nodes: String = (1..)
        .zip(addresses)
        .map(|(id, address)| {
            format!("node {{\nring0_addr: {address}\nnodeid: {id}\nname: node{id}\n}}\n")
        })
        .collect();
    format!(
        "totem {{\nversion: 2\ncluster_name: libsam\ntransport: knet\ncrypto_cipher: none\ncrypto_hash: none\n\
         token: {TOKEN_MS}\ntoken_coefficient: 0\n}}\n\
         nodelist {{\n{nodes}}}\n\
         quorum {{\nprovider: corosync_votequorum\nexpected_votes: {}\n}}\n\
         resources {{\nwatchdog_device: off\n}}\n\
         system {{\nmove_to_root_cgroup: no\n}}\n\
         logging {{\nto_stderr: no\nto_syslog: no\nto_logfile: yes\nlogfile: {LOG}\ntimestamp: hires\n}}\n",
        addresses.len()
    )
}

/// Three nodes connected by a bridge.
pub struct Cluster {
    bridge: Namespace,
    pub nodes: Vec<Node>,
}

const ADDRESSES: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];

impl Cluster {
    /// Starts three nodes, and waits until they form one quorate partition.
    pub fn of_three() -> Cluster {
        let bridge = Namespace::new();
        bridge.must("ip link add bridge type bridge forward_delay 0 stp_state 0");
        bridge.must("ip link set bridge up");
        let mut nodes = Vec::new();
        for (index, address) in ADDRESSES.iter().enumerate() {
            let mut node = Node::prepare(&ADDRESSES);
            // Runs in the network namespace of the bridge, but with the pids of the test's namespace.
            let mut enter = command_of(&[
                "nsenter",
                "--net",
                "--target",
                &bridge.first.to_string(),
                "--",
            ]);
            let link = format!(
                "ip link add port{index} type veth peer name eth0 netns {}",
                node.namespace.first
            );
            output_of(enter.args(link.split(' ')));
            bridge.must(&format!("ip link set port{index} master bridge up"));
            node.namespace
                .must(&format!("ip address add {address}/24 dev eth0"));
            node.namespace.must("ip link set eth0 up");
            node.spawn();
            nodes.push(node);
        }
        let cluster = Cluster { bridge, nodes };
        cluster.wait_whole();
        cluster
    }

    /// Disconnects one node from the bridge.
    pub fn cut_off(&self, node: usize) {
        self.bridge.must(&format!("ip link set port{node} down"));
    }

    /// Reconnects the node, and waits until the cluster is whole.
    pub fn heal(&self, node: usize) {
        self.bridge.must(&format!("ip link set port{node} up"));
        self.wait_whole();
    }

    /// Waits until every node sees three votes and is quorate.
    fn wait_whole(&self) {
        self.nodes
            .iter()
            .for_each(|node| node.wait_for_status(&[QUORATE, "Total votes:      3"]));
    }
}
