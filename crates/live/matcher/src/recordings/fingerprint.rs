//! What is kept of a read of a recorded statement, in place of its rows.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use database::{Row, TableId};
use sql::RecordedPlan;

use super::summary::Summary;
use crate::results::record::Record;
use crate::routing::{Checksum, TraceDigest, digest_values, hasher};

#[derive(Debug, Default)]
pub(crate) struct Fingerprint {
    /// A digest of the statement's rows, in their order.
    rows: u64,
    /// The same in any order.
    row_set: u64,
    /// True if those are the rows that the application gets.
    has_exact_rows: bool,
    trace: u64,
    /// True if the trace has every value that the result depends on.
    has_exact_trace: bool,
    lacks_large_values: bool,
    /// For a poll, a number that differs if anything beyond its trace has changed.
    untraced: Option<u64>,
    /// For a poll with a partial trace, that of its exact rows, or else of the unlisted ones.
    summary: Option<Summary>,
    session_weight: u64,
    /// A short digest of each traced column, after its table and index. They only explain a change.
    columns: Box<[(u32, u16, u16)]>,
}

/// How two reads compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Different,
    /// What was read is equal, but the application's result depends on more.
    Unknown,
}

impl Fingerprint {
    /// Notes the statement's rows, without the columns at the positions `ignored`.
    pub(crate) fn set_rows(&mut self, records: &[Arc<Record>], ignored: &[usize], is_exact: bool) {
        let mut hasher = hasher();
        self.row_set = 0;
        for record in records {
            let values = record.values().iter().enumerate();
            let counted = values.filter(|(position, _)| !ignored.contains(position));
            let digest = digest_values(counted.map(|(_, value)| value));
            digest.hash(&mut hasher);
            self.row_set = self.row_set.wrapping_add(digest);
        }
        self.rows = hasher.finish();
        self.has_exact_rows = is_exact;
    }

    /// Notes each column of a poll's exact rows, in case its trace proves partial.
    pub(crate) fn set_outputs(&mut self, records: &[Arc<Record>], plan: &RecordedPlan) {
        self.summary = Some(Summary::of_rows(records, plan));
    }

    /// Notes the rows that the trace has listed.
    pub(crate) fn set_trace(&mut self, trace: &TraceDigest) {
        let mut hasher = hasher();
        trace.columns.hash(&mut hasher);
        self.trace = hasher.finish();
        self.has_exact_trace = !trace.is_partial;
        self.summary.take_if(|_| self.has_exact_trace);
        self.lacks_large_values = trace.lacks_values;
        self.session_weight = trace.session_weight;
        let columns = trace.columns.iter();
        self.columns = columns
            .map(|((table, column), digest)| (*table as u32, *column as u16, *digest as u16))
            .collect();
    }

    /// True if it shows every change of the application's result, without checksums.
    pub(crate) const fn is_exact(&self) -> bool {
        self.has_exact_rows || self.has_exact_trace
    }

    pub(crate) const fn lacks_large_values(&self) -> bool {
        self.lacks_large_values
    }

    /// Notes the checksums of what its trace lacks.
    pub(crate) fn set_checksums(&mut self, checksums: &[Checksum], results: &[Vec<Row>]) {
        self.summary = Summary::of_checksums(checksums, results);
        self.untraced = self.summary.as_ref().map(Summary::digest);
    }

    /// Notes a position that moves with every write to the database, in place of checksums.
    pub(crate) fn set_position(&mut self, seq: u64) {
        self.untraced.get_or_insert(seq);
    }

    /// Notes that the same traced rows can give another result from now on.
    pub(super) fn distrust_trace(&mut self) {
        self.summary = None;
        self.has_exact_trace = false;
        self.untraced = None;
    }

    /// True if a session has ended since the read `earlier`.
    pub(super) const fn has_lost_session(&self, earlier: &Self) -> bool {
        self.session_weight < earlier.session_weight
    }

    pub(super) const fn has_exact_trace(&self) -> bool {
        self.has_exact_trace
    }

    /// Compares it with an earlier read.
    pub(super) fn compare(&self, other: &Self) -> Comparison {
        let has_same_untraced = self.untraced.is_some() && self.untraced == other.untraced;
        if self.rows != other.rows || self.has_lost_session(other) {
            Comparison::Different
        } else if self.has_exact_rows && other.has_exact_rows {
            Comparison::Equal
        } else if self.trace != other.trace {
            Comparison::Different
        } else if self.has_exact_trace && other.has_exact_trace || has_same_untraced {
            Comparison::Equal
        } else {
            Comparison::Unknown
        }
    }

    /// True if it differs from an earlier read by more than how the database has broken ties.
    pub(super) fn proves_write_since(&self, earlier: &Self) -> bool {
        if self.has_exact_trace && earlier.has_exact_trace {
            self.trace != earlier.trace && self.compare(earlier) == Comparison::Different
        } else {
            self.has_exact_rows && earlier.has_exact_rows && self.row_set != earlier.row_set
        }
    }

    /// True if there has been a write since the read `earlier`. Other rows show that only if the
    /// statement `is_timeless`, and so does not read the clock.
    pub(super) fn shows_write_since(
        &self,
        earlier: &Self,
        is_timeless: bool,
        is_poll: bool,
    ) -> bool {
        let has_other_rows = self.proves_write_since(earlier)
            || is_poll && self.compare(earlier) == Comparison::Different;
        let untraced = self.untraced.zip(earlier.untraced);
        is_timeless && has_other_rows || untraced.is_some_and(|(own, other)| own != other)
    }

    /// True if the two can differ only in how the database has broken ties. That changes with its
    /// plan, as when Postgres switches to a generic one, and with where it stores a row.
    pub(super) fn has_same_data(&self, earlier: &Self) -> bool {
        let is_complete = self.has_exact_trace && earlier.has_exact_trace
            || self.untraced.is_some() && self.untraced == earlier.untraced;
        let has_same_rows = self.has_exact_rows
            && !self.has_exact_trace
            && self.all_changed_columns(earlier) == Some(Vec::new());
        !self.has_lost_session(earlier)
            && (has_same_rows || is_complete && self.trace == earlier.trace)
    }

    /// True if it can tell in which columns a later read differs.
    pub(super) const fn covers_columns(&self) -> bool {
        self.has_exact_trace || self.summary.is_some()
    }

    /// Every column whose change can have affected the result, if they are all known.
    pub(super) fn all_changed_columns(&self, earlier: &Self) -> Option<Vec<(TableId, usize)>> {
        if self.has_exact_trace && earlier.has_exact_trace {
            return Some(self.changed_columns(earlier));
        } else if self.has_exact_rows != earlier.has_exact_rows {
            return None;
        }
        let summary = self.summary.as_ref()?;
        let mut columns = summary.changed_columns(earlier.summary.as_ref()?)?;
        if !self.has_exact_rows {
            columns.extend(self.changed_columns(earlier));
        }
        Some(columns)
    }

    /// The traced columns whose values differ, each with its table.
    pub(super) fn changed_columns(&self, other: &Self) -> Vec<(TableId, usize)> {
        let own = self
            .columns
            .iter()
            .filter(|own| !other.columns.contains(own));
        let gone = other.columns.iter().filter(|(table, ..)| {
            let mut own_tables = self.columns.iter().map(|(table, ..)| table);
            own_tables.all(|own| own != table)
        });
        own.chain(gone)
            .map(|(table, column, _)| (*table as usize, usize::from(*column)))
            .collect()
    }
}
