//! The subscriptions of each user, for the topic limit, disconnects and finding a sender.
//!
//! A caller without a user id is counted by its address.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use crate::connection::Connection;
use crate::limits::{Limits, USER_TOPICS_DEFAULT_MAX};
use crate::topic::Topic;

/// Disconnects that are remembered for the authorisation requests in flight.
const RECENT_DISCONNECTS: usize = 4_096;

/// How a hub identifies and limits users.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserSettings {
    /// The claim that holds the user id.
    pub claim: String,
    /// Distinct topics that one user or anonymous address may subscribe to. `None` is no limit.
    pub topics_max: Option<usize>,
}

impl UserSettings {
    /// A limit that leaves most of the node's topics to other users.
    pub fn default_topics_max(limits: &Limits) -> usize {
        (limits.topics / 10)
            .min(USER_TOPICS_DEFAULT_MAX)
            .max(limits.topics_per_socket)
    }
}

impl Default for UserSettings {
    fn default() -> Self {
        Self {
            claim: "sub".to_owned(),
            topics_max: None,
        }
    }
}

/// The key of a topic quota.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Owner {
    Address(Option<IpAddr>),
    /// Not limited.
    Backend,
    /// A user ID, and its tenant.
    User(Arc<str>, Option<Arc<str>>),
}

impl Owner {
    /// An IPv6 host can choose any address of its /64, so that counts as one.
    pub(crate) fn address(address: Option<IpAddr>) -> Self {
        Self::Address(address.map(|it| match it.to_canonical() {
            IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
            v4 @ IpAddr::V4(_) => v4,
        }))
    }
}

/// The owner, the topic and the connection. A range of one owner's keys starts at `None`.
type Key = (Owner, Option<Topic>, usize);

#[derive(Debug)]
pub(crate) struct Users {
    settings: UserSettings,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    subscriptions: BTreeMap<Key, Weak<Connection>>,
    /// The number of distinct topics of each owner.
    topics: HashMap<Owner, usize>,
    /// The latest connection on which each client id subscribed to a topic.
    clients: HashMap<(Topic, Arc<str>), Weak<Connection>>,
    /// How many disconnects there were, and the users of the last ones.
    disconnects: usize,
    disconnected: VecDeque<Arc<str>>,
}

impl State {
    fn has(&self, owner: &Owner, topic: &Topic) -> bool {
        let key = |connection| (owner.clone(), Some(topic.clone()), connection);
        self.subscriptions
            .range(key(0)..=key(usize::MAX))
            .next()
            .is_some()
    }
}

impl Users {
    pub(crate) fn new(settings: UserSettings) -> Self {
        Self {
            settings,
            state: Mutex::default(),
        }
    }

    pub(crate) fn claim(&self) -> &str {
        &self.settings.claim
    }

    /// Counts a subscription against `owner`. The error is the limit that this would exceed.
    pub(crate) fn add(
        &self,
        owner: &Owner,
        topic: &Topic,
        connection: &Arc<Connection>,
    ) -> Result<(), usize> {
        let mut state = self.lock();
        if !state.has(owner, topic) {
            let count = state.topics.get(owner).copied().unwrap_or(0);
            match self.settings.topics_max {
                Some(max) if count >= max && *owner != Owner::Backend => return Err(max),
                _ => state.topics.insert(owner.clone(), count + 1),
            };
        }
        state
            .subscriptions
            .insert(key(owner, topic, connection), Arc::downgrade(connection));
        Ok(())
    }

    /// Reverses [`add`](Self::add).
    pub(crate) fn remove(&self, owner: &Owner, topic: &Topic, connection: &Arc<Connection>) {
        let mut state = self.lock();
        let removed = state.subscriptions.remove(&key(owner, topic, connection));
        if removed.is_some()
            && !state.has(owner, topic)
            && let Some(count @ 2..) = state.topics.remove(owner)
        {
            state.topics.insert(owner.clone(), count - 1);
        }
    }

    /// How many disconnects there were.
    pub(crate) fn disconnects(&self) -> usize {
        self.lock().disconnects
    }

    /// True if `user` may have been disconnected since there were `count` disconnects.
    pub(crate) fn was_disconnected(&self, user: &str, count: usize) -> bool {
        let state = self.lock();
        let (since, recent) = (state.disconnects - count, state.disconnected.iter().rev());
        since > recent.len() || recent.take(since).any(|it| &**it == user)
    }

    /// Records a disconnect. Returns the topics of `user` in `tenant`, or else in any tenant, once
    /// for each connection.
    pub(crate) fn disconnect(
        &self,
        user: &str,
        tenant: Option<&str>,
    ) -> Vec<(Topic, Arc<Connection>)> {
        let mut state = self.lock();
        if state.disconnected.len() == RECENT_DISCONNECTS {
            state.disconnected.pop_front();
        }
        state.disconnected.push_back(user.into());
        state.disconnects += 1;
        let first = Owner::User(user.into(), tenant.map(Arc::from));
        let is_named = |owner: &Owner| match tenant {
            Some(_) => *owner == first,
            None => matches!(owner, Owner::User(id, _) if &**id == user),
        };
        let from_first = state.subscriptions.range((first.clone(), None, 0)..);
        from_first
            .take_while(|((owner, ..), _)| is_named(owner))
            .filter_map(|((_, topic, _), connection)| topic.clone().zip(connection.upgrade()))
            .collect()
    }

    pub(crate) fn add_client(&self, topic: &Topic, id: &Arc<str>, connection: &Arc<Connection>) {
        let key = (topic.clone(), id.clone());
        self.lock().clients.insert(key, Arc::downgrade(connection));
    }

    /// Does nothing if the client has subscribed on another connection since.
    pub(crate) fn remove_client(&self, topic: &Topic, id: &Arc<str>, connection: &Arc<Connection>) {
        let (clients, key) = (&mut self.lock().clients, (topic.clone(), id.clone()));
        if clients
            .get(&key)
            .is_some_and(|it| it.as_ptr() == Arc::as_ptr(connection))
        {
            clients.remove(&key);
        }
    }

    /// The connection on which the client `id` subscribes to `topic`.
    pub(crate) fn client(&self, topic: &Topic, id: &str) -> Option<Arc<Connection>> {
        self.lock()
            .clients
            .get(&(topic.clone(), id.into()))?
            .upgrade()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        mutex::lock(&self.state)
    }
}

fn key(owner: &Owner, topic: &Topic, connection: &Arc<Connection>) -> Key {
    (
        owner.clone(),
        Some(topic.clone()),
        Arc::as_ptr(connection).addr(),
    )
}
