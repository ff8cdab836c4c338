//! The values of `cs_error_t` that the tests expect. `c-tests/steps` prints them as numbers.

pub const CS_OK: i32 = 1;
pub const CS_ERR_LIBRARY: i32 = 2;
pub const CS_ERR_INVALID_PARAM: i32 = 7;
pub const CS_ERR_NO_MEMORY: i32 = 8;
pub const CS_ERR_BAD_HANDLE: i32 = 9;
pub const CS_ERR_TOO_BIG: i32 = 26;
