//! Finds the columns in which two polls differ, although their traces lack some rows.
//!
//! The application's rows can be described in two other ways: by the result itself if that is
//! exact, and otherwise by checksums of the unlisted rows. Either has a digest for each column:
//!
//! ```text
//!            rows   users.id   users.name   users.seen_at   upper(title)
//! poll 1     10     a1         b1           c1              d1
//! poll 2     10     a1         b1           c2              d1     only `seen_at` has changed
//! poll 3     10     a1         b1           c3              d2     unknown: it is no column
//! ```

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use database::{Row, TableId};
use sql::RecordedPlan;

use crate::results::record::Record;
use crate::routing::{Checksum, digest_values, hasher};

/// The column of a table that a digest stands for, if there is one.
type Source = Option<(TableId, usize)>;

#[derive(Debug)]
pub(super) struct Summary(Box<[(Source, u64)]>);

impl Summary {
    pub(super) fn of_rows(records: &[Arc<Record>], plan: &RecordedPlan) -> Self {
        let identities = identities(records, plan);
        let width = records.first().map_or(0, |record| record.values().len());
        let positions = (0..width).filter(|position| !plan.ignored_outputs.contains(position));
        let digests = positions.map(|position| {
            let cells = records.iter().zip(&identities).map(|(record, identity)| {
                let value = &record.values()[position];
                hash_one((identity, digest_values([value])))
            });
            let source = plan.output_sources.get(position).copied().flatten();
            (source, cells.fold(0, u64::wrapping_add))
        });
        let count = (None, records.len() as u64);
        Self([count].into_iter().chain(digests).collect())
    }

    /// Takes the rows of each statement. Returns `None` if one has found too many.
    pub(super) fn of_checksums(checksums: &[Checksum], results: &[Vec<Row>]) -> Option<Self> {
        let mut digests = Vec::new();
        for (checksum, rows) in checksums.iter().zip(results) {
            let columns = checksum.columns.iter();
            let sources = columns.map(|column| Some((checksum.table, *column)));
            let values = rows.first()?.iter().map(|value| digest_values([value]));
            digests.extend([None].into_iter().chain(sources).zip(values));
        }
        Some(Self(digests.into()))
    }

    pub(super) fn digest(&self) -> u64 {
        hash_one(&self.0)
    }

    /// Returns `None` if anything else differs, such as the number of rows.
    pub(super) fn changed_columns(&self, earlier: &Self) -> Option<Vec<(TableId, usize)>> {
        if self.0.len() != earlier.0.len() {
            return None;
        }
        let pairs = self.0.iter().zip(&earlier.0);
        let changed = pairs.filter(|(own, other)| own != other);
        changed
            .map(|((source, _), (other, _))| source.filter(|_| source == other))
            .collect()
    }
}

/// A number for each row. Postgres moves an updated row, so an echo can reorder tied ones. Their
/// keys are used if they tell all rows apart, and otherwise their positions.
fn identities(records: &[Arc<Record>], plan: &RecordedPlan) -> Vec<u64> {
    let key = |record: &Arc<Record>| {
        let positions = plan.key_outputs.iter();
        digest_values(positions.map(|position| &record.values()[*position]))
    };
    let keys = Vec::from_iter(records.iter().map(key));
    if BTreeSet::from_iter(&keys).len() == keys.len() {
        keys
    } else {
        (0..keys.len() as u64).collect()
    }
}

fn hash_one(value: impl Hash) -> u64 {
    let mut hasher = hasher();
    value.hash(&mut hasher);
    hasher.finish()
}
