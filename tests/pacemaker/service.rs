//! Observes and disturbs a resource that runs `c-tests/exclusive_server.c`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::Signal;

use super::cluster::Pacemaker;
use super::machine::install_script;
use crate::common::tools::Scratch;
use crate::common::{eventually, wait_until};

/// The process that has recorded an event.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Instance {
    /// The index of its node.
    pub node: usize,
    pub pid: i32,
    /// The time of the event, on CLOCK_MONOTONIC.
    pub at: Duration,
}

/// A program that is installed on all nodes.
pub struct Service<'a> {
    pacemaker: &'a Pacemaker,
    scratch: Scratch,
    /// How many instances [`Self::wait_for_next_instance`] has returned.
    instances_seen: usize,
}

impl<'a> Service<'a> {
    /// Installs /usr/bin/`program` on all nodes. The mode is `http` or `library`.
    pub fn install(pacemaker: &'a Pacemaker, program: &str, mode: &str) -> Service<'a> {
        let service = Service {
            pacemaker,
            scratch: Scratch::new(program),
            instances_seen: 0,
        };

        // The program may run as any user.
        let file = service.file();
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o666)).unwrap();
        fs::set_permissions(&service.scratch.0, Permissions::from_mode(0o755)).unwrap();

        let script = format!("exec exclusive_server {} {mode}", file.display());
        for node in &pacemaker.corosync.nodes {
            install_script(&node.namespace, program, &script);
        }
        service
    }

    /// Returns the directory of the file that each instance opens before it begins.
    pub fn directory(&self) -> &Path {
        Path::new(&self.scratch.0)
    }

    /// Returns the file that all nodes share.
    fn file(&self) -> PathBuf {
        self.scratch.path("events")
    }

    /// Returns the instances that have recorded this event, oldest first.
    pub fn recorded(&self, wanted: &str) -> Vec<Instance> {
        let mut instances = Vec::new();
        for line in fs::read_to_string(self.file()).unwrap().lines() {
            let [time_us, host, pid, event] = line.split(' ').collect::<Vec<_>>()[..] else {
                panic!("the program says {line:?}");
            };
            if event == wanted {
                instances.push(Instance {
                    node: Pacemaker::NODES
                        .iter()
                        .position(|&name| name == host)
                        .unwrap(),
                    pid: pid.parse().unwrap(),
                    at: Duration::from_micros(time_us.parse().unwrap()),
                });
            }
        }
        instances
    }

    pub fn wait_for_next_instance(&mut self) -> Instance {
        self.instances_seen += 1;
        eventually("the next instance", || {
            self.recorded("began").get(self.instances_seen - 1).copied()
        })
    }

    /// Returns the instance that was last waited for, which must be the newest.
    #[track_caller]
    pub fn current(&self) -> Instance {
        let instances = self.recorded("began");
        assert_eq!(instances.len(), self.instances_seen, "{instances:#?}");
        instances[self.instances_seen - 1]
    }

    pub fn is_alive(&self, instance: Instance) -> bool {
        let node = self.pacemaker.node(instance.node);
        node.process(instance.pid).is_alive()
    }

    pub fn crash(&self) {
        self.signal(Signal::SIGALRM, "failed");
    }

    /// Makes the current instance hang and ignore SIGTERM.
    pub fn hang(&self) {
        self.signal(Signal::SIGUSR1, "failed");
    }

    /// Makes the current instance outlive its parent, and hang when it is asked to stop.
    pub fn make_stubborn(&self) {
        self.signal(Signal::SIGUSR2, "stubborn");
    }

    /// Sends a signal to the current instance, and waits until it has recorded the event.
    fn signal(&self, signal: Signal, event: &str) {
        let instance = self.current();
        let before = self.recorded(event).len();

        let node = self.pacemaker.node(instance.node);
        node.signal(instance.pid, signal);
        wait_until(event, || self.recorded(event).len() > before);
    }
}
