//! Converts between user names and UIDs.

use nix::unistd::{Uid, User};

/// A static executable cannot look up users safely: glibc would load NSS modules that may have been
/// built for a different version of it.
const CAN_LOOK_UP_USERS: bool = !cfg!(target_feature = "crt-static");

/// Returns the user's name, or the UID if it has none.
pub fn name(uid: Uid) -> String {
    if CAN_LOOK_UP_USERS {
        if let Ok(Some(user)) = User::from_uid(uid) {
            return user.name;
        }
    }
    uid.to_string()
}

/// Parses a user name or a UID on the command line of `tool`.
pub fn uid(text: &str, tool: &str) -> Result<Uid, String> {
    let text = text.trim();
    if CAN_LOOK_UP_USERS {
        match User::from_name(text) {
            Ok(Some(user)) => return Ok(user.uid),
            Ok(None) => {}
            Err(errno) => return Err(format!("cannot look up the user: {errno}")),
        }
    }

    match text.parse() {
        Ok(uid) => Ok(Uid::from_raw(uid)),
        Err(_) if CAN_LOOK_UP_USERS => Err("no such user".to_owned()),
        Err(_) => Err(format!("the static {tool} accepts only numeric user IDs")),
    }
}
