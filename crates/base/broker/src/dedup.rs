//! Recognises repeated entry ids.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use wire::Seq;

/// How long an id is remembered.
pub const DEDUP_WINDOW: Duration = Duration::from_secs(300);

/// How many ids are remembered. Beyond it, the oldest are forgotten early.
pub const DEDUP_IDS_MAX: usize = 200_000;

/// The recent ids. Its state depends only on the entries, so every node decides alike.
#[derive(Debug, Default)]
pub struct Deduplicator {
    first: HashMap<Arc<str>, Seq>,
    by_age: VecDeque<(Timestamp, Arc<str>, Seq)>,
}

impl Deduplicator {
    /// Records the entry at `seq`. Returns false if an earlier entry has its id.
    pub fn insert(&mut self, id: &str, seq: Seq, time: Timestamp) -> bool {
        self.expire(time);
        let is_new = !self.first.contains_key(id);
        if is_new {
            self.replace(id, seq, time);
        }
        is_new
    }

    /// Records the entry at `seq` as the first with `id`, whether or not another had it.
    pub fn replace(&mut self, id: &str, seq: Seq, time: Timestamp) {
        let id: Arc<str> = id.into();
        self.first.insert(id.clone(), seq);
        self.by_age.push_back((time, id, seq));
    }

    /// Forgets the ids that are too old at `time`, or too many.
    pub fn expire(&mut self, time: Timestamp) {
        while let Some((stored, oldest, seq)) = self.by_age.front() {
            let age = time.duration_since(*stored).try_into().unwrap_or_default();
            if DEDUP_WINDOW > age && self.by_age.len() <= DEDUP_IDS_MAX {
                break;
            }
            if self.first.get(oldest) == Some(seq) {
                self.first.remove(oldest);
            }
            self.by_age.pop_front();
        }
    }

    /// The sequence number of the first entry with `id`, as of the last insertion or expiry.
    pub fn get(&self, id: &str) -> Option<Seq> {
        self.first.get(id).copied()
    }
}
