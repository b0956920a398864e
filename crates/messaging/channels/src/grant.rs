//! What a capability token allows a backend to do with a channel, whatever its policies say.

use auth::Pattern;
use source::{Access, Principal};

/// A backend's permission for one channel. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grant {
    /// Only what the policies allow.
    None,
    /// Observing, and reading rosters and histories.
    Read,
    /// Publishing, disconnecting users and clearing histories.
    Publish,
}

impl Grant {
    /// The caller's permission for `channel`. Development mode grants everything.
    pub fn of(principal: &Principal, channel: &str, access: &Access) -> Self {
        match access.grants.is_dev() {
            true => Self::Publish,
            false => Self::of_token(principal, channel, access),
        }
    }

    /// The permission that the caller's token itself carries.
    pub(crate) fn of_token(principal: &Principal, channel: &str, access: &Access) -> Self {
        let Some(token) = access.grants.allowed(&principal.caller, access.now) else {
            return Self::None;
        };
        let names = |pattern: &Pattern| names(pattern, ".channels", channel);
        if token.publish.iter().any(names) {
            Self::Publish
        } else if token.console || token.read.iter().any(names) {
            Self::Read
        } else {
            Self::None
        }
    }

    /// The caller's permission for `/FOLDER/NAME`. Development mode grants everything.
    pub fn explicit(principal: &Principal, folder: &str, name: &str, access: &Access) -> Self {
        let names = |pattern: &Pattern| names(pattern, folder, name);
        match access.grants.allowed(&principal.caller, access.now) {
            _ if access.grants.is_dev() => Self::Publish,
            Some(token) if token.publish.iter().any(names) => Self::Publish,
            Some(token) if token.read.iter().any(names) => Self::Read,
            _ => Self::None,
        }
    }
}

fn names(pattern: &Pattern, folder: &str, name: &str) -> bool {
    let path = [Some(folder), Some(name), None];
    pattern.covers(&path[..2]) || pattern.covers(&path)
}
