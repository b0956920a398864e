//! The first rows of an incremental query, updated from changed rows alone.
//!
//! A window holds every matching row up to its edge. It starts with spare rows beyond the LIMIT,
//! so that a row that leaves is replaced without a read.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use database::{Change, Row, Value};
use sql::{Bindings, QueryPlan, Undecidable, WindowPlan};

use crate::limits::{Limits, lowered_in_tests};
use crate::query::Query;
use crate::results::change_log::Edit;
use crate::results::record::Record;
use crate::routing::{Id, Index};

/// A window has half as many spare rows as its LIMIT, within these bounds.
const SPARE_ROWS_MIN: usize = lowered_in_tests(4, 2);
const SPARE_ROWS_MAX: usize = 32;

/// The first rows of an incremental query.
#[derive(Debug)]
pub struct Window {
    id: Id,
    limit: usize,
    records: Vec<Arc<Record>>,
    /// The hashed key of each record.
    keys: Vec<u64>,
    /// Rows that sort after it are unknown. `None` if the window has all rows.
    edge: Option<Arc<Record>>,
    bytes: usize,
    /// True if its keys have differed in type. SQLite's NULL and `''`, or 1 and `'1'`, are then
    /// sent as equal strings, which only a read numbers.
    has_mixed_keys: bool,
    /// The storage classes of the last key, as digits of base 5.
    key_types: u32,
    pub(crate) subqueries: Box<[Row]>,
    shape: Option<Box<Unordered>>,
}

/// What a shape's window has in place of an order, which would cost O(rows) for each change. A
/// shape has no LIMIT, and its log orders the rows.
#[derive(Debug)]
struct Unordered {
    /// The index of each hashed key.
    positions: HashMap<u64, usize>,
    edits: Vec<Edit>,
}

impl Window {
    /// How many rows to read for `limit`.
    pub fn capacity(limit: usize, limits: &Limits) -> usize {
        limit
            .saturating_add((limit / 2).clamp(SPARE_ROWS_MIN, SPARE_ROWS_MAX))
            .min(limits.result_rows + 1)
    }

    pub(crate) fn new(id: Id, limit: usize, subqueries: Box<[Row]>) -> Self {
        Self {
            id,
            limit,
            records: Vec::new(),
            keys: Vec::new(),
            edge: None,
            bytes: 0,
            has_mixed_keys: false,
            key_types: 0,
            subqueries,
            shape: None,
        }
    }

    /// Takes the records of a read, which has asked for `capacity` rows.
    pub(crate) fn fill(
        &mut self,
        records: &[Arc<Record>],
        capacity: usize,
        plans: (&QueryPlan, &WindowPlan),
        limits: &Limits,
        index: &mut Index,
    ) {
        self.edge = records
            .last()
            .filter(|_| records.len() >= capacity)
            .cloned();
        self.records.reserve_exact(records.len());
        self.keys.reserve_exact(records.len());
        for (at, record) in records.iter().enumerate() {
            self.insert(at, record.clone(), plans, index);
        }
        self.trim(limits, index);
    }

    /// Makes it a shape's window: from now on it records its edits, and keeps no order.
    pub(crate) fn record_edits(&mut self) {
        self.shape = Some(Box::new(Unordered {
            positions: self.keys.iter().copied().zip(0..).collect(),
            edits: Vec::new(),
        }));
    }

    /// For a shape, the edits since the last call.
    pub(crate) fn take_edits(&mut self) -> Option<Vec<Edit>> {
        self.shape.as_mut().map(|it| std::mem::take(&mut it.edits))
    }

    /// The size of its rows, including the spare ones.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn visible(&self) -> &[Arc<Record>] {
        &self.records[..self.limit.min(self.records.len())]
    }

    /// True if its visible rows are those of a read, in any order.
    pub(crate) fn shows(&self, read: &[Arc<Record>]) -> bool {
        let sum = |records: &[Arc<Record>]| {
            let digests = records.iter().take(self.limit).map(|record| record.digest);
            digests.fold(0, u64::wrapping_add)
        };
        sum(&self.records) == sum(read)
    }

    /// Applies one change of its table. Returns true if the window changed.
    pub(crate) fn apply(
        &mut self,
        change: &Change,
        (query, plan): (&Query, &WindowPlan),
        inputs: &[Row],
        index: &mut Index,
    ) -> Result<bool, Undecidable> {
        let key = change.old_key.as_ref().map(|it| Index::key(plan.table, it));
        let key = key.filter(|it| index.held.contains(*it, self.id));
        let at = key.and_then(|key| match &self.shape {
            Some(shape) => shape.positions.get(&key).copied(),
            None => self.keys.iter().position(|it| *it == key),
        });
        let old = at.map(|at| self.remove(at, index));
        let Some(mut row) = change.row.as_deref().map(Cow::Borrowed) else {
            return Ok(old.is_some());
        };
        for (column, value) in old
            .iter()
            .flat_map(|old| plan.columns.iter().zip(&old.values))
        {
            if row[*column] == Value::Unchanged {
                row.to_mut()[*column] = value.clone();
            }
        }
        if !plan.predicate.matches(
            &row,
            Bindings {
                inputs,
                subqueries: &self.subqueries,
            },
        )? {
            return Ok(old.is_some());
        }
        let values: Row = plan.columns.iter().map(|it| row[*it].clone()).collect();
        if values.contains(&Value::Unchanged) {
            return Err(Undecidable);
        }
        let precedes = |it: &Arc<Record>| plan.compare(&it.values, &values).is_lt();
        if self.edge.as_ref().is_some_and(precedes) {
            return Ok(old.is_some());
        }
        // Most updates leave the order alone, and then need no search.
        let stayed = at.filter(|_| old.is_some_and(|it| plan.compare(&it.values, &values).is_eq()));
        let at = match self.shape {
            Some(_) => self.records.len(),
            None => stayed.unwrap_or_else(|| self.records.partition_point(precedes)),
        };
        self.insert(
            at,
            Arc::new(Record::new(values, query)),
            (&query.plan, plan),
            index,
        );
        if self.has_mixed_keys {
            Err(Undecidable)
        } else {
            Ok(true)
        }
    }

    /// Ends a commit. Fails if rows are missing or a limit is exceeded.
    pub(crate) fn settle(&mut self, limits: &Limits, index: &mut Index) -> Result<(), Undecidable> {
        self.trim(limits, index);
        let is_short = self.edge.is_some() && self.records.len() < self.limit;
        let is_large =
            self.visible().len() > limits.result_rows || self.bytes > limits.database.result_bytes;
        if is_short || is_large {
            Err(Undecidable)
        } else {
            Ok(())
        }
    }

    pub(crate) fn unregister(self, index: &mut Index) {
        self.keys
            .into_iter()
            .for_each(|key| index.held.remove(key, self.id));
    }

    /// Drops the spare rows that exceed its capacity, or the size of a result.
    fn trim(&mut self, limits: &Limits, index: &mut Index) {
        while self.records.len() > Self::capacity(self.limit, limits)
            || self.records.len() > self.limit && self.bytes > limits.database.result_bytes
        {
            self.remove(self.records.len() - 1, index);
            self.edge = self.records.last().cloned();
        }
    }

    fn insert(
        &mut self,
        at: usize,
        record: Arc<Record>,
        (query, plan): (&QueryPlan, &WindowPlan),
        index: &mut Index,
    ) {
        let key = Index::key(plan.table, query.key.iter().map(|it| &record.values[*it]));
        index.held.insert(key, self.id);
        let key_types = query.key.iter().fold(0_u32, |types, column| {
            types
                .wrapping_mul(5)
                .wrapping_add(storage_class(&record.values[*column]))
        });
        self.has_mixed_keys |= !self.records.is_empty() && key_types != self.key_types;
        self.key_types = key_types;
        self.bytes += Value::bytes(&record.values);
        if let Some(shape) = &mut self.shape {
            shape.positions.insert(key, at);
            shape.edits.push(Edit::Put(record.clone()));
        }
        self.keys.insert(at, key);
        self.records.insert(at, record);
    }

    fn remove(&mut self, at: usize, index: &mut Index) -> Arc<Record> {
        index.held.remove(self.keys[at], self.id);
        self.bytes -= Value::bytes(&self.records[at].values);
        let Some(shape) = &mut self.shape else {
            self.keys.remove(at);
            return self.records.remove(at);
        };
        shape.positions.remove(&self.keys.swap_remove(at));
        shape
            .positions
            .extend(self.keys.get(at).map(|moved| (*moved, at)));
        shape.edits.push(Edit::Remove(self.records[at].clone()));
        self.records.swap_remove(at)
    }
}

const fn storage_class(value: &Value) -> u32 {
    match value {
        Value::Null | Value::Unchanged => 0,
        Value::Int(_) => 1,
        Value::Float(_) => 2,
        Value::Text(_) => 3,
        Value::Blob(_) => 4,
    }
}
