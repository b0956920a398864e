//! The read permissions of a server, in the form that its relays copy.
//!
//! A snapshot reuses the formats of the tokens file and the file of protected paths. It contains
//! token hashes, so only a relay token may read it. Publish permissions are left out.

use std::collections::HashMap;

use jiff::Timestamp;
use toml_edit::{Array, DocumentMut, Table, value};
use wire::ContentHash;

use crate::caller::{Caller, TokenDigest};
use crate::closed;
use crate::grants::{Access, Denied, Grants, Token};
use crate::pattern::Pattern;
use crate::tokens::{self, FileFault, PATTERNS_PER_TOKEN_MAX};

/// The read pattern that marks a relay token. It must be literal: `/**` does not imply it.
pub const RELAY_PATTERN: &str = "/.relay/**";

/// The permissions that a relay enforces.
#[derive(Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The text of a tokens file, or `None` in dev mode.
    pub tokens: Option<String>,
    /// The text of a file of protected paths.
    pub protected: String,
}

impl Snapshot {
    /// Returns the snapshot and a hash that identifies its content.
    fn new(tokens: Option<String>, protected: &[Pattern]) -> (Self, ContentHash) {
        let protected = closed::encode(protected);
        let text = format!("{}\0{protected}", tokens.as_deref().unwrap_or_default());
        (Self { tokens, protected }, ContentHash::of(text.as_bytes()))
    }

    pub(crate) fn parse(&self) -> Result<Grants, FileFault> {
        let tokens = self.tokens.as_deref().map(tokens::parse).transpose()?;
        let access = tokens.map_or(Access::Dev, Access::Tokens);
        Ok(Grants::new(access, closed::parse(&self.protected)?))
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Snapshot(hidden)")
    }
}

impl Grants {
    /// Returns true if `caller` has a valid relay token, which can read every document.
    pub fn is_relay(&self, caller: &Caller, now: Timestamp) -> bool {
        let allowed = self.allowed(caller, now);
        allowed.is_some_and(|token| token.read.iter().any(is_relay_pattern))
    }

    /// Returns the permissions for the relay `caller`, and their hash.
    ///
    /// A relay without a token is accepted only while no path is protected, because it could not
    /// deliver protected changes to the watchers who may read them.
    pub fn snapshot(
        &self,
        caller: &Caller,
        now: Timestamp,
    ) -> Result<&(Snapshot, ContentHash), Denied> {
        if self.is_dev() || self.is_relay(caller, now) {
            let tokens = || match self.access() {
                Access::Tokens(tokens) => Some(encode(tokens)),
                Access::Dev | Access::NoTokens => None,
            };
            let create = || Snapshot::new(tokens(), self.closed());
            return Ok(self.relay_snapshot.get_or_init(create));
        }
        if caller.is_anonymous() && self.closed().iter().all(is_relay_pattern) {
            let create = || Snapshot::new(Some(encode(&HashMap::new())), self.closed());
            return Ok(self.public_snapshot.get_or_init(create));
        }
        Err(match self.knows(caller, now) {
            true => Denied::NotPermitted,
            false => Denied::Unauthorized,
        })
    }
}

fn is_relay_pattern(pattern: &Pattern) -> bool {
    pattern.as_str() == RELAY_PATTERN
}

fn encode(tokens: &HashMap<TokenDigest, Token>) -> String {
    let array =
        |patterns: &[Pattern]| value(Array::from_iter(patterns.iter().map(Pattern::as_str)));
    let mut sorted = Vec::from_iter(tokens);
    sorted.sort_unstable_by_key(|(_, token)| &token.label);
    let mut entries = Table::new();
    for (digest, token) in sorted {
        // The read patterns come from two lists, each with its own limit.
        let (first, rest) = token
            .read
            .split_at(token.read.len().min(PATTERNS_PER_TOKEN_MAX));
        let mut entry = Table::new();
        entry["hash"] = value(digest.to_text());
        entry["operations"] = value(Array::from_iter(["read"]));
        entry["paths"] = array(first);
        entry["read_paths"] = array(rest);
        if let Some(expires) = token.expires {
            entry["expires"] = value(expires.to_string());
        }
        entries.insert(&token.label, entry.into());
    }
    let mut document = DocumentMut::new();
    document.insert("tokens", entries.into());
    document.to_string()
}
