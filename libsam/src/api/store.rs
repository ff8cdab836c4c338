//! Access to the data that survives a restart.

use std::fmt;

use super::{Error, Result};
use crate::instance::session::Session;

/// A handle for storing state from any thread or task, such as a request handler.
///
/// [`Instance::store_handle`](crate::Instance::store_handle) returns one. A program has a single
/// store, which all handles share. Unlike a [`Worker`](crate::Worker), a handle does not have to
/// send heartbeats.
///
/// # Examples
///
/// ```
/// use std::sync::Mutex;
///
/// fn count_visitor(visitors: &Mutex<u64>, store: &libsam::StoreHandle) -> libsam::Result<()> {
///     let mut visitors = visitors.lock().unwrap();
///     *visitors += 1;
///     // Hold the lock while storing, so that an older count cannot replace a newer one.
///     store.store(visitors.to_le_bytes())
/// }
/// ```
#[derive(Clone)]
pub struct StoreHandle {
    session: &'static Session,
}

impl StoreHandle {
    pub(super) fn new(session: &'static Session) -> StoreHandle {
        StoreHandle { session }
    }

    /// Replaces the stored data, as [`Instance::store`](crate::Instance::store) does.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Ended`] after [`Instance::end`](crate::Instance::end), and otherwise the
    /// same errors as `Instance::store`.
    pub fn store(&self, data: impl AsRef<[u8]>) -> Result<()> {
        self.session
            .store(data.as_ref().into())
            .map_err(Error::during("store the data"))
    }

    /// Returns the stored data, or `None` if there is none.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Ended`] after [`Instance::end`](crate::Instance::end), and
    /// [`Error::System`] if there is not enough memory.
    pub fn restore(&self) -> Result<Option<Vec<u8>>> {
        let data = self
            .session
            .data()
            .and_then(|store| store.to_vec())
            .map_err(Error::during("restore the data"))?;

        Ok(if data.is_empty() { None } else { Some(data) })
    }
}

impl fmt::Debug for StoreHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreHandle").finish_non_exhaustive()
    }
}
