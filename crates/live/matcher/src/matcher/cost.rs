//! Reports reads, their time and their causes to the observer of each query.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use database::{TableId, Visibility};

use super::publish::Version;
use super::{Matcher, get};
use crate::observer::{Event, Role};
use crate::routing::Id;
use crate::scheduling::{Logged, Purpose, Read, Round};

/// A commit that makes fewer results stale is not worth reporting.
pub const WIDE_RESULTS_MIN: usize = 20;

/// The first commit that a stale result is waiting to read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cause {
    pub(super) table: TableId,
    /// When it arrived. `None` for a shape that nobody was waiting for.
    pub(super) received: Option<Instant>,
}

impl Matcher {
    /// Records a commit that has made the instances `stale` stale, for each query and table.
    pub(super) fn record_commit(&self, stale: &[Id], now: Instant) {
        if stale.len() < WIDE_RESULTS_MIN {
            return;
        }
        let mut groups = HashMap::with_hasher(foldhash::fast::RandomState::default());
        for instance in stale.iter().map(|id| &self.instances[id]) {
            let observer = Arc::as_ptr(&instance.output.observer).addr();
            let key = (observer, instance.effect_table, instance.role);
            let (_, count) = groups.entry(key).or_insert((instance, 0));
            *count += 1;
        }
        for (instance, count) in groups.into_values() {
            if let Some(table) = instance.query.catalog.tables.get(instance.effect_table) {
                instance.output.observer.observe(Event::MadeStale {
                    table,
                    role: instance.role,
                    count,
                    now,
                });
            }
        }
    }

    /// Records the time of a round, whether or not it has succeeded.
    pub(super) fn record_round(&self, round: &Round, now: Instant) {
        let mut reads = round.reads.iter();
        if let Some(instance) = reads.find_map(|read| self.instances.get(&read.id)) {
            instance.output.observer.observe(Event::RoundEnded {
                query: &instance.query,
                inputs: (instance.role == Role::Direct).then_some(&instance.inputs),
                count: round.reads.len(),
                elapsed: round.elapsed,
                listing_time: round.reads.iter().map(|read| read.listing_time).sum(),
                now,
            });
        }
    }

    /// Calls [`finish_read`](Self::finish_read), and records the read unless it was a check.
    pub(super) fn finish_and_record_read(
        &mut self,
        read: Read,
        visibility: &Visibility,
        commits: &[Logged],
        now: Instant,
    ) -> Version {
        let id = read.id;
        let purpose = read.purpose;
        let changes_before = self.published_changes;
        let instance = get(&mut self.instances, id);
        let is_new = instance.is_new;
        let cause = instance.cause.take();
        let version = self.finish_read(read, visibility, commits, now);
        if purpose == Purpose::Update {
            let instance = &self.instances[&id];
            let table = cause.and_then(|cause| instance.query.catalog.tables.get(cause.table));
            let received = cause.and_then(|cause| cause.received);
            instance.output.observer.observe(Event::Read {
                has_changed: is_new || self.published_changes != changes_before,
                table: table.map(Arc::as_ref),
                lag: received.map(|received| now - received),
            });
        }
        version
    }
}
