//! Real corosync daemons, each in a namespace of its own, and clusters of them.

use std::{collections::BTreeMap, fs, thread};

use nix::sys::signal::Signal::{SIGCONT, SIGSTOP, SIGTERM};

use super::{namespace::Namespace, program::Program, timing::observe_for};
use crate::common::runner::{explain_failure, skip};
use crate::common::tools::{command_of, output_of};
use crate::common::{Process, Running, signal, wait_until};

const CONFIG_PATH: &str = "/run/corosync/corosync.conf";
const LOG_PATH: &str = "/run/corosync/corosync.log";

// Lines in the output of `corosync-quorumtool -s`.
const QUORATE: &str = "Quorate:          Yes";
const NOT_QUORATE: &str = "Quorate:          No";
const THREE_VOTES: &str = "Total votes:      3";

/// The time without a token after which corosync declares a node lost.
pub const TOKEN_MS: u64 = 1000;

/// The keys that a program has in cmap, in alphabetical order.
pub const PROGRAM_KEYS: [&str; 4] = ["last_updated", "poll_period", "recovery", "state"];

/// A namespace with a corosync daemon.
pub struct Node {
    // Dropped first, because the namespace cannot go away until all its processes are reaped.
    daemon: Option<Running>,
    pub namespace: Namespace,
}

impl Node {
    /// Starts a node that is alone in its cluster, and waits until it is quorate.
    pub fn alone() -> Node {
        let mut node = Node::configure(&["127.0.0.1"], TOKEN_MS);
        node.spawn();
        node.require_start();
        node.wait_for_quorum_status(&[QUORATE]);
        node
    }

    /// Starts a node that is alone in its cluster, and makes it lose quorum.
    pub fn without_quorum() -> Node {
        let node = Node::alone();
        node.lose_quorum();
        node
    }

    /// Creates a node for a cluster with these addresses, but does not start corosync.
    fn configure(addresses: &[&str], token_ms: u64) -> Node {
        let namespace = Namespace::new();
        let config = config(addresses, token_ms);
        fs::write(namespace.outside_path(CONFIG_PATH), config).unwrap();
        Node {
            daemon: None,
            namespace,
        }
    }

    /// Starts corosync without waiting for it.
    fn spawn(&mut self) {
        // Use a shell as the parent: nsenter stops itself when its child is frozen, and would then
        // never reap it.
        let script = "corosync -f -c \"$0\" & wait";
        let shell = self.namespace.command(&["sh", "-c", script, CONFIG_PATH]);
        self.daemon = Some(Running::start_with_one_pipe(shell));
    }

    /// Waits until corosync answers. Skips the calling test if it exits instead.
    fn require_start(&self) {
        let daemon = self.daemon.as_ref().expect("corosync was spawned");
        wait_until("corosync to start", || {
            if !Process::of(daemon.pid()).is_alive() {
                let output = daemon.lines_so_far().join("\n");
                skip(
                    format!("corosync does not start: {output} {}", self.log()).replace('\n', " "),
                );
            }
            let status = self.namespace.output("corosync-quorumtool -s");
            status.contains("Quorate:")
        });
    }

    /// Starts corosync, and waits until it is quorate.
    pub fn start(&mut self) {
        self.spawn();
        self.wait_for_quorum_status(&[QUORATE]);
    }

    /// Starts the steps program on this node, and makes it register.
    pub fn register(&self, interval_ms: u64, policy: u32) -> Program {
        Program::steps(&self.namespace, &[]).register(interval_ms, policy)
    }

    /// Returns the pid of corosync, as seen from outside.
    fn pid(&self) -> i32 {
        let nsenter = self.daemon.as_ref().expect("corosync runs").pid();
        let shell = Process::of(nsenter).first_child();
        Process::of(shell).first_child()
    }

    /// Kills corosync.
    pub fn kill(&mut self) {
        drop(self.daemon.take().expect("corosync runs"));
    }

    /// Shuts corosync down and starts it again without a pause, as a package upgrade does.
    pub fn restart(&mut self) {
        signal(self.pid(), SIGTERM);
        self.daemon.take().expect("corosync runs").wait_for_exit();
        self.start();
    }

    /// Stops corosync with SIGSTOP, so that it does not answer.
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

    /// Makes a single node, which has one vote, lose quorum.
    pub fn lose_quorum(&self) {
        self.set_expected_votes(3);
        self.wait_for_quorum_status(&[NOT_QUORATE]);
    }

    /// Undoes [`Self::lose_quorum`].
    pub fn regain_quorum(&self) {
        self.set_expected_votes(1);
        self.wait_for_quorum_status(&[QUORATE]);
    }

    fn set_expected_votes(&self, votes: u32) {
        let command = format!("corosync-cmapctl -s quorum.expected_votes u32 {votes}");
        self.namespace.run(&command);
    }

    /// Waits until corosync-quorumtool prints all these lines.
    fn wait_for_quorum_status(&self, lines: &[&str]) {
        wait_until(&lines.join(", "), || {
            let status = self.namespace.output("corosync-quorumtool -s");
            lines.iter().all(|line| status.contains(line))
        });
    }

    /// Returns the cmap keys that start with `prefix`, without that prefix. Each value has the form
    /// `(type) = value`.
    fn keys_with_prefix(&self, prefix: &str) -> BTreeMap<String, String> {
        let command = format!("corosync-cmapctl -b {prefix}");
        self.namespace
            .output(&command)
            .lines()
            .filter_map(|line| line.strip_prefix(prefix)?.split_once(' '))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    /// Returns the cmap keys of all programs, with names such as `1234.state`.
    pub fn all_keys(&self) -> BTreeMap<String, String> {
        self.keys_with_prefix("resources.process.")
    }

    /// Returns the cmap keys of one program, with names such as `state`.
    pub fn keys_of(&self, program: &Program) -> BTreeMap<String, String> {
        self.keys_with_prefix(&format!("resources.process.{}.", program.supervisor))
    }

    /// Waits until cmap has all keys of a program, and shows this state.
    pub fn wait_for_state(&self, program: &Program, state: &str) {
        wait_until(&format!("the state {state:?}"), || {
            let keys = self.keys_of(program);
            keys.keys().eq(PROGRAM_KEYS) && keys["state"] == format!("(str) = {state}")
        });
    }

    /// Waits until cmap has no keys of any program.
    pub fn wait_for_no_keys(&self) {
        wait_until("the keys to be removed", || self.all_keys().is_empty());
    }

    /// Returns everything that corosync has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(self.namespace.outside_path(LOG_PATH)).unwrap_or_default()
    }

    /// Waits until corosync has logged `text`.
    pub fn wait_for_log(&self, text: &str) {
        wait_until(text, || self.log().contains(text));
    }

    /// Waits until corosync's watchdog service has logged the failure of a program.
    pub fn wait_for_watchdog_failure(&self, program: &Program) {
        self.wait_for_log(&format!("resource \"{}\" failed!", program.supervisor));
    }

    /// Like [`Self::assert_no_watchdog_failure`], once the service has had time to check the keys
    /// of programs with this interval.
    pub fn assert_no_watchdog_failure_follows(&self, interval_ms: u64) {
        // New keys are first checked after 6 s or two intervals, and then once per interval.
        let first_check_ms = (2 * interval_ms).max(6000);
        observe_for(first_check_ms + interval_ms);
        self.assert_no_watchdog_failure();
    }

    /// Fails if corosync's watchdog service has logged a failure.
    pub fn assert_no_watchdog_failure(&self) {
        for line in self.log().lines().filter(|line| line.contains("[WD ")) {
            assert!(!line.contains("failed!"), "{line}");
            assert!(!line.contains("too late"), "{line}");
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if thread::panicking() {
            let keys = self.all_keys();
            explain_failure(&format!("keys: {keys:#?}\ncorosync: {}", self.log()));
        }
    }
}

/// Returns the corosync.conf(5) of a cluster whose nodes have these addresses.
fn config(addresses: &[&str], token_ms: u64) -> String {
    let votes = addresses.len();
    let mut nodes = String::new();
    for (id, address) in (1..).zip(addresses) {
        nodes += &format!(
            "
            node {{
                ring0_addr: {address}
                nodeid: {id}
                name: node{id}
            }}"
        );
    }

    format!(
        "
        totem {{
            version: 2
            cluster_name: libsam
            transport: knet
            crypto_cipher: none
            crypto_hash: none
            token: {token_ms}
            token_coefficient: 0
        }}
        nodelist {{
            {nodes}
        }}
        quorum {{
            provider: corosync_votequorum
            expected_votes: {votes}
        }}
        resources {{
            watchdog_device: off
        }}
        system {{
            move_to_root_cgroup: no
        }}
        logging {{
            to_stderr: no
            to_syslog: no
            to_logfile: yes
            logfile: {LOG_PATH}
            timestamp: hires
        }}\n"
    )
}

/// Three nodes connected by a bridge.
pub struct Cluster {
    bridge: Namespace,
    pub nodes: Vec<Node>,
}

impl Cluster {
    const ADDRESSES: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];

    /// Starts three nodes, and waits until they form one quorate partition.
    pub fn of_three() -> Cluster {
        Cluster::with_token_timeout(TOKEN_MS)
    }

    /// Like [`Self::of_three`], with another timeout than [`TOKEN_MS`].
    pub fn with_token_timeout(token_ms: u64) -> Cluster {
        let bridge = Namespace::new();
        bridge.run("ip link add bridge type bridge forward_delay 0 stp_state 0");
        bridge.run("ip link set bridge up");

        let mut nodes = Vec::new();
        for (index, address) in Self::ADDRESSES.iter().enumerate() {
            let mut node = Node::configure(&Self::ADDRESSES, token_ms);
            connect(&bridge, index, &node.namespace, address);
            node.spawn();
            nodes.push(node);
        }

        nodes.iter().for_each(Node::require_start);

        let cluster = Cluster { bridge, nodes };
        cluster.wait_until_complete();
        cluster
    }

    /// Disconnects the node with this index from the bridge.
    pub fn disconnect(&self, index: usize) {
        self.bridge.run(&format!("ip link set port{index} down"));
    }

    /// Undoes [`Self::disconnect`], and waits until the node has rejoined.
    pub fn reconnect(&self, index: usize) {
        self.bridge.run(&format!("ip link set port{index} up"));
        self.wait_until_complete();
    }

    /// Waits until every node sees three votes and is quorate.
    fn wait_until_complete(&self) {
        for node in &self.nodes {
            node.wait_for_quorum_status(&[QUORATE, THREE_VOTES]);
        }
    }
}

/// Connects a node to a port of the bridge with a veth pair, and gives the node its address.
fn connect(bridge: &Namespace, port: usize, node: &Namespace, address: &str) {
    // Enter only the bridge's network namespace, because the node's pid is valid only outside.
    let bridge_pid = bridge.init_pid.to_string();
    let mut in_bridge_network = command_of(&["nsenter", "--net", "--target", &bridge_pid, "--"]);
    let node_pid = node.init_pid;
    let add_pair = format!("ip link add port{port} type veth peer name eth0 netns {node_pid}");
    output_of(in_bridge_network.args(add_pair.split(' ')));

    bridge.run(&format!("ip link set port{port} master bridge up"));
    node.run(&format!("ip address add {address}/24 dev eth0"));
    node.run("ip link set eth0 up");
}
