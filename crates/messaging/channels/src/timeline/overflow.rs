//! Retains events by topic while a subscriber lags, so that a burst can exceed the ring.
//!
//! It exists only then, and costs a publisher nothing otherwise. With a ring of 4,096:
//!
//! ```text
//! event 1        goes to `quiet`, whose delivery task is busy
//! 2 to 3,072     go to `busy`
//! 3,073          finds event 1 unread: the ring is copied here, and so is every later event
//! 4,097          overwrites event 1 in the ring; the reader of `quiet` recovers it from here
//! 500,000        exceeds the size limit: `busy`, the largest topic, loses its older half
//! 10 to 20 s on  no reader has lagged for a while, and the overflow is dropped
//! ```

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, VecDeque};
use std::mem;
use std::time::Duration;

use feed::Kept;
use source::Page;
use wire::Seq;

use crate::event::{DISCONNECT, Event};
use crate::limits::OVERFLOW_TIME;
use crate::topic::{Topic, UNNAMED};

/// What a reader takes at once, and so what a stalled one can hold beyond the size limit.
const PAGE_BYTES: usize = 2 << 20;

/// The cost of a topic besides its name and events: its entry in the map, and an empty queue.
const QUEUE_BYTES: usize = 160;

pub(super) struct Overflow {
    queues: HashMap<Box<str>, Queue>,
    /// Events up to here are not retained.
    floor: Seq,
    bytes: usize,
    bytes_max: usize,
    /// The head when the current period of [`OVERFLOW_TIME`] began.
    period_start: Seq,
    /// Set by the period's first sweep.
    period_end: Option<Duration>,
    /// True if a reader has lagged in this period.
    pub(super) is_needed: bool,
}

#[derive(Default)]
struct Queue {
    events: VecDeque<Event>,
    bytes: usize,
    /// The last event that was removed.
    floor: Seq,
}

impl Overflow {
    pub(super) fn new(floor: Seq, bytes_max: usize) -> Self {
        Self {
            queues: HashMap::new(),
            floor,
            bytes: 0,
            bytes_max,
            period_start: floor,
            period_end: None,
            is_needed: false,
        }
    }

    /// Skips disconnects and batched presence changes, because a reader that recovers reloads both.
    pub(super) fn push(&mut self, event: &Event) {
        let name = event.topic().as_str();
        let is_marker = event.is_named(DISCONNECT) || name == UNNAMED && !event.is_general_gap();
        let channel = event.topic().declaration();
        if is_marker || event.message().is_none() && !channel.has_incremental_presence() {
            return;
        }
        let queue = match self.queues.get_mut(name) {
            Some(queue) => queue,
            None => {
                self.bytes += QUEUE_BYTES + name.len();
                self.queues.entry(name.into()).or_default()
            }
        };
        queue.events.push_back(event.clone());
        queue.bytes += event.bytes();
        self.bytes += event.bytes();
        if self.bytes > self.bytes_max {
            self.shrink(event.seq());
        }
    }

    /// The first events of `topics` after `after` and up to `upto`, unless one may be missing.
    pub(super) fn page(&self, topics: &[Topic], after: Seq, upto: Seq) -> Option<Page<Event>> {
        let queues = self.queues_of(topics);
        if after < self.floor || queues.iter().any(|queue| after < queue.floor) {
            return None;
        }
        let candidate = |queue: usize, index: usize| {
            let seq = queues[queue].events.get(index)?.seq();
            (seq <= upto).then_some(Reverse((seq, queue, index)))
        };
        let first = |queue: usize| {
            let events = &queues[queue].events;
            candidate(queue, events.partition_point(|event| event.seq() <= after))
        };
        let mut candidates: BinaryHeap<_> = (0..queues.len()).filter_map(first).collect();
        let mut entries = VecDeque::new();
        let mut bytes = 0;
        while bytes < PAGE_BYTES
            && let Some(Reverse((_, queue, index))) = candidates.pop()
        {
            let event = &queues[queue].events[index];
            bytes += event.bytes();
            entries.push_back(event.clone());
            candidates.extend(candidate(queue, index + 1));
        }
        let is_last = candidates.is_empty();
        Some(Page { entries, is_last })
    }

    /// At the end of a period, removes the events from before it. Returns false if no reader
    /// lagged in it.
    pub(super) fn expire(&mut self, now: Duration, head: Seq) -> bool {
        if now < *self.period_end.get_or_insert(now + OVERFLOW_TIME) {
            return true;
        }
        self.period_end = Some(now + OVERFLOW_TIME);
        let floor = mem::replace(&mut self.period_start, head).max(self.floor);
        self.floor = floor;
        self.queues.retain(|name, queue| {
            while queue
                .events
                .front()
                .is_some_and(|event| event.seq() <= floor)
            {
                self.bytes -= queue.pop();
            }
            let is_obsolete = queue.events.is_empty() && queue.floor <= floor;
            if is_obsolete {
                self.bytes -= QUEUE_BYTES + name.len();
            }
            !is_obsolete
        });
        mem::take(&mut self.is_needed)
    }

    fn queues_of(&self, topics: &[Topic]) -> Vec<&Queue> {
        let mut queues = Vec::from_iter(self.queues.get(UNNAMED));
        for topic in topics {
            if topic.is_wildcard() {
                let all = self.queues.iter();
                let covered = all.filter(|(name, _)| name.starts_with(topic.as_str()));
                queues.extend(covered.map(|(_, queue)| queue));
            } else {
                queues.extend(self.queues.get(topic.as_str()));
            }
        }
        queues
    }

    /// Halves the largest topics until an eighth is free, so that sorting them is rare.
    fn shrink(&mut self, head: Seq) {
        let target = self.bytes_max / 8 * 7;
        let mut queues = Vec::from_iter(self.queues.values_mut());
        queues.sort_unstable_by_key(|queue| Reverse(queue.bytes));
        for queue in queues {
            let half = queue.bytes / 2;
            while queue.bytes > half {
                self.bytes -= queue.pop();
            }
            queue.events.shrink_to_fit();
            if self.bytes <= target {
                return;
            }
        }
        // The topics alone take most of the room.
        self.queues.clear();
        self.bytes = 0;
        self.floor = head;
    }
}

impl Queue {
    /// Removes the oldest event, and returns its size.
    fn pop(&mut self) -> usize {
        let event = self.events.pop_front().expect("callers check for an event");
        self.floor = event.seq();
        self.bytes -= event.bytes();
        event.bytes()
    }
}
