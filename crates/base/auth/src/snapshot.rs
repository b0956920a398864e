//! The read permissions of a server, in the form that its relays copy.
//!
//! A snapshot reuses the formats of the tokens file and the file of protected paths. It contains
//! token hashes, so only a relay token may read it. Publish permissions are left out.
//!
//! Release 0.6.0 knows only `closed`, and serves every other path to anyone. So `closed` also has
//! `/**` unless the root is public, and later relays read `protected` and `public` in its place.

use std::collections::HashMap;

use jiff::Timestamp;
use toml_edit::{Array, DocumentMut, Table, value};
use wire::ContentHash;

use crate::caller::{Caller, TokenDigest};
use crate::closed::{self, Visibility};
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
    fn new(tokens: Option<String>, visibility: &Visibility) -> (Self, ContentHash) {
        let mut closed = visibility.closed.clone();
        closed.extend((!visibility.is_root_public()).then(Pattern::all_documents));
        let protected = closed::encode_list("closed", &closed)
            + &closed::encode_list("protected", &visibility.closed)
            + &closed::encode_list("public", &visibility.public);
        let text = format!("{}\0{protected}", tokens.as_deref().unwrap_or_default());
        (Self { tokens, protected }, ContentHash::of(text.as_bytes()))
    }

    pub(crate) fn parse(&self) -> Result<Grants, FileFault> {
        let tokens = self.tokens.as_deref().map(tokens::parse).transpose()?;
        let access = tokens.map_or(Access::Dev, Access::Tokens);
        let mut visibility = Visibility::parse(&self.protected)?;
        match closed::parse_list(&self.protected, "protected")? {
            Some(protected) => visibility.closed = protected,
            None => visibility.public = vec![Pattern::all_documents()],
        }
        Ok(Grants::new(access, visibility))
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
    /// A relay without a token is accepted only while every document is public, because it could
    /// not deliver other changes to the watchers who may read them.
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
            let create = || Snapshot::new(tokens(), self.visibility());
            return Ok(self.relay_snapshot.get_or_init(create));
        }
        let is_all_public =
            self.visibility().is_root_public() && self.closed().iter().all(is_relay_pattern);
        if caller.is_anonymous() && is_all_public {
            let create = || Snapshot::new(Some(encode(&HashMap::new())), self.visibility());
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

#[cfg(test)]
mod tests {
    use super::*;

    fn patterns(texts: &[&str]) -> Vec<Pattern> {
        Vec::from_iter(texts.iter().map(|text| text.parse().unwrap()))
    }

    #[test]
    fn a_relay_of_either_release_serves_no_more_than_its_origin() {
        let visibility = Visibility {
            closed: patterns(&["/blog/drafts/**"]),
            public: patterns(&["/blog/**"]),
        };
        let (mut snapshot, _) = Snapshot::new(None, &visibility);
        assert_eq!(snapshot.parse().unwrap().visibility(), &visibility);
        let for_earlier_relay = Visibility::parse(&snapshot.protected).unwrap().closed;
        assert_eq!(for_earlier_relay, patterns(&["/blog/drafts/**", "/**"]));

        snapshot.protected = "closed = [\"/private/**\"]".to_owned();
        let of_earlier_origin = snapshot.parse().unwrap();
        assert_eq!(of_earlier_origin.closed(), patterns(&["/private/**"]));
        assert_eq!(of_earlier_origin.public(), patterns(&["/**"]));
    }
}
