//! What sam-run has inherited from its caller. It is recorded once, and restored at each start of
//! the program.

pub mod descriptors;
pub mod signals;
pub mod terminal;
