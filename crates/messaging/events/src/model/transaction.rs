//! The state of a shard after records that the index does not have yet.
//!
//! The writer decides a whole group of commands against one transaction. If the group cannot be
//! synced, it drops the transaction. Recovery applies the journal's records in the same way.

use std::collections::HashMap;
use std::sync::RwLockReadGuard;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use source::{Code, Fault};
use wire::Seq;

use super::aggregate::{Aggregate, Chunk};
use super::command::IdempotencyKey;
use super::horizon::{Horizon, Horizons, UNEXPLAINED};
use super::record::{Change, Marker, Record};

/// Reads committed state.
pub(crate) trait Lookup {
    /// The state that the records have produced, even if retention has forgotten it since.
    fn aggregate(&self, key: &str) -> Result<Aggregate, Fault>;

    fn horizons(&self) -> RwLockReadGuard<'_, Horizons>;

    fn horizon(&self, key: &str) -> Horizon {
        self.horizons().of(key)
    }

    /// The state that callers see.
    fn current(&self, key: &str) -> Result<Aggregate, Fault> {
        // In this order, because a horizon passes an aggregate only after its last change.
        let horizon = self.horizon(key);
        Ok(visible(self.aggregate(key)?, horizon))
    }

    fn receipt(&self, key: &str, id: IdempotencyKey) -> Result<Option<Receipt>, Fault>;

    /// The highest sequence number that `client` has used on the aggregate.
    fn highest_sequence(&self, key: &str, client: [u8; 16]) -> Result<Option<u64>, Fault>;
}

/// The result of a command with an idempotency key. It is keyed by the first aggregate by name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) digest: u64,
    pub(crate) batches: Vec<Written>,
}

/// An aggregate's version, and the sequence number at which it was reached.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Written {
    pub(crate) incarnation: u64,
    pub(crate) version: u64,
    pub(crate) seq: u64,
}

/// Statistics of a whole shard.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Totals {
    /// The sequence number of the last change.
    pub(crate) last: u64,
    /// Aggregates that are not deleted.
    pub(crate) aggregates: u64,
    /// An estimate of all bytes that were ever trimmed, deleted or expired.
    pub(crate) garbage_bytes: u64,
    /// The sequence number of the last trim, delete or marker. Every later batch is readable.
    pub(crate) last_removal: u64,
}

/// One client's receipts for one aggregate, in order, with their sequence numbers.
type Receipts = Vec<(Option<u64>, Receipt)>;

/// What a transaction writes to the index.
#[derive(Debug, Default)]
pub(crate) struct Updates {
    /// Those that were only read have a `seq` at or below `since`.
    pub(crate) aggregates: IndexMap<Box<str>, Aggregate>,
    /// With their key and incarnation.
    pub(crate) chunks: Vec<(Box<str>, u64, Chunk)>,
    /// By key and client.
    pub(crate) receipts: HashMap<(Box<str>, [u8; 16]), Receipts>,
    pub(crate) horizons: Horizons,
    /// The last change before the transaction.
    pub(crate) since: u64,
    pub(crate) totals: Totals,
}

pub(crate) struct Transaction<'a> {
    committed: &'a dyn Lookup,
    updates: Updates,
}

impl<'a> Transaction<'a> {
    pub(crate) fn new(committed: &'a dyn Lookup, totals: Totals) -> Self {
        let updates = Updates {
            since: totals.last,
            totals,
            ..Updates::default()
        };
        Self { committed, updates }
    }

    /// Makes room for this many more `aggregates`.
    pub(crate) fn reserve(&mut self, aggregates: usize) {
        self.updates.aggregates.reserve(aggregates);
    }

    pub(crate) const fn last(&self) -> Seq {
        Seq::new(self.updates.totals.last)
    }

    /// The state that callers see.
    pub(crate) fn aggregate(&mut self, key: &str) -> Result<Aggregate, Fault> {
        let horizon = self.horizon(key);
        if let Some(aggregate) = self.updates.aggregates.get(key) {
            return Ok(visible(*aggregate, horizon));
        }
        let aggregate = self.committed.aggregate(key)?;
        self.updates.aggregates.insert(key.into(), aggregate);
        Ok(visible(aggregate, horizon))
    }

    pub(super) fn horizon(&self, key: &str) -> Horizon {
        let committed = self.committed.horizon(key);
        committed.join(self.updates.horizons.of(key))
    }

    pub(super) fn named_horizon(&self, name: &str) -> Horizon {
        let committed = self.committed.horizons().named(name);
        committed.join(self.updates.horizons.named(name))
    }

    /// True if the transaction has read or changed the aggregate.
    pub(crate) fn contains(&self, key: &str) -> bool {
        self.updates.aggregates.contains_key(key)
    }

    /// Saves a lookup by supplying the `committed` state of an aggregate.
    pub(crate) fn preload(&mut self, key: &str, committed: Aggregate) {
        self.updates
            .aggregates
            .entry(key.into())
            .or_insert(committed);
    }

    pub(super) fn receipt(&self, key: &str, id: IdempotencyKey) -> Result<Option<Receipt>, Fault> {
        match self
            .receipts(key, id)
            .iter()
            .find(|(own, _)| *own == id.sequence)
        {
            Some((_, receipt)) => Ok(Some(receipt.clone())),
            None => self.committed.receipt(key, id),
        }
    }

    pub(super) fn highest_sequence(
        &self,
        key: &str,
        id: IdempotencyKey,
    ) -> Result<Option<u64>, Fault> {
        match self
            .receipts(key, id)
            .iter()
            .rev()
            .find_map(|(own, _)| *own)
        {
            Some(highest) => Ok(Some(highest)),
            None => self.committed.highest_sequence(key, id.client),
        }
    }

    /// Applies the next record. Returns the state after each entry other than a create.
    ///
    /// It cannot fail for a record that was decided in this transaction.
    pub(crate) fn apply(&mut self, record: &Record<'_>) -> Result<Vec<Written>, Fault> {
        if let Some(marker) = &record.marker {
            let last = record.seq_after(self.updates.totals.last);
            self.updates
                .apply_marker(marker, last.ok_or(Code::LogDamaged)?);
        }
        let mut written = Vec::with_capacity(record.entries.len());
        for entry in &record.entries {
            let Updates {
                aggregates,
                chunks,
                totals,
                ..
            } = &mut self.updates;
            let aggregate = match aggregates.get_mut(entry.key) {
                Some(aggregate) => aggregate,
                None => {
                    let committed = self.committed.aggregate(entry.key)?;
                    aggregates.entry(entry.key.into()).or_insert(committed)
                }
            };
            totals.last += 1;
            totals.aggregates = (totals.aggregates).saturating_sub(aggregate.has_batches().into());
            let applied = aggregate.apply(entry, Seq::new(totals.last));
            totals.aggregates += u64::from(aggregate.has_batches());
            totals.garbage_bytes += applied.garbage_bytes;
            chunks.extend(
                applied
                    .completed
                    .map(|it| (entry.key.into(), entry.incarnation, it)),
            );
            match entry.change {
                Change::Create { .. } => continue,
                Change::Write {
                    events: [_, ..], ..
                } => {}
                _ => totals.last_removal = totals.last,
            }
            written.push(Written::from(&*aggregate));
        }
        let first = record.entries.iter().map(|entry| entry.key).min();
        if let Some(((id, digest), key)) = record.idempotency.zip(first) {
            let batches = written.clone();
            let receipts = self.updates.receipts.entry((key.into(), id.client));
            receipts
                .or_default()
                .push((id.sequence, Receipt { digest, batches }));
        }
        Ok(written)
    }

    pub(crate) fn finish(self) -> Updates {
        self.updates
    }

    fn receipts(&self, key: &str, id: IdempotencyKey) -> &[(Option<u64>, Receipt)] {
        let receipts = self.updates.receipts.get(&(key.into(), id.client));
        receipts.map_or(&[], Vec::as_slice)
    }
}

impl Updates {
    fn apply_marker(&mut self, marker: &Marker, last: u64) {
        self.totals.last = last;
        self.totals.last_removal = last;
        match marker {
            Marker::Expiry(expiry) => {
                self.totals.garbage_bytes += expiry.garbage_bytes;
                self.horizons.advance(&expiry.name, expiry.horizon);
            }
            Marker::Skip(skip) => {
                let unknown = Horizon {
                    last_change: last,
                    last_write: last,
                    latest_ms: i64::MAX,
                    seq: skip.explained_at,
                    ..Horizon::default()
                };
                self.horizons.advance(UNEXPLAINED, unknown);
            }
        }
    }
}

fn visible(aggregate: Aggregate, horizon: Horizon) -> Aggregate {
    match horizon.forgets(&aggregate) {
        true => Aggregate::default(),
        false => aggregate,
    }
}

impl From<&Aggregate> for Written {
    fn from(aggregate: &Aggregate) -> Self {
        Self {
            incarnation: aggregate.incarnation,
            version: aggregate.version,
            seq: aggregate.seq,
        }
    }
}
