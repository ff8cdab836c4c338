//! Records the exits of children, and turns those of the instance and the spare into events.

use super::{Child, Children, ExitRecord};
use crate::signal::{ExitStatus, Pid};
use crate::supervisor::machine::Event;
use crate::sys::clock;
use crate::sys::wait::{self, ChildChange};

impl Children {
    /// Notes that the pidfd of the instance is readable.
    pub fn note_zombie(&mut self) {
        if let Some(instance) = &mut self.instance {
            instance.is_zombie = true;
        }
    }

    /// Records a change that waitid(2) has reported. Returns an event if it concerns the instance.
    pub fn note_change(&mut self, pid: Pid, user: u32, change: ChildChange) -> Option<Event> {
        match change {
            ChildChange::Stopped(signal) => {
                let is_instance = self.instance.as_ref()?.process.pid == pid;
                is_instance.then_some(Event::Stopped(signal))
            }
            ChildChange::Exited(status) => self.note_exit(pid, user, status),
        }
    }

    /// Records the exit of the child `pid`. Returns an event if that child was the instance.
    fn note_exit(&mut self, pid: Pid, user: u32, status: ExitStatus) -> Option<Event> {
        self.left_alone.retain(|&other| other != pid);
        if self.killed_spare == Some(pid) {
            self.killed_spare = None;
        }

        // The heir is a process that has claimed the place of the instance, as after daemon(3).
        let instance = self.instance.as_mut()?;
        let is_heir = instance.control_page.heir() == Some(pid.as_raw());
        if is_heir && instance.exited.is_some() && status != ExitStatus::Exited(0) {
            instance.heir_failure = Some(status);
        }

        if instance.process.pid != pid {
            return None;
        }
        let at = clock::since_boot();
        instance.exited = Some(ExitRecord { user, at });
        Some(Event::Died(status))
    }

    /// Records the exit of the instance `pid`, which is not a child of the supervisor. Returns
    /// `None` if it is the main process of a wrapped program, and has yet to die of its SIGKILL.
    fn note_exit_of_non_child(&mut self, pid: Pid) -> Option<Event> {
        let status = match self.main_process() {
            Some(main) if main.has_exited() => ExitStatus::SIGKILL,
            Some(_) => return None,
            None => ExitStatus::Unknown,
        };

        // Only the search after an exit with 0 needs the user ID, which is not known here.
        let unknown_user = 0;
        self.note_exit(pid, unknown_user, status)
    }

    /// Returns events for an instance that another thread of the application has reaped, and for a
    /// spare that has been reaped by anyone.
    pub fn reaped_by_others(&mut self) -> impl Iterator<Item = Event> {
        let instance_event = match self.living().map(|instance| instance.process.pid) {
            Some(pid) if wait::is_reaped_by_another(pid) => self.note_exit_of_non_child(pid),
            _ => None,
        };

        let is_reaped = |spare: &mut Child| wait::is_reaped_by_another(spare.process.pid);
        let lost_spare = self.spare.take_if(is_reaped);
        let spare_event = lost_spare.map(|_| Event::SpareLost);

        instance_event.into_iter().chain(spare_event)
    }
}
