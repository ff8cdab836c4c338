//! The choice between the processes that have asked to take the place of the instance.

use crate::shared::control_page::Phase;
use crate::signal::Pid;

/// What the control page shows of a program whose instance has exited with 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignOfLife {
    None,
    /// Some process has sent a heartbeat since the exit.
    Heartbeat,
    /// In addition, health checking was started shortly before the exit was noticed, or later.
    StartAndHeartbeat,
}

/// The claims on the control page. A hostile instance may name any process.
#[derive(Debug, Clone, Copy)]
pub struct Claims {
    /// The last fork to call the library.
    pub last_caller: Option<Pid>,
    /// The last orphan to start or stop health checking.
    pub heir: Option<Pid>,
    /// `true` if the last caller is a living child of the supervisor.
    pub is_caller_living_child: bool,
    /// `true` if the heir leads the session of the last caller.
    pub is_caller_in_heirs_session: bool,
}

impl Claims {
    /// Returns the process whose claim counts.
    pub fn claimant(&self, phase: Phase, sign: SignOfLife) -> Option<Pid> {
        // After sam_stop, a process that has only sent heartbeats is probably a worker that is
        // about to exit, so only the stronger claim of an heir counts.
        if phase == Phase::Stopped || self.is_heir_hidden_by_worker(sign) {
            self.heir
        } else {
            self.last_caller
        }
    }

    /// Returns `true` if the heir seems to be a daemon, and the last caller one of its workers.
    ///
    /// The heir may also be a job that called `sam_start` long ago, and would be killed as hung. So
    /// without a recent start, the heartbeat has to come from the heir's session.
    fn is_heir_hidden_by_worker(&self, sign: SignOfLife) -> bool {
        let speaks_for_heir = match sign {
            SignOfLife::None => false,
            SignOfLife::Heartbeat => self.is_caller_in_heirs_session,
            SignOfLife::StartAndHeartbeat => self.heir.is_some(),
        };
        speaks_for_heir && !self.is_caller_living_child
    }
}

#[cfg(test)]
mod tests {
    use super::SignOfLife::{Heartbeat, StartAndHeartbeat};
    use super::*;

    const CALLER: Option<Pid> = Some(Pid::from_raw(70));
    const HEIR: Option<Pid> = Some(Pid::from_raw(71));

    const FROM_ELSEWHERE: Claims = Claims {
        last_caller: CALLER,
        heir: HEIR,
        is_caller_living_child: false,
        is_caller_in_heirs_session: false,
    };
    const FROM_SESSION: Claims = Claims {
        is_caller_in_heirs_session: true,
        ..FROM_ELSEWHERE
    };
    const FROM_CHILD: Claims = Claims {
        is_caller_living_child: true,
        ..FROM_SESSION
    };
    const WITHOUT_HEIR: Claims = Claims {
        heir: None,
        ..FROM_ELSEWHERE
    };

    #[test]
    fn heir_counts_if_a_new_heartbeat_may_come_from_its_worker() {
        for (claims, sign, expected) in [
            (FROM_ELSEWHERE, StartAndHeartbeat, HEIR),
            (FROM_ELSEWHERE, Heartbeat, CALLER),
            (FROM_SESSION, Heartbeat, HEIR),
            (FROM_SESSION, SignOfLife::None, CALLER),
            (FROM_CHILD, StartAndHeartbeat, CALLER),
            (WITHOUT_HEIR, StartAndHeartbeat, CALLER),
        ] {
            let claimant = claims.claimant(Phase::Started, sign);

            assert_eq!(claimant, expected, "{claims:?}, {sign:?}");
        }
    }

    #[test]
    fn only_the_heir_counts_after_sam_stop() {
        assert_eq!(FROM_CHILD.claimant(Phase::Stopped, SignOfLife::None), HEIR);
        assert_eq!(WITHOUT_HEIR.claimant(Phase::Stopped, Heartbeat), None);
    }
}
