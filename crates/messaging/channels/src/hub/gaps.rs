//! Records in the log that events are missing from it, as soon as it can be written.

use std::collections::BTreeSet;
use std::sync::{MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::{iter, mem};

use broker::{Pending, Published};

use super::Hub;
use super::log::Log;
use crate::event::{Content, GAP, Message, NewEvent, Sender};
use crate::format::Entry;
use crate::limits::{BATCH_EVENTS_MAX, LOST_TOPICS_MAX};
use crate::topic::Topic;

/// The losses that the log does not report yet.
#[derive(Default)]
pub(super) struct Gaps {
    waiting: Losses,
    /// At most one entry is in flight, and a sweep sends at most one.
    sent: Option<(Losses, Pending<Published>)>,
}

/// The members of an [`Entry::Gap`].
#[derive(Default)]
struct Losses {
    topics: BTreeSet<Topic>,
    channels: BTreeSet<String>,
}

impl Hub {
    /// Gives up on `events`. Subscribers receive a gap in their place, on every node and when they
    /// resume, once a sweep can write the log.
    pub fn report_lost(&self, events: &[NewEvent]) {
        for topic in events.iter().map(|event| &event.topic) {
            // A single node keeps its subscribers while its journal fails, perhaps for good.
            if !self.is_clustered() {
                let marker = Content::Message(Message::internal(GAP));
                self.timeline().publish(topic, marker);
            }
            if self.is_clustered() || topic.needs_log() {
                self.log_gap(topic);
            }
        }
    }

    /// Gives a gap to the subscribers of `topic` on every node, once a sweep can write the log.
    pub fn log_gap(&self, topic: &Topic) {
        if let Some(mut gaps) = self.shared.log.as_ref().map(Log::gaps)
            && gaps.waiting.topics.len() <= LOST_TOPICS_MAX
        {
            gaps.waiting.topics.insert(topic.clone());
        }
    }

    /// True if a gap is not known to be in the log yet.
    pub fn has_unlogged_gaps(&self) -> bool {
        let gaps = self.shared.log.as_ref().map(Log::gaps);
        gaps.is_some_and(|gaps| gaps.sent.is_some() || !gaps.waiting.topics.is_empty())
    }

    /// Gives a gap to this node's subscribers of every channel whose events are broadcast.
    pub(crate) fn report_lost_broadcasts(&self) {
        let marker = Content::Message(Message::internal(GAP));
        self.timeline().publish(&Topic::unnamed(), marker);
    }

    /// Records that a node with another configuration published to `topic` without the log.
    pub(super) fn record_unlogged(&self, topic: &Topic) {
        self.timeline().record_unlogged(topic);
        if let Some(log) = &self.shared.log {
            let channel = topic.declaration().name().to_owned();
            log.gaps().waiting.channels.insert(channel);
        }
    }

    /// Sends the next entry, unless the last one is still in flight.
    pub(super) fn sweep_gaps(&self, log: &Log) {
        let Gaps { waiting, sent } = &mut *log.gaps();
        if let Some((losses, stored)) = sent {
            let mut context = Context::from_waker(Waker::noop());
            match stored.as_mut().poll(&mut context) {
                Poll::Pending => return,
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(_)) => {
                    waiting.topics.append(&mut losses.topics);
                    waiting.channels.append(&mut losses.channels);
                }
            }
            *sent = None;
        }
        if waiting.topics.is_empty() && waiting.channels.is_empty() {
            return;
        }
        let is_complete = waiting.topics.len() <= LOST_TOPICS_MAX;
        let count = match is_complete {
            true => BATCH_EVENTS_MAX,
            false => usize::MAX,
        };
        let topics = iter::from_fn(|| waiting.topics.pop_first());
        let losses = Losses {
            topics: topics.take(count).collect(),
            channels: mem::take(&mut waiting.channels),
        };
        let entry = Entry::Gap {
            topics: is_complete.then(|| losses.topics.iter().map(Topic::to_string).collect()),
            channels: losses.channels.iter().cloned().collect(),
        };
        *sent = Some((losses, self.append(log, 0, &entry)));
    }
}

impl Log {
    fn gaps(&self) -> MutexGuard<'_, Gaps> {
        self.gaps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The event that readers of `topic` turn into a gap.
pub(super) fn marker(topic: Topic) -> NewEvent {
    NewEvent {
        topic,
        message: Message::internal(GAP),
        sender: Sender::default(),
        follows: None,
    }
}
