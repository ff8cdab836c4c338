//! The messages to the service manager, see sd_notify(3): the state of the program, and signs of life of the
//! supervisor. With SAM_NOTIFY=ready, also that the program is ready, and that it has ended for good.
//!
//! `LastSent` decides which message is due, without a system call, and [`ServiceManager`] sends it. Sending never waits: a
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

/// The shortest period of systemd's watchdog that counts, in us. A shorter one would keep a processor busy.
const SHORTEST_WATCHDOG: u64 = 1000;

/// The stage that the program has reached, from its preparations to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgramStage {
    /// There is no instance, it has not called `sam_start` yet, or it has called `sam_finalize`.
    Prepares,
    WaitsForQuorum,
    HasStarted,
    IsOver,
}

/// The state of the program as the service manager knows it from the messages READY=1 and STOPPING=1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Readiness {
    /// The supervisor sends neither message: SAM_NOTIFY is not `ready`, or the program has ended.
    NotReporting,
    /// The service manager waits for READY=1, which the supervisor sends after the first successful `sam_start`.
    StartsUp,
    /// The service manager has received READY=1. STOPPING=1 follows when the program has ended for good.
    Runs,
    /// The service manager has sent a signal for a reload, at this time. RELOADING=1 has to follow.
    IsToReload(MonotonicTime),
    /// The service manager has received RELOADING=1. READY=1 follows when the instance has sent a heartbeat after this time.
    Reloads(MonotonicTime),
}

/// The content of the messages so far, so that the next message contains only what has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
struct LastSent {
    status: String,
    state: Readiness,
    /// The time of the last request for additional time. `None` unless the program waits for quorum.
    extended_at: Option<MonotonicTime>,
    /// The time of the last sign of life for the watchdog of the service manager.
    alive_at: Option<MonotonicTime>,
}

impl LastSent {
    fn nothing(notify: Notify) -> LastSent {
        let state = if notify == Notify::Readiness { Readiness::StartsUp } else { Readiness::NotReporting };
        LastSent { status: String::new(), state, extended_at: None, alive_at: None }
    }

    /// Returns the message that is due at `now`, and what the service manager knows after it. The message is empty if
    /// there is nothing new. `watchdog` is the time between two signs of life.
    fn next(
        &self,
        now: MonotonicTime,
        current: &ServiceStatus,
        watchdog: Option<Duration>,
    ) -> (String, LastSent) {
        let is_due = |last: Option<MonotonicTime>, period| last.is_none_or(|last| now >= last + period);
        let (mut message, mut last_sent) = (String::new(), self.clone());
        let waits = self.state == Readiness::StartsUp && current.stage == ProgramStage::WaitsForQuorum;
        last_sent.status = format!("{}{}", if waits { "waiting for quorum: " } else { "" }, current.status);
        if last_sent.status != self.status {
            message += &format!("STATUS={}\n", last_sent.status);
        }
        if !waits {
            last_sent.extended_at = None;
        } else if is_due(self.extended_at, EXTENSION_PERIOD) {
            message += &format!("EXTEND_TIMEOUT_USEC={}\n", EXTENSION.as_micros());
            last_sent.extended_at = Some(now);
        }
        match (self.state, current.stage) {
            (Readiness::StartsUp, ProgramStage::HasStarted) => {
                message += "READY=1\n";
                last_sent.state = Readiness::Runs;
            }
            (Readiness::IsToReload(at), ProgramStage::HasStarted) => {
                message += &format!("RELOADING=1\nMONOTONIC_USEC={}\n", at.as_ns() / 1000);
                last_sent.state = Readiness::Reloads(at);
            }
            (Readiness::Reloads(at), ProgramStage::HasStarted) if current.last_heartbeat > Some(at) => {
                message += "READY=1\n";
                last_sent.state = Readiness::Runs;
            }
            (Readiness::Runs | Readiness::IsToReload(_) | Readiness::Reloads(_), ProgramStage::IsOver) => {
                message += "STOPPING=1\n";
                last_sent.state = Readiness::NotReporting;
            }
            _ => {}
        }
        if watchdog.is_some_and(|period| is_due(self.alive_at, period)) {
            message += "WATCHDOG=1\n";
            last_sent.alive_at = Some(now);
        }
        (message, last_sent)
    }

    /// Returns the time at which the supervisor has to check again whether a message is due.
    fn due(&self, now: MonotonicTime, watchdog: Option<Duration>) -> Option<MonotonicTime> {
        let start = match (self.state, self.extended_at) {
            // The cluster helper wakes the supervisor when the program goes on.
            (_, Some(at)) => Some(at + EXTENSION_PERIOD),
            (Readiness::StartsUp | Readiness::IsToReload(_) | Readiness::Reloads(_), None) => {
                Some(now + START_POLL)
            }
            _ => None,
        };
        let alive = watchdog.map(|period| self.alive_at.map_or(now, |at| at + period));
        start.into_iter().chain(alive).min()
    }
}

/// The present state of the program, which the supervisor reports to the service manager.
#[derive(Debug)]
pub struct ServiceStatus {
    /// The line that `systemctl status` shows.
    pub status: String,
    pub stage: ProgramStage,
    /// The time of the last heartbeat, or the present time if no heartbeat is due.
    pub last_heartbeat: Option<MonotonicTime>,
}

/// The connection to the service manager, which usually is systemd.
#[derive(Debug)]
pub struct ServiceManager {
    address: SocketAddr,
    /// The socket for the messages. `None` if the process had no free descriptor. The next message tries again.
    socket: Option<UnixDatagram>,
    /// The time between two signs of life for the watchdog of the service manager. It is half of WATCHDOG_USEC, as
    /// sd_watchdog_enabled(3) recommends.
    watchdog: Option<Duration>,
    last_sent: LastSent,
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
    ) -> Option<ServiceManager> {
        if notify == Notify::Nothing {
            return None;
        }
        let address = notify_address(&variable("NOTIFY_SOCKET")?)?;
        let number = |name| String::from_utf8(variable(name)?).ok()?.parse::<u64>().ok();
        let is_ours = variable("WATCHDOG_PID").is_none()
            || number("WATCHDOG_PID") == u64::try_from(own_pid.as_raw()).ok();
        let limit = number("WATCHDOG_USEC").filter(|&limit| is_ours && limit >= SHORTEST_WATCHDOG);
        Some(ServiceManager {
            address,
            socket: log::datagram_socket().ok(),
            watchdog: limit.map(|limit| Duration::from_micros(limit) / 2),
            last_sent: LastSent::nothing(notify),
            retry_at: None,
            is_out_of_reach: false,
        })
    }

    /// Returns the time at which the supervisor has to call [`tell`](ServiceManager::tell), at the latest.
    pub fn due(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        self.last_sent
            .due(now, self.watchdog)
            .map(|due| self.retry_at.map_or(due, |retry_at| due.max(retry_at)))
    }

    /// Returns `true` if `received` is the SIGABRT by which the service manager ends the program, usually because its
    /// watchdog found the supervisor late (WatchdogSignal= in systemd.service(5)). `parent` is the parent of the supervisor,
    /// which is the service manager.
    pub fn aborts_by(&self, received: Received, parent: Option<Pid>) -> bool {
        self.watchdog.is_some()
            && received.signal == Signal::ABRT
            && !received.by_kernel
            && received.sender == parent
    }

    /// Sends the message that is due, if there is one, and tries again later if it cannot be sent.
    ///
    /// # Errors
    /// The message could not be sent, and the one before it could.
    pub fn tell(&mut self, now: MonotonicTime, current: &ServiceStatus) -> io::Result<()> {
        if self.retry_at.is_some_and(|at| now < at) {
            return Ok(());
        }
        let (message, last_sent) = self.last_sent.next(now, current, self.watchdog);
        let Err(error) = self.send(&message) else {
            (self.last_sent, self.retry_at, self.is_out_of_reach) = (last_sent, None, false);
            return Ok(());
        };
        self.retry_at = Some(now + RETRY_PAUSE);
        // A service manager that has no room for the message is there.
        let is_new = error.kind() != io::ErrorKind::WouldBlock && !self.is_out_of_reach;
        self.is_out_of_reach |= is_new;
        if is_new { Err(error) } else { Ok(()) }
    }

    /// Notes a signal that the instance has got. If the service manager, which is the parent of the supervisor, has sent it, it
    /// asks the program to reload: SIGHUP, or that of ReloadSignal= in a unit with Type=notify-reload. The next messages
    /// answer it.
    pub fn note_signal(&mut self, now: MonotonicTime, received: Received, parent: Option<Pid>) {
        // It sends these to end the program.
        let ends =
            [Signal::TERM, Signal::INT, Signal::QUIT, Signal::ABRT, Signal::CONT].contains(&received.signal);
        // Both are `None` in a PID namespace of the program's own (PrivatePIDs=).
        let is_by_manager = !received.by_kernel && received.sender == parent;
        if is_by_manager && !ends && matches!(self.last_sent.state, Readiness::Runs | Readiness::Reloads(_)) {
            self.last_sent.state = Readiness::IsToReload(now);
        }
    }

    fn send(&mut self, message: &str) -> io::Result<()> {
        if message.is_empty() {
            return Ok(());
        }
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => log::datagram_socket()?,
        };
        self.socket.insert(socket).send_to_addr(message.as_bytes(), &self.address).map(drop)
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

    fn open(variables: &[(&str, &str)]) -> Option<ServiceManager> {
        open_for(Notify::State, variables)
    }

    fn open_for(notify: Notify, variables: &[(&str, &str)]) -> Option<ServiceManager> {
        let found = |name: &str| variables.iter().find(|(variable, _)| *variable == name);
        ServiceManager::open(
            notify,
            |name| found(name).map(|(_, value)| value.as_bytes().to_vec()),
            Pid::from_raw(4711),
        )
    }

    const fn ms(ms: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ms * 1_000_000)
    }

    fn current(stage: ProgramStage, last_heartbeat: Option<MonotonicTime>) -> ServiceStatus {
        ServiceStatus { status: String::new(), stage, last_heartbeat }
    }

    /// Returns the message that is sent at `now`.
    fn sent(
        last_sent: &mut LastSent,
        now: MonotonicTime,
        stage: ProgramStage,
        watchdog: Option<Duration>,
    ) -> String {
        let (message, next) = last_sent.next(now, &current(stage, Some(now)), watchdog);
        *last_sent = next;
        message
    }

    /// Checks the message of each step: a time in ms, the progress of the program, and the expected message.
    fn check(notify: Notify, steps: &[(u64, ProgramStage, &str)]) {
        let mut last_sent = LastSent::nothing(notify);
        for &(at, stage, expected) in steps {
            assert_eq!(sent(&mut last_sent, ms(at), stage, None), expected, "at {at} ms, {stage:?}");
        }
    }

    #[test]
    fn ready_is_sent_once_when_the_first_start_has_succeeded() {
        use ProgramStage::{HasStarted, Prepares};
        check(
            Notify::Readiness,
            &[
                (0, Prepares, ""),
                (100, Prepares, ""),
                (200, HasStarted, "READY=1\n"),
                (300, HasStarted, ""),
                // The instance is restarted.
                (400, Prepares, ""),
                (500, HasStarted, ""),
            ],
        );
    }

    #[test]
    fn stopping_is_sent_once_after_ready_when_no_instance_follows() {
        use ProgramStage::{HasStarted, IsOver, Prepares};
        check(
            Notify::Readiness,
            &[
                (0, HasStarted, "READY=1\n"),
                (1, Prepares, ""),
                (2, IsOver, "STOPPING=1\n"),
                (20_002, IsOver, ""),
            ],
        );
        check(Notify::Readiness, &[(0, Prepares, ""), (1, IsOver, "")]);
    }

    #[test]
    fn wait_for_quorum_is_shown_and_asks_for_more_time_until_ready() {
        use ProgramStage::{HasStarted, Prepares, WaitsForQuorum};
        check(
            Notify::Readiness,
            &[
                (0, Prepares, ""),
                (100, WaitsForQuorum, "STATUS=waiting for quorum: \nEXTEND_TIMEOUT_USEC=30000000\n"),
                (9_000, WaitsForQuorum, ""),
                (10_100, WaitsForQuorum, "EXTEND_TIMEOUT_USEC=30000000\n"),
                (11_000, HasStarted, "STATUS=\nREADY=1\n"),
                // RuntimeMaxSec= is not to be extended.
                (12_000, WaitsForQuorum, ""),
            ],
        );
    }

    #[test]
    fn state_alone_tells_nothing_of_readiness() {
        use ProgramStage::{HasStarted, IsOver, WaitsForQuorum};
        check(
            Notify::State,
            &[
                (0, WaitsForQuorum, ""),
                (20_000, WaitsForQuorum, ""),
                (20_001, HasStarted, ""),
                (20_002, IsOver, ""),
            ],
        );
    }

    #[test]
    fn supervisor_looks_for_the_start_until_ready_and_then_sleeps() {
        let mut last_sent = LastSent::nothing(Notify::Readiness);
        assert_eq!(sent(&mut last_sent, ms(5), ProgramStage::Prepares, None), "");
        assert_eq!(last_sent.due(ms(5), None), Some(ms(105)));
        assert_eq!(sent(&mut last_sent, ms(105), ProgramStage::HasStarted, None), "READY=1\n");
        assert_eq!(last_sent.due(ms(105), None), None);
    }

    #[test]
    fn message_that_is_not_taken_is_sent_again_later_and_does_not_make_the_supervisor_spin() {
        let mut manager = open_for(Notify::Readiness, &[("NOTIFY_SOCKET", "@nobody/listens")]).unwrap();
        let current = current(ProgramStage::HasStarted, None);
        for now in [ms(0), ms(1000)] {
            let error = manager.tell(now, &current).map_err(|error| error.raw_os_error());
            let expected = if now == ms(0) { Err(Some(libc::ECONNREFUSED)) } else { Ok(()) };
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
        let sent_by = |sender, signal| Received { sender, ..Received::by_supervisor(signal) };
        let terminal = Received { by_kernel: true, ..sent_by(None, Signal::HUP) };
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
            let mut manager = open_for(Notify::Readiness, &[("NOTIFY_SOCKET", "@test")]).unwrap();
            let message = |manager: &mut ServiceManager, now, last_heartbeat| {
                let (message, last_sent) =
                    manager.last_sent.next(now, &current(ProgramStage::HasStarted, last_heartbeat), None);
                manager.last_sent = last_sent;
                message
            };
            manager.note_signal(ms(1), received, parent);
            assert_eq!(
                message(&mut manager, ms(2), None),
                "READY=1\n",
                "a signal during the start is no reload"
            );
            manager.note_signal(ms(3), received, parent);
            let reloading = if is_reload { "RELOADING=1\nMONOTONIC_USEC=3000\n" } else { "" };
            assert_eq!(message(&mut manager, ms(4), Some(ms(3))), reloading, "{received:?}");
            assert_eq!(message(&mut manager, ms(104), Some(ms(3))), "", "it may still reload");
            assert_eq!(manager.last_sent.due(ms(104), None), is_reload.then_some(ms(204)));
            let ready = if is_reload { "READY=1\n" } else { "" };
            assert_eq!(message(&mut manager, ms(204), Some(ms(150))), ready, "{received:?}");
            assert_eq!(message(&mut manager, ms(304), Some(ms(250))), "");
        }
    }

    #[test]
    fn notify_socket_is_a_path_or_an_abstract_name() {
        assert!(open(&[("NOTIFY_SOCKET", "/run/systemd/notify")]).is_some());
        assert!(open(&[("NOTIFY_SOCKET", "@/org/systemd/notify")]).is_some());
        for address in ["", "@", "/", "run/notify", "vsock:2:1234", &format!("/{}", "x".repeat(200))] {
            assert!(open(&[("NOTIFY_SOCKET", address)]).is_none(), "{address:?}");
        }
        assert!(open(&[("WATCHDOG_USEC", "1000000")]).is_none());
        assert!(open_for(Notify::Nothing, &[("NOTIFY_SOCKET", "/run/systemd/notify")]).is_none());
    }

    #[test]
    fn watchdog_that_names_this_process_is_fed_twice_per_period() {
        let period = |variables: &[(&str, &str)]| {
            let socket = [("NOTIFY_SOCKET", "@test")];
            open(&[&socket, variables].concat()).unwrap().watchdog
        };
        assert_eq!(period(&[]), None);
        assert_eq!(period(&[("WATCHDOG_USEC", "30000000")]), Some(Duration::from_secs(15)));
        assert_eq!(
            period(&[("WATCHDOG_USEC", "30000000"), ("WATCHDOG_PID", "4711")]),
            Some(Duration::from_secs(15))
        );
        assert_eq!(period(&[("WATCHDOG_USEC", "30000000"), ("WATCHDOG_PID", "4712")]), None);
        assert_eq!(period(&[("WATCHDOG_USEC", "30000000"), ("WATCHDOG_PID", "")]), None);
        for limit in ["", "0", "999", "-1", "soon"] {
            assert_eq!(period(&[("WATCHDOG_USEC", limit)]), None, "{limit:?}");
        }
        let mut last_sent = LastSent::nothing(Notify::State);
        let alive = "WATCHDOG=1\n";
        for (at, expected) in [(0, alive), (14_999, ""), (15_000, alive), (29_999, ""), (31_000, alive)] {
            let sent = sent(&mut last_sent, ms(at), ProgramStage::HasStarted, Some(Duration::from_secs(15)));
            assert_eq!(sent, expected, "at {at} ms");
        }
    }

    #[test]
    fn sigabrt_of_the_parent_is_the_watchdogs_only_while_it_watches_the_supervisor() {
        let parent = Some(Pid::from_raw(1));
        let sent_by = |signal, sender| Received { sender, ..Received::by_supervisor(signal) };
        let watched = open(&[("NOTIFY_SOCKET", "@test"), ("WATCHDOG_USEC", "1000000")]).unwrap();
        assert!(watched.aborts_by(sent_by(Signal::ABRT, parent), parent));
        assert!(!watched.aborts_by(sent_by(Signal::ABRT, Some(Pid::from_raw(70))), parent));
        assert!(!watched.aborts_by(sent_by(Signal::TERM, parent), parent));
        let unwatched = open(&[("NOTIFY_SOCKET", "@test")]).unwrap();
        assert!(!unwatched.aborts_by(sent_by(Signal::ABRT, parent), parent));
    }
}
