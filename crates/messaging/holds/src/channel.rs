//! The name of a channel of held streams.

use std::fmt;
use std::sync::Arc;

use thiserror::Error;

use crate::limits::CHANNEL_LEN_MAX;

/// The name of a channel of held streams. Cloning shares the text.
///
/// Any text without control characters, so that it can stand in a header and in a log; no name
/// begins with byte 1, which the M0 dialect keeps for itself.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Channel(Arc<str>);

impl Channel {
    /// Takes `name` if it is legal.
    pub fn new(name: &str) -> Result<Self, ChannelError> {
        if name.is_empty() {
            Err(ChannelError::Empty)
        } else if name.len() > CHANNEL_LEN_MAX {
            Err(ChannelError::TooLong)
        } else if name.contains(char::is_control) {
            Err(ChannelError::Control)
        } else {
            Ok(Self(name.into()))
        }
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The feed's name for it.
    pub(crate) fn scope(&self) -> feed::Scope {
        feed::Scope::Exact(self.0.clone())
    }
}

impl fmt::Display for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

/// Why a text names no channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ChannelError {
    /// It has a control character.
    #[error("channel name must not contain control characters")]
    Control,
    /// It is empty.
    #[error("channel name must not be empty")]
    Empty,
    /// It is too long.
    #[error("channel name exceeds {CHANNEL_LEN_MAX} bytes")]
    TooLong,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_any_text_without_control_characters() {
        for name in ["a", "prices.*", "Räume/42 >", "__proto__"] {
            assert_eq!(Channel::new(name).unwrap().as_str(), name);
        }
        assert_eq!(Channel::new(""), Err(ChannelError::Empty));
        for name in ["\u{1}slot", "a\r\nb", "a\0", "a\u{85}"] {
            assert_eq!(Channel::new(name), Err(ChannelError::Control));
        }
        assert!(Channel::new(&"a".repeat(CHANNEL_LEN_MAX)).is_ok());
        let long = "a".repeat(CHANNEL_LEN_MAX + 1);
        assert_eq!(Channel::new(&long), Err(ChannelError::TooLong));
    }
}
