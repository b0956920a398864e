//! Distinguishes a key that was not fetched yet from one that the provider does not have.
//!
//! A key is known to be absent only after a successful fetch that started after the key was first
//! seen. Until then its tokens may be valid, and rejecting them for good would sign users out.

use std::collections::HashMap;

/// Bounds the memory that forged key ids can use. Forgetting one only delays its final rejection.
const UNKNOWN_KEYS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Fetches {
    /// The number of fetches started; 0 if there is no JWKS source.
    started: u64,
    /// The value of `started` at the last success.
    succeeded: u64,
    /// The value of `started` when each unknown key id was first seen.
    first_seen: HashMap<Option<String>, u64>,
}

impl Fetches {
    pub(super) const fn start(&mut self) {
        self.started += 1;
    }

    pub(super) const fn succeed(&mut self) {
        self.succeeded = self.started;
    }

    pub(super) const fn has_source(&self) -> bool {
        self.started > 0
    }

    /// True if a later fetch may still bring the key `id`.
    pub(super) fn is_pending(&mut self, id: Option<String>) -> bool {
        if self.first_seen.len() > UNKNOWN_KEYS_MAX {
            self.first_seen.clear();
        }
        self.has_source() && self.succeeded <= *self.first_seen.entry(id).or_insert(self.started)
    }
}
