//! What a capability token allows a backend to do with a channel, whatever its policies say.

use auth::Pattern;
use source::{Access, Principal};
use wire::DocPath;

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
        // The prefix must be literal, so that a document pattern such as `/*/*` opens no channel.
        let names = |pattern: &Pattern| {
            let path = [Some(".channels"), Some(channel), None];
            pattern.as_str().starts_with("/.channels/")
                && (pattern.covers(&path[..2]) || pattern.covers(&path))
        };
        let covers_all = |pattern: &Pattern| pattern.covers_below(&DocPath::root());
        if token.publish.iter().any(|it| names(it) || covers_all(it)) {
            Self::Publish
        } else if token.console || token.read.iter().any(names) {
            Self::Read
        } else {
            Self::None
        }
    }
}
