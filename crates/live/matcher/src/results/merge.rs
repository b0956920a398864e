//! Replaces the rows of some partitions in a sorted result.
//!
//! A result with `limit 3` has rows with the ranks 10, 20 and 30. If a partition now has a row with
//! the rank 15, that evicts 30. If 20 becomes 40, only the database knows whether a row lies
//! between 30 and 40, so the whole result must be read.

use std::collections::HashSet;
use std::sync::Arc;

use database::{Row, Value};
use sql::Partitioning;

use crate::results::record::Record;

/// Up to this size, the database orders rows that ORDER BY leaves tied, as it does for the
/// application. In a larger result, that is not worth reading every row.
const TIED_ROWS_MAX: usize = 100;

/// Each row that moves costs a pass over the result.
const MOVED_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Rows {
    pub(crate) records: Vec<Arc<Record>>,
    /// Their size, by [`Value::bytes`].
    pub(crate) bytes: usize,
}

impl Rows {
    pub(crate) fn new(records: Vec<Arc<Record>>) -> Self {
        Self {
            bytes: bytes(&records),
            records,
        }
    }

    /// Takes the current rows of some partitions, and returns the rows that do not fit the limit.
    /// After `None`, the rows are incomplete.
    pub(crate) fn merge<'a>(
        &mut self,
        partitions: impl Iterator<Item = (&'a Row, Vec<Arc<Record>>)>,
        plan: &Partitioning,
        limit: usize,
    ) -> Option<Vec<Arc<Record>>> {
        let last = self
            .records
            .last()
            .filter(|_| self.records.len() >= limit)
            .cloned();
        let mut moved = Vec::new();
        for (values, new) in partitions {
            self.bytes += bytes(&new);
            moved.extend(self.replace(values, new, plan));
        }
        if moved.len() > MOVED_MAX {
            return None;
        }
        let mut evicted = Vec::new();
        for record in moved {
            match &last {
                Some(last) if plan.compare(&record.values, &last.values)?.is_gt() => {
                    evicted.push(record)
                }
                _ => self.insert(record, plan)?,
            }
        }
        evicted.extend(self.records.drain(limit.min(self.records.len())..));
        self.bytes -= bytes(&evicted);
        (last.is_none() || self.records.len() == limit).then_some(evicted)
    }

    /// True if both can be the same statement's result in one snapshot. Rows that ORDER BY leaves
    /// tied can come in any order, and LIMIT and OFFSET can pick any of them.
    pub(crate) fn is_equivalent(
        &self,
        other: &Self,
        plan: Option<&Partitioning>,
        inputs: &[Row],
    ) -> bool {
        let [own_keys, other_keys] = [self, other].map(|rows| {
            rows.records
                .iter()
                .map(|record| &record.key)
                .collect::<HashSet<_>>()
        });
        let common = &own_keys & &other_keys;
        let is_arbitrary = |record: &Record, plan: &Partitioning| {
            let first = self.records.first().filter(|_| plan.select_one.is_none());
            let last = self
                .records
                .last()
                .filter(|_| self.records.len() >= plan.limit(inputs));
            first
                .iter()
                .chain(&last)
                .any(|edge| plan.is_tie(&record.values, &edge.values))
        };
        let digests = |rows: &Self| {
            let digest = |record: &Arc<Record>| {
                plan.is_none_or(|plan| common.contains(&record.key) || !is_arbitrary(record, plan))
                    .then_some(record.digest)
            };
            let mut digests = Vec::from_iter(rows.records.iter().map(digest));
            digests.sort_unstable();
            digests
        };
        let mut pairs = self.records.iter().zip(&other.records);
        digests(self) == digests(other)
            && pairs
                .all(|(own, other)| plan.is_none_or(|plan| plan.is_tie(&own.values, &other.values)))
    }

    /// Updates a partition in place. Failing that, removes it and returns the new rows.
    fn replace(
        &mut self,
        values: &Row,
        new: Vec<Arc<Record>>,
        plan: &Partitioning,
    ) -> Vec<Arc<Record>> {
        let is_member = |index: &usize| plan.of(&self.records[*index].values).eq(values);
        let positions = Vec::from_iter((0..self.records.len()).filter(is_member));
        let old = Vec::from_iter(positions.iter().map(|index| self.records[*index].clone()));
        self.bytes -= bytes(&old);
        let stays = |(old, new): (&Arc<Record>, &Arc<Record>)| {
            old.key == new.key && plan.is_tie(&old.values, &new.values)
        };
        if old.len() == new.len() && old.iter().zip(&new).all(stays) {
            for (index, record) in positions.into_iter().zip(new) {
                self.records[index] = record;
            }
            return Vec::new();
        }
        let mut old = old.iter().peekable();
        self.records
            .retain(|record| old.next_if(|old| Arc::ptr_eq(old, record)).is_none());
        new
    }

    fn insert(&mut self, record: Arc<Record>, plan: &Partitioning) -> Option<()> {
        let mut is_ordered = true;
        let index = self.records.partition_point(|other| {
            let order = plan.compare(&other.values, &record.values);
            is_ordered &= order.is_some();
            order.is_some_and(|order| order.is_le())
        });
        let is_tie = |other: &Arc<Record>| plan.is_tie(&other.values, &record.values);
        is_ordered &= self.records.len() > TIED_ROWS_MAX || !self.records.iter().any(is_tie);
        // Equal keys are numbered throughout the result.
        let is_unique = self.records.iter().all(|other| other.key != record.key);
        (is_ordered && is_unique).then(|| self.records.insert(index, record))
    }
}

fn bytes(records: &[Arc<Record>]) -> usize {
    records
        .iter()
        .map(|record| Value::bytes(&record.values))
        .sum()
}
