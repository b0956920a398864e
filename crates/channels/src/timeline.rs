//! The order of everything that happens: the feed and the histories, moved together.
//!
//! One lock covers publishing and joining. Within it a join sees the history exactly up to the
//! position at which its subscription begins, so that what is replayed lies strictly before what
//! comes live, and nothing lies between (C9). The feed's own ring is for those who are a moment
//! behind; whoever is further behind is recovered from the history of its topic.
//!
//! Publishing wakes tasks under this lock, so a waker must not publish.

use std::collections::VecDeque;
use std::slice;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use feed::{Feed, History, Merged, Outlet};
use wire::{Cursor, Epoch, GapReason, Seq};

use crate::event::{Content, DISCONNECT, Event, RECORDS, Sender};
use crate::limits::{Limits, RING_BYTES_MAX};
use crate::topic::Topic;

pub(crate) struct Timeline {
    feed: Feed<Event>,
    history: Mutex<History<Topic, Event>>,
}

/// Where a join begins.
pub(crate) struct Followed {
    pub(crate) subscription: Merged<Event>,
    /// The position from which on everything comes live.
    pub(crate) head: Cursor,
    /// What happened between the cursor that was given and the head, or why that can't be said.
    pub(crate) missed: Result<VecDeque<Event>, GapReason>,
    /// The last retained events, if they were requested and there is nothing to resume.
    pub(crate) recent: VecDeque<Event>,
}

impl Timeline {
    pub(crate) fn new(epoch: Epoch, limits: &Limits) -> Self {
        Self {
            feed: Feed::bounded(epoch, Seq::ZERO, limits.ring_len, RING_BYTES_MAX),
            history: Mutex::new(History::new(
                limits.histories,
                limits.history_bytes,
                Seq::ZERO,
            )),
        }
    }

    pub(crate) const fn feed(&self) -> &Feed<Event> {
        &self.feed
    }

    /// Publishes to `topic`; gives its position and how many older events had to go for it.
    pub(crate) fn publish(&self, topic: &Topic, content: Content) -> (Cursor, u64) {
        self.publish_as(topic, content, Sender::default())
    }

    pub(crate) fn publish_as(
        &self,
        topic: &Topic,
        content: Content,
        sender: Sender,
    ) -> (Cursor, u64) {
        let mut history = self.lock();
        let head = self.feed.head();
        let cursor = Cursor::new(head.epoch, head.seq.next());
        let event = Event::new(topic.clone(), cursor.clone(), content, sender);
        let limit = topic.declaration().history();
        let forgotten = match (limit, event.message()) {
            (Some(limit), Some(_)) if !event.is_named(DISCONNECT) => {
                history.keep(topic, event.clone(), limit)
            }
            _ => 0,
        };
        let seq = self.feed.publish(event);
        debug_assert_eq!(seq, cursor.seq, "everything is published under the lock");
        (cursor, forgotten)
    }

    /// Follows `topics` from the head, with what came after `since` or else the `last` events of
    /// each.
    pub(crate) fn follow(
        &self,
        topics: &[Topic],
        since: Option<&Cursor>,
        last: usize,
        outlet: &Arc<Outlet>,
    ) -> Followed {
        let history = self.lock();
        let subscription = Merged::open_at_head(&self.feed, &scopes(topics), outlet);
        let head = self.feed.head();
        let missed = match since {
            Some(since) if since.epoch != head.epoch => Err(GapReason::Epoch),
            Some(since) if since.seq > head.seq => Err(GapReason::Ahead),
            Some(since) => between(&history, topics, since.seq, head.seq).ok_or(GapReason::TooOld),
            None => Ok(VecDeque::new()),
        };
        let recent = match (since, &missed) {
            (Some(_), Ok(_)) => VecDeque::new(),
            (Some(since), Err(GapReason::TooOld)) => recent(&history, topics, last, since.seq),
            _ => recent(&history, topics, last, Seq::ZERO),
        };
        Followed {
            subscription,
            head,
            missed,
            recent,
        }
    }

    /// Follows `topics` from after a position that was delivered live: from the ring if it still
    /// has everything, else from the head, which is returned as well.
    pub(crate) fn resume(
        &self,
        topics: &[Topic],
        from: &Cursor,
        outlet: &Arc<Outlet>,
    ) -> (Merged<Event>, Option<Cursor>) {
        let (_history, scopes) = (self.lock(), scopes(topics));
        match Merged::open(&self.feed, scopes.iter().cloned(), Some(from), outlet) {
            Ok(subscription) => (subscription, None),
            Err(refused) => (
                Merged::open_at_head(&self.feed, &scopes, outlet),
                Some(refused.head),
            ),
        }
    }

    /// What happened to `topics` after `since` up to `upto`, unless some of it is gone.
    pub(crate) fn between(
        &self,
        topics: &[Topic],
        since: Seq,
        upto: Seq,
    ) -> Option<VecDeque<Event>> {
        between(&self.lock(), topics, since, upto)
    }

    /// The `last` retained events of `topic`, and the position at which they are the last.
    pub(crate) fn recent(&self, topic: &Topic, last: usize) -> (VecDeque<Event>, Cursor) {
        let history = self.lock();
        (
            recent(&history, slice::from_ref(topic), last, Seq::ZERO),
            self.feed.head(),
        )
    }

    /// Drops the history of `topic`, and returns how many events it had.
    pub(crate) fn forget(&self, topic: &Topic) -> usize {
        self.lock().forget(topic)
    }

    pub(crate) fn history_bytes(&self) -> usize {
        self.lock().bytes()
    }

    fn lock(&self) -> MutexGuard<'_, History<Topic, Event>> {
        // Nothing of a caller runs under this lock but wakers, after the history was changed.
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn scopes(topics: &[Topic]) -> Vec<feed::Scope> {
    topics.iter().map(Topic::feed_scope).collect()
}

/// Skips topics that deliver at most once, unless there are no others.
fn between(
    history: &History<Topic, Event>,
    topics: &[Topic],
    since: Seq,
    upto: Seq,
) -> Option<VecDeque<Event>> {
    let is_mixed = topics.iter().any(Topic::reports_gaps);
    let mut events = Vec::new();
    for topic in topics.iter().filter(|it| !is_mixed || it.reports_gaps()) {
        match topic.declaration().history() {
            Some(_) => events.extend(history.between(topic, since, upto)?),
            // Nothing was retained, so something may have been published.
            None if since < upto => return None,
            None => {}
        }
    }
    Some(in_order(events))
}

/// The `last` events of each topic, as far as they follow `after`.
fn recent(
    history: &History<Topic, Event>,
    topics: &[Topic],
    last: usize,
    after: Seq,
) -> VecDeque<Event> {
    let events = topics.iter().flat_map(|topic| {
        let newest = history
            .newest(topic)
            .take_while(|it| it.cursor().seq > after);
        newest.filter(|it| !it.is_named(RECORDS)).take(last)
    });
    in_order(events.cloned().collect())
}

fn in_order(mut events: Vec<Event>) -> VecDeque<Event> {
    events.sort_by_key(|event| event.cursor().seq);
    events.into()
}

#[cfg(test)]
mod tests;
