//! One state of the tokens and the closed places, and the decisions it gives.
//!
//! Reading needs a token unless the path is public ([`Visibility`]). Publishing always needs one,
//! and does not imply reading. Callers ask the current grants for every decision.
//!
//! Paths are those of documents: a face takes `/notes/tea.md/v3` apart before it asks, and looks
//! up the path behind a content hash.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use jiff::Timestamp;
use thiserror::Error;
use wire::{ContentHash, DocPath, DocumentScope};

use crate::caller::{Caller, TokenDigest};
use crate::closed::Visibility;
use crate::pattern::Pattern;
use crate::snapshot::Snapshot;

/// Paths that anyone may read, whatever is closed: what a client needs before it has a token.
const ALWAYS_READABLE: [&str; 2] = ["/.well-known/agent-manifest.md", "/health"];

/// What a caller may do at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Publish, append, archive.
    Publish,
    /// Fetch, list, versions, lookup, watch.
    Read,
}

impl Operation {
    /// The word of the tokens file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Read => "read",
        }
    }
}

/// Why a caller may not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Denied {
    /// The token is good, but not for this.
    #[error("insufficient permissions")]
    NotPermitted,
    /// No tokens file: nothing is writable.
    #[error("publishing requires auth configuration")]
    NoTokens,
    /// No token, an unknown or an expired one.
    #[error("authentication required")]
    Unauthorized,
}

/// One token of the file.
#[derive(Debug)]
pub(crate) struct Token {
    pub(crate) label: String,
    /// The label of the token whose idempotency keys it has taken over.
    pub(crate) keys_of: Option<String>,
    /// Where it may publish.
    pub(crate) publish: Vec<Pattern>,
    /// Where it may read.
    pub(crate) read: Vec<Pattern>,
    /// True if it can post SQL.
    pub(crate) sql: bool,
    /// True if it can make recordings.
    pub(crate) record: bool,
    /// True if it can use the console.
    pub(crate) console: bool,
    pub(crate) expires: Option<Timestamp>,
    /// Set by the first refusal for age, so that a clock set back revives nothing.
    pub(crate) refused: AtomicBool,
}

impl Token {
    pub(crate) fn key_owner(&self) -> &str {
        self.keys_of.as_deref().unwrap_or(&self.label)
    }

    /// True until the instant of expiry, and never again once that was seen to pass.
    fn is_live(&self, now: Timestamp) -> bool {
        let past = self.expires.is_some_and(|expires| now >= expires);
        if past {
            self.refused.store(true, Ordering::Relaxed);
        }
        !past && !self.refused.load(Ordering::Relaxed)
    }
}

/// What a token allows, for whoever holds it to know.
#[derive(Clone, Copy, Debug)]
pub struct Allowed<'a> {
    /// Its name in the tokens file.
    pub label: &'a str,
    /// Where it may read.
    pub read: &'a [Pattern],
    /// Where it may publish.
    pub publish: &'a [Pattern],
    /// True if it can use the console, and so read every channel and the event log.
    pub console: bool,
    /// From when on it is void.
    pub expires: Option<Timestamp>,
}

/// One state of the tokens file and the closed places.
#[derive(Debug)]
pub struct Grants {
    access: Access,
    visibility: Visibility,
    /// What relays with and without a token copy, encoded on first use.
    pub(crate) relay_snapshot: OnceLock<(Snapshot, ContentHash)>,
    pub(crate) public_snapshot: OnceLock<(Snapshot, ContentHash)>,
}

/// Where rights come from.
#[derive(Debug)]
pub(crate) enum Access {
    /// Everyone who can reach the server may do everything.
    Dev,
    /// There is no tokens file: nobody may publish.
    NoTokens,
    /// The tokens of the file by their digest.
    Tokens(HashMap<TokenDigest, Token>),
}

impl Access {
    /// Everything that some token may read.
    pub(crate) fn readable(&self) -> impl Iterator<Item = &Pattern> {
        let tokens = match self {
            Self::Tokens(tokens) => Some(tokens),
            Self::Dev | Self::NoTokens => None,
        };
        tokens
            .into_iter()
            .flat_map(HashMap::values)
            .flat_map(|token| &token.read)
    }
}

impl Grants {
    pub(crate) const fn new(access: Access, visibility: Visibility) -> Self {
        Self {
            access,
            visibility,
            relay_snapshot: OnceLock::new(),
            public_snapshot: OnceLock::new(),
        }
    }

    pub(crate) const fn access(&self) -> &Access {
        &self.access
    }

    pub(crate) const fn visibility(&self) -> &Visibility {
        &self.visibility
    }

    /// The protected paths.
    pub fn closed(&self) -> &[Pattern] {
        &self.visibility.closed
    }

    /// The public paths, from the configuration and from `token open`.
    pub fn public(&self) -> &[Pattern] {
        &self.visibility.public
    }

    /// The protected paths, and the read and publish patterns of each token.
    pub(crate) fn pattern_lists(&self) -> Vec<&[Pattern]> {
        let mut lists = vec![self.closed()];
        if let Access::Tokens(tokens) = &self.access {
            lists.extend(
                tokens
                    .values()
                    .flat_map(|token| [&*token.read, &*token.publish]),
            );
        }
        lists
    }

    /// True if the caller sent a token that is unknown, revoked or expired.
    pub fn rejects(&self, caller: &Caller, now: Timestamp) -> bool {
        matches!(self.access, Access::Tokens(_))
            && !caller.is_anonymous()
            && !self.knows(caller, now)
    }

    /// Tokens of the file, those that ran out included.
    pub fn token_count(&self) -> usize {
        match &self.access {
            Access::Dev | Access::NoTokens => 0,
            Access::Tokens(tokens) => tokens.len(),
        }
    }

    /// Places that are closed for reading.
    pub const fn closed_count(&self) -> usize {
        self.visibility.closed.len()
    }

    /// True if everyone may do everything.
    pub const fn is_dev(&self) -> bool {
        matches!(self.access, Access::Dev)
    }

    /// May `caller` do `operation` at `path`?
    pub fn check(
        &self,
        caller: &Caller,
        operation: Operation,
        path: &DocPath,
        now: Timestamp,
    ) -> Result<(), Denied> {
        match operation {
            _ if self.is_dev() => Ok(()),
            Operation::Publish => self.check_publish(caller, path, now),
            Operation::Read if caller.is_vouched() || !self.is_closed(path) => Ok(()),
            Operation::Read if self.visibility.leads_to(path, self.public()) => Ok(()),
            Operation::Read => {
                let token = self.live_token(caller, now).ok_or(Denied::Unauthorized)?;
                let is_granted = token.read.iter().any(|own| own.matches_either(path));
                permit(is_granted || self.visibility.leads_to(path, &token.read))
            }
        }
    }

    /// Could `caller` read anything in `scope`? Admission of a watch, and each heartbeat.
    ///
    /// A scope of which only a part is readable counts as readable: events are checked one by
    /// one all the same. A watch whose token was known when it was admitted must also end once
    /// [`Self::knows`] says otherwise, or it would go on as the public's without a word;
    /// [`WatchRight`] does both.
    pub fn check_scope(
        &self,
        caller: &Caller,
        scope: &DocumentScope,
        now: Timestamp,
    ) -> Result<(), Denied> {
        if !scope.subtree {
            return self.check(caller, Operation::Read, &scope.path, now);
        }
        if self.is_dev() || caller.is_vouched() || self.visibility.has_public_below(&scope.path) {
            return Ok(());
        }
        let token = self.live_token(caller, now).ok_or(Denied::Unauthorized)?;
        permit(token.read.iter().any(|own| own.reaches(scope)))
    }

    /// May `caller` read at `path` by a token of its own, whether or not the path is public?
    ///
    /// For what nobody publishes for all to see, such as what is held for a back end.
    pub fn check_own(&self, caller: &Caller, path: &DocPath, now: Timestamp) -> Result<(), Denied> {
        if self.is_dev() || caller.is_vouched() {
            return Ok(());
        }
        let token = self.live_token(caller, now).ok_or(Denied::Unauthorized)?;
        permit(token.read.iter().any(|own| own.matches_either(path)))
    }

    /// True if the caller's token is in the file and hasn't run out. The anonymous are not known.
    pub fn knows(&self, caller: &Caller, now: Timestamp) -> bool {
        self.presented_token(caller, now)
            .is_some_and(|token| token.console || !caller.is_impersonating())
    }

    /// True if the tokens file has the caller's token, even an expired one.
    pub fn lists(&self, caller: &Caller) -> bool {
        let Access::Tokens(tokens) = &self.access else {
            return false;
        };
        let digest = caller.digest();
        digest.is_some_and(|digest| tokens.contains_key(digest))
    }

    /// True if the caller can post SQL. No path pattern implies this.
    pub fn allows_sql(&self, caller: &Caller, now: Timestamp) -> bool {
        self.is_dev() || self.live_token(caller, now).is_some_and(|token| token.sql)
    }

    /// True if the caller can make recordings. No other permission implies this.
    pub fn allows_recording(&self, caller: &Caller, now: Timestamp) -> bool {
        self.is_dev()
            || self
                .live_token(caller, now)
                .is_some_and(|token| token.record)
    }

    /// True if the caller can use the console. No other permission implies this.
    pub fn allows_console(&self, caller: &Caller, now: Timestamp) -> bool {
        self.is_dev()
            || self
                .live_token(caller, now)
                .is_some_and(|token| token.console)
    }

    /// The label of the caller's token, for the log; none for unknown and expired ones.
    pub fn label(&self, caller: &Caller, now: Timestamp) -> Option<&str> {
        self.live_token(caller, now)
            .map(|token| token.label.as_str())
    }

    /// The label that owns the idempotency keys of the caller's token. It outlasts a rotation.
    pub fn key_owner(&self, caller: &Caller, now: Timestamp) -> Option<&str> {
        self.live_token(caller, now).map(Token::key_owner)
    }

    /// What the caller's token allows; none for unknown and expired ones.
    pub fn allowed(&self, caller: &Caller, now: Timestamp) -> Option<Allowed<'_>> {
        self.live_token(caller, now).map(|token| Allowed {
            label: &token.label,
            read: &token.read,
            publish: &token.publish,
            console: token.console,
            expires: token.expires,
        })
    }

    /// True if reading `path` wants a token.
    pub fn is_closed(&self, path: &DocPath) -> bool {
        !ALWAYS_READABLE.contains(&path.as_str()) && !self.visibility.is_public(path)
    }

    /// True if `path` is protected for readers in a way that `other` is not: `other` is public, or
    /// some token can read only `path`. For example, `/secret/a.md` is protected apart from a
    /// public `/b.md`, which must therefore receive neither its writes nor a link to it.
    pub fn is_protected_apart(&self, path: &DocPath, other: &DocPath) -> bool {
        let Access::Tokens(tokens) = &self.access else {
            return !self.is_dev() && self.is_closed(path) && !self.is_closed(other);
        };
        let reads = |token: &Token, path| token.read.iter().any(|own| own.matches_either(path));
        let reads_only_path = |token| reads(token, path) && !reads(token, other);
        self.is_closed(path) && (!self.is_closed(other) || tokens.values().any(reads_only_path))
    }

    fn check_publish(&self, caller: &Caller, path: &DocPath, now: Timestamp) -> Result<(), Denied> {
        if matches!(self.access, Access::NoTokens) {
            return Err(Denied::NoTokens);
        }
        let token = self.live_token(caller, now).ok_or(Denied::Unauthorized)?;
        permit(token.publish.iter().any(|own| own.matches_document(path)))
    }

    /// The token whose permissions the caller has.
    fn live_token(&self, caller: &Caller, now: Timestamp) -> Option<&Token> {
        self.presented_token(caller, now)
            .filter(|_| !caller.is_impersonating())
    }

    fn presented_token(&self, caller: &Caller, now: Timestamp) -> Option<&Token> {
        let Access::Tokens(tokens) = &self.access else {
            return None;
        };
        let token = tokens.get(caller.digest()?)?;
        token.is_live(now).then_some(token)
    }
}

fn permit(allowed: bool) -> Result<(), Denied> {
    if allowed {
        Ok(())
    } else {
        Err(Denied::NotPermitted)
    }
}

/// The right under which a watch runs: its caller, its scope, and whether a token carried it.
/// Watches with equal rights may see the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WatchRight {
    caller: Caller,
    scope: DocumentScope,
    /// The token was good at admission, so the watch must not outlive it.
    by_token: bool,
}

impl WatchRight {
    /// Admits a watch.
    pub fn admit(
        grants: &Grants,
        caller: Caller,
        scope: DocumentScope,
        now: Timestamp,
    ) -> Result<Self, Denied> {
        if !grants.is_relay(&caller, now) {
            grants.check_scope(&caller, &scope, now)?;
        }
        let by_token = grants.knows(&caller, now);
        Ok(Self {
            caller,
            scope,
            by_token,
        })
    }

    /// Asks again, at a heartbeat or after a reload: may the watch go on?
    pub fn recheck(&self, grants: &Grants, now: Timestamp) -> Result<(), Denied> {
        if self.by_token && !grants.is_dev() && !grants.knows(&self.caller, now) {
            return Err(Denied::Unauthorized);
        }
        match grants.check_scope(&self.caller, &self.scope, now) {
            Err(_) if grants.is_relay(&self.caller, now) => Ok(()),
            result => result,
        }
    }

    /// May the watch be told of a change at `path`?
    pub fn may_see(&self, grants: &Grants, path: &DocPath, now: Timestamp) -> bool {
        grants
            .check(&self.caller, Operation::Read, path, now)
            .is_ok()
            || grants.is_relay(&self.caller, now)
    }

    /// What is watched.
    pub const fn scope(&self) -> &DocumentScope {
        &self.scope
    }
}
