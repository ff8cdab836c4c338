//! The main process of a wrapped program whose leftovers are kept.
//!
//! If the wrapper is killed, the supervisor has to kill that one process and wait for it. Its parent
//! is left alive, so it need not become a child of the supervisor, and is known only by its handle.

use super::Children;
use crate::signal::Pid;
use crate::sys::process::ProcessHandle;
use crate::sys::wait;

impl Children {
    /// Opens a handle for the main process, if the wrapper has announced a new one.
    pub fn track_main_process(&mut self) {
        let announced = self.view().program.map(Pid::from_raw);
        let (Some(pid), Some(instance)) = (announced, &mut self.instance) else {
            return;
        };
        let tracked = instance.main_process.as_ref().map(|main| main.pid);
        if tracked == Some(pid) || instance.exited.is_some() || self.in_other_pid_namespace {
            return;
        }

        // What a dead wrapper has announced may be old, and the pid may have been reused.
        let main = ProcessHandle::open(pid);
        let is_current = wait::is_alive(instance.process.pid) || wait::is_alive(pid);
        instance.main_process = is_current.then_some(main);
    }

    /// Returns the handle of [`Self::track_main_process`].
    pub fn main_process(&self) -> Option<&ProcessHandle> {
        self.instance.as_ref()?.main_process.as_ref()
    }
}
