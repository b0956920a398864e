//! The names of channels, events, users and sockets.

use std::fmt;

use crate::limits::{NAME_BYTES_MAX, USER_ID_BYTES_MAX};
use crate::rejection::{Cause, Rejection, quoted};

const USER_PREFIX: &str = "#server-to-user-";

/// Room for two numbers of 64 bits.
const SOCKET_ID_BYTES_MAX: usize = 41;

/// A valid name of a channel. Its prefix determines who can subscribe.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChannelName(Box<str>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChannelKind {
    Public,
    Private,
    Encrypted,
    Presence,
    /// The events for one user, who must have signed in.
    User,
}

impl ChannelName {
    /// Accepts what Pusher's libraries can send.
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-=@,.;".contains(&byte);
        if let Some(user_id) = text.strip_prefix(USER_PREFIX) {
            check_user_id(user_id)?;
        } else if !(1..=NAME_BYTES_MAX).contains(&text.len()) || !text.bytes().all(is_allowed) {
            return Err(Cause::Name.because(format!(
                "invalid channel name {}; use 1 to {NAME_BYTES_MAX} of A-Z a-z 0-9 _ - = @ , . ;",
                quoted(text)
            )));
        }
        Ok(Self(text.into()))
    }

    /// The name as clients write it.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn kind(&self) -> ChannelKind {
        self.split().0
    }

    /// True if a new subscriber receives the last event.
    pub(crate) fn is_cached(&self) -> bool {
        let (kind, rest) = self.split();
        kind != ChannelKind::User && rest.starts_with("cache-")
    }

    /// The user whose channel it is.
    pub(crate) fn user_id(&self) -> Option<&str> {
        self.0.strip_prefix(USER_PREFIX)
    }

    fn split(&self) -> (ChannelKind, &str) {
        let prefixes = [
            ("private-encrypted-", ChannelKind::Encrypted),
            ("private-", ChannelKind::Private),
            ("presence-", ChannelKind::Presence),
            (USER_PREFIX, ChannelKind::User),
        ];
        let strip = |(prefix, kind)| Some((kind, self.0.strip_prefix(prefix)?));
        let prefixed = prefixes.into_iter().find_map(strip);
        prefixed.unwrap_or((ChannelKind::Public, &self.0))
    }
}

impl fmt::Display for ChannelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Any text can name an event: Laravel uses class names, with backslashes.
pub(crate) fn check_event_name(name: &str) -> Result<(), Rejection> {
    let problem = if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        format!("it must have 1 to {NAME_BYTES_MAX} bytes")
    } else if name.starts_with("pusher:") || name.starts_with("pusher_internal:") {
        "its prefix is reserved for the protocol".to_owned()
    } else {
        return Ok(());
    };
    let name = quoted(name);
    Err(Cause::Name.because(format!("invalid event name {name}; {problem}")))
}

pub(crate) fn check_user_id(id: &str) -> Result<(), Rejection> {
    if (1..=USER_ID_BYTES_MAX).contains(&id.len()) && !id.contains(char::is_control) {
        return Ok(());
    }
    Err(Cause::Name.because(format!(
        "invalid user ID {}; use 1 to {USER_ID_BYTES_MAX} bytes without control characters",
        quoted(id)
    )))
}

pub(crate) fn check_socket_id(id: &str) -> Result<(), Rejection> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match id
        .split_once('.')
        .filter(|_| id.len() <= SOCKET_ID_BYTES_MAX)
    {
        Some((first, second)) if is_number(first) && is_number(second) => Ok(()),
        _ => Err(Cause::Name.because(format!(
            "invalid `socket_id` {}; expected two numbers, as in 123.456",
            quoted(id)
        ))),
    }
}

/// A client cannot choose its ID, so it need not be secret. It must not recur on any node, because
/// a signature is valid for any socket with that ID.
pub(crate) fn new_socket_id() -> String {
    format!("{}.{}", fastrand::u32(1..), fastrand::u32(1..))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefixes_determine_the_kind_and_the_cache() {
        for (text, kind, is_cached) in [
            ("orders", ChannelKind::Public, false),
            ("Private-a", ChannelKind::Public, false),
            ("cache-private-a", ChannelKind::Public, true),
            ("private-App.Models.User.1", ChannelKind::Private, false),
            ("private-cache-a", ChannelKind::Private, true),
            ("private-encrypted-cache-a", ChannelKind::Encrypted, true),
            ("presence-cache-a", ChannelKind::Presence, true),
            ("#server-to-user-cache-auth0|7", ChannelKind::User, false),
        ] {
            let name = ChannelName::parse(text).unwrap();
            assert_eq!((name.kind(), name.is_cached()), (kind, is_cached), "{text}");
        }
    }

    #[test]
    fn a_name_cannot_contain_the_separator_of_a_signature() {
        for text in ["", "private-a:b", "a b", "é", "#a", USER_PREFIX] {
            assert!(ChannelName::parse(text).is_err(), "{text}");
        }
    }
}
