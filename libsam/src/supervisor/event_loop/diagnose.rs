//! Connects the [`HangObserver`](crate::supervisor::diagnosis::observer::HangObserver) to the event loop.

use super::Supervisor;
use crate::shared::control_page::View;
use crate::signal::Pid;
use crate::supervisor::diagnosis::observer;
use crate::sys::clock;

impl Supervisor {
    /// Makes the observer's next wake-up one of the state machine's, which then notices if the
    /// supervisor stalls before it.
    pub(super) fn schedule_observation(&mut self) {
        let now = clock::now();
        let warning = self.machine.pending_warning(&self.children.view(), now);
        if let Some(due) = warning.and_then(|warning| observer::next_snapshot(warning, now)) {
            self.machine.wake_by(due);
        }
    }

    /// Lets the observer take a snapshot of the program if its warning is near.
    pub(super) fn observe_silence(&mut self) {
        let view = self.children.view();
        let now = clock::now();
        let Some(warning) = self.machine.pending_warning(&view, now) else {
            return;
        };

        if let Some(program) = self.program(&view) {
            self.observer.observe(warning, program, now);
        }
    }

    /// Reports what was observed, if the instance has just been warned.
    pub(super) fn report_diagnosis(&mut self) {
        let Some(mut text) = self.observer.take_description() else {
            return;
        };
        let Some(instance) = self.children.living() else {
            return;
        };

        if self.machine.rules.settings.wrapper.is_some() {
            let evidence = instance.control_page.evidence();
            if !text.is_empty() && !evidence.is_empty() {
                text += "; ";
            }
            text += &evidence;
        }
        if !text.is_empty() {
            let program = self.program(&self.children.view());
            self.reporter.note_diagnosis(self.machine.id, program, text);
        }
    }

    /// Returns the process that runs the program. Under sam-run, that is not the instance.
    fn program(&self, view: &View) -> Option<Pid> {
        let instance = self.children.living()?;
        match self.machine.rules.settings.wrapper {
            None => Some(instance.process.pid),
            // A pid from another namespace would name an unrelated process here.
            Some(_) if self.children.in_other_pid_namespace => None,
            Some(_) => view.program.map(Pid::from_raw),
        }
    }
}
