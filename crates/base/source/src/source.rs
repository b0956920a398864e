//! Sources, registered by the kind of scope that they serve.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use wire::{Cursor, Scope, ScopeError};

use crate::fault::{Code, Fault};
use crate::principal::{Access, Client, Principal};
use crate::subscription::{BoxFuture, Subscription};

/// A result that may need I/O. Errors that are known at once are returned without a future.
pub type Decision<T> = Result<BoxFuture<Result<T, Fault>>, Fault>;

/// A decision that is already made.
pub fn ready<T: Send + 'static>(value: T) -> Decision<T> {
    Ok(Box::pin(std::future::ready(Ok(value))))
}

/// An ordered stream of changes that clients subscribe to by scope.
pub trait Source: Debug + Send + Sync {
    /// Validates `scope` and returns the spelling that identifies it in frames. Runs before
    /// authorisation, so an error must not reveal whether the scope exists.
    fn canonical(&self, scope: &str) -> Result<String, Fault>;

    /// The name of a long canonical `scope` in the frames of a [short](SubscribeOptions::short)
    /// subscription. It is a valid scope that grants nothing.
    fn short_name(&self, _scope: &str) -> Option<String> {
        None
    }

    /// Authorises one subscription to `scopes`, which are valid, distinct and at least one.
    fn authorize(
        &self,
        scopes: &[&str],
        options: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>>;

    /// Counters for the status page.
    fn status(&self) -> SourceStatus;

    /// Authorises and publishes a client's event.
    fn publish(
        &self,
        _event: Publication<'_>,
        _client: &mut Client,
        _access: &Access,
    ) -> Decision<Published> {
        Err(Code::NotPermitted.into())
    }

    /// True if it serves a principal whose token [is unverified](crate::Principal::is_unverified).
    fn accepts_unverified(&self) -> bool {
        false
    }
}

/// Options of a subscription. A source ignores those that it does not support.
#[derive(Clone, Copy, Debug, Default)]
pub struct SubscribeOptions<'a> {
    /// The minimum time between two deliveries.
    pub min_gap: Duration,
    /// JSON that describes the subscriber to other subscribers.
    pub meta: Option<&'a str>,
    /// An id that the subscriber chose, by which a publisher can exclude it.
    pub client: Option<&'a str>,
    /// How many retained items a subscription that does not resume begins with.
    pub last: u64,
    /// True for a backend that subscribes without being visible to other subscribers.
    pub observe: bool,
    /// True to receive small document bodies with their changes.
    pub inline: bool,
    /// True to list all members in a roster, however many there are. Clients cannot ask for it.
    pub complete_rosters: bool,
    /// True if frames have the scope's [short name](Source::short_name), where it has one.
    pub short: bool,
}

/// An event that a client publishes.
#[derive(Clone, Copy, Debug)]
pub struct Publication<'a> {
    /// The scope, without its kind.
    pub target: &'a str,
    /// The event name.
    pub name: &'a str,
    /// The JSON payload.
    pub data: &'a str,
    /// The [client](SubscribeOptions::client) that must not receive it.
    pub exclude: Option<&'a str>,
    /// The idempotency key, as the client sent it.
    pub idempotency_key: Option<&'a str>,
}

/// The outcome of a [`Publication`].
#[derive(Clone, Debug)]
pub struct Published {
    /// The event's position, if its channel has a history.
    pub cursor: Option<Cursor>,
    /// True if an earlier publication had the same idempotency key.
    pub is_repeated: bool,
}

/// A source's row on the status page.
#[derive(Clone, Debug, Serialize)]
pub struct SourceStatus {
    /// The display name.
    pub name: &'static str,
    /// The newest position.
    pub cursor: Cursor,
    /// Changes published since start-up.
    pub changes: u64,
    /// Gaps reported since start-up.
    pub gaps: u64,
    /// A JSON object of further figures.
    #[serde(flatten)]
    pub details: Value,
}

/// The gaps that a feed has reported, while reading or when subscribing.
pub const fn feed_gaps(stats: &feed::Stats) -> u64 {
    let reading = stats.gaps_epoch + stats.gaps_hole + stats.gaps_lapped;
    reading + stats.refused_ahead + stats.refused_epoch + stats.refused_too_old
}

/// The sources of a server, by scope kind: the text before the first colon.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    enabled: Vec<(&'static str, Arc<dyn Source>)>,
    disabled: Vec<(&'static str, Fault)>,
}

impl Sources {
    /// Serves scopes of `kind` from `source`.
    pub fn register(&mut self, kind: &'static str, source: Arc<dyn Source>) {
        self.enabled.push((kind, source));
    }

    /// Rejects scopes of `kind`, whose source is not configured, with `fault`.
    pub fn disable(&mut self, kind: &'static str, fault: Fault) {
        self.disabled.push((kind, fault));
    }

    /// These sources, with every kind except `kind` rejected with `fault`.
    pub fn only(&self, kind: &str, fault: &Fault) -> Self {
        let mut only = self.clone();
        let others = only.enabled.extract_if(.., |(own, _)| *own != kind);
        only.disabled
            .extend(others.map(|(other, _)| (other, fault.clone())));
        only
    }

    /// The kind of `scope`. A bare path is short for `doc:PATH`.
    pub fn kind(scope: &str) -> &str {
        match scope.starts_with('/') {
            true => "doc",
            false => scope.split_once(':').map_or("", |(kind, _)| kind),
        }
    }

    /// The source for `kind`.
    pub fn get(&self, kind: &str) -> Result<&dyn Source, Fault> {
        if let Some((_, source)) = self.enabled.iter().find(|(own, _)| *own == kind) {
            return Ok(&**source);
        }
        let disabled = self.disabled.iter().find(|(own, _)| *own == kind);
        Err(disabled.map_or_else(|| ScopeError::Kind.into(), |(_, fault)| fault.clone()))
    }

    /// The canonical spelling of `scope`, even if its source is disabled.
    pub fn canonical(&self, scope: &str) -> Result<String, Fault> {
        match self.get(Self::kind(scope)) {
            Ok(source) => source.canonical(scope),
            Err(_) => Ok(scope.parse::<Scope>()?.to_string()),
        }
    }

    /// See [`Source::short_name`].
    pub fn short_name(&self, scope: &str) -> Option<String> {
        self.get(Self::kind(scope)).ok()?.short_name(scope)
    }

    /// Authorises one subscription to `scopes`, which must be of one kind. Duplicates are ignored.
    pub fn authorize(
        &self,
        scopes: &[&str],
        options: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let kind = Self::kind(scopes.first().ok_or(Code::BadScope)?);
        let (mut distinct, mut seen) = (Vec::new(), Vec::new());
        for scope in scopes {
            if Self::kind(scope) != kind {
                let detail = format!("`{scope}` cannot share a stream with `{kind}:` scopes");
                return Err(Fault::detailed(Code::ManyFeeds, detail));
            }
            let canonical = self.canonical(scope)?;
            if !seen.contains(&canonical) {
                seen.push(canonical);
                distinct.push(*scope);
            }
        }
        if !self.serves(kind, &client.principal) {
            let detail = "the token is unknown or has expired";
            return Err(Fault::detailed(Code::Unauthorized, detail));
        }
        self.get(kind)?
            .authorize(&distinct, options, client, access)
    }

    /// False if `principal` has a token that the source of `kind` cannot verify. Treating it as
    /// anonymous would withhold changes from a revoked token without an error.
    pub fn serves(&self, kind: &str, principal: &Principal) -> bool {
        !principal.is_unverified || self.get(kind).is_ok_and(Source::accepts_unverified)
    }

    /// The status of each source, in the order of registration.
    pub fn status(&self) -> Vec<SourceStatus> {
        let mut all = Vec::from_iter(self.enabled.iter().map(|(_, source)| source.status()));
        // One source can serve several kinds.
        all.dedup_by_key(|status| status.name);
        all
    }
}
