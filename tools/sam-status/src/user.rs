//! The names of users.

use nix::unistd::{Uid, User};

/// A static program has none: the C library would load modules for them, which may be made for another version of it.
const HAVE_NAMES: bool = !cfg!(target_feature = "crt-static");

/// Returns the name of a user, or the uid if it has no name.
pub fn name(uid: Uid) -> String {
    let user = if HAVE_NAMES {
        User::from_uid(uid).ok().flatten()
    } else {
        None
    };
    user.map_or_else(|| uid.to_string(), |user| user.name)
}

/// Returns the uid of a user who is given by name or by number.
pub fn uid(text: &str) -> Result<Uid, String> {
    let by_name = if HAVE_NAMES {
        User::from_name(text)
    } else {
        Ok(None)
    };
    let by_name = by_name.map_err(|errno| format!("cannot look up the user: {errno}"))?;
    let by_number = || text.parse().ok().map(Uid::from_raw);
    let unknown = if HAVE_NAMES {
        "no such user"
    } else {
        "a static sam-status knows users by number alone"
    };
    by_name
        .map(|user| user.uid)
        .or_else(by_number)
        .ok_or_else(|| unknown.to_owned())
}
