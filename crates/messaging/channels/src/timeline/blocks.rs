//! The part of a timeline that follows a broker's log.

use feed::{History, Skips};
use wire::{Cursor, Seq};

use super::last_events::LastEvents;
use super::{State, Timeline, retain};
use crate::declaration::Declarations;
use crate::event::{Content, DISCONNECT, Event, Message, NewEvent, Sender};
use crate::limits::RING_BYTES_MAX;
use crate::topic::Topic;

/// The floor of a channel whose events are not being logged.
const NEVER: Seq = Seq::new(u64::MAX);

/// The sequence numbers of the last log entry.
#[derive(Default)]
pub(super) struct Block {
    /// The last number. Local items leave it free, so that there is one to report a gap at.
    pub(super) last: Seq,
    /// No logged event is above this.
    pub(super) logged: Seq,
    /// True if a local item found no number.
    pub(super) has_dropped: bool,
}

impl Timeline {
    /// Makes a new timeline follow a log. It has no numbers until the first entry.
    pub(crate) fn with_blocks(self, is_clustered: bool) -> Self {
        let mut state = self.lock();
        state.block = Some(Block::default());
        state.skips = Skips::new((!is_clustered).then_some(1), Seq::ZERO);
        state.local =
            is_clustered.then(|| History::new(self.limits.histories, RING_BYTES_MAX, Seq::ZERO));
        drop(state);
        self
    }

    /// How many more local items can be published.
    pub(crate) fn numbers_left(&self) -> u64 {
        let state = self.lock();
        let next = self.feed.head().seq.next();
        let left = |it: &Block| it.last.get().saturating_sub(next.get());
        state.block.as_ref().map_or(u64::MAX, left)
    }

    /// Stops using the current block, whose numbers an earlier process may have used.
    pub(crate) fn close_block(&self) {
        let state = &mut *self.lock();
        if let Some(block) = &mut state.block {
            state.last_events = LastEvents::new(self.limits.histories, block.last.next());
            block.last = self.feed.head().seq;
        }
    }

    /// Begins a block of `len` numbers at `start` with `events`, of which an undeclared one keeps
    /// its number. Returns how many older events were evicted.
    pub(crate) fn append(&self, start: &Cursor, len: u64, events: Vec<Option<NewEvent>>) -> u64 {
        let state = &mut *self.lock();
        if state.block.as_ref().is_some_and(|it| it.has_dropped) {
            let before = Seq::new(start.seq.get().saturating_sub(1));
            self.lose(state, &Cursor::new(start.epoch.clone(), before));
        }
        let (mut logged, mut evicted) = (None, 0);
        let head = self.feed.head().seq;
        for (seq, event) in (start.seq.get()..).map(Seq::new).zip(events) {
            let Some(new) = event else { continue };
            let (cursor, content) = (
                Cursor::new(start.epoch.clone(), seq),
                Content::Message(new.message),
            );
            let event = Event::new(new.topic, cursor, content, new.sender);
            if seq > head {
                state.record_unretained(&event);
                evicted += retain(&mut state.history, &event);
                self.push(state, event);
                logged = Some(seq);
            }
        }
        if logged.is_none() && start.seq > head {
            // Only a change moves the feed's head without a gap.
            let content = Content::Message(Message::internal("$block"));
            let marker = Event::new(Topic::unnamed(), start.clone(), content, Sender::default());
            self.push(state, marker);
        }
        let block = state.block.get_or_insert_default();
        block.last = Seq::new(start.seq.get() + len - 1);
        block.logged = logged.unwrap_or(block.logged);
        state.skips.record(start.seq..=block.last);
        evicted
    }

    /// Continues after `head`, up to which entries are lost. It has no numbers until the next one.
    pub(crate) fn reset(&self, head: &Cursor) {
        let state = &mut *self.lock();
        self.lose(state, head);
        state.block.get_or_insert_default().last = head.seq;
    }

    /// Records that from `start` on, the events of exactly the channels `logged` are in the log.
    pub(crate) fn set_logged(&self, start: Seq, declarations: &Declarations, logged: &[String]) {
        let floors = &mut self.lock().floors;
        for channel in declarations.iter().filter(|it| it.history().is_some()) {
            if !logged.iter().any(|it| it == channel.name()) {
                floors.insert(channel.name().to_owned(), NEVER);
            } else if let Some(floor) = floors.get_mut(channel.name()).filter(|it| **it == NEVER) {
                *floor = start;
            }
        }
    }

    /// Records that a node with another configuration published to `topic` without the log.
    pub(crate) fn record_unlogged(&self, topic: &Topic) {
        let state = &mut *self.lock();
        let end = state.block.as_ref().map_or(Seq::ZERO, |it| it.last.next());
        state.raise_floor(topic.declaration().name().to_owned(), end);
    }

    /// Gives a gap to every subscriber of `channel` that resumes from before now.
    pub(crate) fn restart_history(&self, channel: &str) {
        let state = &mut *self.lock();
        let floor = match &state.block {
            // Another node may have used any number of the block.
            Some(block) if state.local.is_some() => block.last.next(),
            _ => self.feed.head().seq,
        };
        state.floors.insert(channel.to_owned(), floor);
    }

    /// Records that some events of `channels` before `start` are not in the log.
    pub(crate) fn raise_floors(&self, channels: Vec<String>, start: Seq) {
        let state = &mut *self.lock();
        for channel in channels {
            state.raise_floor(channel, start);
        }
    }

    /// Moves to `head` with a gap for every subscriber, and drops the histories.
    fn lose(&self, state: &mut State, head: &Cursor) {
        let seq = head.seq;
        if self.feed.head().epoch == head.epoch {
            self.feed.skip(seq);
        } else {
            self.feed.restart(head.epoch.clone(), seq);
            state.floors.clear();
        }
        let empty = |bytes_max| History::new(self.limits.histories, bytes_max, seq);
        state.history = empty(self.limits.history_bytes);
        state.local = state.local.take().map(|_| empty(RING_BYTES_MAX));
        state.last_events = LastEvents::new(self.limits.histories, seq);
        state.overflow = None;
        state.skips.restart(seq);
        state.expiry_positions.clear();
        let block = state.block.get_or_insert_default();
        (block.logged, block.has_dropped) = (seq, false);
    }
}

impl State {
    /// Notes an event that no history keeps, so that a subscriber that has missed it gets a gap.
    pub(super) fn record_unretained(&mut self, event: &Event) {
        let channel = event.topic().declaration();
        if channel.history().is_some() || event.message().is_none() || event.is_named(DISCONNECT) {
            return;
        }
        if channel.is_retired() {
            // It was accepted just before a reload, and is missing from a history that this added.
            self.raise_floor(channel.name().to_owned(), event.cursor().seq);
        } else if self.local.is_none() {
            self.last_events.record(event.topic(), event.cursor().seq);
        }
    }

    fn raise_floor(&mut self, channel: String, to: Seq) {
        let floor = self.floors.entry(channel).or_default();
        *floor = to.max(*floor);
    }
}
