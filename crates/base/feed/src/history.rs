//! The last changes of each topic, kept beyond the ring that all topics share.
//!
//! A topic has a floor: everything of it above the floor is kept, something at or below it is
//! gone. So whether a cursor can be resumed from is one comparison, and what follows it is whole.
//! Topics of which nothing is kept share one floor, that of the last one that was forgotten: it
//! may tell a gap where nothing was missed, and never the reverse.
//!
//! Memory is bounded three ways: changes of a topic, topics, and bytes of all together. Bytes that
//! are over go from the topic that is being published to, as long as it has more than
//! [`SHARE_MIN`], and then from the topic whose oldest change is the oldest of all: a busy topic
//! pushes out itself before it pushes out a quiet one.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::hash::Hash;

use wire::Seq;

/// Changes of a topic that others can't push out while they have more than that themselves.
pub const SHARE_MIN: usize = 8;

/// What a history can keep. Cloning is cheap: it shares.
pub trait Kept: Clone {
    /// Its place; each is above the one before.
    fn seq(&self) -> Seq;

    /// The memory that it takes.
    fn bytes(&self) -> usize;
}

/// The last changes of each topic.
pub struct History<T, C> {
    topics: HashMap<T, Changes<C>>,
    /// The topics by their oldest change.
    oldest: BTreeMap<Seq, T>,
    bytes: usize,
    /// The floor of the topics of which nothing is kept.
    forgotten: Seq,
    topics_max: usize,
    bytes_max: usize,
}

/// The changes of one topic, of which there is at least one.
struct Changes<C> {
    kept: VecDeque<C>,
    floor: Seq,
}

impl<T: Clone + Eq + Hash, C: Kept> History<T, C> {
    /// Keeps nothing yet; what happened up to `floor` is gone.
    pub fn new(topics_max: usize, bytes_max: usize, floor: Seq) -> Self {
        Self {
            topics: HashMap::new(),
            oldest: BTreeMap::new(),
            bytes: 0,
            forgotten: floor,
            topics_max,
            bytes_max,
        }
    }

    /// Keeps `change`, and at most `limit` of its topic. Gives how many were forgotten for want of
    /// room, not counting those over the limit.
    pub fn keep(&mut self, topic: &T, change: C, limit: usize) -> u64 {
        self.bytes += change.bytes();
        let changes = self.topics.entry(topic.clone()).or_insert_with(|| Changes {
            kept: VecDeque::new(),
            floor: self.forgotten,
        });
        if changes.kept.is_empty() {
            self.oldest.insert(change.seq(), topic.clone());
        }
        changes.kept.push_back(change);
        if changes.kept.len() > limit {
            self.drop_oldest(topic);
        }
        self.make_room(topic)
    }

    /// The changes of `topic` after `since` up to `upto`, or nothing if some of them are gone.
    pub fn between(&self, topic: &T, since: Seq, upto: Seq) -> Option<VecDeque<C>> {
        let Some(changes) = self.topics.get(topic) else {
            return (since >= self.forgotten).then(VecDeque::new);
        };
        if since < changes.floor {
            return None;
        }
        let first = changes.kept.partition_point(|change| change.seq() <= since);
        let in_time = |change: &&C| change.seq() <= upto;
        let found = changes.kept.range(first..).take_while(in_time);
        Some(found.cloned().collect())
    }

    /// The topics of which anything is kept.
    pub fn topics(&self) -> impl Iterator<Item = &T> {
        self.topics.keys()
    }

    /// The newest change of `topic` that `is_it` recognises.
    pub fn find(&self, topic: &T, is_it: impl FnMut(&&C) -> bool) -> Option<&C> {
        self.topics.get(topic)?.kept.iter().rev().find(is_it)
    }

    /// The retained changes of `topic`, newest first.
    pub fn newest(&self, topic: &T) -> impl Iterator<Item = &C> + use<'_, T, C> {
        let changes = self.topics.get(topic).into_iter();
        changes.flat_map(|changes| changes.kept.iter().rev())
    }

    /// Forgets the changes of `topic`, and returns how many there were.
    pub fn forget(&mut self, topic: &T) -> usize {
        let count = self.topics.get(topic).map_or(0, |it| it.kept.len());
        (0..count).for_each(|_| self.drop_oldest(topic));
        count
    }

    /// Forgets every change below `seq`.
    pub fn forget_below(&mut self, seq: Seq) {
        while let Some((oldest, topic)) = self.oldest.first_key_value()
            && *oldest < seq
        {
            let topic = topic.clone();
            self.drop_oldest(&topic);
        }
    }

    /// Forgets the changes that are `expired`, in the topics that it `applies` to. It visits the
    /// topics by their oldest change, from `*next` on, and stops at the first that has not expired.
    /// `next` lets the following call skip the other topics. Returns the newest forgotten change.
    pub fn expire(
        &mut self,
        next: &mut Seq,
        applies: impl Fn(&T) -> bool,
        is_expired: impl Fn(&C) -> bool,
    ) -> Option<Seq> {
        let mut newest = None;
        while let Some((&seq, topic)) = self.oldest.range(*next..).next() {
            if applies(topic) {
                if !self.topics[topic].kept.front().is_some_and(&is_expired) {
                    break;
                }
                self.drop_oldest(&topic.clone());
                newest = Some(seq);
            }
            *next = seq.next();
        }
        newest
    }

    /// Forgets everything: whoever comes back from before `seq` is told so.
    pub fn forget_all(&mut self, seq: Seq) {
        self.topics.clear();
        self.oldest.clear();
        self.bytes = 0;
        self.forgotten = self.forgotten.max(seq);
    }

    /// The oldest change that is kept.
    pub fn oldest(&self) -> Option<&C> {
        let (_, topic) = self.oldest.first_key_value()?;
        self.topics.get(topic)?.kept.front()
    }

    /// The memory of all that is kept.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    fn make_room(&mut self, topic: &T) -> u64 {
        let mut forgotten = 0;
        while self.bytes > self.bytes_max || self.topics.len() > self.topics_max {
            let is_large = |changes: &Changes<C>| changes.kept.len() > SHARE_MIN;
            let pays = self.bytes > self.bytes_max && self.topics.get(topic).is_some_and(is_large);
            let payer = match pays {
                true => topic.clone(),
                false => match self.oldest.values().next() {
                    Some(topic) => topic.clone(),
                    None => break,
                },
            };
            self.drop_oldest(&payer);
            forgotten += 1;
        }
        forgotten
    }

    fn drop_oldest(&mut self, topic: &T) {
        let Some(changes) = self.topics.get_mut(topic) else {
            return;
        };
        let Some(change) = changes.kept.pop_front() else {
            return;
        };
        self.bytes -= change.bytes();
        self.oldest.remove(&change.seq());
        changes.floor = change.seq();
        match changes.kept.front() {
            Some(next) => {
                self.oldest.insert(next.seq(), topic.clone());
            }
            None => {
                self.forgotten = self.forgotten.max(changes.floor);
                self.topics.remove(topic);
            }
        }
    }
}

impl<T, C> fmt::Debug for History<T, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History")
            .field("topics", &self.topics.len())
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}
