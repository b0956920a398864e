//! Keeps a locked table from delaying the recorded statements on other tables.
//!
//! A lock pauses a whole lane, and all recorded statements share one. So those that would wait move
//! to a lane of their tables:
//!
//! ```text
//! recordings          a 1   a 2   b 1    `a 1` finds `a` locked, and `a 2` follows it untried
//! recordings                      b 1
//! locked, with `a`    a 1   a 2          paused; its first success ends the diversion
//! ```

use std::collections::BTreeSet;

use super::{Matcher, get};
use crate::query::Query;
use crate::routing::Id;

impl Matcher {
    /// Notes that a read of the result `id` has found one of its tables locked.
    pub(super) fn note_lock(&mut self, id: Id) {
        let instance = get(&mut self.instances, id);
        if instance.query.is_recorded() {
            instance.is_diverted = true;
            self.locked_lanes.insert(locked_lane(&instance.query));
        }
    }

    /// Notes that a read of the result `id` has succeeded.
    pub(super) fn note_no_lock(&mut self, id: Id) {
        let instance = get(&mut self.instances, id);
        if std::mem::take(&mut instance.is_diverted) {
            self.locked_lanes.remove(&locked_lane(&instance.query));
        }
    }

    /// Queues a result behind others that wait for its tables. Returns false if there are none.
    pub(super) fn divert(&mut self, id: Id) -> bool {
        let instance = get(&mut self.instances, id);
        let must_wait = !self.locked_lanes.is_empty()
            && !instance.is_diverted
            && instance.query.is_recorded()
            && self.locked_lanes.contains(&locked_lane(&instance.query));
        if must_wait {
            instance.is_diverted = true;
            self.enqueue(id);
        }
        must_wait
    }
}

/// No query's name has a space.
pub(super) fn locked_lane(query: &Query) -> String {
    format!("locked {:?}", BTreeSet::from_iter(query.plan.tables()))
}
