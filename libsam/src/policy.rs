//! The recovery policy that the application passes to `sam_initialize`, which says what happens
//! when an instance fails.

use std::fmt;

use crate::error::{Error, Result};

// The bits of the C type `sam_recovery_policy_t`.
const QUIT: u32 = 0x01;
const RESTART: u32 = 0x02;
const QUORUM: u32 = 0x08;
const CMAP: u32 = 0x10;

/// What the supervisor does when an instance fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Recovery {
    /// The supervisor exits too, with the same exit status or by the same signal.
    Quit,
    /// The supervisor forks the next instance.
    #[default]
    Restart,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Policy {
    pub recovery: Recovery,
    /// `true` if `sam_start` waits until the cluster has quorum, and an instance that loses quorum
    /// is killed.
    pub quorum: bool,
    /// `true` if the state of the program is published in cmap, the key-value store of corosync.
    pub cmap: bool,
}

impl Policy {
    /// Converts the `sam_recovery_policy_t` that a C program passes.
    ///
    /// # Errors
    /// Returns `InvalidArgument` unless `value` is QUIT or RESTART, alone or with QUORUM, CMAP or
    /// both.
    pub fn from_bits(value: u32) -> Result<Policy> {
        let recovery = match value & !(QUORUM | CMAP) {
            QUIT => Recovery::Quit,
            RESTART => Recovery::Restart,
            _ => return Err(Error::InvalidArgument),
        };
        Ok(Policy {
            recovery,
            quorum: value & QUORUM != 0,
            cmap: value & CMAP != 0,
        })
    }
}

/// Writes the policy as sam-status and the log show it, such as `restart+quorum`.
impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.recovery {
            Recovery::Quit => f.write_str("quit")?,
            Recovery::Restart => f.write_str("restart")?,
        }
        if self.quorum {
            f.write_str("+quorum")?;
        }
        if self.cmap {
            f.write_str("+cmap")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_other_than_quit_or_restart_with_flags_is_refused() {
        let accepted: Vec<u32> = (0..=0xffff)
            .filter(|&bits| Policy::from_bits(bits).is_ok())
            .collect();

        // QUIT (0x01) and RESTART (0x02): alone, with QUORUM (0x08), with CMAP (0x10), with both.
        assert_eq!(accepted, [0x01, 0x02, 0x09, 0x0a, 0x11, 0x12, 0x19, 0x1a]);
        assert!(Policy::from_bits(u32::MAX).is_err());
    }

    #[test]
    fn bits_set_the_fields_of_the_policy() {
        let policy = Policy::from_bits(RESTART | CMAP).unwrap();

        assert_eq!(policy.recovery, Recovery::Restart);
        assert!(!policy.quorum);
        assert!(policy.cmap);
    }
}
