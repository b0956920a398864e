//! Reading a source from a position.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use feed::{Change, Feed, Merged, Outlet, Scope, Token};
use wire::{Cursor, GapReason};

use crate::batch::Batch;
use crate::fault::Code;
use crate::principal::Access;

/// A position in a source, for one subscriber or a whole cohort. Never blocks.
pub trait Reader: Debug + Send + Sync {
    /// Appends the available items that `access` permits to the empty `batch`, until it is full.
    fn read(&mut self, access: &Access, batch: &mut Batch) -> ReadStatus;

    /// Everything up to this cursor was read, reported as a gap, or is out of scope.
    fn position(&self) -> Cursor;

    /// Asks a subscriber's own reader to report [`ReadStatus::Idle`] once it has reached `cohort`.
    /// Only a source that merges changes must comply: a subscriber that passed a throttled cohort
    /// would fall out of it again at every delivery.
    fn stop_at(&mut self, _cohort: &Cursor) {}

    /// Called in place of `read` while a cohort waits for its `min_gap`. A reader can set the
    /// available items aside, so that its ring does not overwrite them. Its position must not move.
    fn prefetch(&mut self) {}

    /// What it has set aside for its next read, or had for its last one. It is passed to
    /// [`resume_after_prefetch`](crate::Subscription::resume_after_prefetch).
    fn prefetched(&self) -> Option<&dyn Any> {
        None
    }

    /// The tokens by which the outlet wakes this reader. They never change.
    fn tokens(&self) -> Vec<Token>;
}

/// Why a read stopped. It takes effect after the items in the batch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum ReadStatus {
    /// Everything was read. The outlet wakes the reader when there is more.
    Idle,
    /// More is available now.
    More,
    /// Items were lost. Reading continues after the cursor.
    Gap(GapReason, Cursor),
    /// The subscription ends with this error, such as a loss of permission.
    Denied(Code),
    /// A publisher closed the streams that were open at this cursor.
    Ended(Cursor),
    /// The subscription has delivered its last item. The others of its connection continue.
    Finished,
    /// The source shut down.
    Closed,
}

/// Where a subscriber asks to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Since {
    /// After this cursor.
    After(Cursor),
    /// At the current position.
    Head,
    /// The cursor could not be parsed: at the current position, with a gap.
    Malformed,
}

impl Since {
    /// Parses a cursor or an SSE event id.
    pub fn parse(text: &str) -> Self {
        let cursor = text.parse().or_else(|_| Cursor::from_event_id(text));
        cursor.map_or(Self::Malformed, Self::After)
    }

    /// The cursor, if there is a valid one.
    pub const fn cursor(&self) -> Option<&Cursor> {
        match self {
            Self::After(cursor) => Some(cursor),
            Self::Head | Self::Malformed => None,
        }
    }
}

/// A new reader and where it starts.
pub type Opened = (Box<dyn Reader>, Start);

/// Where a reader starts.
#[derive(Debug)]
#[must_use = "a gap must be reported to the subscriber"]
pub struct Start {
    /// Everything after this cursor will be read.
    pub cursor: Cursor,
    /// Why that is not the requested position.
    pub gap: Option<GapReason>,
    /// True if it is the cursor that the subscriber sent.
    pub is_resumed: bool,
    /// State to deliver before the first item.
    pub snapshots: Vec<Snapshot>,
}

impl Start {
    /// The start of a reader that was asked for `since`.
    pub fn new(since: &Since, cursor: Cursor, gap: Option<GapReason>) -> Self {
        let is_resumed = gap.is_none() && since.cursor().is_some();
        Self {
            cursor,
            gap,
            is_resumed,
            snapshots: Vec::new(),
        }
    }
}

/// The state of a scope when a subscription starts, such as a channel's members.
#[derive(Debug)]
pub struct Snapshot {
    /// The SSE event name and sync frame type.
    pub kind: &'static str,
    /// A JSON object without `scope`.
    pub data: Bytes,
    /// The index of its scope in the subscription.
    pub scope: usize,
}

/// Subscribes to `scopes` at `since`, or at the head with a gap if the ring cannot serve that.
pub fn open_feed<C: Change>(
    feed: &Feed<C>,
    scopes: &[Scope],
    since: &Since,
    outlet: &Arc<Outlet>,
) -> (Merged<C>, Start) {
    let gap = match since {
        Since::Head => None,
        Since::Malformed => Some(GapReason::Malformed),
        Since::After(cursor) => match Merged::open(feed, scopes.to_vec(), Some(cursor), outlet) {
            Ok(changes) => return (changes, Start::new(since, cursor.clone(), None)),
            Err(refused) => Some(refused.reason),
        },
    };
    let changes = Merged::open_at_head(feed, scopes, outlet);
    let start = Start::new(since, changes.position(), gap);
    (changes, start)
}
