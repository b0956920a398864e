//! The position of each topic's last event, for the channels that retain none.
//!
//! It decides whether a subscriber that resumes has missed anything. Topics that have been quiet
//! for long share one position, which can cause a needless gap, but never hides a loss. With room
//! for two topics in each generation:
//!
//! ```text
//! events 1, 2    go to `a` and `b`
//! events 3, 4    go to `c` and `d`; `a` and `b` are now the older generation
//! event 5        goes to `e`; `a` and `b` are forgotten, so any cursor below 2 gets a gap
//! ```

use std::collections::HashMap;
use std::mem;

use wire::Seq;

use crate::topic::Topic;

pub(super) struct LastEvents {
    newer: HashMap<Box<str>, Seq>,
    older: HashMap<Box<str>, Seq>,
    /// Any topic may have had an event up to here.
    floor: Seq,
    generation_len_max: usize,
}

impl LastEvents {
    pub(super) fn new(generation_len_max: usize, floor: Seq) -> Self {
        Self {
            newer: HashMap::new(),
            older: HashMap::new(),
            floor,
            generation_len_max,
        }
    }

    pub(super) fn record(&mut self, topic: &Topic, seq: Seq) {
        if let Some(last) = self.newer.get_mut(topic.as_str()) {
            *last = seq;
            return;
        }
        if self.newer.len() >= self.generation_len_max {
            mem::swap(&mut self.newer, &mut self.older);
            let forgotten = self.newer.drain().map(|(_, last)| last);
            self.floor = forgotten.fold(self.floor, Seq::max);
        }
        self.newer.insert(topic.as_str().into(), seq);
    }

    /// False only if `topic`, which can be a wildcard, has certainly had no event after `since`.
    pub(super) fn may_have_event_after(&self, topic: &Topic, since: Seq) -> bool {
        let has_later = |generation: &HashMap<Box<str>, Seq>| match topic.is_wildcard() {
            true => generation
                .iter()
                .any(|(name, last)| *last > since && name.starts_with(topic.as_str())),
            false => generation
                .get(topic.as_str())
                .is_some_and(|last| *last > since),
        };
        since < self.floor || has_later(&self.newer) || has_later(&self.older)
    }
}
