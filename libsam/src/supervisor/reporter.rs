//! Reports what the supervisor does: to the log, to the service manager, and on the status page for sam-status.

use std::fmt::Display;
use std::mem;
use std::time::Duration;

use super::children::Children;
use super::history::EventHistory;
use super::log_event::{self, InstanceLabel, LogEvent, LogKind};
use super::machine::Machine;
use super::service_manager::{ProgramStage, ServiceManager, ServiceStatus};
use super::start_line::StartLine;
use crate::error::Result;
use crate::log::Log;
use crate::settings::{Rules, environment};
use crate::shared::control_page::Phase;
use crate::shared::status_page::{self, Activity, Status};
use crate::signal::{ExitStatus, Pid, Received};
use crate::sys::shared_page::SharedPage;
use crate::sys::{clock, heap, process, program};
use crate::time::{self, MonotonicTime};

/// The most log lines that wait while the supervisor has more urgent work. If there are more, it writes them at once.
const MAX_PENDING_LOG: usize = 4;

/// The facts on the status page that can change without a log event.
#[derive(Clone, Copy, PartialEq, Eq)]
struct StatusPageFingerprint {
    activity: Activity,
    until: Option<MonotonicTime>,
    end_is_final: bool,
    pid: Option<i32>,
    spare_pid: Option<i32>,
}

/// The latest diagnosis of a hang.
struct Diagnosis {
    instance: u32,
    /// The time since boot.
    at: Duration,
    text: String,
}

pub struct Reporter {
    pub log: Log,
    pending: Vec<LogEvent>,
    history: EventHistory,
    diagnosis: Option<Box<Diagnosis>>,
    is_wrapped: bool,
    /// Boxed, because each fork copies the pages of the stack.
    start_line: Option<Box<StartLine>>,
    program: String,
    /// `None` if the kernel refused the memory file. sam-status does not show the program then.
    status_page: Option<SharedPage>,
    /// `None` after a log event. Most wake-ups change nothing, and do not format the page.
    shown: Option<StatusPageFingerprint>,
    service_manager: Option<ServiceManager>,
}

impl Reporter {
    pub fn open(Rules { settings, .. }: &Rules) -> Result<Reporter> {
        let page = SharedPage::in_file(status_page::FILE);
        Ok(Reporter {
            log: Log::open(settings.log),
            pending: heap::reserve(MAX_PENDING_LOG)?,
            history: EventHistory::new(clock::since_boot()),
            is_wrapped: settings.wrapper.is_some(),
            start_line: None,
            diagnosis: None,
            program: environment::program_name(),
            // No instance may write to the page.
            status_page: page
                .and_then(|mut page| page.keep_to_this_process().map(|()| page))
                .ok(),
            shown: None,
            service_manager: ServiceManager::open(
                settings.notify,
                program::variable,
                process::own_pid(),
            ),
        })
    }

    /// Logs that supervision has begun with the instance `first`.
    pub fn log_start(&mut self, rules: &Rules, first: Pid) {
        let entry = log_event::started(rules, first);
        if self.is_wrapped {
            self.start_line = Some(Box::new(StartLine::new(entry, 1, first, clock::now())));
        } else {
            self.log.write(&entry);
        }
    }

    /// Keeps an event for the next report, so that its line delays no signal and no restart.
    pub fn note(&mut self, event: LogEvent) {
        if self.pending.len() == MAX_PENDING_LOG {
            self.write_log();
        }
        self.pending.push(event);
        self.shown = None;
    }

    /// Logs the diagnosis of a hang after the warning, and keeps it for sam-status.
    pub fn note_diagnosis(&mut self, instance: u32, pid: Option<Pid>, text: String) {
        self.write_log();
        self.log.write(&log_event::diagnosis(instance, pid, &text));

        let at = clock::since_boot();
        self.diagnosis = Some(Box::new(Diagnosis { instance, at, text }));
        self.shown = None;
    }

    /// Notes a signal that the instance has got, which may be a request of the service manager to reload.
    pub fn note_signal(&mut self, received: Received) {
        if let Some(manager) = &mut self.service_manager {
            manager.note_signal(clock::now(), received, process::parent());
        }
    }

    pub fn is_abort(&self, received: Received) -> bool {
        self.service_manager
            .as_ref()
            .is_some_and(|manager| manager.aborts_by(received, process::parent()))
    }

    /// Returns the latest time for the next report.
    pub fn due(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let manager = self
            .service_manager
            .as_ref()
            .and_then(|manager| manager.due(now));
        let start_line = self.start_line.as_ref().and_then(|line| line.due());
        manager.into_iter().chain(start_line).min()
    }

    pub fn report(&mut self, machine: &Machine, children: &Children) {
        self.write_log();
        self.write_start_line(children);
        self.tell_service_manager(machine, children);
        self.write_status_page(machine, children);
    }

    fn write_log(&mut self) {
        let mut pending = mem::take(&mut self.pending);
        for event in pending.drain(..) {
            if self.is_wrapped {
                self.write_event_of_wrapper(event);
            } else {
                self.log.write(&event.entry());
            }
            self.history.note(event, clock::now(), clock::since_boot());
        }
        self.pending = pending;
    }

    fn write_event_of_wrapper(&mut self, event: LogEvent) {
        let is_restart = matches!(event.kind, LogKind::Restarted { .. });

        // The lines keep their order, so the start line cannot wait any longer.
        if let Some(mut line) = self.start_line.take() {
            match event.pid {
                Some(program) if event.id == Some(line.id) => line.finish(program, &mut self.log),
                _ => {
                    line.write_without_program(&mut self.log);
                    self.start_line = Some(line);
                }
            }
        }

        match (event.id, event.pid) {
            (Some(id), Some(wrapper)) if is_restart => {
                let entry = LogEvent { pid: None, ..event }.entry();
                self.start_line = Some(Box::new(StartLine::new(entry, id, wrapper, clock::now())));
            }
            _ => self.log.write(&event.entry()),
        }
    }

    /// Writes the line about the start of a wrapper if its program has started or its time is up.
    fn write_start_line(&mut self, children: &Children) {
        let Some(mut line) = self.start_line.take() else {
            return;
        };

        if let Some(program) = children.view().program {
            line.finish(Pid::from_raw(program), &mut self.log);
            return;
        }
        if line.due().is_some_and(|due| clock::now() >= due) {
            line.write_without_program(&mut self.log);
        }
        self.start_line = Some(line);
    }

    fn tell_service_manager(&mut self, machine: &Machine, children: &Children) {
        let Some(manager) = &mut self.service_manager else {
            return;
        };
        let instance = children.living();
        let view = children.view();
        let now = clock::now();

        let stage = match (machine.activity().0, instance.map(|_| view.phase)) {
            (Activity::Over, _) => ProgramStage::IsOver,
            // The next version has a supervisor of its own, whose messages the service manager may ignore.
            (_, Some(Phase::Finalized)) if machine.has_started => ProgramStage::HasStarted,
            (_, None | Some(Phase::Registered | Phase::Finalized)) => ProgramStage::Prepares,
            (_, Some(Phase::Waiting)) => ProgramStage::WaitsForQuorum,
            (_, Some(Phase::Started | Phase::Stopped)) => ProgramStage::HasStarted,
        };
        let is_due = machine.rules.interval.is_some() && view.phase == Phase::Started;
        let last_heartbeat = if is_due { view.heartbeat } else { Some(now) };

        let label = instance.map(|instance| {
            let pid = match machine.rules.settings.wrapper {
                Some(_) => view.program.map(Pid::from_raw),
                None => Some(instance.process.pid),
            };
            InstanceLabel(Some(machine.id), pid)
        });
        let status = ServiceStatus {
            status: self.history.line(label, machine.restarted),
            stage,
            has_started: machine.has_started,
            last_heartbeat,
        };

        if let Err(error) = manager.tell(now, &status) {
            let errno = error.raw_os_error().unwrap_or(0);
            self.log
                .write(&LogEvent::of_no_instance(LogKind::NotifyFailed { errno }).entry());
        }
    }

    fn write_status_page(&mut self, machine: &Machine, children: &Children) {
        let Some(page) = &self.status_page else {
            return;
        };
        let (activity, until) = machine.activity();
        let instance = children.living();
        let pid = instance.map(|instance| instance.process.pid.as_raw());
        let spare_pid = children
            .spare
            .as_ref()
            .map(|spare| spare.process.pid.as_raw());

        let fingerprint = StatusPageFingerprint {
            activity,
            until,
            end_is_final: machine.end_is_final(),
            pid,
            spare_pid,
        };
        if self.shown == Some(fingerprint) {
            return;
        }
        self.shown = Some(fingerprint);

        let (control_page_fd, control_page_inode) =
            instance.and_then(|it| it.control_page.0.file()).unzip();
        let (last, last_at) = self.history.last.unzip();
        let (end, end_at) = self.history.last_end.unzip();
        let reason = end.and_then(|end| end.reason());
        let (end_exit_code, signal, end_core) = match end.and_then(|end| end.exit_status()) {
            Some(ExitStatus::Exited(code)) => (Some(code), None, None),
            Some(ExitStatus::Killed { signal, core }) => (None, Some(signal), Some(core)),
            _ => (None, None, None),
        };
        let wrapper = machine.rules.settings.wrapper;
        let alias = wrapper.and_then(|wrapper| wrapper.alias.as_ref());
        let diagnosis = self.diagnosis.as_deref();

        let status: Status<&dyn Display> = Status {
            library: Some(&env!("CARGO_PKG_VERSION")),
            policy: Some(&machine.rules.policy),
            interval_ms: machine
                .rules
                .interval
                .map(|interval| interval.as_millis() as u64),
            activity: Some(activity),
            until_ns: until.map(MonotonicTime::as_ns),
            instance: Some(machine.id),
            pid,
            born_ns: instance.map(|instance| time::ns(instance.born)),
            spare_pid,
            control_page_fd,
            control_page_inode,
            end_is_final: Some(machine.end_is_final()),
            takes_successor: Some(true),
            restarts: Some(machine.restarted),
            recent_restarts: Some(self.history.recent_restarts),
            recent_failures: Some(self.history.recent_failures),
            end_instance: end.and_then(|end| end.id),
            end_pid: end.and_then(|end| end.pid).map(Pid::as_raw),
            end_at_ns: end_at.map(time::ns),
            end_reason: reason.as_ref().map(|reason| reason as _),
            end_exit_code,
            end_signal: signal.as_ref().map(|signal| signal as _),
            end_core,
            last_at_ns: last_at.map(time::ns),
            last: last.as_ref().map(|last| last as _),
            alias: alias.map(|alias| alias as _),
            program: Some(&self.program),
            diagnosis_instance: diagnosis.map(|diagnosis| diagnosis.instance),
            diagnosis_at_ns: diagnosis.map(|diagnosis| time::ns(diagnosis.at)),
            diagnosis: diagnosis.map(|diagnosis| &diagnosis.text as _),
        };
        status.write(page.words());
    }
}
