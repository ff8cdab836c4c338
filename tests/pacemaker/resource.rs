//! Calls the agent directly, as Pacemaker would, on a machine without a cluster.

use std::fs;
use std::process::Command;
use std::time::Duration;

use super::machine::{self, ResourceCgroups};
use crate::cluster::namespace::Namespace;
use crate::cluster::timing::observe_for;
use crate::common::shell::assert_contains;
use crate::common::tools::output_of;
use crate::common::{eventually, wait_until};

pub const AGENT: &str = "/usr/lib/ocf/resource.d/libsam/supervised";

// The exit codes of OCF.
pub const SUCCESS: i32 = 0;
pub const ERR_GENERIC: i32 = 1;
pub const ERR_INSTALLED: i32 = 5;
pub const ERR_CONFIGURED: i32 = 6;
pub const NOT_RUNNING: i32 = 7;

/// Healthy commands without a heartbeat interval, so that sam-status cannot tell whether their
/// supervisors are overdue.
pub const WITH_LIBRARY: &str = "steps 'initialize 0; register; start; sleep'";
pub const WITH_SAM_RUN: &str = "sam-run -- sleep 1000";

/// The timeout of an action that is expected to finish early.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(90);
/// The timeout of an action that is expected to use most of it.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(6);

/// The pause between two monitors of a test, each of which starts dozens of processes.
pub const MONITOR_PAUSE_MS: u64 = 500;

pub const LOG_FILE: &str = "/run/service.log";

/// A machine on which the agent is installed.
pub struct Machine {
    pub namespace: Namespace,
    pub cgroups: ResourceCgroups,
}

impl Machine {
    pub fn new() -> Machine {
        let namespace = Namespace::new();
        let cgroups = machine::install(&namespace);
        Machine { namespace, cgroups }
    }

    /// Defines a resource that logs to [`LOG_FILE`].
    pub fn resource(&self, name: &str, command: &str) -> Resource<'_> {
        let resource = Resource {
            machine: self,
            variables: vec![format!("OCF_RESOURCE_INSTANCE={name}")],
            wrapper: &[],
        };
        resource.with("command", command).with("logfile", LOG_FILE)
    }

    /// Defines the resource `web`, and starts it.
    pub fn start(&self, command: &str) -> Resource<'_> {
        let resource = self.resource("web", command);
        resource.expect("start", SUCCESS);
        resource
    }

    /// Runs a shell script that must succeed, and returns its output without the final newline.
    pub fn shell(&self, script: &str) -> String {
        let output = output_of(&mut self.namespace.command(&["sh", "-ec", script]));
        output.trim_end().to_owned()
    }

    /// Returns the pid of the supervisor that sam-status lists under this name.
    pub fn supervisor(&self, name: &str) -> i32 {
        let pid = self.shell(&format!("sam-status --supervisor {name}"));
        pid.parse().unwrap()
    }

    /// Waits until the JSON that sam-status prints for `web` contains this text.
    pub fn wait_for_status(&self, text: &str) {
        wait_until(text, || {
            let json = self.namespace.output("sam-status --json web");
            json.contains(text)
        });
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.namespace.outside_path(LOG_FILE)).unwrap_or_default()
    }

    pub fn wait_for_log(&self, text: &str) {
        wait_until(text, || self.log().contains(text));
    }

    /// Returns the command lines of all live processes but init. This does not rely on cgroups.
    pub fn processes(&self) -> Vec<String> {
        let entries = fs::read_dir(self.namespace.outside_path("/proc")).unwrap();
        entries
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
            .filter(|&pid| pid != 1)
            .map(|pid| self.namespace.process(pid).read("cmdline"))
            // A process has no command line once it is exiting.
            .filter(|command_line| !command_line.is_empty())
            .collect()
    }

    #[track_caller]
    pub fn assert_no_process(&self) {
        assert_eq!(self.processes(), [""; 0]);
    }
}

/// The configuration of a resource.
#[derive(Clone)]
pub struct Resource<'a> {
    machine: &'a Machine,
    variables: Vec<String>,
    /// A command that runs the agent.
    pub wrapper: &'a [&'a str],
}

impl<'a> Resource<'a> {
    /// Returns the same resource with another parameter.
    pub fn with(&self, parameter: &str, value: &str) -> Resource<'a> {
        let mut resource = self.clone();
        let variable = format!("OCF_RESKEY_{parameter}={value}");
        resource.variables.push(variable);
        resource
    }

    /// Returns the same resource with [`SHORT_TIMEOUT`] for all actions.
    pub fn with_short_timeout(&self) -> Resource<'a> {
        self.with("CRM_meta_timeout", &SHORT_TIMEOUT.as_millis().to_string())
    }

    fn command(&self, action: &str) -> Command {
        let timeout = format!("OCF_RESKEY_CRM_meta_timeout={}", LONG_TIMEOUT.as_millis());
        let namespace = &self.machine.namespace;

        let mut command = namespace.command(&["env", "OCF_ROOT=/usr/lib/ocf", &timeout]);
        command.args(&self.variables).args(self.wrapper);
        command.args([AGENT, action]);
        command
    }

    /// Runs an action, and returns whether it has succeeded.
    pub fn succeeds(&self, action: &str) -> bool {
        self.command(action).output().unwrap().status.success()
    }

    /// Runs an action, asserts its exit code, and returns its standard error.
    #[track_caller]
    pub fn expect(&self, action: &str, code: i32) -> String {
        // Like Pacemaker, this waits until the pipes are closed.
        let output = self.command(action).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();

        assert_eq!(
            output.status.code(),
            Some(code),
            "{action} of {:?}:\n{errors}\nlog: {}",
            self.variables,
            self.machine.log()
        );
        errors
    }

    /// Runs an action, and asserts its exit code and a part of its exit reason.
    #[track_caller]
    pub fn expect_reason(&self, action: &str, code: i32, reason: &str) {
        let errors = self.expect(action, code);
        let line = errors
            .lines()
            .find(|line| line.starts_with("ocf-exit-reason:"));
        assert_contains(line.unwrap_or(&errors), &["ocf-exit-reason:", reason]);
    }

    /// Repeats the monitor until it no longer succeeds, and asserts that it fails for this reason.
    #[track_caller]
    pub fn wait_for_failure(&self, reason: &str) {
        let output = eventually("the monitor to fail", || {
            observe_for(MONITOR_PAUSE_MS);
            let output = self.command("monitor").output().unwrap();
            (!output.status.success()).then_some(output)
        });

        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(ERR_GENERIC), "{errors}");
        assert_contains(&errors, &["ocf-exit-reason:", reason]);
    }

    /// Stops the resource, and asserts that no process is left on the machine.
    #[track_caller]
    pub fn expect_complete_stop(&self) {
        self.expect("stop", SUCCESS);
        self.machine.assert_no_process();
        self.expect("monitor", NOT_RUNNING);
    }
}
