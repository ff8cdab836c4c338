//! Memory that is shared between processes: the control page, the data store and the status page.

pub mod control_page;
pub mod data_store;
#[cfg(not(loom))]
pub mod status_page;
