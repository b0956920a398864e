//! Channels as a source: `channel:` scopes.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use auth::Claims;
use idempotency::{KEY_LEN_MAX, ScopedKey};
use serde_json::json;
use source::{
    Access, BoxFuture, Client, Code, Fault, Principal, Publication, Published, RETRY_SOON, Source,
    SourceStatus, SubscribeOptions, Subscription,
};
use wire::{ChannelScope, Scope};

use crate::connection::Connection;
use crate::grant::Grant;
use crate::hub::Hub;
use crate::membership::Membership;
use crate::moment::Now;
use crate::payload::{Payload, PayloadError};
use crate::policy::{Decision, Question, Verdict};
use crate::publish::client_id;
use crate::reader::Audience;
use crate::refusal::Refusal;
use crate::registration::Registration;
use crate::socket::{Reservation, Reserved};
use crate::topic::{Topic, invalid_param};

/// The clock and the network, which this crate does not access itself.
pub trait Environment: Debug + Send + Sync {
    /// The current time.
    fn now(&self) -> Now;

    /// Calls an authorisation endpoint with the principal's credentials.
    fn ask(&self, question: Question, principal: Principal) -> BoxFuture<Outcome>;

    /// Stops using the endpoints' cached responses, and does not cache those in flight.
    fn forget_outcomes(&self);
}

/// Evaluates the policies that query the database.
///
/// This crate asks once per request. The implementation must therefore wrap each subscription to
/// such a channel, and end it when the database or the token no longer grants access.
pub trait PolicyQueries: Send + Sync {
    /// The verdict after every commit that precedes this call.
    fn decide(&self, question: &Question, claims: &Claims) -> BoxFuture<Verdict>;

    /// A database position after every commit that precedes this call, unless it is unavailable.
    fn sync(&self) -> BoxFuture<Option<u64>>;

    /// The database position that this node has reached.
    fn position(&self) -> u64;

    /// Holds back the events that enter the feed after this call, until the policies of their
    /// subscribers include `position`, or else every commit that precedes this call. Never blocks.
    fn require(&self, position: u64);
}

/// What a policy decided.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Whether it allows the request.
    pub verdict: Verdict,
    /// The user id, if an endpoint authenticated the caller itself.
    pub user: Option<Arc<str>>,
}

impl From<Verdict> for Outcome {
    fn from(verdict: Verdict) -> Self {
        Self {
            verdict,
            user: None,
        }
    }
}

/// Serves the channels of a hub.
#[derive(Clone, Debug)]
pub struct ChannelSource {
    /// The channels.
    pub hub: Hub,
    /// Their clock and authorisation client.
    pub environment: Arc<dyn Environment>,
}

impl ChannelSource {
    /// Resolves `decision`, through the authorisation endpoint if necessary.
    pub fn resolve(&self, decision: Decision, principal: &Principal) -> BoxFuture<Outcome> {
        match decision {
            Decision::Made(verdict) => Box::pin(std::future::ready(verdict.into())),
            Decision::Ask(question) if question.topic().has_policy_query(question.right()) => {
                let Some(queries) = self.hub.policy_queries() else {
                    return Box::pin(std::future::ready(Verdict::Undecided.into()));
                };
                let verdict = queries.decide(&question, &principal.claims);
                Box::pin(async move { verdict.await.into() })
            }
            Decision::Ask(question) => {
                self.hub.set_environment(&self.environment);
                self.environment.ask(question, principal.clone())
            }
        }
    }

    /// The topic that `scope` names. Only a caller with a `grant` learns why there is none.
    pub fn topic(&self, scope: &ChannelScope, grant: Grant) -> Result<Topic, Fault> {
        self.hub.topic(scope).map_err(|refusal| {
            let detail = match self.hub.declarations().get(scope.name()) {
                _ if grant == Grant::None => None,
                Some(declaration) => invalid_param(declaration, scope),
                None => Some(format!(
                    "the configuration has no [channels.{}]",
                    scope.name()
                )),
            };
            detail.map_or_else(
                || refusal.into(),
                |it| Fault::detailed(Code::NotPermitted, it),
            )
        })
    }

    /// The wildcard of a channel with params, if `scope` names it without any.
    fn wildcard(&self, scope: &ChannelScope) -> Option<Topic> {
        (scope.params().count() == 0).then(|| self.hub.wildcard(scope.name()))?
    }

    /// Counts a subscription against every limit, before anything is awaited.
    fn reserve(
        &self,
        scope: &str,
        connection: &Arc<Connection>,
        options: SubscribeOptions<'_>,
        access: &Access,
    ) -> Result<(Reservation, Registration), Fault> {
        let scope = parse(scope)?;
        let grant = Grant::of(&connection.principal(), scope.name(), access);
        if options.observe && grant == Grant::None {
            let detail = format!("`observe` needs a token for `/.channels/{}`", scope.name());
            return Err(Fault::detailed(Code::NotPermitted, detail));
        }
        let topic = match self.wildcard(&scope).filter(|_| options.observe) {
            Some(wildcard) => wildcard,
            None => self.topic(&scope, grant)?,
        };
        if options.observe {
            connection.socket.forget_denial(&topic);
        }
        let reservation = self.reserve_topic(topic, connection)?;
        let registration = Registration::new(connection, reservation.topic(), access)?;
        Ok((reservation, registration))
    }

    /// Counts a subscription against the limits of its connection and of this node.
    pub(crate) fn reserve_topic(
        &self,
        topic: Topic,
        connection: &Connection,
    ) -> Result<Reservation, Fault> {
        let reserved = connection.socket.reserve_topic(topic, connection.now());
        match reserved.map_err(|refusal| self.explain(refusal))? {
            Reserved::New(reservation) => Ok(reservation),
            Reserved::Seated(_) => Err(Code::SubscriptionTaken.into()),
        }
    }

    /// The error for `refusal`, with the value of the limit that was reached.
    fn explain(&self, refusal: Refusal) -> Fault {
        let limits = self.hub.limits();
        let detail = match refusal {
            Refusal::NodeTopics => format!(
                "at most {} topics per server (`limits.channels.topics`)",
                limits.topics
            ),
            Refusal::SocketTopics => format!(
                "at most {} topics, and as many denied ones, per connection \
                 (`limits.channels.topics_per_socket`)",
                limits.topics_per_socket
            ),
            _ => return refusal.into(),
        };
        Fault::detailed(Code::SubscriptionLimit, detail)
    }
}

impl Source for ChannelSource {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        let scope = parse(scope)?;
        let declarations = self.hub.declarations();
        let declaration = declarations.get(scope.name());
        Ok(match declaration.and_then(|it| Topic::of(it, &scope)) {
            Some(topic) => topic.as_str().to_owned(),
            None => Scope::Channel(scope).to_string(),
        })
    }

    fn authorize(
        &self,
        scopes: &[&str],
        options: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> source::Decision<Arc<dyn Subscription>> {
        // Before the lookup, so that the error does not reveal whether the channel exists.
        let meta = options.meta.map(|it| Payload::parse_meta(it.as_bytes()));
        let meta = meta.transpose().map_err(bad_frame)?;
        let client_id = client_id("client", options.client, Code::BadFrame)?;
        let (connection, names): (_, Vec<String>) = (
            Connection::of(self, client),
            scopes.iter().map(|it| it.to_string()).collect(),
        );
        let in_scope = move |(index, fault): (usize, Fault)| match names.len() {
            1 => fault,
            _ => fault.within(&format!("`{}`", names[index])),
        };
        let mut reserved = Vec::new();
        for (index, scope) in scopes.iter().enumerate() {
            let result = self.reserve(scope, &connection, options, access);
            let (reservation, registration) = result.map_err(|fault| in_scope((index, fault)))?;
            reserved.push((reservation.describe(meta.clone()), registration));
        }
        check_disjoint(&reserved)?;
        let mut channels = reserved.iter().map(|(it, _)| it.topic().declaration());
        let min_gap = match channels.any(|it| !it.conflated().is_empty()) {
            true => options.min_gap,
            false => Duration::ZERO,
        };
        let mut membership = Membership {
            connection,
            topics: Vec::with_capacity(scopes.len()),
            states: Vec::with_capacity(scopes.len()),
            registrations: Vec::with_capacity(scopes.len()),
            audience: Audience {
                client: client_id,
                is_observer: options.observe,
                has_complete_rosters: options.complete_rosters,
                codec: None,
            },
            last: options.last.try_into().unwrap_or(usize::MAX),
            min_gap,
        };
        let access = access.clone();
        Ok(Box::pin(async move {
            membership
                .authorize(reserved, &access)
                .await
                .map_err(in_scope)?;
            membership.prepare().await?;
            Ok(Arc::new(membership) as _)
        }))
    }

    fn publish(
        &self,
        event: Publication<'_>,
        client: &mut Client,
        access: &Access,
    ) -> source::Decision<Published> {
        let scope: ChannelScope = event.target.parse().map_err(|_| Refusal::NotPermitted)?;
        let data = Payload::parse(event.data.as_bytes()).map_err(bad_frame)?;
        let key = event.idempotency_key.map(|text| {
            ScopedKey::new(text, &client.principal, access, Claims::identity).ok_or_else(bad_key)
        });
        let key = key.transpose()?;
        let publisher = self.connected_publisher(&scope, client, access)?;
        let hub = self.hub.clone();
        let (name, exclude) = (event.name.to_owned(), event.exclude.map(str::to_owned));
        Ok(Box::pin(async move {
            let publisher = publisher
                .await?
                .excluding(exclude.as_deref(), Code::BadFrame)?;
            let events = vec![publisher.prepare(&name, data)?];
            let mut receipt = hub.publish_for_caller(events, key.as_ref()).await?;
            Ok(Published {
                cursor: receipt.cursors.pop().flatten(),
                is_repeated: receipt.is_repeated,
            })
        }))
    }

    fn accepts_unverified(&self) -> bool {
        true
    }

    fn status(&self) -> SourceStatus {
        let stats = self.hub.stats();
        SourceStatus {
            name: "channels",
            cursor: self.hub.head(),
            changes: stats.published,
            gaps: source::feed_gaps(&self.hub.feed().stats()),
            details: json!({ "topics": stats.topics, "present": stats.present }),
        }
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotPermitted => Self::detailed(Code::NotPermitted, refusal.to_string()),
            Refusal::NodeTopics | Refusal::SocketTopics => {
                let detail = format!("{refusal}; {}", refusal.fix());
                Self::detailed(Code::SubscriptionLimit, detail)
            }
            Refusal::Leaving => Code::Draining.into(),
            Refusal::Dropped | Refusal::Taken => Code::SubscriptionTaken.into(),
            Refusal::Undecided => Self::new(Code::PolicyUndecided).retry_after(RETRY_SOON),
            Refusal::UndeclaredEvent => Code::UndeclaredEvent.into(),
        }
    }
}

/// A stream delivers each event for one of its scopes, so a second one would miss it.
fn check_disjoint(reserved: &[(Reservation, Registration)]) -> Result<(), Fault> {
    let topics = || reserved.iter().map(|(reservation, _)| reservation.topic());
    for wildcard in topics().filter(|topic| topic.is_wildcard()) {
        let is_covered = |topic: &&Topic| *topic != wildcard && wildcard.covers(topic);
        if let Some(topic) = topics().find(is_covered) {
            let detail = format!("remove `{topic}`: the stream observes its whole channel");
            return Err(Fault::detailed(Code::BadScope, detail));
        }
    }
    Ok(())
}

fn parse(scope: &str) -> Result<ChannelScope, Fault> {
    Ok(scope.strip_prefix("channel:").unwrap_or(scope).parse()?)
}

fn bad_key() -> Fault {
    let detail = format!(
        "`idempotency_key` must be 1 to {KEY_LEN_MAX} printable ASCII characters, without spaces"
    );
    Fault::detailed(Code::BadIdempotencyKey, detail)
}

fn bad_frame(error: PayloadError) -> Fault {
    Fault::detailed(Code::BadFrame, error.to_string())
}
