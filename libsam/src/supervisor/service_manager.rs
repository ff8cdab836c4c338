//! The messages to the service manager, see sd_notify(3): the program's status, and the supervisor's
//! watchdog pings. With SAM_NOTIFY=ready, also `READY=1` and `STOPPING=1`.
//!
//! `SdNotifyState` decides which message is due, without a system call, and [`ServiceManager`] sends it. Sending never waits: a
//! message that the service manager cannot take now is sent later.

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

/// The pause between two checks whether the program has called `sam_start`. That call does not wake the supervisor.
const START_POLL: Duration = Duration::from_millis(100);

/// The additional time that the supervisor requests from the service manager while the program waits for quorum.
const EXTENSION: Duration = Duration::from_secs(30);

/// The pause between two requests for additional time, a third of `EXTENSION`: one request may get lost.
const EXTENSION_PERIOD: Duration = Duration::from_secs(10);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The shortest period of systemd's watchdog that is honoured, in µs. A shorter one would keep a CPU busy.
const SHORTEST_WATCHDOG: u64 = 1000;

/// The stage that the program has reached, from start-up to exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgramStage {
    /// There is no instance, or it has not called `sam_start` yet.
    Prepares,
    WaitsForQuorum,
    HasStarted,
    IsOver,
}

/// The state of the program as the service manager knows it from the messages READY=1 and STOPPING=1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Readiness {
    /// The supervisor sends neither message: SAM_NOTIFY is not `ready`, or the program has exited.
    #[default]
    NotReporting,
    /// The service manager waits for READY=1, which the supervisor sends after the first successful `sam_start`.
    StartsUp,
    /// The service manager has received READY=1. STOPPING=1 follows when the program has exited for good.
    Runs,
    /// The service manager has sent a signal for a reload, at this time. RELOADING=1 has to follow.
    IsToReload(MonotonicTime),
    /// The service manager has received RELOADING=1. READY=1 follows when the instance has sent a heartbeat after this time.
    Reloads(MonotonicTime),
}

/// The state of the protocol, so that the next message contains only what has changed or is due.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct SdNotifyState {
    status: String,
    state: Readiness,
    /// The time between two watchdog pings. It is half of WATCHDOG_USEC, as
    /// sd_watchdog_enabled(3) recommends.
    watchdog: Option<Duration>,
    /// The time of the last request for additional time. `None` unless the program waits for quorum.
    extended_at: Option<MonotonicTime>,
    /// The time of the last watchdog ping.
    alive_at: Option<MonotonicTime>,
}

impl SdNotifyState {
    /// Returns the message that is due at `now`, and takes it as sent. The message is empty if there is nothing new.
    fn next(&mut self, now: MonotonicTime, current: &ServiceStatus) -> String {
        let mut message = String::new();
        self.add_status(&mut message, now, current);
        self.add_readiness(&mut message, current);

        if let Some(period) = self.watchdog {
            if is_due(self.alive_at, period, now) {
                message += "WATCHDOG=1\n";
                self.alive_at = Some(now);
            }
        }
        message
    }

    /// Adds the status if it has changed, and asks for more time while the program waits for quorum.
    fn add_status(&mut self, message: &mut String, now: MonotonicTime, current: &ServiceStatus) {
        let waits_for_quorum =
            self.state == Readiness::StartsUp && current.stage == ProgramStage::WaitsForQuorum;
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
        // An instance may have come and gone between two checks.
        let has_started = current.has_started || current.stage == ProgramStage::HasStarted;
        if self.state == Readiness::StartsUp && has_started {
            *message += "READY=1\n";
            self.state = Readiness::Runs;
        }
        match (self.state, current.stage) {
            (Readiness::IsToReload(at), ProgramStage::HasStarted) => {
                *message += &format!("RELOADING=1\nMONOTONIC_USEC={}\n", at.as_ns() / 1000);
                self.state = Readiness::Reloads(at);
            }
            (Readiness::Reloads(at), ProgramStage::HasStarted)
                if current.last_heartbeat > Some(at) =>
            {
                *message += "READY=1\n";
                self.state = Readiness::Runs;
            }
            (
                Readiness::Runs | Readiness::IsToReload(_) | Readiness::Reloads(_),
                ProgramStage::IsOver,
            ) => {
                *message += "STOPPING=1\n";
                self.state = Readiness::NotReporting;
            }
            _ => {}
        }
    }

    /// Returns the time at which the supervisor has to check again whether a message is due.
    fn due(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let polls = !matches!(self.state, Readiness::NotReporting | Readiness::Runs);
        // After a wait for quorum, the cluster helper wakes the supervisor.
        let start = self
            .extended_at
            .map(|at| at + EXTENSION_PERIOD)
            .or(polls.then_some(now + START_POLL));
        let alive = self
            .watchdog
            .map(|period| self.alive_at.map_or(now, |at| at + period));
        start.into_iter().chain(alive).min()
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
    /// The time of the last heartbeat, or the present time if no heartbeat is due.
    pub last_heartbeat: Option<MonotonicTime>,
}

/// The connection to the service manager, which usually is systemd.
#[derive(Debug)]
pub struct ServiceManager {
    address: SocketAddr,
    /// The socket for the messages. `None` if the process had no free descriptor. The next message tries again.
    socket: Option<UnixDatagram>,
    last_sent: SdNotifyState,
    /// The time at which the supervisor tries again to send a message that the service manager did not take.
    retry_at: Option<MonotonicTime>,
    /// `true` if the last message could not be sent, and the caller knows that.
    is_out_of_reach: bool,
}

impl ServiceManager {
    /// Opens the connection to the service manager. Returns `None` if NOTIFY_SOCKET names none, or if SAM_NOTIFY does
    /// not ask for messages. `variable` returns the value of an environment variable.
    pub fn open(
        notify: Notify,
        variable: impl Fn(&str) -> Option<Vec<u8>>,
        own_pid: Pid,
    ) -> Option<Self> {
        if notify == Notify::Nothing {
            return None;
        }
        let address = notify_address(&variable("NOTIFY_SOCKET")?)?;

        let number = |name| String::from_utf8(variable(name)?).ok()?.parse::<u64>().ok();
        let is_ours = variable("WATCHDOG_PID").is_none()
            || number("WATCHDOG_PID") == u64::try_from(own_pid.as_raw()).ok();
        let limit = number("WATCHDOG_USEC").filter(|&limit| is_ours && limit >= SHORTEST_WATCHDOG);
        let watchdog = limit.map(|limit| Duration::from_micros(limit) / 2);

        let state = if notify == Notify::Readiness {
            Readiness::StartsUp
        } else {
            Readiness::NotReporting
        };
        let last_sent = SdNotifyState {
            state,
            watchdog,
            ..SdNotifyState::default()
        };
        let socket = log::datagram_socket().ok();
        Some(ServiceManager {
            address,
            socket,
            last_sent,
            retry_at: None,
            is_out_of_reach: false,
        })
    }

    /// Returns the time at which the supervisor has to call [`tell`](ServiceManager::tell), at the latest.
    pub fn due(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        self.last_sent
            .due(now)
            .map(|due| self.retry_at.map_or(due, |retry_at| due.max(retry_at)))
    }

    /// Returns `true` if `received` is the SIGABRT by which the service manager aborts the program, usually because its
    /// watchdog found the supervisor late (WatchdogSignal= in systemd.service(5)). `parent` is the parent of the supervisor,
    /// which is the service manager.
    pub fn aborts_by(&self, received: Received, parent: Option<Pid>) -> bool {
        received.is_from(parent)
            && received.signal == Signal::ABRT
            && self.last_sent.watchdog.is_some()
    }

    /// Sends the message that is due, if there is one, and tries again later if it cannot be sent.
    ///
    /// # Errors
    /// The message could not be sent, and the one before it could.
    pub fn tell(&mut self, now: MonotonicTime, current: &ServiceStatus) -> io::Result<()> {
        if self.retry_at.is_some_and(|at| now < at) {
            return Ok(());
        }

        // The new state counts only if the message gets through.
        let mut new_state = self.last_sent.clone();
        let message = new_state.next(now, current);
        let Err(error) = self.send(&message) else {
            self.last_sent = new_state;
            self.retry_at = None;
            self.is_out_of_reach = false;
            return Ok(());
        };

        self.retry_at = Some(now + RETRY_PAUSE);
        let is_merely_busy = error.kind() == io::ErrorKind::WouldBlock;
        if is_merely_busy || self.is_out_of_reach {
            return Ok(());
        }
        self.is_out_of_reach = true;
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

    /// Notes a signal that the instance has got. If the service manager, which is the parent of the supervisor, has sent it, it
    /// asks the program to reload: SIGHUP, or that of ReloadSignal= in a unit with Type=notify-reload. The next messages
    /// answer it.
    pub fn note_signal(&mut self, now: MonotonicTime, received: Received, parent: Option<Pid>) {
        // The service manager sends these to stop the program.
        let is_stop_signal = [
            Signal::TERM,
            Signal::INT,
            Signal::QUIT,
            Signal::ABRT,
            Signal::CONT,
        ]
        .contains(&received.signal);
        let is_ready = matches!(
            self.last_sent.state,
            Readiness::Runs | Readiness::Reloads(_)
        );
        if received.is_from(parent) && !is_stop_signal && is_ready {
            self.last_sent.state = Readiness::IsToReload(now);
        }
    }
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

    use ProgramStage::{HasStarted, IsOver, Prepares, WaitsForQuorum};

    /// Opens the connection in an environment such as `A=1 B=2`.
    fn open(notify: Notify, environment: &str) -> Option<ServiceManager> {
        let found = |name: &str| {
            environment
                .split(' ')
                .find_map(|it| it.strip_prefix(&format!("{name}=")))
        };
        ServiceManager::open(
            notify,
            |name| found(name).map(Vec::from),
            Pid::from_raw(4711),
        )
    }

    fn manager(notify: Notify, environment: &str) -> ServiceManager {
        open(
            notify,
            &format!("NOTIFY_SOCKET=@nobody/listens {environment}"),
        )
        .unwrap()
    }

    const fn ms(ms: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ms * 1_000_000)
    }

    fn current(stage: ProgramStage, last_heartbeat: Option<MonotonicTime>) -> ServiceStatus {
        ServiceStatus {
            status: String::new(),
            stage,
            has_started: false,
            last_heartbeat,
        }
    }

    #[test]
    fn program_that_started_between_two_checks_is_reported_as_ready() {
        for (stage, expected) in [(Prepares, "READY=1\n"), (IsOver, "READY=1\nSTOPPING=1\n")] {
            let status = ServiceStatus {
                has_started: true,
                ..current(stage, None)
            };
            let mut state = manager(Notify::Readiness, "").last_sent;
            assert_eq!(state.next(ms(1), &status), expected);
        }
    }

    #[test]
    fn ready_and_stopping_are_sent_once_and_a_wait_for_quorum_asks_for_more_time() {
        let [mut ready, mut state] =
            [Notify::Readiness, Notify::State].map(|it| manager(it, "").last_sent);
        assert_eq!(
            ready.clone().next(ms(1), &current(IsOver, None)),
            "",
            "it was never ready"
        );
        assert_eq!(
            ready.clone().next(ms(1), &current(HasStarted, None)),
            "READY=1\n"
        );
        let waits = "STATUS=waiting for quorum: \nEXTEND_TIMEOUT_USEC=30000000\n";
        for (at, stage, message, due) in [
            (5, Prepares, "", Some(105)),
            (100, WaitsForQuorum, waits, Some(10_100)),
            (9_000, WaitsForQuorum, "", Some(10_100)),
            (
                10_100,
                WaitsForQuorum,
                "EXTEND_TIMEOUT_USEC=30000000\n",
                Some(20_100),
            ),
            (11_000, HasStarted, "STATUS=\nREADY=1\n", None),
            (11_001, HasStarted, "", None),
            // The instance is restarted. RuntimeMaxSec= is not to be extended.
            (12_000, Prepares, "", None),
            (12_001, WaitsForQuorum, "", None),
            (12_002, HasStarted, "", None),
            (13_000, IsOver, "STOPPING=1\n", None),
            (33_000, IsOver, "", None),
        ] {
            assert_eq!(
                ready.next(ms(at), &current(stage, None)),
                message,
                "at {at} ms"
            );
            assert_eq!(ready.due(ms(at)), due.map(ms), "at {at} ms");
            assert_eq!(
                state.next(ms(at), &current(stage, None)),
                "",
                "SAM_NOTIFY=1 at {at} ms"
            );
        }
    }

    #[test]
    fn message_that_is_not_taken_is_sent_again_later_and_does_not_make_the_supervisor_spin() {
        let mut manager = manager(Notify::Readiness, "");
        let current = current(ProgramStage::HasStarted, None);
        for now in [ms(0), ms(1000)] {
            let error = manager
                .tell(now, &current)
                .map_err(|error| error.raw_os_error());
            let expected = if now == ms(0) {
                Err(Some(libc::ECONNREFUSED))
            } else {
                Ok(())
            };
            assert_eq!(error, expected, "it is told once");
            assert_eq!(
                (manager.due(now), &manager.last_sent.state),
                (Some(now + RETRY_PAUSE), &Readiness::StartsUp)
            );
        }
    }

    #[test]
    fn reload_is_answered_in_two_messages_and_done_after_a_heartbeat() {
        let manager = Some(Pid::from_raw(1));
        let sent_by = |sender, signal| Received {
            sender,
            ..Received::by_supervisor(signal)
        };
        let terminal = Received {
            by_kernel: true,
            ..sent_by(None, Signal::HUP)
        };
        let other = Pid::from_raw(70);
        for (received, parent, is_reload) in [
            (sent_by(manager, Signal::HUP), manager, true),
            (sent_by(manager, Signal::USR2), manager, true),
            // Under PrivatePIDs=.
            (sent_by(None, Signal::HUP), None, true),
            (sent_by(Some(other), Signal::HUP), manager, false),
            (sent_by(Some(other), Signal::HUP), None, false),
            (sent_by(manager, Signal::TERM), manager, false),
            (sent_by(manager, Signal::CONT), manager, false),
            (terminal, None, false),
        ] {
            let mut manager = self::manager(Notify::Readiness, "");
            let message = |manager: &mut ServiceManager, now, last_heartbeat| {
                manager
                    .last_sent
                    .next(now, &current(HasStarted, last_heartbeat))
            };
            manager.note_signal(ms(1), received, parent);
            assert_eq!(
                message(&mut manager, ms(2), None),
                "READY=1\n",
                "no reload during the start"
            );
            manager.note_signal(ms(3), received, parent);
            let reloading = if is_reload {
                "RELOADING=1\nMONOTONIC_USEC=3000\n"
            } else {
                ""
            };
            assert_eq!(
                message(&mut manager, ms(4), Some(ms(3))),
                reloading,
                "{received:?}"
            );
            assert_eq!(
                message(&mut manager, ms(104), Some(ms(3))),
                "",
                "it may still reload"
            );
            assert_eq!(manager.last_sent.due(ms(104)), is_reload.then_some(ms(204)));
            let ready = if is_reload { "READY=1\n" } else { "" };
            assert_eq!(
                message(&mut manager, ms(204), Some(ms(150))),
                ready,
                "{received:?}"
            );
            assert_eq!(message(&mut manager, ms(304), Some(ms(250))), "");
        }
    }

    #[test]
    fn notify_socket_is_a_path_or_an_abstract_name() {
        let opens = |address| open(Notify::State, &format!("NOTIFY_SOCKET={address}")).is_some();
        assert!(opens("/run/systemd/notify") && opens("@/org/systemd/notify"));
        let long = "/x".repeat(100);
        assert_eq!(
            ["", "@", "/", "run/notify", "vsock:2:1234", &long].map(opens),
            [false; 6]
        );
        assert!(open(Notify::State, "WATCHDOG_USEC=1000000").is_none());
        assert!(open(Notify::Nothing, "NOTIFY_SOCKET=/run/systemd/notify").is_none());
    }

    #[test]
    fn watchdog_that_names_this_process_is_fed_twice_per_period() {
        let with = |limit| manager(Notify::State, &format!("WATCHDOG_USEC={limit}")).last_sent;
        for limit in [
            "",
            "0",
            "999",
            "-1",
            "soon",
            "9000 WATCHDOG_PID=4712",
            "9000 WATCHDOG_PID=",
        ] {
            assert_eq!(with(limit).watchdog, None, "{limit:?}");
        }
        for mut last_sent in ["30000000", "30000000 WATCHDOG_PID=4711"].map(with) {
            let sent = |at| last_sent.next(ms(at), &current(HasStarted, None));
            let alive = "WATCHDOG=1\n";
            assert_eq!(
                [0, 14_999, 15_000, 29_999, 31_000].map(sent),
                [alive, "", alive, "", alive]
            );
        }
    }

    #[test]
    fn sigabrt_of_the_parent_is_the_watchdogs_only_while_it_watches_the_supervisor() {
        let parent = Some(Pid::from_raw(1));
        let sent_by = |signal, sender| Received {
            sender,
            ..Received::by_supervisor(signal)
        };
        let watched = manager(Notify::State, "WATCHDOG_USEC=1000000");
        assert!(watched.aborts_by(sent_by(Signal::ABRT, parent), parent));
        assert!(!watched.aborts_by(sent_by(Signal::ABRT, Some(Pid::from_raw(70))), parent));
        assert!(!watched.aborts_by(sent_by(Signal::TERM, parent), parent));
        let unwatched = manager(Notify::State, "");
        assert!(!unwatched.aborts_by(sent_by(Signal::ABRT, parent), parent));
    }
}
