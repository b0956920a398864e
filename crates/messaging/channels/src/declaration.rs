//! What an application declares of a channel; checked as a whole before anything is served.
//!
//! A declaration that exists is sound: its names are legal, its policies parse and read only params
//! that it has. What is wrong is told with the channel and the fault when the server starts, never
//! to a caller.

mod build;
mod spec;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use auth::policy::ExpressionError;
use thiserror::Error;

use crate::limits::{EVENTS_MAX, HISTORY_MAX, PARAMS_MAX};
use crate::policy::{Policy, Right};

pub use build::Builder;
pub use spec::{AskSpec, RuleSpec, Spec};

/// A declared channel.
#[derive(Debug)]
pub struct Declaration {
    name: String,
    /// Sorted by name.
    params: Vec<(String, ParamKind)>,
    join: Policy,
    /// Who may publish from a socket; without one, nobody.
    publish: Option<Policy>,
    events: BTreeSet<Arc<str>>,
    /// How many events each topic keeps; without it, a missed event is a gap.
    history: Option<usize>,
    /// How long they are kept.
    history_age_ms: Option<u64>,
    presence: PresenceMode,
    tracks_occupancy: bool,
    disconnects_socket: bool,
    admits_anonymous: bool,
    catch_up: Option<String>,
    /// Events of which a subscriber needs only each sender's latest.
    conflated: BTreeSet<String>,
    forwarded_cookies: Vec<String>,
    forwards_token: bool,
    id: u64,
    /// A [`Phase`].
    phase: AtomicU8,
}

/// How subscribers learn of each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PresenceMode {
    Off,
    /// In batches. A new roster replaces the changes that a slow subscriber has lost.
    Batched,
    /// See [`Builder::incremental_presence`].
    Incremental,
}

/// What a reload has done to a declaration.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Phase {
    Current,
    /// It will be retired, unless the reload fails.
    Reloading,
    Retired,
}

impl Declaration {
    /// Begins the declaration of a channel.
    pub fn named(name: &str) -> Builder {
        Builder::new(name)
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its params, sorted by name.
    pub fn params(&self) -> impl Iterator<Item = (&str, ParamKind)> {
        self.params
            .iter()
            .map(|(name, kind)| (name.as_str(), *kind))
    }

    /// The events that may be published to it.
    pub fn events(&self) -> impl Iterator<Item = &str> {
        self.events.iter().map(|event| &**event)
    }

    /// How many events each topic keeps, if any.
    pub const fn history(&self) -> Option<usize> {
        self.history
    }

    /// The age at which an event leaves the history, if there is one.
    pub const fn history_age_ms(&self) -> Option<u64> {
        self.history_age_ms
    }

    /// True if members are told of each other.
    pub const fn has_presence(&self) -> bool {
        !matches!(self.presence, PresenceMode::Off)
    }

    pub(crate) const fn has_incremental_presence(&self) -> bool {
        matches!(self.presence, PresenceMode::Incremental)
    }

    pub(crate) const fn tracks_occupancy(&self) -> bool {
        self.tracks_occupancy
    }

    pub(crate) const fn disconnects_socket(&self) -> bool {
        self.disconnects_socket
    }

    /// True if each node counts as one member, since the subscribers themselves are not listed.
    pub(crate) const fn has_stand_ins(&self) -> bool {
        self.tracks_occupancy && !self.has_presence()
    }

    /// True if a back end or a closure is asked about the anonymous too.
    pub const fn admits_anonymous(&self) -> bool {
        self.admits_anonymous || self.forwards_credentials()
    }

    /// True if somebody may publish from a socket.
    pub const fn is_open_to_sockets(&self) -> bool {
        self.publish.is_some()
    }

    /// The cookies that its authorisation endpoints receive.
    pub fn forwarded_cookies(&self) -> &[String] {
        &self.forwarded_cookies
    }

    /// True if its authorisation endpoints receive tokens that this server cannot verify.
    pub const fn forwards_token(&self) -> bool {
        self.forwards_token
    }

    /// True if its authorisation endpoints authenticate callers, and so can name the user.
    pub const fn forwards_credentials(&self) -> bool {
        self.forwards_token || !self.forwarded_cookies.is_empty()
    }

    /// The text of its policy for `right`, if that queries the database.
    pub fn policy_query(&self, right: Right) -> Option<&str> {
        match (right, &self.join, &self.publish) {
            (Right::Join, Policy::Query(text), _)
            | (Right::Publish, _, Some(Policy::Query(text))) => Some(text),
            _ => None,
        }
    }

    /// A number that is greater than that of every earlier declaration in this process.
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// False once a reload has begun to change or remove it.
    pub fn is_current(&self) -> bool {
        self.phase.load(Ordering::SeqCst) == Phase::Current as u8
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.phase.load(Ordering::SeqCst) == Phase::Retired as u8
    }

    pub(crate) fn set_phase(&self, phase: Phase) {
        self.phase.store(phase as u8, Ordering::SeqCst);
    }

    pub(crate) const fn conflated(&self) -> &BTreeSet<String> {
        &self.conflated
    }

    pub(crate) const fn join_policy(&self) -> &Policy {
        &self.join
    }

    pub(crate) const fn publish_policy(&self) -> Option<&Policy> {
        self.publish.as_ref()
    }

    /// True if a cluster sends its events through the log, so that their positions are the same on
    /// every node. The events of any other channel, a *plain* one, are only broadcast.
    pub const fn needs_log(&self) -> bool {
        self.history.is_some() || self.catch_up.is_some()
    }

    pub(crate) fn catch_up(&self) -> Option<&str> {
        self.catch_up.as_deref()
    }

    /// The event's name, shared.
    pub(crate) fn event(&self, name: &str) -> Option<&Arc<str>> {
        self.events.get(name)
    }
}

/// What a param may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParamKind {
    /// A whole number of 64 bits, as a policy's number.
    Int,
    /// A non-empty string without control characters.
    Text,
}

impl ParamKind {
    fn parse(word: &str) -> Option<Self> {
        match word {
            "int" => Some(Self::Int),
            "string" => Some(Self::Text),
            _ => None,
        }
    }
}

/// All channels of a server, by name.
#[derive(Debug, Default)]
pub struct Declarations(HashMap<String, Arc<Declaration>>);

impl Declarations {
    /// Takes in `declarations`, of which no two have one name.
    pub fn new(
        declarations: impl IntoIterator<Item = Declaration>,
    ) -> Result<Self, DeclarationError> {
        let mut all = HashMap::new();
        for declaration in declarations {
            let name = declaration.name.clone();
            if all.insert(name.clone(), Arc::new(declaration)).is_some() {
                return Err(DeclarationError::new(&name, Fault::Repeated));
            }
        }
        Ok(Self(all))
    }

    /// The channels, in no order.
    pub fn iter(&self) -> impl Iterator<Item = &Declaration> {
        self.0.values().map(|declaration| &**declaration)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Arc<Declaration>> {
        self.0.get(name)
    }

    /// Takes over the declarations of `previous` that are not retired.
    pub(crate) fn keeping_unchanged(mut self, previous: &Self) -> Self {
        let unchanged = previous.0.values().filter(|channel| !channel.is_retired());
        self.0
            .extend(unchanged.map(|channel| (channel.name.clone(), channel.clone())));
        self
    }
}

/// Why a declaration is refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("channel `{channel}`: {fault}")]
pub struct DeclarationError {
    /// The channel.
    pub channel: String,
    /// What is wrong with it.
    pub fault: Fault,
}

impl DeclarationError {
    fn new(channel: &str, fault: Fault) -> Self {
        Self {
            channel: channel.to_owned(),
            fault,
        }
    }
}

/// What is wrong with a declaration.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Fault {
    /// The URL of a back end is none.
    #[error("ask `{0}` must be an http:// or https:// URL")]
    AskUrl(String),
    /// The place to catch up at is none, or names a param that is not declared.
    #[error("catch_up `{0}` must be a path or URL that uses only declared params")]
    CatchUp(String),
    /// A conflated event is not declared.
    #[error("conflate names the undeclared event `{0}`; add it to `events`")]
    Conflate(String),
    /// A forwarded cookie has an invalid name.
    #[error("forward_cookies must list cookie names, such as \"sessionid\", not `{0}`")]
    CookieName(String),
    /// Credentials are forwarded, but there is no endpoint to receive them.
    #[error("forward_cookies and forward_token need a policy of the form {{ ask = \"URL\" }}")]
    ForwardWithoutAsk,
    /// An event has a bad name.
    #[error("event `{0}` must be 1 to 64 characters of A-Z a-z 0-9 . _ -")]
    EventName(String),
    /// The history is not a number of events that can be kept.
    #[error("history {0} must be between 1 and {HISTORY_MAX}; omit it to disable history")]
    History(i64),
    /// The age of the history is not positive.
    #[error("history_age_ms {0} must be at least 1; omit it to keep events regardless of age")]
    HistoryAge(i64),
    /// An age is set for a history that does not exist.
    #[error("history_age_ms needs `history`, the number of events to keep")]
    HistoryAgeWithoutHistory,
    /// The channel has a bad name.
    #[error("name must be 1 to 64 characters of A-Z a-z 0-9 _ -")]
    Name,
    /// The channel has no policy.
    #[error("missing policy; set policy = \"true\" for a public channel")]
    NoPolicy,
    /// A param has an unknown kind.
    #[error("param `{param}` has type \"{kind}\"; expected \"int\" or \"string\"")]
    ParamKind {
        /// The param.
        param: String,
        /// What it is said to be.
        kind: String,
    },
    /// A param has a bad name.
    #[error("param `{0}` must be 1 to 64 characters of A-Z a-z 0-9 _ -")]
    ParamName(String),
    /// A param is declared twice.
    #[error("param `{0}` is declared twice")]
    ParamRepeated(String),
    /// The policy is no expression.
    #[error("policy: {0}")]
    Policy(ExpressionError),
    /// A policy reads a param that is not declared.
    #[error("policy uses undeclared params.{0}; add it to `params`")]
    PolicyParam(String),
    /// The policy for publishing is no expression.
    #[error("publish: {0}")]
    Publish(ExpressionError),
    /// Another channel has the same name.
    #[error("declared twice")]
    Repeated,
    /// There are too many events.
    #[error("more than {EVENTS_MAX} events declared")]
    TooManyEvents,
    /// There are too many params.
    #[error("more than {PARAMS_MAX} params declared")]
    TooManyParams,
}

#[cfg(test)]
mod tests;
