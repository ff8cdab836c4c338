//! The messages of sd_notify(3).

use std::time::Duration;

/// The longest message that is read. systemd has the same limit.
pub const MAX_BYTES: usize = 4096;

/// A statement of the program about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Statement {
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
    /// EXTEND_TIMEOUT_USEC: the start or the shutdown takes this much longer.
    Extend(Duration),
    /// MAINPID: another process is the main process of the program from now on.
    MainPid(i32),
}

/// The content of a message, as far as sam-run understands it.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Message {
    /// The statements, in their order. MAINPID comes first, because the others are about that process.
    pub statements: Vec<Statement>,
    /// The lines that the service manager of sam-run can use: READY, STATUS, RELOADING and what belongs to these.
    pub relayed: Vec<u8>,
    /// The value of `STATUS=`.
    pub status: Option<String>,
}

/// The variables that are relayed. MAINPID is not, because the main process of the service is the supervisor. Nor are the
/// heartbeats, because the supervisor sends its own.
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
    /// Reads a message line by line. A line that is unknown or malformed is ignored, and the others count, as with systemd.
    /// Returns `None` if the message is too long, or has a NUL byte before its end.
    pub fn parse(bytes: &[u8]) -> Option<Message> {
        let text = bytes.strip_suffix(b"\0").unwrap_or(bytes);
        if text.len() > MAX_BYTES || text.contains(&0) {
            return None;
        }
        let mut message = Message::default();
        for line in text.split(|&byte| byte == b'\n') {
            let Some(end) = line.iter().position(|&byte| byte == b'=') else {
                continue;
            };
            let (name, value) = (&line[..end], &line[end + 1..]);
            match Statement::parse(name, value) {
                Some(main @ Statement::MainPid(_)) => message.statements.insert(0, main),
                statement => message.statements.extend(statement),
            }
            if name == b"STATUS" {
                message.status = Some(String::from_utf8_lossy(value).into_owned());
            }
            if RELAYED.contains(&name) {
                message.relayed.extend(line);
                message.relayed.push(b'\n');
            }
        }
        Some(message)
    }
}

impl Statement {
    fn parse(name: &[u8], value: &[u8]) -> Option<Statement> {
        let number = || std::str::from_utf8(value).ok()?.parse::<u64>().ok();
        let time = || number().map(Duration::from_micros);
        match (name, value) {
            (b"READY", b"1") => Some(Statement::Ready),
            (b"STOPPING", b"1") => Some(Statement::Stopping),
            (b"WATCHDOG", b"1") => Some(Statement::Watchdog),
            (b"WATCHDOG", b"trigger") => Some(Statement::Trigger),
            (b"WATCHDOG_USEC", _) => time()
                .filter(|time| *time >= Duration::from_millis(1))
                .map(Statement::Interval),
            (b"EXTEND_TIMEOUT_USEC", _) => time().map(Statement::Extend),
            (b"MAINPID", _) => {
                let pid = number().and_then(|pid| i32::try_from(pid).ok());
                pid.filter(|&pid| pid > 1).map(Statement::MainPid)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statements(text: &[u8]) -> Vec<Statement> {
        Message::parse(text).unwrap().statements
    }

    #[test]
    fn message_has_one_assignment_per_line() {
        let message =
            Message::parse(b"READY=1\nSTATUS=a=b\nMAINPID=4711\nWATCHDOG=1\nX_OWN=1").unwrap();
        assert_eq!(
            message.statements,
            [
                Statement::MainPid(4711),
                Statement::Ready,
                Statement::Watchdog
            ]
        );
        assert_eq!(message.relayed, b"READY=1\nSTATUS=a=b\n");
        assert_eq!(
            statements(b"STOPPING=1\nWATCHDOG=trigger\n"),
            [Statement::Stopping, Statement::Trigger]
        );
        let ms = Duration::from_millis;
        assert_eq!(
            statements(b"EXTEND_TIMEOUT_USEC=5000\nWATCHDOG_USEC=2000000"),
            [Statement::Extend(ms(5)), Statement::Interval(ms(2000))]
        );
    }

    #[test]
    fn line_that_is_not_understood_leaves_the_others_in_force() {
        let others: [&[u8]; 14] = [
            b"",
            b"=",
            b"READY",
            b"READY=",
            b"READY=0",
            b" READY=1",
            b"ready=1",
            b"WATCHDOG=2",
            b"WATCHDOG=1 ",
            b"WATCHDOG_USEC=999",
            b"WATCHDOG_USEC=-1",
            b"MAINPID=1",
            b"MAINPID=99999999999",
            b"STATUS=\xe4\xf6",
        ];
        for other in others {
            let text = [other, b"READY=1"].join(&b'\n');
            assert_eq!(
                statements(&text),
                [Statement::Ready],
                "{}",
                other.escape_ascii()
            );
        }
    }

    #[test]
    fn one_nul_byte_may_end_a_message_and_further_ones_spoil_it() {
        assert_eq!(statements(b"READY=1\0"), [Statement::Ready]);
        assert_eq!(Message::parse(b"READY=1\0\0"), None);
        assert_eq!(Message::parse(b"READY=1\0STATUS=x"), None);
    }

    #[test]
    fn message_that_is_too_long_is_refused() {
        assert!(Message::parse(&vec![b'x'; MAX_BYTES]).is_some());
        assert!(Message::parse(&vec![b'x'; MAX_BYTES + 1]).is_none());
    }
}
