//! A text that stands in no output: not in logs, not in errors, not in `--print-config`.

use std::fmt;

pub(super) use auth::jwt::SECRET_LEN_MIN;

/// A secret of the settings.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(String);

impl Secret {
    /// Takes `text`, if it is long enough not to be guessed.
    pub(super) fn new(text: &str) -> Option<Self> {
        (text.len() >= SECRET_LEN_MIN).then(|| Self(text.to_owned()))
    }

    /// Takes `text` however short it is: somebody else has chosen it.
    pub(super) fn shared(text: &str) -> Option<Self> {
        (!text.is_empty()).then(|| Self(text.to_owned()))
    }

    /// Splits a comma-separated list.
    pub(super) fn list(text: &str) -> Vec<Self> {
        text.split(',')
            .map(str::trim)
            .filter_map(Self::shared)
            .collect()
    }

    /// The secret without a line ending, for use in a URL or a header.
    pub(crate) fn as_str(&self) -> &str {
        super::value::without_line_ending(&self.0)
    }

    /// The secret without its line ending, if it has one and is long enough without it. A signer
    /// may have read either form, so both must verify.
    pub(crate) fn trimmed(&self) -> Option<&[u8]> {
        let trimmed = self.as_str().as_bytes();
        (SECRET_LEN_MIN..self.0.len())
            .contains(&trimmed.len())
            .then_some(trimmed)
    }

    /// The secret exactly as it was given.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}
