//! The messages to the service manager, see sd_notify(3): the program's status, and the
//! supervisor's watchdog pings. With SAM_NOTIFY=ready, also `READY=1` and `STOPPING=1`.
//!
//! `SdNotifyState` decides which message is due, without any system call, and [`ServiceManager`]
//! sends it. Sending never blocks: a message that the service manager cannot accept now is sent
//! later.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use crate::log;
use crate::settings::Notify;
use crate::signal::{Pid, Received, Signal};
use crate::time::MonotonicTime;
use crate::wrapper::NOTIFY_RETRY_PAUSE;

/// The pause between two checks whether the program has called `sam_start`. That call does not wake
/// the supervisor.
const START_POLL: Duration = Duration::from_millis(100);

/// The additional time that the supervisor requests from the service manager while the program
/// waits for quorum.
const EXTENSION: Duration = Duration::from_secs(30);

/// The pause between two requests for additional time. It is a third of `EXTENSION`, so that one
/// request may get lost.
const EXTENSION_PERIOD: Duration = Duration::from_secs(10);

/// The shortest period of systemd's watchdog that is honoured, in µs. A shorter one would keep a
/// CPU busy.
const SHORTEST_WATCHDOG_US: u64 = 1000;

/// The stage that the program has reached, from start-up to exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgramStage {
    /// There is no instance, or it has not called `sam_start` yet.
    Preparing,
    WaitingForQuorum,
    Started,
    Exited,
}

/// The state of the program as the service manager knows it from the messages READY=1 and
/// STOPPING=1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Readiness {
    /// The supervisor sends neither message: SAM_NOTIFY is not `ready`, or the program has exited.
    #[default]
    NotReporting,
    /// The service manager waits for READY=1, which the supervisor sends after the first successful
    /// `sam_start`.
    StartingUp,
    /// The service manager has received READY=1. STOPPING=1 follows when the program has exited for
    /// good.
    Ready,
    /// The service manager sent a reload signal at this time, and expects RELOADING=1.
    ReloadRequested(MonotonicTime),
    /// The service manager has received RELOADING=1. READY=1 follows when the instance has sent a
    /// heartbeat after this time.
    Reloading(MonotonicTime),
}

/// The state of the protocol, so that the next message contains only what has changed or is due.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct SdNotifyState {
    status: String,
    state: Readiness,
    /// The time between two watchdog pings. It is half of WATCHDOG_USEC, as
    /// sd_watchdog_enabled(3) recommends.
    watchdog: Option<Duration>,
    /// The time of the last request for additional time. `None` unless the program waits for
    /// quorum.
    extended_at: Option<MonotonicTime>,
    /// The time of the last watchdog ping.
    pinged_at: Option<MonotonicTime>,
}

impl SdNotifyState {
    /// Returns the message that is due at `now`, and records it as sent. The message is empty if
    /// there is nothing new.
    fn next_message(&mut self, now: MonotonicTime, current: &ServiceStatus) -> String {
        let mut message = String::new();
        self.add_status(&mut message, now, current);
        self.add_readiness(&mut message, current);

        if let Some(period) = self.watchdog {
            if is_due(self.pinged_at, period, now) {
                message += "WATCHDOG=1\n";
                self.pinged_at = Some(now);
            }
        }
        message
    }

    /// Adds the status if it has changed, and asks for more time while the program waits for
    /// quorum.
    fn add_status(&mut self, message: &mut String, now: MonotonicTime, current: &ServiceStatus) {
        let waits_for_quorum =
            self.state == Readiness::StartingUp && current.stage == ProgramStage::WaitingForQuorum;
        let prefix = if waits_for_quorum {
            "waiting for quorum: "
        } else {
            ""
        };

        let status = format!("{prefix}{}", current.status);
        if status != self.status {
            *message += &format!("STATUS={status}\n");
            self.status = status;
        }

        if !waits_for_quorum {
            self.extended_at = None;
        } else if is_due(self.extended_at, EXTENSION_PERIOD, now) {
            *message += &format!("EXTEND_TIMEOUT_USEC={}\n", EXTENSION.as_micros());
            self.extended_at = Some(now);
        }
    }

    /// Adds `READY=1`, `RELOADING=1` or `STOPPING=1` if one of them is due.
    fn add_readiness(&mut self, message: &mut String, current: &ServiceStatus) {
        use Readiness::{NotReporting, Ready, ReloadRequested, Reloading, StartingUp};

        // An instance may have started and exited between two checks.
        let has_started = current.has_started || current.stage == ProgramStage::Started;
        if self.state == StartingUp && has_started && !current.is_start_unproven {
            *message += "READY=1\n";
            self.state = Ready;
        }

        match (self.state, current.stage) {
            (ReloadRequested(at), ProgramStage::Started) => {
                *message += &format!("RELOADING=1\nMONOTONIC_USEC={}\n", at.as_ns() / 1000);
                self.state = Reloading(at);
            }
            (Reloading(at), ProgramStage::Started) if current.last_heartbeat > Some(at) => {
                *message += "READY=1\n";
                self.state = Ready;
            }
            (Ready | ReloadRequested(_) | Reloading(_), ProgramStage::Exited) => {
                *message += "STOPPING=1\n";
                self.state = NotReporting;
            }
            _ => {}
        }
    }

    /// Returns the time at which the supervisor has to check again whether a message is due.
    fn due(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let next_check = match (self.extended_at, self.state) {
            // There is no need to poll, because the cluster helper wakes the supervisor when quorum
            // arrives.
            (Some(at), _) => Some(at + EXTENSION_PERIOD),
            (None, Readiness::NotReporting | Readiness::Ready) => None,
            (None, _) => Some(now + START_POLL),
        };
        let next_ping = match (self.watchdog, self.pinged_at) {
            (None, _) => None,
            (Some(_), None) => Some(now),
            (Some(period), Some(at)) => Some(at + period),
        };

        next_check.into_iter().chain(next_ping).min()
    }
}

/// Returns `true` if something that was `last` done, if ever, has to be repeated by `now`.
fn is_due(last: Option<MonotonicTime>, period: Duration, now: MonotonicTime) -> bool {
    last.is_none_or(|last| now >= last + period)
}

/// The present state of the program, which the supervisor reports to the service manager.
pub struct ServiceStatus {
    /// The line that `systemctl status` shows.
    pub status: String,
    pub stage: ProgramStage,
    /// `true` once any instance has returned from `sam_start`.
    pub has_started: bool,
    /// `true` if `sam_start` does not show that the program is ready. Once a restart has been
    /// requested, sam-run calls it without waiting for the program's READY=1.
    pub is_start_unproven: bool,
    /// The time of the last heartbeat, or the present time if no heartbeat is due.
    pub last_heartbeat: Option<MonotonicTime>,
}

/// The connection to the service manager, which usually is systemd.
#[derive(Debug)]
pub struct ServiceManager {
    address: SocketAddr,
    /// `None` if the process had no free descriptor, in which case the next message tries again.
    socket: Option<UnixDatagram>,
    last_sent: SdNotifyState,
    /// When to retry a message that could not be sent.
    retry_at: Option<MonotonicTime>,
    /// `true` if sending is failing, and the error has been returned to the caller once.
    has_reported_failure: bool,
}

impl ServiceManager {
    /// Opens the connection to the service manager. `variable` looks up an environment variable.
    ///
    /// Returns `None` if SAM_NOTIFY does not ask for messages, or NOTIFY_SOCKET is unset or
    /// invalid.
    pub fn open(
        notify: Notify,
        variable: impl Fn(&str) -> Option<Vec<u8>>,
        own_pid: Pid,
    ) -> Option<Self> {
        let state = match notify {
            Notify::Nothing => return None,
            Notify::State => Readiness::NotReporting,
            Notify::Readiness => Readiness::StartingUp,
        };
        let address = notify_address(&variable("NOTIFY_SOCKET")?)?;

        let last_sent = SdNotifyState {
            state,
            watchdog: watchdog_ping_period(variable, own_pid),
            ..SdNotifyState::default()
        };
        Some(ServiceManager {
            address,
            socket: log::datagram_socket().ok(),
            last_sent,
            retry_at: None,
            has_reported_failure: false,
        })
    }

    /// Returns the latest time at which [`notify`](ServiceManager::notify) has to be called again.
    pub fn due(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let due = self.last_sent.due(now)?;
        Some(self.retry_at.map_or(due, |retry_at| due.max(retry_at)))
    }

    /// Returns `true` if `received` is the SIGABRT with which the service manager aborts the
    /// program, usually after a missed watchdog ping (WatchdogSignal= in systemd.service(5)).
    ///
    /// `parent` is the parent of the supervisor, which is the service manager.
    pub fn is_abort(&self, received: Received, parent: Option<Pid>) -> bool {
        received.is_from(parent)
            && received.signal == Signal::ABRT
            && self.last_sent.watchdog.is_some()
    }

    /// Sends the message that is due, if there is one, and tries again later if it cannot be sent.
    ///
    /// # Errors
    /// Returns the first error of a series of failures. A full socket does not count as one.
    pub fn notify(&mut self, now: MonotonicTime, current: &ServiceStatus) -> io::Result<()> {
        if self.retry_at.is_some_and(|at| now < at) {
            return Ok(());
        }

        // The new state counts only if the message gets through.
        let mut new_state = self.last_sent.clone();
        let message = new_state.next_message(now, current);
        let Err(error) = self.send(&message) else {
            self.last_sent = new_state;
            self.retry_at = None;
            self.has_reported_failure = false;
            return Ok(());
        };

        self.retry_at = Some(now + NOTIFY_RETRY_PAUSE);
        let is_merely_busy = error.kind() == io::ErrorKind::WouldBlock;
        if is_merely_busy || self.has_reported_failure {
            return Ok(());
        }
        self.has_reported_failure = true;
        Err(error)
    }

    fn send(&mut self, message: &str) -> io::Result<()> {
        if message.is_empty() {
            return Ok(());
        }

        let socket = match &mut self.socket {
            Some(socket) => socket,
            None => self.socket.insert(log::datagram_socket()?),
        };
        socket.send_to_addr(message.as_bytes(), &self.address)?;
        Ok(())
    }

    /// Notes a signal that has been forwarded to the instance.
    ///
    /// If it comes from the service manager, which is the supervisor's `parent`, it asks the
    /// program to reload. That is SIGHUP, or the ReloadSignal= of a unit with Type=notify-reload.
    /// The next messages report the progress of the reload.
    pub fn note_signal(&mut self, now: MonotonicTime, received: Received, parent: Option<Pid>) {
        /// The signals that the service manager sends to stop the program.
        const STOP_SIGNALS: [Signal; 5] = [
            Signal::TERM,
            Signal::INT,
            Signal::QUIT,
            Signal::ABRT,
            Signal::CONT,
        ];

        let is_reload = received.is_from(parent) && !STOP_SIGNALS.contains(&received.signal);
        let is_ready = matches!(
            self.last_sent.state,
            Readiness::Ready | Readiness::Reloading(_)
        );
        if is_reload && is_ready {
            self.last_sent.state = Readiness::ReloadRequested(now);
        }
    }
}

/// Returns the time between two watchdog pings, or `None` if systemd's watchdog is not enabled for
/// this process. See sd_watchdog_enabled(3).
fn watchdog_ping_period(
    variable: impl Fn(&str) -> Option<Vec<u8>>,
    own_pid: Pid,
) -> Option<Duration> {
    if let Some(pid) = variable("WATCHDOG_PID") {
        let is_for_this_process = parse_number(pid)? == u64::try_from(own_pid.as_raw()).ok()?;
        if !is_for_this_process {
            return None;
        }
    }

    let timeout_us = parse_number(variable("WATCHDOG_USEC")?)?;
    if timeout_us < SHORTEST_WATCHDOG_US {
        return None;
    }
    Some(Duration::from_micros(timeout_us) / 2)
}

fn parse_number(value: Vec<u8>) -> Option<u64> {
    String::from_utf8(value).ok()?.parse().ok()
}

/// Parses the value of NOTIFY_SOCKET: a path, or `@` and the name of an abstract socket.
pub fn notify_address(text: &[u8]) -> Option<SocketAddr> {
    match text {
        [b'/', _, ..] => SocketAddr::from_pathname(OsStr::from_bytes(text)).ok(),
        [b'@', name @ ..] if !name.is_empty() => SocketAddr::from_abstract_name(name).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use ProgramStage::{Exited, Preparing, Started, WaitingForQuorum};

    const SYSTEMD: Option<Pid> = Some(Pid::from_raw(1));
    const OTHER_PROCESS: Option<Pid> = Some(Pid::from_raw(70));

    /// Opens the connection for pid 4711, in an environment such as `A=1 B=2`.
    fn open(notify: Notify, environment: &str) -> Option<ServiceManager> {
        let variable = |name: &str| {
            let prefix = format!("{name}=");
            let value = environment
                .split(' ')
                .find_map(|pair| pair.strip_prefix(&prefix))?;
            Some(Vec::from(value))
        };
        ServiceManager::open(notify, variable, Pid::from_raw(4711))
    }

    /// Returns a connection to a socket that does not exist.
    fn manager(notify: Notify, environment: &str) -> ServiceManager {
        let environment = format!("NOTIFY_SOCKET=@nobody/listens {environment}");
        open(notify, &environment).unwrap()
    }

    const fn at(ms: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ms * 1_000_000)
    }

    fn in_stage(stage: ProgramStage) -> ServiceStatus {
        ServiceStatus {
            status: String::new(),
            stage,
            is_start_unproven: false,
            has_started: false,
            last_heartbeat: None,
        }
    }

    fn with_heartbeat_at(ms: u64) -> ServiceStatus {
        ServiceStatus {
            last_heartbeat: Some(at(ms)),
            ..in_stage(Started)
        }
    }

    fn sent_by(sender: Option<Pid>, signal: Signal) -> Received {
        Received {
            sender,
            ..Received::by_supervisor(signal)
        }
    }

    #[test]
    fn program_that_started_between_two_checks_is_reported_as_ready() {
        for (stage, expected) in [(Preparing, "READY=1\n"), (Exited, "READY=1\nSTOPPING=1\n")] {
            let mut state = manager(Notify::Readiness, "").last_sent;
            let status = ServiceStatus {
                has_started: true,
                ..in_stage(stage)
            };

            assert_eq!(state.next_message(at(1), &status), expected);
        }
    }

    #[test]
    fn start_that_is_part_of_a_requested_restart_is_not_reported_as_ready() {
        let mut state = manager(Notify::Readiness, "").last_sent;
        let unproven = ServiceStatus {
            is_start_unproven: true,
            ..in_stage(Started)
        };

        assert_eq!(state.next_message(at(1), &unproven), "");
        assert_eq!(state.next_message(at(2), &in_stage(Started)), "READY=1\n");
    }

    #[test]
    fn program_is_reported_as_ready_only_if_it_has_started() {
        for (stage, expected) in [(Exited, ""), (Started, "READY=1\n")] {
            let mut state = manager(Notify::Readiness, "").last_sent;

            assert_eq!(state.next_message(at(1), &in_stage(stage)), expected);
        }
    }

    #[test]
    fn ready_and_stopping_are_sent_once_and_a_wait_for_quorum_asks_for_more_time() {
        let extend = "EXTEND_TIMEOUT_USEC=30000000\n";
        let waiting = format!("STATUS=waiting for quorum: \n{extend}");
        let mut with_readiness = manager(Notify::Readiness, "").last_sent;
        let mut without_readiness = manager(Notify::State, "").last_sent;

        for (now_ms, stage, expected, due_ms) in [
            // Until the program has started, the supervisor checks again after `START_POLL`.
            (5, Preparing, "", Some(105)),
            // While it waits for quorum, the request is repeated after `EXTENSION_PERIOD`.
            (100, WaitingForQuorum, &waiting, Some(10_100)),
            (9_000, WaitingForQuorum, "", Some(10_100)),
            (10_100, WaitingForQuorum, extend, Some(20_100)),
            // The start clears the status and is reported once.
            (11_000, Started, "STATUS=\nREADY=1\n", None),
            (11_001, Started, "", None),
            // After a restart, a request for more time would extend RuntimeMaxSec=.
            (12_000, Preparing, "", None),
            (12_001, WaitingForQuorum, "", None),
            (12_002, Started, "", None),
            // The exit is reported once.
            (13_000, Exited, "STOPPING=1\n", None),
            (33_000, Exited, "", None),
        ] {
            let now = at(now_ms);

            let message = with_readiness.next_message(now, &in_stage(stage));
            assert_eq!(message, expected, "at {now_ms} ms");
            assert_eq!(with_readiness.due(now), due_ms.map(at), "at {now_ms} ms");

            // Without SAM_NOTIFY=ready, none of these messages is sent.
            let message = without_readiness.next_message(now, &in_stage(stage));
            assert_eq!(message, "", "at {now_ms} ms");
        }
    }

    #[test]
    fn failed_message_is_reported_once_and_retried_after_a_pause() {
        let mut manager = manager(Notify::Readiness, "");

        // Nobody listens, so both attempts fail, but only the first one returns the error.
        for (now, expected) in [(at(0), Err(Some(libc::ECONNREFUSED))), (at(1000), Ok(()))] {
            let result = manager.notify(now, &in_stage(Started));

            assert_eq!(result.map_err(|error| error.raw_os_error()), expected);
            assert_eq!(manager.due(now), Some(now + NOTIFY_RETRY_PAUSE));
            assert_eq!(manager.last_sent.state, Readiness::StartingUp);
        }
    }

    /// Returns the protocol state after `received` has arrived twice: during startup, where it has
    /// no effect, and at 3 ms, when the program is ready.
    fn state_after_signal(received: Received, parent: Option<Pid>) -> SdNotifyState {
        let mut manager = manager(Notify::Readiness, "");

        manager.note_signal(at(1), received, parent);
        let message = manager.last_sent.next_message(at(2), &in_stage(Started));
        assert_eq!(message, "READY=1\n", "{received:?}");

        manager.note_signal(at(3), received, parent);
        manager.last_sent
    }

    #[test]
    fn reload_is_reported_at_once_and_is_complete_after_a_heartbeat() {
        for (received, parent) in [
            (sent_by(SYSTEMD, Signal::HUP), SYSTEMD),
            (sent_by(SYSTEMD, Signal::USR2), SYSTEMD),
            // Under PrivatePIDs=, systemd is in another PID namespace.
            (sent_by(None, Signal::HUP), None),
        ] {
            let mut state = state_after_signal(received, parent);

            // The signal arrived at 3 ms, which is 3000 µs.
            let message = state.next_message(at(4), &with_heartbeat_at(3));
            assert_eq!(
                message, "RELOADING=1\nMONOTONIC_USEC=3000\n",
                "{received:?}"
            );

            // Without a later heartbeat, the supervisor keeps checking every 100 ms.
            assert_eq!(state.next_message(at(104), &with_heartbeat_at(3)), "");
            assert_eq!(state.due(at(104)), Some(at(204)));

            // The first heartbeat after the signal completes the reload, and the next changes
            // nothing.
            let message = state.next_message(at(204), &with_heartbeat_at(150));
            assert_eq!(message, "READY=1\n", "{received:?}");
            assert_eq!(state.next_message(at(304), &with_heartbeat_at(250)), "");
        }
    }

    #[test]
    fn stop_signal_or_signal_from_elsewhere_is_not_a_reload() {
        let from_terminal = Received {
            by_kernel: true,
            ..sent_by(None, Signal::HUP)
        };

        for (received, parent) in [
            (sent_by(OTHER_PROCESS, Signal::HUP), SYSTEMD),
            (sent_by(OTHER_PROCESS, Signal::HUP), None),
            (sent_by(SYSTEMD, Signal::TERM), SYSTEMD),
            (sent_by(SYSTEMD, Signal::CONT), SYSTEMD),
            (from_terminal, None),
        ] {
            let mut state = state_after_signal(received, parent);

            // A reload would be reported at 4 ms, and completed by the heartbeat at 150 ms.
            for (now, heartbeat) in [(4, 3), (104, 3), (204, 150), (304, 250)] {
                let message = state.next_message(at(now), &with_heartbeat_at(heartbeat));
                assert_eq!(message, "", "{received:?}");
                assert_eq!(state.due(at(now)), None, "{received:?}");
            }
        }
    }

    #[test]
    fn notify_socket_is_a_path_or_an_abstract_name() {
        let opens = |address| open(Notify::State, &format!("NOTIFY_SOCKET={address}")).is_some();
        assert!(opens("/run/systemd/notify"));
        assert!(opens("@/org/systemd/notify"));

        let too_long = "/x".repeat(100);
        for address in ["", "@", "/", "run/notify", "vsock:2:1234", &too_long] {
            assert!(!opens(address), "{address:?}");
        }

        // There is no connection without NOTIFY_SOCKET, or if SAM_NOTIFY asks for no messages.
        assert!(open(Notify::State, "WATCHDOG_USEC=1000000").is_none());
        assert!(open(Notify::Nothing, "NOTIFY_SOCKET=/run/systemd/notify").is_none());
    }

    #[test]
    fn watchdog_with_a_bad_timeout_or_for_another_process_is_ignored() {
        for environment in [
            "WATCHDOG_USEC=",
            "WATCHDOG_USEC=0",
            // This is just below `SHORTEST_WATCHDOG_US`.
            "WATCHDOG_USEC=999",
            "WATCHDOG_USEC=-1",
            "WATCHDOG_USEC=soon",
            // The supervisor's pid is 4711.
            "WATCHDOG_USEC=9000 WATCHDOG_PID=4712",
            "WATCHDOG_USEC=9000 WATCHDOG_PID=",
        ] {
            let state = manager(Notify::State, environment).last_sent;

            assert_eq!(state.watchdog, None, "{environment}");
        }
    }

    #[test]
    fn watchdog_is_pinged_twice_per_timeout() {
        let ping = "WATCHDOG=1\n";
        for environment in [
            "WATCHDOG_USEC=30000000",
            "WATCHDOG_USEC=30000000 WATCHDOG_PID=4711",
        ] {
            let mut state = manager(Notify::State, environment).last_sent;

            // The timeout is 30 s, so a ping is due 15 s after the previous one.
            let times_ms = [0, 14_999, 15_000, 29_999, 31_000];
            let messages = times_ms.map(|ms| state.next_message(at(ms), &in_stage(Started)));

            assert_eq!(messages, [ping, "", ping, "", ping]);
        }
    }

    #[test]
    fn only_sigabrt_from_the_parent_with_an_active_watchdog_is_an_abort() {
        let watched = manager(Notify::State, "WATCHDOG_USEC=1000000");
        assert!(watched.is_abort(sent_by(SYSTEMD, Signal::ABRT), SYSTEMD));
        assert!(!watched.is_abort(sent_by(OTHER_PROCESS, Signal::ABRT), SYSTEMD));
        assert!(!watched.is_abort(sent_by(SYSTEMD, Signal::TERM), SYSTEMD));

        let unwatched = manager(Notify::State, "");
        assert!(!unwatched.is_abort(sent_by(SYSTEMD, Signal::ABRT), SYSTEMD));
    }
}
