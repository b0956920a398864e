//! Expires histories, and frees the start of the log once nothing needs it.
//!
//! An entry also holds idempotency keys, so it outlives its events by their window:
//!
//! ```text
//! 10:00   entries 1 to 3 are stored, and have events that are kept for an hour
//! 10:30   entry 4 is stored
//! 11:00   the events of 1 to 3 expire, and the oldest retained event is in 4
//! 11:05   entries 1 to 3 are discarded
//! ```

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::DEDUP_WINDOW;
use wire::{Cursor, Seq};

use super::Hub;
use super::log::Log;
use crate::limits::BATCH_EVENTS_MAX;
use crate::moment::Now;

/// How much of the log is waiting to be discarded.
#[derive(Default)]
pub(super) struct Retention {
    /// The newest expired event, unless a discard covers it.
    expired: Option<Seq>,
    /// The last position of the next discard, and when it is due.
    scheduled: Option<(Cursor, Duration)>,
    /// The last position of the previous one.
    discarded: Option<Cursor>,
}

impl Hub {
    /// Drops the events that have outlived `history_age_ms`. Each sweep does this too.
    pub fn expire_histories(&self, now: Now) {
        let swept_at_ms = &self.shared.swept_at_ms;
        swept_at_ms.store(now.unix_ms, Ordering::Relaxed);
        let expired = self.timeline().expire(&self.declarations(), now.unix_ms);
        if let Some(log) = &self.shared.log {
            self.discard_expired(log, expired, now.elapsed);
        }
    }

    fn discard_expired(&self, log: &Log, expired: Option<Seq>, now: Duration) {
        let retention = &mut *mutex::lock(&log.retention);
        retention.expired = retention.expired.max(expired);
        if let Some((last, _)) = retention.scheduled.take_if(|(_, due)| now >= *due)
            && last.epoch == self.head().epoch
            && retention.discarded.as_ref() != Some(&last)
        {
            // After a failure, the next discard frees these entries too.
            drop(log.broker.discard(&last));
            // It may have removed the entry that lists the channels with a history.
            drop(self.reserve(log));
            retention.expired.take_if(|expired| *expired <= last.seq);
            retention.discarded = Some(last);
        }
        if retention.expired.is_some() && retention.scheduled.is_none() {
            let mut last = self.head();
            if let Some(oldest) = self.timeline().oldest_retained() {
                // An entry's events take its first numbers, so this is in the previous entry.
                let earlier = oldest.get().saturating_sub(BATCH_EVENTS_MAX as u64);
                last.seq = last.seq.min(Seq::new(earlier));
            }
            retention.scheduled = Some((last, now + DEDUP_WINDOW));
        }
    }
}
