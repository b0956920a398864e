//! Channels as a source: `channel:` scopes.

use std::fmt::Debug;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use feed::Outlet;
use serde_json::json;
use source::{
    Access, BoxFuture, Client, Code, Fault, Opened, Principal, Publication, RETRY_SOON, Reader,
    Recheck, Replacement, ShareKey, Since, Snapshot, Source, SourceStatus, SubscribeOptions,
    Subscription,
};
use wire::{ChannelScope, Cursor, GapReason, Scope};

use crate::hub::Hub;
use crate::moment::Now;
use crate::payload::{Payload, PayloadError};
use crate::policy::{Decision, Question, Right, Verdict};
use crate::reader::PRESENCE;
use crate::refusal::Refusal;
use crate::seat::Seat;
use crate::socket::{Reserved, Socket, Start};
use crate::topic::Topic;
use crate::watch::Watch;

/// Each token change restarts a membership's authorisation request. After this many without a
/// verdict it is suspended, so that a client cannot postpone a denial.
const UNANSWERED_MAX: u32 = 8;

/// The clock and the network, which this crate does not access itself.
pub trait Environment: Debug + Send + Sync {
    /// The current time.
    fn now(&self) -> Now;

    /// Calls an authorisation endpoint with the principal's token.
    fn ask(&self, question: Question, principal: Principal) -> BoxFuture<Verdict>;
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
    pub fn verdict(&self, decision: Decision, principal: &Principal) -> BoxFuture<Verdict> {
        match decision {
            Decision::Made(verdict) => Box::pin(std::future::ready(verdict)),
            Decision::Ask(question) => self.environment.ask(question, principal.clone()),
        }
    }
}

impl Source for ChannelSource {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        let scope = parse(scope)?;
        let declaration = self.hub.declarations().get(scope.name());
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
        _: &Access,
    ) -> source::Decision<Arc<dyn Subscription>> {
        let [scope] = scopes else {
            return Err(Fault::detailed(Code::ManyFeeds, "one channel per stream"));
        };
        // Before the lookup, so that the error does not reveal whether the channel exists.
        let meta = options.meta.map(|it| Payload::parse_meta(it.as_bytes()));
        let meta = meta.transpose().map_err(bad_frame)?;
        let connection = client.state(|client| Connection {
            source: self.clone(),
            socket: self.hub.open(&client.id, client.principal.claims.clone()),
            principal: Mutex::new(client.principal.clone()),
        });
        connection.identify(&client.principal);
        let reserved = connection.socket.reserve(&parse(scope)?, connection.now());
        let Reserved::New(reservation) = reserved? else {
            return Err(Code::SubscriptionTaken.into());
        };
        let reservation = reservation.describe(meta);
        let verdict = self.verdict(reservation.decide(), &client.principal);
        Ok(Box::pin(async move {
            let membership = Membership {
                state: reservation.confirm(verdict.await)?,
                topic: reservation.topic().clone(),
                connection,
            };
            Ok(Arc::new(membership) as _)
        }))
    }

    fn publish(
        &self,
        event: Publication<'_>,
        principal: &Principal,
    ) -> source::Decision<Option<Cursor>> {
        let scope: ChannelScope = event.target.parse().map_err(|_| Refusal::NotPermitted)?;
        let data = Payload::parse(event.data.as_bytes()).map_err(bad_frame)?;
        let decision = self.hub.decide(Right::Publish, &scope, &principal.claims)?;
        let verdict = self.verdict(decision, principal);
        let (Self { hub, environment }, name) = (self.clone(), event.name.to_owned());
        Ok(Box::pin(async move {
            hub.permit(verdict.await)?;
            Ok(hub.publish(&scope, &name, data, environment.now())?.cursor)
        }))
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

/// What the memberships of one client share: limits, cached denials and the presence lease.
#[derive(Debug)]
struct Connection {
    source: ChannelSource,
    socket: Socket,
    principal: Mutex<Principal>,
}

impl Connection {
    /// Switches to `principal`, unless that has happened. Memberships see the result in their
    /// state.
    fn identify(&self, principal: &Principal) {
        if !Arc::ptr_eq(&self.socket.claims(), &principal.claims) {
            let own = self.principal.lock();
            *own.unwrap_or_else(PoisonError::into_inner) = principal.clone();
            self.socket.identify(principal.claims.clone(), self.now());
        }
    }

    fn now(&self) -> Now {
        self.source.environment.now()
    }
}

#[derive(Debug)]
struct Membership {
    connection: Arc<Connection>,
    topic: Topic,
    state: Arc<Seat>,
}

impl Subscription for Membership {
    fn share_key(&self) -> ShareKey {
        ShareKey::new([self.topic.as_str()], ())
    }

    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let (socket, now) = (&self.connection.socket, self.connection.now());
        let joined = socket.enter(&self.topic, self.state.clone(), since.cursor(), outlet, now);
        let is_malformed = *since == Since::Malformed && self.topic.declaration().tells_gaps();
        let start = source::Start {
            cursor: joined.cursor,
            gap: match joined.start {
                Start::Gap(reason) => Some(reason),
                Start::Fresh | Start::Resumed => is_malformed.then_some(GapReason::Malformed),
            },
            is_resumed: joined.start == Start::Resumed,
            snapshot: joined.roster.map(|roster| Snapshot {
                kind: PRESENCE,
                data: roster.to_json(),
            }),
        };
        (Box::new(joined.watch), start)
    }

    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        let hub = &self.connection.source.hub;
        Box::new(hub.follow(&self.topic, &hub.head(), outlet))
    }

    fn resume(&self, after: &Cursor, outlet: &Arc<Outlet>) -> Opened {
        let hub = &self.connection.source.hub;
        let mut watch = Watch::resume(hub, &self.topic, self.state.clone(), after, outlet);
        // After a loss the cohort's reader sends a roster, which cannot be replayed from the feed.
        watch.needs_roster = hub.has_loss_since(after);
        let start = source::Start::new(&Since::Head, after.clone(), None);
        (Box::new(watch), start)
    }

    fn reauthorize(&self, _: &Access) -> Recheck {
        // An authorisation endpoint is called by `revalidate` instead.
        let _ = self.connection.socket.recheck_topic(&self.topic);
        match (self.state.has_ended(), self.state.is_suspended()) {
            (true, _) => Recheck::End(Code::NotPermitted),
            (_, true) => Recheck::Suspend,
            _ => Recheck::Keep,
        }
    }

    fn change_principal(&self, principal: &Principal, _: &Access) -> Replacement {
        self.connection.identify(principal);
        Ok(None)
    }

    fn revalidate(&self) -> Option<BoxFuture<()>> {
        let (connection, state) = (self.connection.clone(), self.state.clone());
        let question = connection.socket.recheck_topic(&self.topic).err()?;
        if state.unanswered.fetch_add(1, Ordering::Relaxed) >= UNANSWERED_MAX {
            connection.socket.settle(&question, Verdict::Undecided);
        }
        let principal = self.connection.principal.lock();
        let principal = principal.unwrap_or_else(PoisonError::into_inner).clone();
        let verdict = connection
            .source
            .environment
            .ask(question.clone(), principal);
        Some(Box::pin(async move {
            connection.socket.settle(&question, verdict.await);
            state.unanswered.store(0, Ordering::Relaxed);
        }))
    }

    fn catch_up_url(&self) -> Option<String> {
        self.topic.catch_up()
    }

    fn has_lease(&self) -> bool {
        self.topic.declaration().has_presence()
    }

    fn renew_lease(&self) {
        self.connection.socket.beat(self.connection.now());
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        if !self.state.has_ended() {
            self.connection.socket.leave(&self.topic);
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

fn parse(scope: &str) -> Result<ChannelScope, Fault> {
    Ok(scope.strip_prefix("channel:").unwrap_or(scope).parse()?)
}

fn bad_frame(error: PayloadError) -> Fault {
    Fault::detailed(Code::BadFrame, error.to_string())
}
