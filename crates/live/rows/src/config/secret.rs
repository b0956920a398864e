//! A secret from which keys are derived.

use std::fmt;
use std::sync::Arc;

use matcher::KeySecret;
use wire::ContentHash;

/// Servers with the same secret derive the same keys.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Wraps `text`, so that it is never printed.
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    /// The 256-bit key for one `purpose`.
    pub fn derive(&self, purpose: &str) -> ContentHash {
        ContentHash::of(format!("tidings {purpose} {}", self.0).as_bytes())
    }

    /// Hides the primary keys that a statement does not select, and makes IDs unguessable.
    pub fn digests(&self) -> KeySecret {
        KeySecret::new(&self.derive("digests").hex())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}
