//! Drops the retained events that are older than their channel allows.

use std::collections::HashMap;

use feed::Kept;
use wire::Seq;

use super::Timeline;
use crate::declaration::Declarations;
use crate::event::Event;
use crate::topic::Topic;

/// For each declaration's ID, where the search continues in the shared and in the local history.
pub(super) type ExpiryPositions = HashMap<u64, [Seq; 2]>;

impl Timeline {
    /// Returns the position of the newest event that it has dropped.
    pub(crate) fn expire(&self, declarations: &Declarations, now_ms: u64) -> Option<Seq> {
        let state = &mut *self.lock();
        // A reload gives a changed channel a new ID, so its search starts again.
        let previous = std::mem::take(&mut state.expiry_positions);
        let mut newest = None;
        for channel in declarations.iter() {
            let Some(age_ms) = channel.history_age_ms() else {
                continue;
            };
            let applies = |topic: &Topic| topic.declaration().name() == channel.name();
            let is_expired = |event: &Event| {
                let at_ms = event.message().map_or(0, |message| message.at_ms);
                now_ms.saturating_sub(at_ms) >= age_ms
            };
            let mut positions = previous.get(&channel.id()).copied().unwrap_or_default();
            let histories = [&mut state.history].into_iter().chain(&mut state.local);
            for (history, position) in histories.zip(&mut positions) {
                newest = newest.max(history.expire(position, applies, is_expired));
            }
            state.expiry_positions.insert(channel.id(), positions);
        }
        newest
    }

    /// The position of the oldest event that a restart would have to load.
    pub(crate) fn oldest_retained(&self) -> Option<Seq> {
        self.lock().history.oldest().map(Kept::seq)
    }
}
