//! The messages of sd_notify(3).

use std::time::Duration;

/// The longest message that is read. systemd has the same limit.
pub const MAX_BYTES: usize = 4096;

/// One assignment in a message that sam-run acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notification {
    /// READY=1: the start is complete.
    Ready,
    /// STOPPING=1: the program has begun to shut down.
    Stopping,
    /// WATCHDOG=1: a heartbeat.
    Watchdog,
    /// WATCHDOG=trigger: the program declares itself failed.
    Trigger,
    /// WATCHDOG_USEC: the longest silence allowed from now on.
    Interval(Duration),
    /// WATCHDOG_USEC with 0 or infinity: the program sends no more WATCHDOG=1.
    WatchdogOff,
    /// EXTEND_TIMEOUT_USEC: the current deadline is at least this far away.
    Extend(Duration),
    /// MAINPID: another process is the main process of the program from now on.
    MainPid(i32),
}

/// The content of a message, as far as sam-run understands it.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Message {
    /// The notifications in their original order, except that MAINPID comes first, because the
    /// others refer to that process. EXTEND_TIMEOUT_USEC comes last, because it applies to the
    /// deadline that the others have set.
    pub notifications: Vec<Notification>,
    /// The lines to forward to the service manager of sam-run, see [`RELAYED`].
    pub relayed: Vec<u8>,
    /// The value of `STATUS=`.
    pub status: Option<String>,
}

/// The shortest WATCHDOG_USEC that is accepted.
const MIN_INTERVAL: Duration = Duration::from_millis(1);

/// The number of microseconds that stands for infinity in systemd.
const INFINITY: Duration = Duration::from_micros(u64::MAX);

/// The variables that are forwarded to the service manager. MAINPID is not among them, because the
/// main process of the service is the supervisor. Nor is WATCHDOG, because the supervisor sends its
/// own heartbeats.
const RELAYED: [&[u8]; 8] = [
    b"READY",
    b"STATUS",
    b"RELOADING",
    b"MONOTONIC_USEC",
    b"EXTEND_TIMEOUT_USEC",
    b"ERRNO",
    b"BUSERROR",
    b"VARLINKERROR",
];

impl Message {
    /// Parses a message. Like systemd, it ends a line at a newline or a carriage return, and skips
    /// lines that are unknown or malformed.
    ///
    /// Returns `None` if the message is too long, or has a NUL byte anywhere but at its end.
    pub fn parse(bytes: &[u8]) -> Option<Message> {
        let text = without_final_nul(bytes);
        if is_too_long(bytes) || text.contains(&0) {
            return None;
        }

        let mut message = Message::default();
        for line in text.split(|&byte| byte == b'\n' || byte == b'\r') {
            message.add_line(line);
        }
        let is_extension = |notification: &_| matches!(notification, Notification::Extend(_));
        let (extensions, others): (Vec<_>, _) =
            message.notifications.into_iter().partition(is_extension);
        message.notifications = [others, extensions].concat();
        Some(message)
    }

    /// Removes READY=1 from the lines for the service manager.
    pub fn withhold_ready(&mut self) {
        let lines = self.relayed.split_inclusive(|&byte| byte == b'\n');
        self.relayed = lines
            .filter(|line| *line != b"READY=1\n")
            .flatten()
            .copied()
            .collect();
    }

    fn add_line(&mut self, line: &[u8]) {
        let Some(equals_sign) = line.iter().position(|&byte| byte == b'=') else {
            return;
        };
        let name = &line[..equals_sign];
        let value = &line[equals_sign + 1..];

        match Notification::parse(name, value) {
            Some(main_pid @ Notification::MainPid(_)) => self.notifications.insert(0, main_pid),
            Some(notification) => self.notifications.push(notification),
            None => {}
        }

        if name == b"STATUS" {
            self.status = Some(String::from_utf8_lossy(value).into_owned());
        }
        if RELAYED.contains(&name) {
            self.relayed.extend(line);
            self.relayed.push(b'\n');
        }
    }
}

impl Notification {
    fn parse(name: &[u8], value: &[u8]) -> Option<Notification> {
        match (name, value) {
            (b"READY", b"1") => Some(Notification::Ready),
            (b"STOPPING", b"1") => Some(Notification::Stopping),
            (b"WATCHDOG", b"1") => Some(Notification::Watchdog),
            (b"WATCHDOG", b"trigger") => Some(Notification::Trigger),
            (b"WATCHDOG_USEC", _) => {
                let interval = Duration::from_micros(parse_number(value)?);
                if interval.is_zero() || interval == INFINITY {
                    return Some(Notification::WatchdogOff);
                }
                (interval >= MIN_INTERVAL).then_some(Notification::Interval(interval))
            }
            (b"EXTEND_TIMEOUT_USEC", _) => {
                let extra_time = Duration::from_micros(parse_number(value)?);
                Some(Notification::Extend(extra_time))
            }
            (b"MAINPID", _) => {
                let pid = i32::try_from(parse_number(value)?).ok()?;
                // Pid 1 is init, which cannot be a process of the program.
                (pid > 1).then_some(Notification::MainPid(pid))
            }
            _ => None,
        }
    }
}

/// Returns `true` if a message exceeds [`MAX_BYTES`].
pub fn is_too_long(bytes: &[u8]) -> bool {
    without_final_nul(bytes).len() > MAX_BYTES
}

/// Returns `true` if a message consists of BARRIER=1 alone.
pub fn is_barrier(bytes: &[u8]) -> bool {
    without_final_nul(bytes).trim_ascii_end() == b"BARRIER=1"
}

fn without_final_nul(bytes: &[u8]) -> &[u8] {
    bytes.strip_suffix(b"\0").unwrap_or(bytes)
}

fn parse_number(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notifications(text: &[u8]) -> Vec<Notification> {
        Message::parse(text).unwrap().notifications
    }

    #[test]
    fn message_has_one_assignment_per_line() {
        let message =
            Message::parse(b"READY=1\nSTATUS=a=b\nMAINPID=4711\nWATCHDOG=1\nX_OWN=1").unwrap();

        // MAINPID moves to the front, and the unknown X_OWN is dropped.
        assert_eq!(
            message.notifications,
            [
                Notification::MainPid(4711),
                Notification::Ready,
                Notification::Watchdog
            ]
        );
        // Only the variables in RELAYED are kept for the service manager.
        assert_eq!(message.relayed, b"READY=1\nSTATUS=a=b\n");
    }

    #[test]
    fn carriage_return_ends_a_line() {
        for end in ["\r\n", "\r", "\n\r"] {
            let text = format!("READY=1{end}STATUS=up{end}MAINPID=4711{end}");

            let message = Message::parse(text.as_bytes()).unwrap();

            let expected = [Notification::MainPid(4711), Notification::Ready];
            assert_eq!(message.notifications, expected, "{end:?}");
            assert_eq!(message.status.as_deref(), Some("up"), "{end:?}");
            assert_eq!(message.relayed, b"READY=1\nSTATUS=up\n", "{end:?}");
        }
    }

    #[test]
    fn stopping_and_watchdog_trigger_are_recognised() {
        assert_eq!(
            notifications(b"STOPPING=1\nWATCHDOG=trigger\n"),
            [Notification::Stopping, Notification::Trigger]
        );
    }

    #[test]
    fn times_are_in_microseconds() {
        let ms = Duration::from_millis;

        assert_eq!(
            notifications(b"WATCHDOG_USEC=2000000\nEXTEND_TIMEOUT_USEC=5000"),
            [
                Notification::Interval(ms(2000)),
                Notification::Extend(ms(5))
            ]
        );
    }

    #[test]
    fn extension_follows_the_other_lines_of_its_message() {
        assert_eq!(
            notifications(b"EXTEND_TIMEOUT_USEC=1000000\nWATCHDOG=1"),
            [
                Notification::Watchdog,
                Notification::Extend(Duration::from_secs(1))
            ]
        );
    }

    #[test]
    fn watchdog_usec_of_zero_turns_the_watchdog_off() {
        assert_eq!(
            notifications(b"WATCHDOG_USEC=0"),
            [Notification::WatchdogOff]
        );
    }

    #[test]
    fn watchdog_usec_of_infinity_turns_the_watchdog_off() {
        assert_eq!(
            notifications(b"WATCHDOG_USEC=18446744073709551615"),
            [Notification::WatchdogOff]
        );
    }

    #[test]
    fn line_that_is_not_understood_leaves_the_others_in_force() {
        let ignored_lines: [&[u8]; 14] = [
            b"",
            b"=",
            b"READY",
            b"READY=",
            b"READY=0",
            b" READY=1",
            b"ready=1",
            b"WATCHDOG=2",
            b"WATCHDOG=1 ",
            b"WATCHDOG_USEC=999", // below MIN_INTERVAL
            b"WATCHDOG_USEC=-1",
            b"MAINPID=1",
            b"MAINPID=99999999999",
            b"STATUS=\xe4\xf6", // not UTF-8
        ];
        for ignored in ignored_lines {
            let text = [ignored, b"READY=1"].join(&b'\n');
            assert_eq!(
                notifications(&text),
                [Notification::Ready],
                "{}",
                ignored.escape_ascii()
            );
        }
    }

    #[test]
    fn nul_byte_is_accepted_only_at_the_end_of_a_message() {
        assert_eq!(notifications(b"READY=1\0"), [Notification::Ready]);
        assert_eq!(Message::parse(b"READY=1\0\0"), None);
        assert_eq!(Message::parse(b"READY=1\0STATUS=x"), None);
    }

    #[test]
    fn message_that_is_too_long_is_refused() {
        assert!(Message::parse(&vec![b'x'; MAX_BYTES]).is_some());
        assert!(Message::parse(&vec![b'x'; MAX_BYTES + 1]).is_none());
    }
}
