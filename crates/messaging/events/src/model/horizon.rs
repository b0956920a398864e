//! How much of the past [retention](super::retention) has given up.
//!
//! A horizon belongs to one `ORG/TYPE`, so that one tenant's expired changes are no gap for
//! another. If a rule names single aggregates, each of those has its own.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::aggregate::Aggregate;
use super::key::segments;
use super::record::{Change, Entry};
use super::{Op, Scope};

/// The name of the horizon that covers everything while a [skip](super::Skip) is unexplained.
pub(super) const UNEXPLAINED: &str = "";

/// What readers are given as the name of that horizon.
pub(crate) const ANY_TYPE: &str = "*";

/// No field ever decreases. The default has given up nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Horizon {
    /// Compaction may drop obsolete records up to this change.
    pub(crate) last_change: u64,
    /// The last write up to there.
    pub(crate) last_write: u64,
    /// The latest commit time up to there, in Unix milliseconds.
    pub(crate) latest_ms: i64,
    /// An aggregate whose last change is at or before this no longer exists, not even as deleted.
    pub(crate) forgotten_until: u64,
    /// The highest incarnation of those. New aggregates start above it, so that a name and an
    /// incarnation are never used twice.
    pub(crate) incarnation: u64,
    /// The sequence number of the record that has set it.
    pub(crate) seq: u64,
}

/// A request to advance a horizon, and the record that does so.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry {
    pub(crate) name: String,
    pub(crate) horizon: Horizon,
    /// An estimate of the records that it lets compaction drop.
    pub(crate) garbage_bytes: u64,
}

/// By `ORG/TYPE` or `ORG/TYPE/ID`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Horizons(BTreeMap<Box<str>, Horizon>);

impl Horizon {
    /// The horizon that has given up what either has.
    pub(crate) fn join(self, other: Self) -> Self {
        Self {
            last_change: self.last_change.max(other.last_change),
            last_write: self.last_write.max(other.last_write),
            latest_ms: self.latest_ms.max(other.latest_ms),
            forgotten_until: self.forgotten_until.max(other.forgotten_until),
            incarnation: self.incarnation.max(other.incarnation),
            seq: self.seq.max(other.seq),
        }
    }

    pub(crate) const fn forgets(&self, aggregate: &Aggregate) -> bool {
        aggregate.seq <= self.forgotten_until
    }

    /// True if the change `seq` has expired, and a replay arrives at the `current` state of its
    /// aggregate without it.
    ///
    /// An incarnation keeps the record that has set its floor, its last write and its delete.
    pub(crate) const fn is_obsolete(
        &self,
        seq: u64,
        entry: &Entry<'_>,
        current: &Aggregate,
    ) -> bool {
        if seq > self.last_change {
            return false;
        }
        if entry.incarnation != current.incarnation {
            return true;
        }
        match entry.change {
            Change::Create { floor } | Change::Trim { keep_from: floor } => floor < current.floor,
            Change::Write { version, .. } => {
                version < current.version && !current.is_readable(entry.incarnation, version)
            }
            Change::Delete { .. } => false,
        }
    }

    /// The last change that a reader may have missed, if it `reads` these operations.
    fn last_for(&self, reads: impl Fn(Op) -> bool) -> u64 {
        match reads(Op::Trim) || reads(Op::Delete) {
            true => self.last_change,
            false => self.last_write,
        }
    }
}

impl Horizons {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Horizon)> {
        self.0.iter().map(|(name, horizon)| (&**name, horizon))
    }

    /// Returns the new horizon of `name`.
    pub(crate) fn advance(&mut self, name: &str, horizon: Horizon) -> Horizon {
        let own = self.0.entry(name.into()).or_default();
        *own = own.join(horizon);
        *own
    }

    pub(crate) fn named(&self, name: &str) -> Horizon {
        self.0.get(name).copied().unwrap_or_default()
    }

    /// The horizon that applies to the aggregate `key`.
    pub(crate) fn of(&self, key: &str) -> Horizon {
        if self.is_empty() {
            return Horizon::default();
        }
        self.named(key).join(self.named(type_name(key)))
    }

    /// The sequence number of the newest record that has set a horizon.
    pub(crate) fn last_seq(&self) -> u64 {
        let seqs = self.0.values().map(|horizon| horizon.seq);
        seqs.max().unwrap_or(0)
    }

    /// Each horizon that concerns a reader of `scope`, with the last change that it may have missed
    /// if it `reads` these operations. `head` is the shard's last change.
    pub(crate) fn for_reader<'a>(
        &'a self,
        scope: &'a Scope,
        reads: impl Fn(Op) -> bool + 'a,
        head: u64,
    ) -> impl Iterator<Item = (&'a str, &'a Horizon, u64)> {
        let unexplained = self.0.get(UNEXPLAINED).filter(|horizon| head < horizon.seq);
        let unexplained = unexplained.map(|horizon| (ANY_TYPE, horizon));
        let any_org = scope.names[0].is_empty().then(String::new);
        let prefixes = scope.names[0].iter().map(|org| format!("{org}/"));
        let candidates = prefixes.chain(any_org).flat_map(|prefix| {
            let later = self
                .0
                .range::<str, _>((Bound::Excluded(&*prefix), Bound::Unbounded));
            later.take_while(move |(name, _)| name.starts_with(&prefix))
        });
        let concerned = candidates.filter(|(name, _)| match segments(name) {
            [_, kind, ""] => scope.has_name(1, kind),
            _ => scope.has_key(name),
        });
        let concerned = concerned.map(|(name, horizon)| (&**name, horizon));
        let all = concerned.chain(unexplained);
        all.map(move |(name, horizon)| (name, horizon, horizon.last_for(&reads)))
    }
}

/// The `ORG/TYPE` of an aggregate.
pub(super) fn type_name(key: &str) -> &str {
    key.rsplit_once('/').map_or(key, |(name, _)| name)
}
