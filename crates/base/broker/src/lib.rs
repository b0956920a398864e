//! Puts published entries in one order, and stores them in a journal.
//!
//! A source publishes opaque entries to a [`Broker`], and changes its state only when the broker
//! passes them back to its [`Sink`]. Sources on different nodes that share a broker therefore have
//! the same state at the same cursor.

mod dedup;
mod disk;
mod memory;

use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use wire::{Cursor, Seq};

pub use dedup::{DEDUP_IDS_MAX, DEDUP_WINDOW, Deduplicator};
pub use disk::{JournalBroker, JournalConfig};
pub use memory::MemoryBroker;

/// How long an outage lasts before subscriptions end. A NATS leader election takes up to 9 s.
pub const OUTAGE_GRACE: Duration = Duration::from_secs(12);

/// The size of the entries that can wait to be stored.
pub const QUEUE_BYTES_MAX: usize = 64 << 20;

/// The result of an operation that has already begun. Dropping it does not cancel the operation.
pub type Pending<T> = Pin<Box<dyn Future<Output = Result<T, BrokerError>> + Send>>;

/// Assigns the order of a source's entries.
pub trait Broker: Debug + Send + Sync {
    /// Passes the retained entries to `sink`, and then every new one. Resolves when the retained
    /// entries are applied. Call it once, before anything else.
    fn start(&self, sink: Arc<dyn Sink>) -> Pending<()>;

    /// Queues an entry behind those of earlier calls. Resolves when it is stored and this node has
    /// applied it. An entry with the `id` of one within [`DEDUP_WINDOW`] is not applied.
    fn publish(&self, payload: Bytes, id: Option<&str>) -> Pending<Published>;

    /// Resolves when this node has applied every entry that any node acknowledged before the call.
    fn catch_up(&self) -> Pending<()>;

    /// Frees the storage of the entries up to and including `last`, which no node needs again. It
    /// may keep some of them.
    fn discard(&self, _last: &Cursor) -> Pending<()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Why this node cannot be sure that it receives new entries, or can no longer store any.
    fn outage(&self) -> Option<Outage>;

    /// True if a write that cannot be made now fails for lack of room.
    fn is_full(&self) -> bool {
        false
    }

    /// How many sequence numbers belong to each entry, starting with its own. A sink may give them
    /// to items that it derives from the entry.
    fn span(&self) -> u64 {
        1
    }

    /// Like [`span`](Self::span), for the entry at `seq`, which may have more than the others.
    fn span_at(&self, _seq: Seq) -> u64 {
        self.span()
    }
}

/// Applies entries in the broker's order. Calls never overlap, and must not block.
pub trait Sink: Send + Sync {
    /// Entries up to `cursor` are unavailable, and the next one follows it. This is the first call,
    /// and is repeated after a hole and for a new epoch.
    fn reset(&self, cursor: &Cursor);

    /// Applies the next entry.
    fn apply(&self, entry: Entry);
}

/// A published entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its position. Sequence numbers increase, and may skip.
    pub cursor: Cursor,
    /// When the broker stored it. It is the same on every node, and may step back.
    pub time: Timestamp,
    /// What was published.
    pub payload: Bytes,
}

/// The acknowledgement of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The position of the entry, or of the first one with its id.
    pub cursor: Cursor,
    /// True if an earlier entry had its id.
    pub is_duplicate: bool,
}

/// A failure that has not ended yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The latest error.
    pub reason: String,
    /// The time since the first error.
    pub duration: Duration,
}

impl Outage {
    /// True if it has outlasted [`OUTAGE_GRACE`].
    pub fn is_prolonged(&self) -> bool {
        self.duration >= OUTAGE_GRACE
    }
}

/// Why an operation failed. Each may succeed when it is retried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokerError {
    /// The entry was not queued.
    #[error("at most {QUEUE_BYTES_MAX} bytes can wait to be stored")]
    Full,
    /// The storage has no room for the entry. The broker logs which limit was reached.
    #[error("the storage is full")]
    StorageFull,
    /// The storage failed or is unreachable. The entry may have been stored.
    #[error("{0}")]
    Unavailable(String),
}
