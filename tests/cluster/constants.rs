//! Constants of `sam.h` and `corotypes.h`, as the steps program reads and reports them.

pub use crate::common::error_codes::{CS_ERR_BAD_HANDLE, CS_ERR_LIBRARY, CS_OK};

// Recovery policies, without their prefix SAM_RECOVERY_POLICY_.
pub const QUIT: u32 = 0x01;
pub const RESTART: u32 = 0x02;
pub const QUORUM: u32 = 0x08;
pub const CMAP: u32 = 0x10;

pub const CS_ERR_TIMEOUT: i32 = 5;
pub const CS_ERR_NOT_SUPPORTED: i32 = 19;
