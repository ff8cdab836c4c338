//! The rules for one instance of the program, which follow from the options and the settings.

use std::time::Duration;

use libsam::engine::settings::Settings;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{USUAL_STOP_TIMEOUT, Wrapper};

use crate::cli::options::{DEFAULT_START_TIMEOUT, Options, Restart};

#[derive(Debug, Clone, Hash)]
pub struct Rules {
    /// The program is expected to send WATCHDOG=1.
    pub watchdog: bool,
    /// There is a check, either `--check` or `--check-http`.
    pub check: bool,
    /// The start is complete only with READY=1.
    pub ready: bool,
    /// A pid file names the main process.
    pub pid_file: bool,
    /// The longest silence that the supervisor allows. `None` means no limit.
    pub interval: Option<Duration>,
    /// The longest time from one passing check to the next. Zero without a check.
    pub check_period: Duration,
    /// The time after the start in which the check may fail, until it has passed once.
    pub check_start: Duration,
    /// The value of `--start-timeout`, if it was given.
    pub start_timeout: Option<Duration>,
    /// No instance was started before this one.
    pub is_first: bool,
    /// Supervision begins before the program is started, rather than with READY=1.
    pub is_supervised_from_start: bool,
    pub restart: Restart,
    /// The exit codes after which the program is not restarted.
    pub final_codes: Vec<u8>,
    /// The signals that stop the program for good.
    pub end_signals: Vec<Signal>,
    /// SIGQUIT may be a request to stop or a request for a thread dump.
    pub quit_is_ambiguous: bool,
    /// The supervisor withholds signals that the program may not have had (SAM_FORWARD_SIGNALS=0).
    pub withholds_signals: bool,
    /// The rules that the supervisor knows too, such as the stop signal and its timeout.
    pub wrapper: Wrapper,
    /// The signal that kills a hung program.
    pub hang_signal: Signal,
    /// The time from that signal to SIGKILL.
    pub hang_grace: Option<Duration>,
}

impl Rules {
    /// Returns the rules for the instance with this id. `ignored` lists the signals that sam-run
    /// has inherited as ignored.
    pub fn new(
        options: &Options,
        settings: &Settings,
        wrapper: &Wrapper,
        instance: u32,
        ignored: &[Signal],
    ) -> Rules {
        let mut end_signals = vec![Signal::TERM, Signal::INT];
        end_signals.retain(|signal| !ignored.contains(signal));
        end_signals.extend(&wrapper.end_signals);

        let interval = options.interval();
        let times = options.check_times();
        let check_period = if options.has_check() {
            times.every + times.timeout
        } else {
            Duration::ZERO
        };

        // The supervisor's interval has room for a first check with the default timeout, which is
        // half the interval. A longer timeout has to extend --check-start.
        let default_timeout = interval.unwrap_or_default() / 2;
        let extra_timeout = times.timeout.saturating_sub(default_timeout);

        // Only the first instance can run unsupervised until READY=1. With --quorum it cannot,
        // because beginning supervision is the step that waits for quorum.
        let is_first = instance == 1;
        let supervision_awaits_ready = is_first && options.ready && !options.quorum;

        Rules {
            watchdog: options.watchdog,
            check: options.has_check(),
            ready: options.ready,
            pid_file: options.pid_file.is_some(),
            interval,
            check_period,
            check_start: options.check_start + extra_timeout,
            start_timeout: options.start_timeout,
            is_first,
            is_supervised_from_start: !supervision_awaits_ready,
            restart: options.restart,
            final_codes: options.no_restart_on.clone(),
            quit_is_ambiguous: !ignored.contains(&Signal::QUIT)
                && !end_signals.contains(&Signal::QUIT),
            end_signals,
            withholds_signals: settings.withhold_signals,
            wrapper: wrapper.clone(),
            hang_signal: settings
                .hang_signal
                .map_or(Signal::KILL, |hang| hang.signal),
            hang_grace: settings.hang_signal.map(|hang| hang.timeout),
        }
    }

    /// Returns `true` if `signal` stops the program for good.
    pub(super) fn is_stop_request(&self, signal: Signal) -> bool {
        self.end_signals.contains(&signal)
    }

    /// Returns `true` if `signal` is SIGQUIT, and only the program's reaction shows what it means.
    pub(super) fn is_ambiguous_quit(&self, signal: Signal) -> bool {
        signal == Signal::QUIT && self.quit_is_ambiguous
    }

    /// Returns `true` if `--no-restart-on` names this exit code.
    pub fn is_final_code(&self, code: i32) -> bool {
        u8::try_from(code).is_ok_and(|code| self.final_codes.contains(&code))
    }

    pub(super) fn time_until_ready(&self) -> Duration {
        self.start_timeout.unwrap_or(DEFAULT_START_TIMEOUT)
    }

    /// Returns `true` if the user has chosen a signal that precedes SIGKILL.
    pub(super) fn has_hang_signal(&self) -> bool {
        self.hang_grace.is_some()
    }

    /// Returns the time after STOPPING=1 at which the program is killed, however healthy it is.
    pub(super) fn stopping_limit(&self) -> Option<Duration> {
        self.wrapper.stop_timeout.or(self.start_timeout)
    }

    /// Returns the time for which STOPPING=1 excuses silence. A user who has set a longer limit
    /// expects the program to get all of it.
    pub(super) fn stopping_time(&self) -> Duration {
        USUAL_STOP_TIMEOUT.max(self.stopping_limit().unwrap_or_default())
    }
}
