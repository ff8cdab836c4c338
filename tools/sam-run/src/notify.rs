//! The sd_notify(3) protocol: the socket that the program sends to, its messages, and the relay to
//! the service manager.

pub mod message;
pub mod relay;
pub mod socket;
