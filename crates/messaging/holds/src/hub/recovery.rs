//! Rebuilds a hub from its journal.
//!
//! Each record passes through the same limits as a new publication before the next is read, so a
//! start needs no more memory than the running hub, however long the journal is.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use journal::Journal;
use storage::Storage;
use wire::{Cursor, Epoch, Seq};

use super::Hub;
use crate::frame::Frame;
use crate::limits::Limits;
use crate::store::{Opened, Past, Store, StoreError};

impl Hub {
    /// Continues the journal in `dir`, or begins one with `new_epoch`. The hub's clock shows `now`
    /// at `time`. Blocks on the disk.
    ///
    /// The second value is the reason why an earlier journal was set aside, if one was.
    pub fn open(
        storage: Arc<dyn Storage>,
        dir: &Path,
        new_epoch: Epoch,
        limits: Limits,
        now: Duration,
        time: Timestamp,
    ) -> Result<(Self, Option<String>), StoreError> {
        let start = |mut store: Store| {
            store.set_clock(now, time);
            let journal = store.journal();
            let epoch = journal.epoch().clone();
            let floor = Seq::new(journal.oldest().get().saturating_sub(1));
            Self::start(epoch, journal.last(), floor, limits, Some(store))
        };
        let reason = match Store::open(storage.clone(), dir, limits.journal_bytes)? {
            Opened::Ready(store) => {
                let hub = start(*store);
                let store = hub.shared.store.as_ref().expect("it started with a store");
                let Some(seq) = hub.replay(store.journal(), now, time)? else {
                    // The limit may have been lowered to free a full disk.
                    store.retain();
                    return Ok((hub, None));
                };
                Some(format!("cannot decode record {seq}"))
            }
            Opened::Absent => None,
            Opened::Unusable(reason) => Some(reason.to_string()),
        };
        let store = Store::create(storage, dir, new_epoch, limits.journal_bytes)?;
        Ok((start(store), reason))
    }

    /// Applies the records of `journal`. Returns the first that cannot be decoded, if any.
    fn replay(
        &self,
        journal: &Journal,
        now: Duration,
        time: Timestamp,
    ) -> Result<Option<Seq>, StoreError> {
        let mut state = self.state();
        let mut previous = None;
        let mut undecodable = None;
        journal.replay(&mut |record| {
            let Some(past) = Past::read(record.payload, previous.as_ref()) else {
                undecodable.get_or_insert(record.seq);
                return;
            };
            let cursor = Cursor::new(self.shared.epoch.clone(), record.seq);
            let repeats_for = past.repeats_for(time);
            let frame = Frame::new(cursor, now, past.channel, past.content, past.twins);
            if let (Some(left), Some(id)) = (repeats_for, frame.repeat_id()) {
                let named = (frame.channel().clone(), id.into());
                state.order.recall(named, now + left, now);
            }
            previous = Some(frame.clone());
            self.keep(&mut state, frame);
        })?;
        Ok(undecodable)
    }
}
