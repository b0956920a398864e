//! The idempotency keys of recent publications.

use broker::Deduplicator;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use source::{Code, Fault};
use wire::{ContentHash, Seq};

use crate::event::NewEvent;

/// The digests of an idempotency key, and of that key with the events that it was sent with.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Key {
    id: String,
    input: String,
    /// In a log entry, the position from which its publisher knew every key.
    #[serde(default)]
    pub(crate) known_from: u64,
    /// The position before which it did. Earlier releases omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) known_to: Option<u64>,
}

/// Nodes that record the same keys at the same times agree on which are repeats.
#[derive(Default)]
pub(crate) struct Keys {
    recent: Deduplicator,
    /// Entries before this position may have been trimmed or lost before this node read them.
    pub(crate) known_from: u64,
    /// The position after the last entry that this node has read.
    pub(crate) known_to: u64,
}

impl Key {
    /// `key` is scoped to the caller, except for a user whom only an endpoint identifies.
    pub(crate) fn new(key: &str, events: &[NewEvent]) -> Self {
        let id = digest(&(key, events.first().map(|it| &it.sender.actor)));
        let inputs = events.iter().map(|it| {
            let (name, data) = (&it.message.name, it.message.data.as_str());
            (it.topic.as_str(), name, data, &it.sender.exclude)
        });
        let input = digest(&(&id, inputs.collect::<Vec<_>>()));
        Self {
            id,
            input,
            known_from: 0,
            known_to: None,
        }
    }
}

impl Keys {
    /// Records that `key` was sent with the events from `seq` on. Returns false for a repeat.
    /// A first use that the publisher could not know does not count, as other nodes lack it too.
    pub(crate) fn insert(&mut self, key: &Key, seq: Seq, time: Timestamp) -> bool {
        let first = self.recent.get(&key.id);
        let is_new = first.is_none_or(|it| it.get() < key.known_from);
        if is_new {
            self.recent.replace(&key.id, seq, time);
            self.recent.replace(&key.input, seq, time);
        }
        is_new
    }

    /// True if `key` may have been used in an entry that neither its publisher nor this node has
    /// read. Nodes that have read that entry discard this one.
    pub(crate) fn may_be_repeat(&self, key: &Key) -> bool {
        key.known_to
            .is_some_and(|known_to| known_to < self.known_from)
    }

    /// Forgets the keys that are too old at `time`. Call it before a lookup or an insertion.
    pub(crate) fn expire(&mut self, time: Timestamp) {
        self.recent.expire(time);
    }

    /// The position of the events that `key` was first sent with. Fails if they were others.
    pub(crate) fn first_use(&self, key: &Key) -> Result<Option<Seq>, Fault> {
        match self.recent.get(&key.id) {
            Some(seq) if self.recent.get(&key.input) != Some(seq) => {
                Err(Code::IdempotencyKeyReused.into())
            }
            first => Ok(first),
        }
    }
}

pub(crate) fn digest(value: &impl Serialize) -> String {
    let json = serde_json::to_vec(value).expect("strings and lists can be encoded");
    ContentHash::of(&json).to_string()
}
