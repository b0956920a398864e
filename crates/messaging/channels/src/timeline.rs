//! The order of everything that happens: the feed and the histories, moved together.
//!
//! One lock covers publishing and joining. Within it a join sees the history exactly up to the
//! position at which its subscription begins, so that what is replayed lies strictly before what
//! comes live, and nothing lies between. A subscriber that lags briefly reads from the feed's ring.
//! One that the ring has overtaken continues from its topic's history, or from the [`overflow`].
//!
//! With a broker, each log entry begins a *block* of sequence numbers. The entry's events take the
//! first numbers, which are the same on every node and after a restart. *Local* items (events that
//! are not logged, presence deltas and records) take the rest, without waiting for anything.
//!
//! Publishing wakes tasks under this lock, so a waker must not publish.

mod blocks;
mod expiry;
mod last_events;
mod overflow;

use std::collections::{HashMap, VecDeque};
use std::slice;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use feed::{Feed, History, Merged, Outlet, Skips};
use source::Page;
use wire::{Cursor, Epoch, GapReason, Seq};

use self::blocks::Block;
use self::expiry::ExpiryPositions;
use self::last_events::LastEvents;
use self::overflow::Overflow;
use crate::event::{Content, DISCONNECT, Event, GAP, NewEvent, RECORDS, Sender};
use crate::limits::{Limits, RING_BYTES_MAX};
use crate::topic::Topic;

pub(crate) struct Timeline {
    feed: Feed<Event>,
    limits: Limits,
    state: Mutex<State>,
}

struct State {
    history: History<Topic, Event>,
    /// In a cluster, the retained local items. They are kept apart so that `history` is the same on
    /// every node, and serve only subscribers that have stayed connected.
    local: Option<History<Topic, Event>>,
    /// For plain channels. It stays empty in a cluster.
    last_events: LastEvents,
    /// `None` unless a reader has lagged recently.
    overflow: Option<Overflow>,
    /// `None` without a broker.
    block: Option<Block>,
    /// The numbers between blocks, which a single server skips at each start.
    skips: Skips,
    /// For channels whose events were not always logged, the first position that can be resumed.
    floors: HashMap<String, Seq>,
    expiry_positions: ExpiryPositions,
}

/// Where a join begins.
pub(crate) struct Followed {
    pub(crate) subscription: Merged<Event>,
    /// What happened between the cursor that was given and the head, or why that can't be said.
    pub(crate) missed: Result<VecDeque<Event>, GapReason>,
    /// The indexes of the plain topics that need a gap, if the other topics resume.
    pub(crate) incomplete: Vec<usize>,
    /// The last retained events, if they were requested and there is nothing to resume.
    pub(crate) recent: VecDeque<Event>,
    /// The position before `recent`, or else the head.
    pub(crate) fresh: Cursor,
}

impl Timeline {
    pub(crate) fn new(epoch: Epoch, limits: &Limits) -> Self {
        Self {
            feed: Feed::bounded(epoch, Seq::ZERO, limits.ring_len, RING_BYTES_MAX),
            limits: *limits,
            state: Mutex::new(State {
                history: History::new(limits.histories, limits.history_bytes, Seq::ZERO),
                local: None,
                last_events: LastEvents::new(limits.histories, Seq::ZERO),
                overflow: None,
                block: None,
                skips: Skips::new(None, Seq::ZERO),
                floors: HashMap::new(),
                expiry_positions: ExpiryPositions::new(),
            }),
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
        self.publish_local(&mut self.lock(), topic, content, sender)
    }

    /// Publishes `events` with nothing between them. The position is that of the first.
    pub(crate) fn publish_consecutive(&self, events: Vec<NewEvent>) -> (Cursor, u64) {
        let (mut state, mut evicted) = (self.lock(), 0);
        let head = self.feed.head();
        for event in events {
            let content = Content::Message(event.message);
            evicted += self
                .publish_local(&mut state, &event.topic, content, event.sender)
                .1;
        }
        (Cursor::new(head.epoch, head.seq.next()), evicted)
    }

    /// If the block is used up, the item is dropped, and reported as a gap when the next begins.
    fn publish_local(
        &self,
        state: &mut State,
        topic: &Topic,
        content: Content,
        sender: Sender,
    ) -> (Cursor, u64) {
        let head = self.feed.head();
        if let Some(block) = &mut state.block
            && head.seq.next() >= block.last
        {
            block.has_dropped = true;
            return (head, 0);
        }
        let cursor = Cursor::new(head.epoch, head.seq.next());
        let event = Event::new(topic.clone(), cursor.clone(), content, sender);
        // After a reload, another task publishes the records, and begins with all of them.
        if topic.is_retired() && event.is_named(RECORDS) {
            return (self.feed.head(), 0);
        }
        state.record_unretained(&event);
        let forgotten = retain(state.local.as_mut().unwrap_or(&mut state.history), &event);
        self.push(state, event);
        (cursor, forgotten)
    }

    /// Adds `event`, which is above the head, to the ring, and to the overflow if a reader lags.
    fn push(&self, state: &mut State, event: Event) {
        if self.feed.check_lag(&event) {
            let overflow = state.overflow.get_or_insert_with(|| self.copy_ring());
            overflow.is_needed = true;
        }
        if let Some(overflow) = &mut state.overflow {
            overflow.push(&event);
        }
        let published = self.feed.publish_at(event.cursor().seq, event);
        debug_assert!(published.is_ok(), "everything is published under the lock");
    }

    fn copy_ring(&self) -> Overflow {
        let (floor, _) = self.feed.retained();
        let mut overflow = Overflow::new(floor.seq, self.limits.overflow_bytes);
        for slot in self.feed.slots() {
            overflow.push(slot.change());
        }
        overflow
    }

    /// Frees the events that were retained for lagging readers long enough.
    pub(crate) fn expire_overflow(&self, now: Duration) {
        let mut state = self.lock();
        let head = self.feed.head().seq;
        let unused = state
            .overflow
            .take_if(|overflow| !overflow.expire(now, head));
        drop(state);
        drop(unused);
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
        let state = self.lock();
        let subscription = Merged::open_at_head(&self.feed, &scopes(topics), outlet);
        let head = self.feed.head();
        let (newest_valid, upto) = match &state.block {
            // Another node may have used any number of the block for its local items.
            Some(block) if state.local.is_some() => (block.last, block.logged),
            _ => (head.seq, head.seq),
        };
        let mut incomplete = Vec::new();
        let missed = match since {
            Some(since) if since.epoch != head.epoch => Err(GapReason::Epoch),
            Some(since) if since.seq > newest_valid || state.skips.contains(since.seq) => {
                Err(GapReason::Ahead)
            }
            Some(since) => state
                .replay(topics, since.seq, upto)
                .map(|(events, indexes)| {
                    incomplete = indexes;
                    events
                }),
            None => Ok(VecDeque::new()),
        };
        let recent = match (since, &missed) {
            (Some(_), Ok(_)) => VecDeque::new(),
            (Some(since), Err(GapReason::TooOld)) => {
                recent(&state.history, topics, last, since.seq)
            }
            _ => recent(&state.history, topics, last, Seq::ZERO),
        };
        let mut fresh = head;
        if let Some(first) = recent.front() {
            // Logged events are far apart, so the cursor of the previous one is more recognisable.
            let previous = match (topics, &state.block) {
                ([topic], Some(_)) => {
                    let older = |it: &&Event| it.cursor().seq < first.cursor().seq;
                    state.history.find(topic, older)
                }
                _ => None,
            };
            let adjacent = Seq::new(first.cursor().seq.get() - 1);
            fresh.seq = previous.map_or(adjacent, |it| it.cursor().seq);
        }
        Followed {
            subscription,
            missed,
            incomplete,
            recent,
            fresh,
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
        let (_state, scopes) = (self.lock(), scopes(topics));
        match Merged::open(&self.feed, scopes.iter().cloned(), Some(from), outlet) {
            Ok(subscription) => (subscription, None),
            Err(refused) => (
                Merged::open_at_head(&self.feed, &scopes, outlet),
                Some(refused.head),
            ),
        }
    }

    /// What happened to `topics` after a position that this node delivered, up to `upto`, unless
    /// some of it is gone.
    pub(crate) fn recover(
        &self,
        topics: &[Topic],
        after: &Cursor,
        upto: Seq,
    ) -> Option<Page<Event>> {
        let state = self.lock();
        if after.epoch != self.feed.head().epoch {
            return None;
        }
        match state.recover_from_history(topics, after.seq, upto) {
            Some(events) => Some(events.into()),
            None => state.overflow.as_ref()?.page(topics, after.seq, upto),
        }
    }

    /// The `last` retained events of `topic`, and the position at which they are the last.
    pub(crate) fn recent(&self, topic: &Topic, last: usize) -> (VecDeque<Event>, Cursor) {
        let state = self.lock();
        (
            recent(&state.history, slice::from_ref(topic), last, Seq::ZERO),
            self.feed.head(),
        )
    }

    /// The topics of `channel` that have a history, each with the position of its last event.
    pub(crate) fn history_topics(&self, channel: &str) -> Vec<(Topic, Seq)> {
        let history = &self.lock().history;
        let is_own = |topic: &&Topic| topic.declaration().name() == channel;
        let with_position = |topic: &Topic| {
            let last = history.find(topic, is_published)?;
            Some((topic.clone(), last.cursor().seq))
        };
        let topics = history.topics().filter(is_own);
        topics.filter_map(with_position).collect()
    }

    /// Drops the history of `topic`, and returns how many events it had.
    pub(crate) fn forget(&self, topic: &Topic) -> usize {
        self.lock().history.forget(topic)
    }

    pub(crate) fn history_bytes(&self) -> usize {
        let state = self.lock();
        state.history.bytes() + state.local.as_ref().map_or(0, History::bytes)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Nothing of a caller runs under this lock but wakers, after the history was changed.
        mutex::lock(&self.state)
    }
}

impl State {
    /// The retained events after `since`, and the indexes of the plain topics that may have had
    /// events too. Fails if no topic can be resumed.
    fn replay(
        &self,
        topics: &[Topic],
        since: Seq,
        upto: Seq,
    ) -> Result<(VecDeque<Event>, Vec<usize>), GapReason> {
        let events = self.between(topics, since, upto).ok_or(GapReason::TooOld)?;
        // Each node numbers broadcasts by itself, and a cursor does not name its node.
        let is_clustered = self.local.is_some();
        let is_incomplete = |topic: &Topic| {
            !topic.needs_log()
                && (is_clustered || self.last_events.may_have_event_after(topic, since))
        };
        let incomplete = (0..topics.len()).filter(|index| is_incomplete(&topics[*index]));
        let incomplete = Vec::from_iter(incomplete);
        match (incomplete.len() == topics.len(), is_clustered) {
            (false, _) => Ok((events, incomplete)),
            (true, false) => Err(GapReason::TooOld),
            // A client ignores `too-old` at a position that it has passed, perhaps on another node.
            (true, true) => Err(GapReason::Hole),
        }
    }

    fn recover_from_history(
        &self,
        topics: &[Topic],
        after: Seq,
        upto: Seq,
    ) -> Option<VecDeque<Event>> {
        if !topics.iter().all(Topic::needs_log) {
            return None;
        }
        let mut events = self.between(topics, after, upto)?;
        if let Some(local) = &self.local {
            events.extend(between(local, topics, after, upto)?);
        }
        Some(in_order(events.into()))
    }

    fn between(&self, topics: &[Topic], since: Seq, upto: Seq) -> Option<VecDeque<Event>> {
        let floor = |topic: &Topic| self.floors.get(topic.declaration().name());
        let is_complete = topics.iter().filter_map(floor).all(|it| since >= *it);
        is_complete.then(|| between(&self.history, topics, since, upto))?
    }
}

/// Adds `event` to `history` if its channel has one. Returns how many events were evicted for it.
fn retain(history: &mut History<Topic, Event>, event: &Event) -> u64 {
    match (event.topic().declaration().history(), event.message()) {
        (Some(limit), Some(_)) if !event.is_named(DISCONNECT) => {
            history.keep(event.topic(), event.clone(), limit)
        }
        _ => 0,
    }
}

fn scopes(topics: &[Topic]) -> Vec<feed::Scope> {
    topics.iter().map(Topic::feed_scope).collect()
}

/// `topics`, and those in `history` that a wildcard among them covers. The wildcard itself has no
/// events, so it stands for the topics that `history` has forgotten.
fn expand<'a>(
    history: &'a History<Topic, Event>,
    topics: &'a [Topic],
) -> impl Iterator<Item = &'a Topic> {
    let wildcards = topics.iter().filter(|topic| topic.is_wildcard());
    let covered = wildcards.flat_map(|wildcard| {
        let retained = history.topics();
        retained.filter(move |topic| *topic != wildcard && wildcard.covers(topic))
    });
    topics.iter().chain(covered)
}

/// Skips plain topics.
fn between(
    history: &History<Topic, Event>,
    topics: &[Topic],
    since: Seq,
    upto: Seq,
) -> Option<VecDeque<Event>> {
    let mut events = Vec::new();
    for topic in expand(history, topics).filter(|topic| topic.needs_log()) {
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
    let events = expand(history, topics).flat_map(|topic| {
        let newest = history
            .newest(topic)
            .take_while(|it| it.cursor().seq > after);
        let published = newest.filter(is_published);
        // A reload can shorten or remove the history.
        published.take(last.min(topic.declaration().history().unwrap_or(0)))
    });
    in_order(events.cloned().collect())
}

fn is_published(event: &&Event) -> bool {
    !event.is_named(RECORDS) && !event.is_named(GAP)
}

fn in_order(mut events: Vec<Event>) -> VecDeque<Event> {
    events.sort_by_key(|event| event.cursor().seq);
    events.into()
}

#[cfg(test)]
mod tests;
