//! Reports what the supervisor does: to the log, to the service manager, and on the status page for
//! sam-status.

mod flood;
mod history;
mod log_fields;
mod log_text;
pub mod notices;
pub mod service_manager;
mod start_log_line;

use std::fmt::Display;
use std::mem;
use std::time::Duration;

use self::flood::Flood;
use self::history::EventHistory;
use self::log_text::{InstanceLabel, Summary};
use self::service_manager::{ProgramStage, ServiceManager, ServiceStatus};
use self::start_log_line::StartLine;
use super::children::{Child, Children};
use super::log_event::{LogEvent, LogKind};
use super::machine::Machine;
use crate::error::Result;
use crate::log::Log;
use crate::settings::{Rules, on_demand};
use crate::shared::control_page::Phase;
use crate::shared::status_page::{self, Activity, Status};
use crate::signal::{ExitStatus, Pid, Received};
use crate::sys::shared_page::SharedPage;
use crate::sys::{clock, heap, process, program};
use crate::time::{self, MonotonicTime};

/// The maximum number of log lines that are held back while the supervisor has more urgent work. If
/// more arrive, those are written at once.
const MAX_PENDING_LOG: usize = 4;

/// The facts on the status page that can change without a log event.
#[derive(Clone, Copy, PartialEq, Eq)]
struct StatusPageFingerprint {
    activity: Activity,
    until: Option<MonotonicTime>,
    excused_until: Option<MonotonicTime>,
    end_is_final: bool,
    pid: Option<i32>,
    spare_pid: Option<i32>,
}

impl StatusPageFingerprint {
    fn of(machine: &Machine, children: &Children) -> StatusPageFingerprint {
        let pid_of = |child: &Child| child.process.pid.as_raw();
        let (activity, until) = machine.activity();
        StatusPageFingerprint {
            activity,
            until,
            excused_until: machine.excused_until(&children.view()),
            end_is_final: machine.end_is_final(),
            pid: children.living().map(pid_of),
            spare_pid: children.spare.as_ref().map(pid_of),
        }
    }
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
    /// Boxed, because each fork copies the pages of the stack.
    flood: Box<Flood>,
    history: EventHistory,
    diagnosis: Option<Box<Diagnosis>>,
    is_wrapped: bool,
    /// Boxed, because each fork copies the pages of the stack.
    start_line: Option<Box<StartLine>>,
    program: String,
    /// `None` if the kernel refused the memfd, in which case sam-status does not show the program.
    status_page: Option<SharedPage>,
    /// What the status page shows, or `None` if a log event has outdated it. Most wake-ups change
    /// nothing, and need not format the page.
    shown: Option<StatusPageFingerprint>,
    service_manager: Option<ServiceManager>,
}

impl Reporter {
    pub fn open(rules: &Rules) -> Result<Reporter> {
        let settings = &rules.settings;
        let page = SharedPage::in_memfd(status_page::FILE);

        Ok(Reporter {
            log: Log::open(settings.log),
            pending: heap::reserve(MAX_PENDING_LOG)?,
            flood: Box::default(),
            history: EventHistory::new(clock::since_boot()),
            is_wrapped: settings.wrapper.is_some(),
            start_line: None,
            diagnosis: None,
            program: on_demand::program_name(),
            status_page: page.and_then(hide_from_instances).ok(),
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
        let entry = notices::started(rules, first);
        if self.is_wrapped {
            let first_id = 1;
            self.start_line = Some(Box::new(StartLine::new(
                entry,
                first_id,
                first,
                clock::now(),
            )));
        } else {
            self.log.write(&entry);
        }
    }

    /// Holds an event back until the next report, so that logging it delays no signal and no
    /// restart.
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
        self.log.write(&notices::diagnosis(instance, pid, &text));

        let at = clock::since_boot();
        self.diagnosis = Some(Box::new(Diagnosis { instance, at, text }));
        self.shown = None;
    }

    /// Notes a forwarded signal, which may be the service manager's request to reload.
    pub fn note_signal(&mut self, received: Received) {
        if let Some(manager) = &mut self.service_manager {
            manager.note_signal(clock::now(), received, process::parent());
        }
    }

    /// Returns `true` if `received` is the service manager's request to abort the program.
    pub fn is_abort(&self, received: Received) -> bool {
        match &self.service_manager {
            Some(manager) => manager.is_abort(received, process::parent()),
            None => false,
        }
    }

    /// Returns the latest time for the next report.
    pub fn due(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let manager = self
            .service_manager
            .as_ref()
            .and_then(|manager| manager.due(now));
        let start_line = self.start_line.as_ref().and_then(|line| line.due());
        [manager, start_line, self.flood.due()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Brings the log, the service manager and the status page up to date.
    pub fn report(&mut self, machine: &Machine, children: &Children) {
        self.write_log();
        self.write_start_line(children);
        self.notify_service_manager(machine, children);
        self.update_status_page(machine, children);
    }

    fn write_log(&mut self) {
        // The vector is put back afterwards, so that its memory is reused.
        let mut pending = mem::take(&mut self.pending);
        for event in pending.drain(..) {
            let now = clock::now();
            let is_absorbed = self.flood.absorb(event, now);
            if !is_absorbed {
                self.write_summary();
                self.write_event(event);
            } else if let Some(mut line) = self.start_line.take() {
                // The pid on the control page may be that of a later program by now.
                line.write_without_program(&mut self.log);
            }
            self.history.note(event, now, clock::since_boot());
        }
        self.pending = pending;

        if self.flood.due().is_some_and(|due| clock::now() >= due) {
            self.write_summary();
        }
    }

    /// Logs what a flood has kept out of the log, if anything.
    fn write_summary(&mut self) {
        let Some((summary, later_events)) = self.flood.take_summary() else {
            return;
        };

        self.log.write(&summary);
        for event in later_events {
            self.write_event(event);
        }
    }

    fn write_event(&mut self, event: LogEvent) {
        if self.is_wrapped {
            self.write_event_of_wrapper(event);
        } else {
            self.log.write(&event.entry());
        }
    }

    /// Logs an event under sam-run, where the line about a restart waits for the program's pid.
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

        // A restart begins a new start line. Any other event is written at once.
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

    fn notify_service_manager(&mut self, machine: &Machine, children: &Children) {
        let Some(manager) = &mut self.service_manager else {
            return;
        };
        let instance = children.living();
        let view = children.view();
        let now = clock::now();

        let label = instance.map(|instance| {
            let pid = match machine.rules.settings.wrapper {
                Some(_) => view.program.map(Pid::from_raw),
                None => Some(instance.process.pid),
            };
            InstanceLabel(Some(machine.id), pid)
        });
        let expects_heartbeats = machine.rules.interval.is_some() && view.phase == Phase::Started;
        let is_running =
            instance.is_some() && view.phase == Phase::Started && !view.starting && !view.stopping;
        let status = ServiceStatus {
            status: self.history.line(label, machine.restarted),
            stage: program_stage(machine, instance.map(|_| view.phase)),
            has_started: machine.has_started,
            is_start_unproven: machine.restart_requests.count > 0 && !is_running,
            last_heartbeat: if expects_heartbeats {
                view.heartbeat
            } else {
                Some(now)
            },
        };

        if let Err(error) = manager.notify(now, &status) {
            let errno = error.raw_os_error().unwrap_or(0);
            let event = LogEvent::of_no_instance(LogKind::NotifyFailed { errno });
            self.log.write(&event.entry());
        }
    }

    /// Writes the status page, unless nothing on it has changed.
    fn update_status_page(&mut self, machine: &Machine, children: &Children) {
        let current = StatusPageFingerprint::of(machine, children);
        if self.shown != Some(current) {
            self.shown = Some(current);
            self.write_status_page(current, machine, children);
        }
    }

    fn write_status_page(
        &self,
        current: StatusPageFingerprint,
        machine: &Machine,
        children: &Children,
    ) {
        let Some(page) = &self.status_page else {
            return;
        };

        let instance = children.living();
        let control_page_file = instance.and_then(|instance| instance.control_page.0.file());
        let (control_page_fd, control_page_inode) = control_page_file.unzip();

        let (last, last_at) = self.history.last.unzip();
        let last_summary = last.map(Summary);
        let (exit, exit_at) = self.history.last_exit.unzip();
        let reason = exit.and_then(|exit| exit.reason());
        let exit_status = exit.and_then(|exit| exit.exit_status());
        let (end_exit_code, signal, end_core) = match exit_status {
            Some(ExitStatus::Exited(code)) => (Some(code), None, None),
            Some(ExitStatus::Killed { signal, core }) => (None, Some(signal), Some(core)),
            _ => (None, None, None),
        };

        let interval = machine.rules.interval;
        let wrapper = machine.rules.settings.wrapper;
        let alias = wrapper.and_then(|wrapper| wrapper.alias.as_ref());
        let diagnosis = self.diagnosis.as_deref();

        let status: Status<&dyn Display> = Status {
            library: Some(&env!("CARGO_PKG_VERSION")),
            policy: Some(&machine.rules.policy),
            interval_ms: interval.map(|interval| interval.as_millis() as u64),
            activity: Some(current.activity),
            until_ns: current.until.map(MonotonicTime::as_ns),
            excused_until_ns: current.excused_until.map(MonotonicTime::as_ns),
            instance: Some(machine.id),
            pid: current.pid,
            born_ns: instance.map(|instance| time::ns(instance.born)),
            spare_pid: current.spare_pid,
            control_page_fd,
            control_page_inode,
            end_is_final: Some(current.end_is_final),
            takes_successor: Some(true),
            takes_restart_requests: wrapper.map(|_| machine.takes_restart_requests()),
            confirms_start: wrapper.map(|wrapper| wrapper.start_evidence.is_some()),
            checks_health: wrapper.map(|wrapper| wrapper.checks_health()),
            restart_requests: wrapper.map(|_| machine.restart_requests.count),
            requested_instance: machine.restart_requests.instance,
            shutdown_until_ns: machine.restart_kill_deadline().map(MonotonicTime::as_ns),
            restarts: Some(machine.restarted),
            recent_restarts: Some(self.history.recent_restarts),
            recent_failures: Some(self.history.recent_failures),
            end_instance: exit.and_then(|exit| exit.id),
            end_pid: exit.and_then(|exit| exit.pid).map(Pid::as_raw),
            end_at_ns: exit_at.map(time::ns),
            end_reason: reason.as_ref().map(|reason| reason as _),
            end_exit_code,
            end_signal: signal.as_ref().map(|signal| signal as _),
            end_core,
            end_is_clean: wrapper
                .zip(exit_status)
                .map(|(wrapper, status)| wrapper.is_clean_shutdown(status)),
            last_at_ns: last_at.map(time::ns),
            last: last.as_ref().map(|last| last as _),
            last_summary: last_summary.as_ref().map(|summary| summary as _),
            alias: alias.map(|alias| alias as _),
            program: Some(&self.program),
            diagnosis_instance: diagnosis.map(|diagnosis| diagnosis.instance),
            diagnosis_at_ns: diagnosis.map(|diagnosis| time::ns(diagnosis.at)),
            diagnosis: diagnosis.map(|diagnosis| &diagnosis.text as _),
        };
        status.write(page.words());
    }
}

/// Keeps forked processes from inheriting `page`, so that no instance can write to it.
fn hide_from_instances(mut page: SharedPage) -> nix::Result<SharedPage> {
    // SAFETY: a new instance or spare leaves the event loop at once, and only drops the `Reporter`.
    // The helpers never use it.
    #[allow(unsafe_code)]
    let excluded = unsafe { page.exclude_from_forks() };
    excluded.map(|()| page)
}

/// Returns the stage to report to the service manager. `phase` is `None` between two instances.
fn program_stage(machine: &Machine, phase: Option<Phase>) -> ProgramStage {
    if machine.activity().0 == Activity::Over {
        return ProgramStage::Exited;
    }

    match phase {
        // After an upgrade, the next version has a supervisor of its own, whose messages the
        // service manager may ignore.
        Some(Phase::Finalized) if machine.has_started => ProgramStage::Started,
        None | Some(Phase::Registered | Phase::Finalized) => ProgramStage::Preparing,
        Some(Phase::Waiting) => ProgramStage::WaitingForQuorum,
        Some(Phase::Started | Phase::Stopped) => ProgramStage::Started,
    }
}
