//! The channels of one node.

mod backend;
mod gaps;
mod log;
mod publish;
mod reload;
mod retention;

use std::fmt;
use std::slice;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use auth::Claims;
use feed::{Feed, Outlet};
use wire::{ChannelScope, Cursor, Epoch};

pub use self::log::Backend;
use self::log::Log;
pub use self::publish::Receipt;
pub use self::reload::Reload;
use crate::cluster::Cluster;
use crate::counters::{Counters, Stats};
use crate::declaration::Declarations;
use crate::event::{Content, Event, Message, NewEvent, Origin, RECORDS, Sender};
use crate::keys::Keys;
use crate::limits::Limits;
use crate::member::{Delta, Roster};
use crate::moment::Now;
use crate::payload::Payload;
use crate::policy::{Decision, Right, Verdict};
use crate::refusal::Refusal;
use crate::rooms::Rooms;
use crate::socket::Socket;
use crate::subscribe::{Environment, PolicyQueries};
use crate::timeline::Timeline;
use crate::topic::Topic;
use crate::users::{UserSettings, Users};
use crate::watch::Watch;

/// The channels of one node. A cheap handle: clones share it.
///
/// Publishing: [`publish`](Self::publish), after [`decide`](Self::decide) for whoever is not
/// trusted. Following: [`open`](Self::open) a [`Socket`] per connection. Whoever runs the hub calls
/// [`sweep`](Self::sweep) all the time, and to stop [`drain`](Self::drain),
/// [`announce_leaves`](Self::announce_leaves) until nobody is left, and [`close`](Self::close).
#[derive(Clone)]
pub struct Hub {
    shared: Arc<Shared>,
}

struct Shared {
    /// Locked before the rooms and the timeline.
    declarations: RwLock<Arc<Declarations>>,
    limits: Limits,
    timeline: Timeline,
    rooms: Mutex<Rooms>,
    users: Users,
    counters: Counters,
    is_draining: AtomicBool,
    sockets: AtomicU64,
    /// The head at the time when a watch last lost events, plus one.
    lost_before: AtomicU64,
    /// The time of the last sweep, in Unix milliseconds.
    swept_at_ms: AtomicU64,
    log: Option<Log>,
    cluster: Option<Cluster>,
    /// The idempotency keys of a hub without a log, and of a single server's disconnects.
    local_keys: Mutex<Keys>,
    /// Set once an endpoint is asked, so that a disconnect can clear its cached responses.
    environment: OnceLock<Arc<dyn Environment>>,
    policy_queries: OnceLock<Box<dyn PolicyQueries>>,
}

impl Shared {
    fn new(declarations: Declarations, epoch: Epoch, limits: Limits, users: UserSettings) -> Self {
        Self {
            timeline: Timeline::new(epoch, &limits),
            rooms: Mutex::new(Rooms::new(limits.topics, None)),
            users: Users::new(users),
            declarations: RwLock::new(declarations.into()),
            limits,
            counters: Counters::default(),
            is_draining: AtomicBool::new(false),
            sockets: AtomicU64::new(0),
            lost_before: AtomicU64::new(0),
            swept_at_ms: AtomicU64::new(0),
            log: None,
            cluster: None,
            local_keys: Mutex::default(),
            environment: OnceLock::new(),
            policy_queries: OnceLock::new(),
        }
    }
}

/// What was published.
#[derive(Clone, Debug)]
pub struct Published {
    /// Where.
    pub topic: Topic,
    /// Its position, if the channel keeps a history to resume from.
    pub cursor: Option<Cursor>,
}

impl Hub {
    /// A hub without sockets. Its histories begin empty, so `epoch` has to be a new one.
    ///
    /// # Panics
    ///
    /// If the length of the ring is no power of two.
    pub fn new(declarations: Declarations, epoch: Epoch, limits: Limits) -> Self {
        Self::with_users(declarations, epoch, limits, UserSettings::default())
    }

    /// Like [`new`](Self::new), with settings for identifying and limiting users.
    pub fn with_users(
        declarations: Declarations,
        epoch: Epoch,
        limits: Limits,
        users: UserSettings,
    ) -> Self {
        Self {
            shared: Arc::new(Shared::new(declarations, epoch, limits, users)),
        }
    }

    /// A connection. `session` names it to other members and must not come twice.
    pub fn open(&self, session: &str, claims: impl Into<Arc<Claims>>) -> Socket {
        let key = self.shared.sockets.fetch_add(1, Ordering::Relaxed);
        let session = match self.cluster() {
            Some(cluster) => format!("{session}-{}", cluster.node()).into(),
            None => session.into(),
        };
        Socket::new(self.clone(), key, session, claims.into())
    }

    /// May a caller with `claims` do this with the topic that `scope` names, right now?
    ///
    /// For callers without a seat: those who publish, and those who read a roster by HTTP. A
    /// question that is answered with anything but a yes is a [`Refusal`] as well; see
    /// [`permit`](Self::permit).
    pub fn decide(
        &self,
        right: Right,
        scope: &ChannelScope,
        claims: &Claims,
    ) -> Result<Decision, Refusal> {
        let topic = self.topic(scope)?;
        let declaration = topic.declaration();
        let policy = match right {
            Right::Join => Some(declaration.join_policy()),
            Right::Publish => declaration.publish_policy(),
        };
        Ok(match policy {
            Some(policy) => policy.decide(right, &topic, claims, 0),
            None => Decision::Made(Verdict::Denied),
        })
    }

    /// Turns a verdict into a refusal unless it is a yes, and counts it.
    pub fn permit(&self, verdict: Verdict) -> Result<(), Refusal> {
        match verdict {
            Verdict::Allowed => Ok(()),
            Verdict::Denied => {
                self.counters().denied.add(1);
                Err(Refusal::NotPermitted)
            }
            Verdict::Undecided => {
                self.counters().undecided.add(1);
                Err(Refusal::Undecided)
            }
        }
    }

    /// Publishes an event. Rights are the caller's to check: the application itself has them all.
    ///
    /// An event that goes through a [`Backend`] is only queued, and has no cursor yet. Use
    /// [`publish_all`](Self::publish_all) to wait for it.
    pub fn publish(
        &self,
        scope: &ChannelScope,
        event: &str,
        data: Payload,
        now: Now,
    ) -> Result<Published, Refusal> {
        self.publish_as(self.topic(scope)?, event, data, Sender::default(), now)
    }

    /// Like [`publish`](Self::publish), on behalf of `sender`.
    pub fn publish_as(
        &self,
        topic: Topic,
        event: &str,
        data: Payload,
        sender: Sender,
        now: Now,
    ) -> Result<Published, Refusal> {
        let event = self.prepare(topic.clone(), event, data, sender, now)?;
        if !self.is_local(&event) {
            drop(self.publish_all(vec![event], None));
            return Ok(Published {
                topic,
                cursor: None,
            });
        }
        let cursor = self.publish_unlogged(event);
        self.counters().published.add(1);
        let keeps = topic.declaration().history().is_some();
        Ok(Published {
            topic,
            cursor: keeps.then_some(cursor),
        })
    }

    /// Validates an event for [`publish_all`](Self::publish_all).
    pub fn prepare(
        &self,
        topic: Topic,
        event: &str,
        data: Payload,
        sender: Sender,
        now: Now,
    ) -> Result<NewEvent, Refusal> {
        let Some(name) = topic.declaration().event(event).cloned() else {
            self.counters().refused_events.add(1);
            return Err(Refusal::UndeclaredEvent);
        };
        let message = Message {
            name,
            data,
            at_ms: now.unix_ms,
        };
        let mut event = NewEvent {
            topic,
            message,
            sender,
            follows: None,
        };
        if event.sender.origin == Origin::Backend {
            event.follow_all_commits();
        }
        Ok(event)
    }

    /// Publishes a `records` frame, given as a JSON object without `scope` and `cursor`.
    pub fn publish_records(&self, topic: &Topic, frame: &str) {
        let message = Message {
            name: RECORDS.into(),
            data: Payload(frame.into()),
            // Only its expiry reads this.
            at_ms: self.shared.swept_at_ms.load(Ordering::Relaxed),
        };
        let (_, evicted) = self.timeline().publish(topic, Content::Message(message));
        self.counters().history_evicted.add(evicted);
    }

    /// The members of `topic` as last announced; nothing if nobody follows it or members are not
    /// told of each other.
    pub fn roster(&self, topic: &Topic) -> Option<Arc<Roster>> {
        if topic.declaration().has_presence() {
            self.rooms().roster(topic)
        } else {
            None
        }
    }

    /// The topic that `scope` names, if it is declared so.
    pub fn topic(&self, scope: &ChannelScope) -> Result<Topic, Refusal> {
        let declarations = self.declarations();
        let declaration = declarations.get(scope.name());
        let topic = declaration.and_then(|declaration| Topic::of(declaration, scope));
        topic.ok_or_else(|| {
            self.counters().undeclared.add(1);
            Refusal::NotPermitted
        })
    }

    /// Ends the leases that ran out and announces who came and went. To be called every
    /// [`SWEEP_INTERVAL`](crate::limits::SWEEP_INTERVAL).
    pub fn sweep(&self, now: Now) {
        self.sweep_backend(now);
        self.expire_histories(now);
        self.timeline().expire_overflow(now.elapsed);
        let mut rooms = self.rooms();
        let expired = rooms.expire(now.elapsed, false, usize::MAX);
        self.counters().leases_expired.add(expired as u64);
        for topic in rooms.with_news() {
            self.announce(&mut rooms, &topic, now);
        }
        rooms.shrink();
    }

    /// Takes no more seats from here on.
    pub fn drain(&self) {
        self.shared.is_draining.store(true, Ordering::Release);
    }

    /// Has at most `max` sockets leave wherever they are present, and announces what it may; to
    /// be called while draining with the time of each call until it gives 0, so that everybody
    /// has heard of every leave. Gives how many sockets and announcements are left.
    pub fn announce_leaves(&self, max: usize, now: Now) -> usize {
        self.sweep_backend(now);
        let mut rooms = self.rooms();
        rooms.expire(now.elapsed, true, max);
        for topic in rooms.with_news() {
            self.announce(&mut rooms, &topic, now);
        }
        rooms.present() + rooms.with_news().len() + rooms.unsent()
    }

    /// Ends every watch once it has read what is there.
    pub fn close(&self) {
        self.drain();
        self.cluster().into_iter().for_each(Cluster::leave);
        self.timeline().feed().close();
    }

    /// A watch of `topic` without a seat, from after `from`: for whoever fans it out to many
    /// seats. It checks no right and never ends by itself.
    pub fn follow(&self, topic: &Topic, from: &Cursor, outlet: &Arc<Outlet>) -> Watch {
        self.follow_all(slice::from_ref(topic), from, outlet)
    }

    /// Like [`follow`](Self::follow), for several topics at one position.
    pub fn follow_all(&self, topics: &[Topic], from: &Cursor, outlet: &Arc<Outlet>) -> Watch {
        Watch::resume(self, topics, &[], from, outlet)
    }

    /// The topic that covers all others of `channel`, if that is declared and has params.
    pub fn wildcard(&self, channel: &str) -> Option<Topic> {
        let declarations = self.declarations();
        let declaration = declarations.get(channel)?;
        (declaration.params().count() > 0).then(|| Topic::wildcard(declaration))
    }

    /// The position of the newest change of any topic.
    pub fn head(&self) -> Cursor {
        self.feed().head()
    }

    /// The feed that all topics share; the changes of a topic have its canonical text for a name.
    /// What its ring lost is mended by [`Watch`] alone.
    pub fn feed(&self) -> &Feed<Event> {
        self.timeline().feed()
    }

    /// The channels, as of the last reload.
    pub fn declarations(&self) -> Arc<Declarations> {
        self.shared
            .declarations
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Sets what evaluates the policies that query the database. Until then they admit nobody.
    pub fn set_policy_queries(&self, queries: impl PolicyQueries + 'static) {
        self.shared.policy_queries.get_or_init(|| Box::new(queries));
    }

    pub(crate) fn policy_queries(&self) -> Option<&dyn PolicyQueries> {
        self.shared.policy_queries.get().map(|queries| &**queries)
    }

    /// What the hub has done so far, and what it holds.
    pub fn stats(&self) -> Stats {
        let rooms = self.rooms();
        let (topics, present) = (rooms.topics(), rooms.present());
        drop(rooms);
        Stats {
            topics,
            present,
            history_bytes: self.timeline().history_bytes(),
            peers: self.cluster().map_or(0, Cluster::peers),
            ..self.counters().stats()
        }
    }

    /// Announces the news of `topic`, if it is time.
    pub(crate) fn announce(&self, rooms: &mut Rooms, topic: &Topic, now: Now) {
        self.announce_at(rooms, topic, now.elapsed);
    }

    pub(crate) fn announce_at(&self, rooms: &mut Rooms, topic: &Topic, elapsed: Duration) {
        rooms.announce(topic, elapsed, |delta: Delta| {
            self.counters().deltas.add(1);
            let (cursor, _) = self.timeline().publish(topic, Content::Presence(delta));
            cursor.seq
        });
    }

    pub(crate) fn rooms(&self) -> MutexGuard<'_, Rooms> {
        // No code of a caller runs under this lock but wakers, after the rooms were changed.
        self.shared
            .rooms
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn record_loss(&self) {
        let next = self.head().seq.next().get();
        self.shared.lost_before.fetch_max(next, Ordering::Relaxed);
    }

    /// Positions of an earlier epoch mean nothing, and every watch has a gap anyway.
    fn forget_losses(&self) {
        self.shared.lost_before.store(0, Ordering::Relaxed);
    }

    pub(crate) fn set_environment(&self, environment: &Arc<dyn Environment>) {
        self.shared.environment.get_or_init(|| environment.clone());
    }

    /// True if any watch has lost events at or after `cursor`.
    pub(crate) fn has_loss_since(&self, cursor: &Cursor) -> bool {
        cursor.seq.get() < self.shared.lost_before.load(Ordering::Relaxed)
    }

    pub(crate) fn timeline(&self) -> &Timeline {
        &self.shared.timeline
    }

    pub(crate) fn users(&self) -> &Users {
        &self.shared.users
    }

    /// The user that `claims` identify.
    pub(crate) fn user(&self, claims: &Claims) -> Option<Arc<str>> {
        claims.id(self.users().claim()).map(Arc::from)
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// The configured limits.
    pub fn limits(&self) -> &Limits {
        &self.shared.limits
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.shared.is_draining.load(Ordering::Acquire)
    }
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hub")
            .field("feed", self.feed())
            .finish_non_exhaustive()
    }
}
