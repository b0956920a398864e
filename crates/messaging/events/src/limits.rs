//! The limits of the event log. `docs/limits.md` says what happens at each.

use std::time::Duration;

pub use wire::events::APPEND_BYTES_MAX;

/// The configurable limits.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The longest latency that a watch may request.
    pub latency_max: Duration,
    /// Subscriptions per shard.
    pub subscribers: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            latency_max: Duration::from_secs(2),
            subscribers: 16_384,
        }
    }
}

/// Batches and guards in one atomic append. Its notifications stay below `PENDING_CHANGES_MAX`.
pub const APPENDS_MAX: usize = 4_096;

/// Events in one append request. A page also ends once it has this many.
pub const EVENTS_MAX: usize = 100_000;

/// An org, a type, an id or an event type, in bytes.
pub const EVENT_NAME_LEN_MAX: usize = 255;

/// Combinations of the orgs, types and ids that the scopes of one request list.
pub const SCOPE_KEYS_MAX: usize = 4_096;

/// Shards of one log. Each has a writer thread.
pub const SHARDS_MAX: usize = 64;

/// Batches or names on one page.
pub const PAGE_ITEMS_MAX: usize = 10_000;

/// A page ends after this many bytes were read for it. A batch is never split.
pub const PAGE_BYTES_MAX: usize = 4 << 20;

/// A subscriber that stopped reading is cut off once it is more changes behind than this.
pub const PENDING_CHANGES_MAX: usize = 10_000;

/// Commands that wait for one shard's writer, in bytes.
pub const WRITE_QUEUE_BYTES_MAX: usize = 64 << 20;
