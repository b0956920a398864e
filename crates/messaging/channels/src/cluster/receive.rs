//! Handles the messages of a cluster's nodes.

use super::{Cluster, Peer, Progress, State, chunks, remove_members};
use crate::format::{self, Broadcast, Envelope, MemberJson, NodeId, Reply};
use crate::hub::Hub;
use crate::topic::Topic;

impl Cluster {
    pub(crate) fn receive(&self, hub: &Hub, bytes: &[u8]) {
        let Some(Envelope {
            node,
            n,
            events_sent,
            body,
            ..
        }) = format::decode::<Broadcast>(bytes)
        else {
            return hub.counters().undecodable.add(1);
        };
        let is_own = node == self.node;
        if !is_own && !self.accept(hub, &node, n) {
            return;
        }
        let has_events = matches!(body, Some(Broadcast::Events { .. }));
        let is_loss = |sent| self.lock().count_events(&node, sent, has_events);
        if events_sent.is_some_and(is_loss) {
            hub.report_lost_broadcasts();
        }
        match body {
            Some(Broadcast::Events { events, request }) => {
                let events = events.into_iter();
                for event in events.filter_map(|it| it.into_event(&hub.declarations())) {
                    if event.topic.declaration().has_incremental_presence() {
                        let elapsed = self.lock().now;
                        hub.announce_at(&mut hub.rooms(), &event.topic, elapsed);
                    }
                    hub.publish_unlogged(event);
                }
                if let Some(request) = request.filter(|_| is_own) {
                    self.lock().handle_reply(&node, request, Reply::Done);
                }
            }
            Some(_) if is_own => {}
            Some(Broadcast::ListTopics {
                request,
                channels,
                after,
                limit,
            }) => {
                let topics = hub.local_topics(channels, &after, limit);
                for topics in chunks(topics, |(scope, _)| scope.len()) {
                    self.reply(&node, request, Reply::Topics(topics));
                }
                self.reply(&node, request, Reply::Done);
            }
            Some(Broadcast::FindSender {
                request,
                topic,
                client,
                fingerprint,
            }) => {
                let topic = format::topic(&hub.declarations(), &topic);
                let sender = topic.and_then(|it| hub.local_sender(&it, &client, &fingerprint));
                let reply = sender.map_or(Reply::Done, |it| Reply::Sender {
                    actor: it.actor,
                    member: it.member,
                });
                self.reply(&node, request, reply);
            }
            Some(message) => self.update(&mut self.lock(), hub, &node, message),
            None => hub.counters().undecodable.add(1),
        }
    }

    /// Records the message `number` of a peer. Returns false if it is a repeat or out of order.
    fn accept(&self, hub: &Hub, node: &NodeId, number: u64) -> bool {
        let mut state = self.lock();
        let is_new = !state.peers.contains_key(node);
        let peer = state.peers.entry(node.clone()).or_default();
        if number <= peer.received {
            return false;
        }
        let missed = number - peer.received - 1;
        (peer.received, peer.silent_since) = (number, None);
        if is_new {
            state.expected.remove(node);
            self.send_heartbeat(&mut state);
            return true;
        }
        if missed > 0 {
            peer.progress = Progress::NeedsSnapshot;
            hub.counters().messages_lost.add(missed);
        }
        true
    }

    /// Applies a message that changes only the cluster's state.
    fn update(&self, state: &mut State, hub: &Hub, node: &NodeId, message: Broadcast) {
        let Some(peer) = state.peers.get_mut(node) else {
            return;
        };
        match message {
            // A peer that missed the start of the current snapshot asks again.
            Broadcast::Heartbeat { wants }
                if wants.contains(&self.node) && !state.is_sending_snapshot =>
            {
                state.is_sending_snapshot = true;
                self.send(state, &Broadcast::SnapshotStart {});
                hub.rooms().resend_all();
                self.send_members(state, hub);
            }
            Broadcast::FlushMembers { request } => {
                self.send_members(state, hub);
                let (to, reply) = (node.clone(), Reply::Done);
                self.send(state, &Broadcast::Reply { to, request, reply });
            }
            Broadcast::Shutdown {} => {
                remove_members(hub, &peer.members);
                state.peers.remove(node);
                state.event_counts.remove(node);
            }
            Broadcast::Members(members) => members.into_iter().for_each(|it| peer.apply(hub, it)),
            Broadcast::SnapshotStart {} if !matches!(peer.progress, Progress::Complete) => {
                peer.progress = Progress::Loading(peer.members.clone());
            }
            Broadcast::SnapshotEnd {} => {
                if let Progress::Loading(unlisted) = &peer.progress {
                    remove_members(hub, unlisted);
                    peer.members.retain(|it| !unlisted.contains(it));
                    peer.progress = Progress::Complete;
                }
            }
            Broadcast::Reply { to, request, reply } if to == self.node => {
                state.handle_reply(node, request, reply);
            }
            _ => {}
        }
    }
}

impl State {
    /// Records a message that `node` sent after `sent` with events. Returns true if one is lost.
    fn count_events(&mut self, node: &NodeId, sent: u64, has_events: bool) -> bool {
        let next = sent.saturating_add(has_events.into());
        // A new peer's earlier events count as lost. A starting node normally meets its peers
        // before it has subscribers, so nobody receives that gap.
        sent > self.event_counts.insert(node.clone(), next).unwrap_or(0)
    }
}

impl Peer {
    fn apply(&mut self, hub: &Hub, change: MemberJson) {
        let topic = format::topic(&hub.declarations(), &change.topic);
        let has_members = |topic: &Topic| {
            let channel = topic.declaration();
            channel.has_presence() || channel.has_stand_ins()
        };
        let Some(topic) = topic.filter(has_members) else {
            return;
        };
        let (key, member) = ((topic, change.id.clone()), change.into_member());
        if let Progress::Loading(unlisted) = &mut self.progress {
            unlisted.remove(&key);
        }
        match member {
            Some(_) => self.members.insert(key.clone()),
            None => self.members.remove(&key),
        };
        hub.rooms().set_remote(&key, member);
    }
}
