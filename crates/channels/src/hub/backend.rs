//! What a backend can inspect and change besides publishing. The caller checks permissions.

use std::collections::BTreeSet;

use wire::Cursor;

use super::Hub;
use crate::event::{Content, DISCONNECT, Event, Message};
use crate::payload::Payload;
use crate::topic::Topic;

impl Hub {
    /// The `last` retained events of `topic`, oldest first, and the position to subscribe from.
    pub fn history(&self, topic: &Topic, last: usize) -> (Vec<Event>, Cursor) {
        let (events, head) = self.timeline().recent(topic, last);
        (events.into(), head)
    }

    /// Drops the retained events of `topic` and returns their number. A subscriber that resumes
    /// from before the last of them receives a gap.
    pub fn clear_history(&self, topic: &Topic) -> usize {
        self.timeline().forget(topic)
    }

    /// The subscribed topics that pass `filter`, in no order, with their numbers of subscriptions.
    pub fn occupancy(&self, filter: impl Fn(&Topic) -> bool) -> Vec<(Topic, usize)> {
        let rooms = self.rooms();
        let topics = rooms.occupancy().filter(|(topic, _)| filter(topic));
        topics
            .map(|(topic, count)| (topic.clone(), count))
            .collect()
    }

    /// Ends the subscriptions of `user` to the topics that pass `filter`, and returns their number.
    /// They receive no event that is published after this returns.
    pub(crate) fn disconnect(&self, user: &str, filter: impl Fn(&Topic) -> bool) -> usize {
        let mut ended = self.users().disconnect(user);
        ended.retain(|(topic, connection)| filter(topic) && connection.socket.disconnect(topic));
        for topic in ended
            .iter()
            .map(|(topic, _)| topic)
            .collect::<BTreeSet<_>>()
        {
            let message = Message {
                name: DISCONNECT.into(),
                data: Payload("null".into()),
                at_ms: 0,
            };
            self.timeline().publish(topic, Content::Message(message));
        }
        self.counters().disconnected.add(ended.len() as u64);
        ended.len()
    }
}
