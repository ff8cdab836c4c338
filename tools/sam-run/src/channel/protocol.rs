//! The messages between the guard and the agent, and their encoding.

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, ExitReport, LeftoverPolicy, RestartRequest};

/// An encoded message: its kind, and a value.
pub type Packet = [i32; 2];

/// A message that can be sent to the other process.
pub trait Encode: Sized {
    fn encode(self) -> Packet;

    /// Returns `None` if `packet` is not the encoding of a message.
    fn decode(packet: Packet) -> Option<Self>;
}

/// What the agent asks the guard to do, which is usually a call of libsam.
///
/// The agent cannot call libsam itself, because libsam would take a call from a forked child as a
/// sign that the instance had daemonized.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    Start,
    Stop,
    Heartbeat,
    Postpone,
    /// Publish the pid of the program's main process.
    SetProgram(i32),
    Show(Condition),
    Report(ExitReport),
    /// Apply this policy if the instance ends from now on.
    SetLeftovers(LeftoverPolicy),
}

/// Something that the guard has learned from the supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice {
    /// The supervisor has warned the instance.
    Warning,
    /// This signal is to be forwarded to the program.
    Signal(Signal),
    /// The program may have received this termination signal directly.
    Delivered(Signal),
    /// The program is to shut down for a restart.
    Restart(RestartRequest),
    /// The supervisor has died, so the program is to stop.
    SupervisorLost,
}

impl Encode for Request {
    fn encode(self) -> Packet {
        match self {
            Request::Start => [1, 0],
            Request::Stop => [2, 0],
            Request::Heartbeat => [3, 0],
            Request::Postpone => [4, 0],
            Request::SetProgram(pid) => [5, pid],
            Request::Show(condition) => [6, condition as i32],
            Request::Report(report) => [7, report.to_bits().into()],
            Request::SetLeftovers(LeftoverPolicy::Terminate) => [8, 1],
            Request::SetLeftovers(LeftoverPolicy::Keep) => [8, 2],
        }
    }

    fn decode(packet: Packet) -> Option<Request> {
        match packet {
            [1, 0] => Some(Request::Start),
            [2, 0] => Some(Request::Stop),
            [3, 0] => Some(Request::Heartbeat),
            [4, 0] => Some(Request::Postpone),
            [5, pid] => Some(Request::SetProgram(pid)),
            [6, value] => Condition::ALL
                .into_iter()
                .find(|&condition| condition as i32 == value)
                .map(Request::Show),
            [7, bits] => {
                let bits = u16::try_from(bits).ok()?;
                Some(Request::Report(ExitReport::from_bits(bits)))
            }
            [8, 1] => Some(Request::SetLeftovers(LeftoverPolicy::Terminate)),
            [8, 2] => Some(Request::SetLeftovers(LeftoverPolicy::Keep)),
            _ => None,
        }
    }
}

impl Encode for Notice {
    fn encode(self) -> Packet {
        match self {
            Notice::Warning => [1, 0],
            Notice::Signal(signal) => [2, signal.number()],
            Notice::Delivered(signal) => [3, signal.number()],
            Notice::Restart(request) => [4, request as i32],
            Notice::SupervisorLost => [5, 0],
        }
    }

    fn decode(packet: Packet) -> Option<Notice> {
        match packet {
            [1, 0] => Some(Notice::Warning),
            [2, number] => Signal::from_number(number).map(Notice::Signal),
            [3, number] => Signal::from_number(number).map(Notice::Delivered),
            [4, number] => RestartRequest::from_number(number as u64).map(Notice::Restart),
            [5, 0] => Some(Notice::SupervisorLost),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_survives_its_encoding() {
        let mut requests = vec![
            Request::Start,
            Request::Stop,
            Request::Heartbeat,
            Request::Postpone,
            Request::SetProgram(i32::MAX),
            Request::SetLeftovers(LeftoverPolicy::Terminate),
            Request::SetLeftovers(LeftoverPolicy::Keep),
        ];
        requests.extend(Condition::ALL.map(Request::Show));
        // Every combination of the eight flags of a report, with each lapse.
        requests.extend((0..1 << 10).map(|bits| Request::Report(ExitReport::from_bits(bits))));

        for request in requests {
            assert_eq!(Request::decode(request.encode()), Some(request));
        }
    }

    #[test]
    fn every_notice_survives_its_encoding() {
        for notice in [
            Notice::Warning,
            Notice::Signal(Signal::HUP),
            Notice::Delivered(Signal::TERM),
            Notice::Restart(RestartRequest::Unwarned),
            Notice::Restart(RestartRequest::AfterWarning),
            Notice::SupervisorLost,
        ] {
            assert_eq!(Notice::decode(notice.encode()), Some(notice));
        }
    }

    #[test]
    fn unknown_packet_is_not_a_message() {
        // Kinds 0 and 9 do not exist. The others have a value that does not fit their kind.
        for packet in [[0, 0], [1, 1], [6, 99], [7, -1], [8, 0], [9, 0]] {
            assert_eq!(Request::decode(packet), None);
        }

        // Kinds 0 and 6 do not exist. The others have a value that does not fit their kind.
        for packet in [[0, 0], [2, 0], [3, 999], [4, 15], [5, 1], [6, 0]] {
            assert_eq!(Notice::decode(packet), None);
        }
    }
}
