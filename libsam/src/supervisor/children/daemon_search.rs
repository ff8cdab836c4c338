//! Gathers the facts from which the state machine's rules choose a daemonized child.

use super::Children;
use crate::shared::control_page::{Phase, SupervisorSide};
use crate::signal::Pid;
use crate::supervisor::finalize_socket::FinalizeSocket;
use crate::supervisor::machine::{Claims, DaemonizedChild, ExitedInstance, Orphan, SignOfLife};
use crate::supervisor::orphans;
use crate::sys::{clock, process, wait};
use crate::wrapper::DAEMON_GRACE;

impl Children {
    /// Looks among the orphans for the process that continues after daemon(3). `known_children` are
    /// those that are not orphans, such as the spare.
    pub fn find_daemonized_child(
        &mut self,
        socket: &mut FinalizeSocket,
        known_children: &[Pid],
        sign: SignOfLife,
    ) -> DaemonizedChild {
        let Some(instance) = &self.instance else {
            return DaemonizedChild::None;
        };
        let Some(exit) = instance.exited else {
            return DaemonizedChild::None;
        };
        let page = &instance.control_page;

        if let Some(status) = instance.heir_failure {
            return DaemonizedChild::Failed(status);
        }
        if self.in_other_pid_namespace && !page.instance_is_pid_1() {
            return DaemonizedChild::OutOfReach;
        }
        if !wait::has_children() {
            return DaemonizedChild::None;
        }

        let phase = page.view().phase;
        let is_stopped = phase == Phase::Stopped;
        let is_grace_over = clock::since_boot() > exit.at + DAEMON_GRACE;
        let exited = ExitedInstance {
            user: exit.user,
            exited_at: exit.at,
            claimant: read_claims(page).claimant(phase, sign),
            expects_start: phase != Phase::Started && !is_grace_over,
        };
        let waker = socket.waker_of_instance();
        let Some(mut orphans) = orphans::list(page, instance.born, waker, known_children) else {
            return self.choose_without_proc(exited, known_children);
        };

        let has_caller = matches!(exited.choose(&orphans), DaemonizedChild::Caller(_));
        if !has_caller && orphans::hide_descriptors(&orphans) {
            self.ask_socket_about(&mut orphans, socket);
        }

        // After sam_stop, do not wait long for a worker, which may itself be waiting for getppid()
        // to return 1. A daemon has left the session by now.
        if is_stopped && is_grace_over {
            let may_be_daemon =
                |pid| Some(pid) == exited.claimant || !process::shares_session_with(pid);
            orphans.retain(|orphan| orphan.is_none_or(|orphan| may_be_daemon(orphan.pid)));
        }
        exited.choose(&orphans)
    }

    /// Finds out from `socket` whether the `orphans` still have the library's descriptor. The spare
    /// has it too, so the answer has to wait until the spare is gone.
    fn ask_socket_about(&mut self, orphans: &mut [Option<Orphan>], socket: &mut FinalizeSocket) {
        let is_newly_retired = socket.retire();
        if is_newly_retired {
            self.kill_spare();
        }

        let is_closed_everywhere = socket.is_closed_everywhere();
        if is_closed_everywhere || self.killed_spare.is_none() {
            orphans::infer_descriptors(orphans, is_closed_everywhere);
        }
    }

    /// Chooses the daemonized child when /proc is unavailable, as after chroot(2). `known_children`
    /// are those that are not orphans, such as the spare.
    fn choose_without_proc(
        &self,
        exited: ExitedInstance,
        known_children: &[Pid],
    ) -> DaemonizedChild {
        // The instance may name any pid as the claimant. It must not be able to make the supervisor
        // signal a process that descends from a child from before `sam_register`, or one that the
        // instance had no permission to signal itself.
        let may_have_unrelated_orphans = self.had_children;
        let was_root = exited.user == 0;
        let had_same_privileges = was_root || process::runs_only_as(exited.user);
        if may_have_unrelated_orphans || !had_same_privileges {
            return DaemonizedChild::OutOfReach;
        }

        if let Some(pid) = exited.claimant {
            let is_living_orphan = !known_children.contains(&pid) && wait::is_alive(pid);
            if is_living_orphan {
                return DaemonizedChild::Caller(pid);
            }
        }

        if known_children.is_empty() {
            // The caller has found that there is a child, which can only be an orphan.
            DaemonizedChild::Silent(None)
        } else {
            DaemonizedChild::OutOfReach
        }
    }
}

fn read_claims(page: &SupervisorSide) -> Claims {
    let last_caller = page.claimant().map(Pid::from_raw);
    let heir = page.heir().map(Pid::from_raw);

    Claims {
        last_caller,
        heir,
        is_caller_living_child: last_caller.is_some_and(wait::is_alive),
        is_caller_in_heirs_session: last_caller
            .zip(heir)
            .is_some_and(|(caller, heir)| process::is_in_session_of(caller, heir)),
    }
}
