//! The agent: the parent of the program. It carries out what [`State`] decides, and ends as the program ends.

use std::env;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use libsam::engine;
use libsam::engine::process::{ChildChange, ExitStatus, ProcessHandle, exit_now, next_change};
use libsam::engine::signal::Signal;
use nix::poll::PollTimeout;
use nix::sys::prctl;
use nix::sys::signal::{SIGCONT, SIGKILL, SIGSTOP, SIGTSTP, SIGTTIN, SIGTTOU, kill, killpg};
use nix::sys::signalfd::SignalFd;
use nix::unistd::{Pid, getpgid, getpgrp, getpid, getppid, setpgid};
use sam_run::message::{Message, Statement};
use sam_run::options::{NotifyAccess, Restart};
use sam_run::state::{Effect, Event, Rules, State};

use crate::check::Check;
use crate::log::Log;
use crate::notify::{NotifySocket, Received, ServiceManager};
use crate::process;
use crate::program::{self, Setup};
use libsam::engine::settings::HEARTBEATS_PER_INTERVAL;
use libsam::engine::wrapper;

/// A function of libsam that the agent calls by way of the guard. In libsam, a call of a process that the instance has
/// forked means that the instance goes on there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Call {
    Start,
    Stop,
    Beat,
    /// The program works, as sam-status shows.
    Works,
}

/// The number of messages that are read before signals and timers get their turn.
const BATCH: usize = 64;

/// The pause after which a message that the service manager had no room for is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The time in which a server finds that its address is in use. Some try for seconds.
const EARLY: Duration = Duration::from_secs(10);

/// The longest sleep while a time runs. After a longer one, the agent was stopped for the rest.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// The time in which a process that the program leaves behind may turn out to be the program in the background. daemon(3)
/// needs some 100 us from the end of the first process to the new session.
const DAEMONIZE_TIMEOUT: Duration = Duration::from_secs(1);

/// A main process that has exited with 0, and may go on in another one.
#[derive(Debug)]
struct Daemonizing {
    name: String,
    until: Instant,
}

/// Runs the program, and ends as it ends. `channel` leads to the guard.
pub fn run(
    setup: &'static Setup,
    guard: Pid,
    rules: Rules,
    channel: UnixStream,
    signals: SignalFd,
    notify: &'static NotifySocket,
) -> ! {
    let give_up = |log, (code, error): (i32, String)| -> ! {
        if rules.is_first {
            let _ = (&channel).write(&[Call::Stop as u8]);
        }
        program::give_up(log, rules.is_first, code, &error)
    };
    let log = setup.log();
    let _ = prctl::set_name(c"sam-agent");
    if let Err(error) = prctl::set_child_subreaper(true) {
        give_up(
            log,
            (
                program::FAILED,
                format!("cannot become a subreaper: {error}"),
            ),
        );
    }
    let service_manager = ServiceManager::from_environment();
    program::clear_environment();
    let interval = setup.options.interval();
    // SAFETY: this process has one thread.
    unsafe {
        env::set_var("NOTIFY_SOCKET", &notify.name);
        if let Some(interval) = interval.filter(|_| setup.options.watchdog) {
            env::set_var("WATCHDOG_USEC", interval.as_micros().to_string());
        }
    }
    let main = match program::start(setup) {
        Ok(pid) => ProcessHandle::open(pid),
        Err(error) => give_up(log, program::explain(&setup.options.command[0], &error)),
    };
    setup
        .session
        .page()
        .inspect(|page| page.set_program(main.pid.as_raw()));
    if setup.options.restart == Restart::Never {
        setup.sockets.release();
    }
    // The terminal signals the group, and the agent has to know.
    let _ = setpgid(Pid::from_raw(0), main.pid);
    let now = Instant::now();
    let check = setup.options.check.as_deref();
    let check_times = setup.options.check_times();
    let mut agent = Agent {
        setup,
        guard,
        channel,
        log,
        service_manager,
        signals,
        notify,
        check: check.map(|command| Check::new(command, &setup.check_words, check_times, now)),
        is_first: rules.is_first,
        started: now,
        own_period: interval.map(|interval| interval / HEARTBEATS_PER_INTERVAL),
        next_own: now,
        state: State::new(rules, now),
        lost: Duration::ZERO,
        main,
        dump_begin: None,
        refused: Vec::new(),
        daemonizing: None,
        status: ExitStatus::Unknown,
    };
    agent.watch()
}

struct Agent {
    setup: &'static Setup,
    guard: Pid,
    channel: UnixStream,
    log: Log,
    service_manager: Option<ServiceManager>,
    signals: SignalFd,
    notify: &'static NotifySocket,
    state: State,
    /// The time for which the agent was stopped: by a signal, by the freezer of a control group, or with the machine.
    lost: Duration,
    check: Option<Check>,
    is_first: bool,
    started: Instant,
    /// The time between two heartbeats of the agent itself. `None`: the silence has no limit.
    own_period: Option<Duration>,
    next_own: Instant,
    main: ProcessHandle,
    dump_begin: Option<Instant>,
    /// The reasons for which messages were refused so far.
    refused: Vec<&'static str>,
    daemonizing: Option<Daemonizing>,
    /// The end of the main process, once it has ended.
    status: ExitStatus,
}

impl Agent {
    fn now(&self) -> Instant {
        Instant::now() - self.lost
    }

    fn watch(&mut self) -> ! {
        loop {
            self.run_due();
            self.wait();
            // Messages come before the end of their sender is noticed, so that the sender can still be looked up.
            for _ in 0..BATCH {
                let Some(received) = self.notify.receive() else {
                    break;
                };
                self.received(&received);
            }
            self.read_channel();
            while let Ok(Some(info)) = self.signals.read_signal() {
                // Other signals come by way of the guard.
                if let (libc::SI_KERNEL, Some(signal)) =
                    (info.ssi_code, Signal::from_number(info.ssi_signo as i32))
                {
                    self.handle(Event::Interrupted(signal));
                }
            }
            self.reap();
        }
    }

    /// Sleeps until something happens, or something is due.
    fn wait(&mut self) {
        let now = self.now();
        let own = self
            .own_period
            .filter(|_| self.state.agent_sends_heartbeats(now))
            .map(|_| self.next_own);
        let check = self
            .check
            .as_ref()
            .filter(|_| self.state.wants_checks())
            .map(Check::due);
        let daemonizing = self
            .daemonizing
            .as_ref()
            .map(|_| now + Duration::from_millis(5));
        let hold = self.own_period.map(|period| now + period);
        let unsent = self
            .service_manager
            .as_ref()
            .is_some_and(ServiceManager::has_unsent);
        let retry = unsent.then(|| now + RETRY_PAUSE);
        let due = self
            .state
            .due()
            .into_iter()
            .chain(own)
            .chain(check)
            .chain(daemonizing)
            .chain(hold);
        let due = due.chain(retry).min();
        let sleep = due.map(|due| due.saturating_duration_since(now).min(LONGEST_SLEEP));
        // poll(2) takes ms. One more, so that the time has come when it returns.
        let timeout = sleep.and_then(|sleep| PollTimeout::try_from(sleep.as_millis() + 1).ok());
        // The end of a child is told by SIGCHLD.
        let main = self
            .main
            .pidfd
            .as_ref()
            .filter(|_| self.daemonizing.is_none())
            .map(AsFd::as_fd);
        let fds = [
            self.signals.as_fd(),
            self.notify.socket.as_fd(),
            self.channel.as_fd(),
        ];
        process::wait_for_input(
            fds.into_iter().chain(main),
            timeout.unwrap_or(PollTimeout::NONE),
        );
        let slept = self.now().saturating_duration_since(now);
        let late = slept.saturating_sub(sleep.unwrap_or(slept));
        if self.is_held() {
            self.lost += slept;
            self.call(Call::Beat);
        } else if late > LONGEST_SLEEP {
            self.lost += late;
        }
    }

    /// Returns `true` while a debugger holds the main process, or the kernel writes its core file.
    fn is_held(&mut self) -> bool {
        let settings = &self.setup.settings;
        if self.own_period.is_none() && !settings.debug_hold {
            return false;
        }
        let main = engine::procfs::inspect(self.main.pid);
        let dumps = main.dying.is_some()
            && self.dump_begin.get_or_insert_with(Instant::now).elapsed() < settings.core_grace();
        dumps || settings.debug_hold && main.traced
    }

    fn run_due(&mut self) {
        self.handle(Event::Tick);
        let now = self.now();
        if let Some(period) = self
            .own_period
            .filter(|_| self.state.agent_sends_heartbeats(now))
        {
            if now >= self.next_own {
                self.call(Call::Beat);
                self.next_own = now + period;
            }
        }
        if let Some(check) = self.check.as_mut().filter(|_| self.state.wants_checks()) {
            let line = check.run_due(now, self.state.is_excused(now), &self.setup.inherited);
            line.into_iter().for_each(|line| self.log.warn(line));
        }
        self.service_manager
            .iter_mut()
            .for_each(ServiceManager::send_unsent);
        self.look_for_daemon(now);
    }

    fn handle(&mut self, event: Event) {
        for effect in self.state.handle(self.now(), event) {
            match effect {
                Effect::Start => self.call(Call::Start),
                Effect::Stop => {
                    self.call(Call::Stop);
                    self.setup.sockets.release();
                }
                Effect::Beat => self.call(Call::Beat),
                Effect::Works => self.call(Call::Works),
                Effect::Send(signal) => _ = self.main.send(signal),
                Effect::Continue => {
                    _ = self.main.send(Signal::CONT);
                    // The program may wait for its workers, which are in its group.
                    let _ = killpg(getpgrp(), SIGCONT);
                }
                Effect::SayHowToStop => self.log.warn(format_args!(
                    "an exit with status 0 does not stop the program for good: `kill {}` does, or use --restart on-failure",
                    self.setup.supervisor
                )),
                Effect::Say(line) => self.log.warn(line),
            }
        }
    }

    fn call(&mut self, call: Call) {
        let _ = self.channel.write(&[call as u8]);
    }

    /// Reads the signals that the supervisor passes on.
    fn read_channel(&mut self) {
        let mut signals = [0; 64];
        while let Ok(length) = self.channel.read(&mut signals) {
            if length == 0 {
                self.end_without_guard();
            }
            for signal in signals[..length]
                .iter()
                .filter_map(|&number| Signal::from_number(number.into()))
            {
                self.signalled(signal);
            }
        }
    }

    fn signalled(&mut self, signal: Signal) {
        if signal == Signal::CONT {
            // A shell continues the job, perhaps in the foreground.
            self.setup.terminal.take();
            let _ = killpg(getpgrp(), SIGCONT);
            if getpgid(Some(self.main.pid)) == Ok(getpgrp()) {
                return;
            }
        }
        self.handle(if signal.number() == wrapper::warning_signal() {
            Event::Warned
        } else {
            Event::Signal(signal)
        });
    }

    fn received(&mut self, received: &Received) {
        let sender = received.sender.pid;
        let admitted = self.admit(&received.sender);
        let message = match admitted
            .and_then(|()| Message::parse(&received.bytes).ok_or("it is malformed"))
        {
            Ok(message) => message,
            Err(reason) => {
                if !self.refused.contains(&reason) {
                    self.refused.push(reason);
                    self.log.warn(format_args!(
                        "ignored a notification of pid {sender}: {reason}"
                    ));
                }
                return;
            }
        };
        let is_stopping = message.statements.contains(&Statement::Stopping);
        for statement in message.statements {
            match statement {
                Statement::MainPid(pid) => self.follow(Pid::from_raw(pid)),
                statement => self.handle(Event::Said(statement)),
            }
        }
        let Some(service_manager) = &mut self.service_manager else {
            return;
        };
        // A program that ends to be started again is not stopping, as a service manager sees it.
        let is_final = self.state.is_told_to_end() || self.setup.options.restart == Restart::Never;
        let mut text = message.relayed;
        text.extend(if is_stopping && is_final {
            b"STOPPING=1\n".as_slice()
        } else {
            b""
        });
        if !text.is_empty() {
            service_manager.send(text);
        }
    }

    /// Decides whether the messages of a process count. A process of the program that has given up privileges must not speak
    /// for a main process that has them. A sender that has ended, as a command of a shell script does at once, is known by
    /// its user alone, and by the secret name of the socket.
    ///
    /// # Errors
    /// The reason why they do not count.
    fn admit(&self, sender: &libc::ucred) -> Result<(), &'static str> {
        let is_all = self.setup.options.notify_access == NotifyAccess::All;
        if is_all && self.notify.is_secret() || sender.pid == self.main.pid.as_raw() {
            return Ok(());
        }
        let is_descendant = process::descends_from(sender.pid, getpid());
        if !is_descendant && !process::is_gone(sender.pid) {
            return Err("it came from no process of the program");
        }
        let is_same_user = process::user_of(self.main.pid) == Some(sender.uid);
        (is_same_user || is_all && is_descendant).then_some(()).ok_or(
            "its sender runs as another user than the main process. --notify-access all accepts such messages",
        )
    }

    /// Takes another process for the main process of the program.
    fn follow(&mut self, pid: Pid) {
        if pid == self.main.pid {
            return;
        }
        match process::open_descendant(pid) {
            Ok(main) => {
                self.setup
                    .session
                    .page()
                    .inspect(|page| page.set_program(pid.as_raw()));
                self.log.warn(format_args!(
                    "pid {pid} is the main process of the program now"
                ));
                (self.main, self.daemonizing) = (main, None);
                if self.state.is_told_to_end() {
                    // The signal went to the process before it.
                    _ = self
                        .main
                        .send(self.setup.options.stop_signal.unwrap_or(Signal::TERM));
                }
            }
            Err(reason) => self
                .log
                .warn(format_args!("ignored MAINPID={pid}: {reason}")),
        }
    }

    fn reap(&mut self) {
        // Before the children are reaped: after that, the kernel has forgotten the name.
        let pidfd = self
            .main
            .pidfd
            .as_ref()
            .filter(|_| self.daemonizing.is_none());
        let is_over = pidfd.is_some_and(process::has_ended);
        let name = is_over.then(|| process::name_of(self.main.pid)).flatten();
        while let Some((pid, _, change)) = next_change() {
            match change {
                ChildChange::Ended(status) if pid == self.main.pid => {
                    return self.main_ended(status, name);
                }
                ChildChange::Stopped(signal) if pid == self.main.pid => {
                    self.stopped(signal.number())
                }
                ChildChange::Ended(status) => self.check_ended(pid, status),
                ChildChange::Stopped(_) => {}
            }
        }
        if is_over {
            let pid = self.main.pid;
            self.log.warn(format_args!(
                "pid {pid} has ended. Its parent alone knows how, so it counts as failed"
            ));
            self.main_ended(ExitStatus::Exited(1), None);
        }
    }

    /// Ends the agent, unless the program may go on in the background: a process of the same name is left.
    fn main_ended(&mut self, status: ExitStatus, name: Option<String>) {
        self.status = status;
        if matches!(status, ExitStatus::Killed { core: true, .. }) {
            // The supervisor sees the guard, which ends in the same way and without a core file.
            self.log
                .warn(format_args!("program (pid {}) {status}", self.main.pid));
        }
        let is_namesake = |name: &String| {
            self.left_behind()
                .any(|pid| process::name_of(pid).as_ref() == Some(name))
        };
        let may_go_on = status == ExitStatus::Exited(0) && !self.state.is_ending();
        match name.filter(|name| may_go_on && is_namesake(name)) {
            Some(name) => {
                self.daemonizing = Some(Daemonizing {
                    name,
                    until: self.now() + DAEMONIZE_TIMEOUT,
                })
            }
            None => self.finish(),
        }
    }

    /// Returns the processes that the program has left behind.
    fn left_behind(&self) -> impl Iterator<Item = Pid> + use<> {
        let check = self.check.as_ref().and_then(Check::pid);
        engine::procfs::children()
            .into_iter()
            .filter(move |&pid| Some(pid) != check && engine::process::is_alive(pid))
    }

    /// Looks whether the program goes on in the background, as daemon(3) makes it: with its name, in another session.
    fn look_for_daemon(&mut self, now: Instant) {
        let Some(Daemonizing { name, until }) = &self.daemonizing else {
            return;
        };
        let is_daemon = |pid: &Pid| {
            process::has_left_session(*pid) && process::name_of(*pid).as_ref() == Some(name)
        };
        if let Some(pid) = self.left_behind().find(is_daemon) {
            self.follow(pid);
        } else if now >= *until {
            self.log.warn(
                "program exited 0 and left processes behind, which are killed. A program that goes on in another process \
                 has to name it by MAINPID=, or to stay in the foreground",
            );
            self.finish();
        }
    }

    fn check_ended(&mut self, pid: Pid, status: ExitStatus) {
        let is_excused = self.state.is_excused(self.now());
        let Some(check) = self.check.as_mut().filter(|check| check.pid() == Some(pid)) else {
            return;
        };
        let line = check.ended(status, is_excused);
        line.into_iter().for_each(|line| self.log.warn(line));
        if status == ExitStatus::Exited(0) {
            self.handle(Event::CheckPassed);
        }
    }

    /// Follows a stop of the program by its terminal: the shell waits for the supervisor's job to stop.
    fn stopped(&mut self, signal: i32) {
        let by_terminal = [SIGTSTP, SIGTTIN, SIGTTOU];
        let Some(signal) = by_terminal
            .into_iter()
            .find(|known| *known as i32 == signal)
        else {
            return;
        };
        let terminal = &self.setup.terminal;
        let wants_terminal = signal != SIGTSTP;
        // The job may have come to the foreground, and the shell tells nobody.
        if wants_terminal && terminal.take() {
            let _ = killpg(getpgrp(), SIGCONT);
        } else if terminal.stop_job(signal) {
            // If the guard has died, the parent is a process that is not ours to stop.
            if getppid() == self.guard {
                let _ = kill(self.guard, SIGSTOP);
            }
        } else if !wants_terminal {
            // As the kernel does in a group that nobody could continue.
            let _ = killpg(getpgrp(), SIGCONT);
        }
    }

    /// Ends what the program has left behind, and then the agent as the program has ended.
    fn finish(&mut self) -> ! {
        let has_failed = matches!(self.status, ExitStatus::Exited(1..)) && !self.state.is_ending();
        if has_failed
            && self.is_first
            && self.now() < self.started + EARLY
            && self.setup.sockets.has_own()
        {
            self.log.warn(
                "program failed at its start. If its address is in use: --listen has opened the port, and the program must \
                 take the socket from descriptor 3, see LISTEN_FDS in sam-run(1)",
            );
        }
        let is_quit = matches!(
            self.status,
            ExitStatus::Exited(_)
                | ExitStatus::Killed {
                    signal: Signal::QUIT,
                    ..
                }
        );
        self.handle(Event::Ended {
            is_clean: self.status == ExitStatus::Exited(0),
            is_quit,
        });
        // Where /proc cannot be read, only the group is found.
        let group = getpgrp();
        if setpgid(Pid::from_raw(0), getppid()).is_ok() && group != getpgrp() {
            let _ = killpg(group, SIGKILL);
        }
        // The guard does the same, but may be killed before.
        engine::orphans::kill_all_children(&mut Vec::new());
        process::exit_as(self.status)
    }

    /// Ends the program and the agent, because the guard was killed. If the supervisor lives, it has done so, and starts the
    /// program again.
    fn end_without_guard(&self) -> ! {
        process::end_children();
        if let Some(supervisor) = &self.setup.supervisor_pidfd {
            // A supervisor that was killed together with the guard may not have exited yet. One
            // that lives cuts the wait short by killing the agent.
            process::wait_for_input([supervisor.as_fd()], PollTimeout::from(500_u16));
        }
        self.setup.remove_files_if_orphaned();
        exit_now(program::FAILED)
    }
}
