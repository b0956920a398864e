//! What a backend can inspect and change besides publishing. The caller checks permissions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;

use jiff::Timestamp;
use source::{Fault, Principal};
use wire::Cursor;

use super::Hub;
use super::log::Log;
use crate::cluster::Replies;
use crate::event::{Event, Sender};
use crate::format::{Broadcast, Entry, Reply, Target};
use crate::keys::{Key, digest};
use crate::moment::Now;
use crate::rooms::Occupancy;
use crate::topic::Topic;

impl Hub {
    /// The `last` retained events of `topic`, oldest first, and the position to subscribe from.
    pub fn history(&self, topic: &Topic, last: usize) -> (Vec<Event>, Cursor) {
        let (events, head) = self.timeline().recent(topic, last);
        (events.into(), head)
    }

    /// The topics of `channel` that have retained events, the one with the newest event first.
    pub fn history_topics(&self, channel: &str) -> Vec<Topic> {
        let mut topics = self.timeline().history_topics(channel);
        topics.sort_unstable_by_key(|(_, last)| Reverse(*last));
        topics.into_iter().map(|(topic, _)| topic).collect()
    }

    /// Drops the retained events of `topic` and returns their number. A subscriber that resumes
    /// from before the last of them receives a gap. Cancelling it may leave them.
    ///
    /// Does nothing, and returns `None`, if `key` was recently used.
    pub async fn clear_history(
        &self,
        topic: &Topic,
        key: Option<&str>,
        now: Timestamp,
    ) -> Result<Option<usize>, Fault> {
        let key = key.map(|key| self.command_key(key));
        let Some(log) = &self.shared.log else {
            let is_new = self.claim_key(key.as_ref(), now);
            return Ok(is_new.then(|| self.timeline().forget(topic)));
        };
        self.catch_up()
            .await
            .map_err(|outage| self.write_fault(outage))?;
        let count = self.history(topic, usize::MAX).0.len();
        let entry = Entry::Clear {
            topic: topic.to_string(),
            key: key.clone(),
        };
        let is_new = self.append_command(log, 0, &entry, key.as_ref()).await?;
        Ok(is_new.then_some(count))
    }

    /// The first `limit` subscribed topics of `channels` whose scope follows `after`, with their
    /// numbers of subscriptions on all nodes that respond. Cancel-safe.
    pub async fn list_topics(
        &self,
        channels: Vec<String>,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, usize)>, Fault> {
        let local = self.local_topics(channels.clone(), after, limit);
        let mut topics: BTreeMap<_, _> = local.into_iter().collect();
        let query = |request| Broadcast::ListTopics {
            request,
            channels,
            after: after.to_owned(),
            limit,
        };
        for reply in self.query(query).await? {
            let Reply::Topics(remote) = reply else {
                continue;
            };
            for (scope, count) in remote {
                *topics.entry(scope).or_default() += count;
            }
        }
        Ok(topics.into_iter().take(limit).collect())
    }

    /// Fetches the other nodes' latest member changes for [`roster`](Self::roster). Cancel-safe.
    pub async fn refresh_roster(&self, topic: &Topic, now: Now) -> Result<(), Fault> {
        if self.is_clustered() {
            self.refresh_occupancy().await?;
            self.announce(&mut self.rooms(), topic, now);
        }
        Ok(())
    }

    /// Fetches the other nodes' latest changes for [`occupancy`](Self::occupancy). Cancel-safe.
    pub async fn refresh_occupancy(&self) -> Result<(), Fault> {
        let replies = self.query(|request| Broadcast::FlushMembers { request });
        replies.await.map(drop)
    }

    /// Who subscribes to `topic`, whose channel must track its occupancy.
    pub fn occupancy(&self, topic: &Topic) -> Occupancy {
        self.rooms().occupancy(topic)
    }

    /// The topics that may be occupied, and whose scope starts with one of `prefixes`.
    pub fn topics_with_prefix(&self, prefixes: &[String]) -> Vec<Topic> {
        let matches = |topic: &&Topic| {
            let scope = topic.as_str();
            prefixes.iter().any(|prefix| scope.starts_with(prefix))
        };
        self.rooms().all_topics().filter(matches).cloned().collect()
    }

    /// The topics whose occupancy may have changed since the last call. They accumulate until then.
    pub fn take_occupancy_changes(&self) -> Vec<Topic> {
        self.rooms().take_changed()
    }

    /// Ends the subscriptions of `user` to `target` on every node, and returns their number. They
    /// receive the events published before this call, and none published after it has returned.
    /// Without `tenant`, it applies to that ID in every tenant. Cancelling it after the first poll
    /// does not stop it.
    ///
    /// Does nothing, and returns `None`, if `key` was recently used.
    pub async fn disconnect(
        &self,
        user: &str,
        tenant: Option<&str>,
        target: Target,
        key: Option<&str>,
        now: Timestamp,
    ) -> Result<Option<usize>, Fault> {
        let key = key.map(|key| self.command_key(key));
        let Some((log, cluster)) = self.shared.log.as_ref().zip(self.cluster()) else {
            if !self.claim_key(key.as_ref(), now) {
                return Ok(None);
            }
            let count = self.disconnect_here(user, tenant, &target);
            if let (Some(log), Some(_)) = (&self.shared.log, &key) {
                // This keeps the key across a restart. A disconnect also works without the disk.
                let events = Vec::new();
                drop(self.append(log, 0, &Entry::Publish { events, key }).await);
            }
            return Ok(Some(count));
        };
        let (request, replies) = cluster.expect_replies(true);
        let entry = Entry::Disconnect {
            user: user.to_owned(),
            tenant: tenant.map(str::to_owned),
            target,
            key: key.clone(),
        };
        let is_new = self
            .append_command(log, request, &entry, key.as_ref())
            .await?;
        let replies = self.collect(replies).await?;
        let counts = replies.iter().map(|reply| match reply {
            Reply::Count(count) => *count,
            _ => 0,
        });
        Ok(is_new.then(|| counts.sum()))
    }

    /// The key of a command without events.
    fn command_key(&self, key: &str) -> Key {
        let mut key = Key::new(key, &[]);
        key.known_from = self
            .shared
            .log
            .as_ref()
            .map_or(0, |log| log.keys().known_from);
        key
    }

    /// Appends `entry`, whose key is `key`. Returns false if it was a repeat, and so had no effect.
    async fn append_command(
        &self,
        log: &Log,
        request: u64,
        entry: &Entry,
        key: Option<&Key>,
    ) -> Result<bool, Fault> {
        let stored = self.append(log, request, entry).await;
        let own = stored.map_err(|error| self.fault(&error))?.cursor.seq;
        Ok(self.first_use(key)?.is_none_or(|first| first >= own))
    }

    /// Records `key` in the memory of a single server. Returns false if it was recently used.
    fn claim_key(&self, key: Option<&Key>, now: Timestamp) -> bool {
        key.is_none_or(|key| {
            if let Some(log) = &self.shared.log {
                log.keys().expire(now);
            }
            if matches!(self.first_use(Some(key)), Ok(Some(_))) {
                return false;
            }
            let keys = self.shared.local_keys.lock();
            let mut keys = keys.unwrap_or_else(PoisonError::into_inner);
            keys.expire(now);
            keys.insert(key, self.head().seq, now)
        })
    }

    pub(super) fn disconnect_here(
        &self,
        user: &str,
        tenant: Option<&str>,
        target: &Target,
    ) -> usize {
        // Otherwise the user could subscribe again on a cached decision.
        if let Some(environment) = self.shared.environment.get() {
            environment.forget_outcomes();
        }
        let subscriptions = self.users().disconnect(user, tenant);
        let ended: Vec<Vec<Topic>> = subscriptions
            .iter()
            .filter(|(topic, _)| target.contains(topic))
            .map(|(topic, connection)| connection.socket.disconnect(topic))
            .filter(|topics| !topics.is_empty())
            .collect();
        #[expect(clippy::mutable_key_type, reason = "a topic is compared by its text")]
        let topics: BTreeSet<_> = ended.iter().flatten().collect();
        for topic in topics {
            self.wake(topic);
        }
        self.counters().disconnected.add(ended.len() as u64);
        ended.len()
    }

    pub(crate) fn local_topics(
        &self,
        channels: Vec<String>,
        after: &str,
        limit: usize,
    ) -> Vec<(String, usize)> {
        let (rooms, target) = (self.rooms(), Target::Channels(channels));
        let topics = rooms.subscribed().filter(|(topic, _)| !topic.is_wildcard());
        let topics = topics.filter(|(it, _)| it.as_str() > after && target.contains(it));
        let mut topics: Vec<_> = topics.map(|(it, count)| (it.clone(), count)).collect();
        drop(rooms);
        topics.sort_unstable();
        let first = topics.into_iter().take(limit);
        first.map(|(it, count)| (it.to_string(), count)).collect()
    }

    /// Identifies the client id `client` of one user, or else of one set of credentials.
    pub(crate) fn fingerprint(&self, client: &str, principal: &Principal) -> String {
        match self.user(&principal.claims) {
            Some(user) => digest(&(client, user)),
            None => {
                let cookies = principal.cookies.as_ref().map(|cookies| &cookies.header);
                digest(&(client, &principal.token, cookies))
            }
        }
    }

    /// The identity of the subscription to `topic` with this client id and the credentials of
    /// `principal`, on any node.
    pub(crate) async fn find_sender(
        &self,
        topic: &Topic,
        client: &str,
        principal: &Principal,
    ) -> Result<Sender, Fault> {
        let fingerprint = self.fingerprint(client, principal);
        let (local, channel) = (
            self.local_sender(topic, client, &fingerprint),
            topic.declaration(),
        );
        // On other channels a subscription adds nothing to the sender.
        if local.is_some() || !(channel.has_presence() || channel.forwards_credentials()) {
            return Ok(local.unwrap_or_default());
        }
        let query = |request| Broadcast::FindSender {
            request,
            topic: topic.to_string(),
            client: client.to_owned(),
            fingerprint: fingerprint.into(),
        };
        let mut sender = Sender::default();
        if let Some(Reply::Sender { actor, member }) = self.query(query).await?.pop() {
            (sender.actor, sender.member) = (actor, member);
        }
        Ok(sender)
    }

    pub(crate) fn local_sender(
        &self,
        topic: &Topic,
        client: &str,
        fingerprint: &str,
    ) -> Option<Sender> {
        let connection = self.users().client(topic, client)?;
        let is_same = self.fingerprint(client, &connection.principal()) == fingerprint;
        is_same.then(|| connection.socket.sender(topic))
    }

    /// Asks the other nodes, if there are any.
    async fn query(&self, query: impl FnOnce(u64) -> Broadcast) -> Result<Vec<Reply>, Fault> {
        let Some(cluster) = self.cluster() else {
            return Ok(Vec::new());
        };
        self.check_available()?;
        self.collect(cluster.query(query)?).await
    }

    async fn collect(&self, replies: Replies) -> Result<Vec<Reply>, Fault> {
        replies.await.map_err(|_| self.unavailable())
    }
}
