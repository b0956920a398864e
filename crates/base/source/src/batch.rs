//! Items that are encoded and written together.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use wire::{Cursor, Seq};

/// With `BYTES_MAX`, bounds the memory that a slow socket holds.
const ITEMS_MAX: usize = 256;

/// Superseded items hold no data, but bound the time of one read.
const SUPERSEDED_MAX: usize = 4_096;

/// The last item may exceed this: an item is never split.
const BYTES_MAX: usize = 64 << 10;

/// Selects an item's SSE event name and sync frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A change with this operation. Consecutive changes share a `changes` frame.
    Change(&'static str),
    /// An event. Consecutive events share an `events` frame.
    Event,
    /// A whole frame of this type, such as `presence`.
    Frame(&'static str),
}

/// The unit of delivery.
#[derive(Clone, Debug)]
pub struct Item {
    /// How it is framed.
    pub kind: Kind,
    /// Its position in the source's order.
    pub cursor: Cursor,
    /// A JSON object without `scope`, unless the stream has a format of its own.
    pub data: Bytes,
    /// The index of the subscription's scope that it matched.
    pub scope: usize,
}

/// The items of one read, in cursor order.
#[derive(Debug, Default)]
pub struct Batch {
    items: Vec<Item>,
    bytes: usize,
    superseded: usize,
    /// Changes that were skipped for lack of permission.
    pub withheld: u64,
    /// True if an item is one part of a change to several scopes. A connection with several
    /// subscriptions then receives their positions, so that it can apply the parts together.
    pub is_grouped: bool,
    /// Where the position had stopped until the source was read again, with or without a change.
    /// Only a connection that has received a later part gets the positions. Any other would learn
    /// of a change that it may not be authorised to see.
    pub stalled_at: Option<Seq>,
    /// True if some members of a cohort may have to [skip](crate::Subscription::skips) the batch.
    pub is_selective: bool,
    /// The ids of the clients that an item excludes.
    pub excluded: HashSet<Arc<str>>,
}

impl Batch {
    /// Appends an item and returns its index.
    pub fn push(&mut self, item: Item) -> usize {
        self.bytes += item.data.len();
        self.items.push(item);
        self.items.len() - 1
    }

    /// Drops the item at `index` because a later one replaces it.
    pub fn supersede(&mut self, index: usize) {
        self.bytes -= std::mem::take(&mut self.items[index].data).len();
        self.superseded += 1;
    }

    /// Empties the batch and keeps its capacity.
    pub fn clear(&mut self) {
        self.items.clear();
        (self.bytes, self.withheld, self.is_grouped) = (0, 0, false);
        (self.superseded, self.is_selective) = (0, false);
        self.stalled_at = None;
        self.excluded.clear();
    }

    /// True if the reader should stop adding items.
    pub fn is_full(&self) -> bool {
        self.items.len() - self.superseded >= ITEMS_MAX
            || self.superseded >= SUPERSEDED_MAX
            || self.bytes >= BYTES_MAX
    }

    /// The items to deliver.
    pub fn iter(&self) -> impl Iterator<Item = &Item> {
        self.items.iter().filter(|item| !item.data.is_empty())
    }

    /// The first sequence number and the last cursor, unless the batch is empty.
    pub fn span(&self) -> Option<(Seq, &Cursor)> {
        Some((self.items.first()?.cursor.seq, &self.items.last()?.cursor))
    }
}
