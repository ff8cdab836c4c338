//! Constants of `sam.h` and `corotypes.h`. `c-tests/steps` reads and prints them as numbers.

pub const CS_OK: i32 = 1;
pub const CS_ERR_LIBRARY: i32 = 2;
pub const CS_ERR_TIMEOUT: i32 = 5;
pub const CS_ERR_INVALID_PARAM: i32 = 7;
pub const CS_ERR_NO_MEMORY: i32 = 8;
pub const CS_ERR_BAD_HANDLE: i32 = 9;
pub const CS_ERR_NOT_SUPPORTED: i32 = 19;
pub const CS_ERR_TOO_BIG: i32 = 26;

// The recovery policies, without their prefix SAM_RECOVERY_POLICY_.
pub const QUIT: u32 = 0x01;
pub const RESTART: u32 = 0x02;
pub const QUORUM: u32 = 0x08;
pub const CMAP: u32 = 0x10;
