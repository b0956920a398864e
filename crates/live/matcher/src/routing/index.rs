//! Finds the instances that a change can affect, without looking at the others.
//!
//! A change has no old values. A row that enters a result is found by the values that it has now,
//! and a row that leaves by its key.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, DefaultHasher, Hash, Hasher, RandomState};
use std::ops::Deref;
use std::sync::LazyLock;

use database::{Change, Comparison, Table, TableId, Value};
use sql::{Bindings, Predicate};

use super::digests::Digests;
use super::hot_rows::{HOT_RESULTS_MIN, HotRows};

/// Identifies an instance. Never reused.
pub type Id = u64;

/// Something about a change that an instance can ask for.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) enum Term<'a> {
    /// Changes that cannot be routed any better. Every reader of the table has this term.
    Table(TableId),
    /// Any insert or update.
    Added(TableId),
    /// Any update or delete.
    Removed(TableId),
    /// A new row with this value in this column.
    Value(TableId, usize, &'a Value),
    /// The shared digests of these columns, in this revision of the table.
    Digests(TableId, &'a str, &'a [usize]),
    /// Like [`Value`](Self::Value), with the hash of a [folded](Value::folded) value.
    Folded(TableId, usize, u64),
}

impl Term<'_> {
    pub(crate) fn id(self) -> u64 {
        hash(&self)
    }
}

/// Its key is secret, so that nobody can choose values that collide.
pub(crate) fn hasher() -> DefaultHasher {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    if cfg!(test) {
        // The order of hashes is part of what a seed must replay.
        return DefaultHasher::new();
    }
    KEY.build_hasher()
}

pub(super) fn hash(value: &impl Hash) -> u64 {
    let mut hasher = hasher();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Stands for the rows of `table` whose `columns` have `values`: a key, or a join value.
pub(super) fn tuple_term(
    table: TableId,
    columns: &[usize],
    values: impl IntoIterator<Item = impl Deref<Target = Value>>,
) -> u64 {
    let mut hasher = hasher();
    (table, columns).hash(&mut hasher);
    values
        .into_iter()
        .for_each(|value| (*value).hash(&mut hasher));
    hasher.finish()
}

/// Sets of instances by a keyed hash. Most have one member.
#[derive(Debug, Default)]
pub(crate) struct Postings {
    first: HashMap<u64, Id, foldhash::fast::RandomState>,
    others: BTreeSet<(u64, Id)>,
}

impl Postings {
    /// Returns false if it was there already.
    pub(crate) fn insert(&mut self, hash: u64, id: Id) -> bool {
        match self.first.get(&hash) {
            Some(first) => *first != id && self.others.insert((hash, id)),
            None => self.first.insert(hash, id).is_none(),
        }
    }

    pub(crate) fn remove(&mut self, hash: u64, id: Id) {
        let next = self.others(hash).next();
        match next {
            _ if self.first.get(&hash) != Some(&id) => _ = self.others.remove(&(hash, id)),
            None => _ = self.first.remove(&hash),
            Some(next) => {
                self.others.remove(&(hash, next));
                self.first.insert(hash, next);
            }
        }
    }

    fn remove_if(&mut self, is_removed: impl Fn(Id) -> bool) {
        self.others.retain(|(_, id)| !is_removed(*id));
        let first = self.first.iter().map(|(hash, id)| (*hash, *id));
        for (hash, id) in Vec::from_iter(first.filter(|(_, id)| is_removed(*id))) {
            self.remove(hash, id);
        }
    }

    pub(crate) fn contains(&self, hash: u64, id: Id) -> bool {
        self.first
            .get(&hash)
            .is_some_and(|it| *it == id || self.others.contains(&(hash, id)))
    }

    pub(super) fn has_any(&self, hash: u64) -> bool {
        self.first.contains_key(&hash)
    }

    fn get(&self, hash: u64) -> impl Iterator<Item = Id> {
        let first = self.first.get(&hash).into_iter();
        first.flat_map(move |first| [*first].into_iter().chain(self.others(hash)))
    }

    fn others(&self, hash: u64) -> impl Iterator<Item = Id> {
        self.others
            .range((hash, 0)..=(hash, Id::MAX))
            .map(|(_, id)| *id)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    pub(crate) terms: Postings,
    /// The keys of the rows in windows.
    pub(crate) held: Postings,
    pub(crate) digests: Digests,
    pub(crate) hot_rows: HotRows,
    /// The keys and join values of read sets.
    pub(super) read_sets: Postings,
    /// The columns of those keys.
    keys: BTreeMap<TableId, Vec<usize>>,
    /// The columns of those join values.
    joins: BTreeMap<TableId, BTreeSet<Vec<usize>>>,
    /// The columns that terms refer to.
    columns: BTreeSet<(TableId, usize)>,
    /// The columns whose values are folded in terms and join values, but not in keys.
    folded: BTreeSet<(TableId, usize)>,
}

impl Index {
    pub(super) fn add_table(&mut self, id: TableId, table: &Table) {
        self.keys.entry(id).or_insert_with(|| {
            let is_folded =
                |column: &usize| table.columns[*column].comparison == Comparison::Folded;
            let folded = (0..table.columns.len()).filter(is_folded);
            self.folded.extend(folded.map(|column| (id, column)));
            table.key.clone()
        });
    }

    pub(super) fn add_join(&mut self, table: TableId, columns: &[usize]) {
        self.joins
            .entry(table)
            .or_default()
            .insert(columns.to_vec());
    }

    /// Removes read sets that cannot unregister themselves. It looks at every entry.
    pub(crate) fn forget_read_sets(&mut self, is_forgotten: impl Fn(Id) -> bool) {
        self.read_sets.remove_if(is_forgotten);
    }

    /// Forgets the columns of all other tables, which a migration may have renumbered.
    pub(crate) fn retain_tables(&mut self, tables: &BTreeSet<TableId>) {
        self.hot_rows.clear();
        self.keys.retain(|table, _| tables.contains(table));
        self.joins.retain(|table, _| tables.contains(table));
        self.columns.retain(|(table, _)| tables.contains(table));
        self.folded.retain(|(table, _)| tables.contains(table));
    }

    /// The hash of a key in [`held`](Self::held).
    pub(crate) fn key<'a>(table: TableId, values: impl IntoIterator<Item = &'a Value>) -> u64 {
        tuple_term(table, &[], values)
    }

    /// Terms that cover the rows matching `predicate`, preferring those that few instances share.
    pub(crate) fn cover<'a>(
        &mut self,
        table: TableId,
        predicate: &'a Predicate,
        bindings: Bindings<'a>,
    ) -> Vec<Term<'a>> {
        let cost = |&(column, value): &(usize, &Value)| {
            1 + self
                .terms
                .get(self.value_term(table, column, value).id())
                .take(64)
                .count()
        };
        let Some(terms) = predicate.terms(bindings, &cost) else {
            return vec![Term::Added(table)];
        };
        self.columns
            .extend(terms.iter().map(|(column, _)| (table, *column)));
        terms
            .into_iter()
            .map(|(column, value)| self.value_term(table, column, value))
            .collect()
    }

    /// The term of a new row that has `value` in `column`.
    fn value_term<'a>(&self, table: TableId, column: usize, value: &'a Value) -> Term<'a> {
        match self.routed(table, column, value) {
            routed if *routed == Value::Unchanged => Term::Table(table),
            Cow::Owned(folded) => Term::Folded(table, column, hash(&folded)),
            Cow::Borrowed(value) => Term::Value(table, column, value),
        }
    }

    fn routed<'a>(&self, table: TableId, column: usize, value: &'a Value) -> Cow<'a, Value> {
        if self.folded.contains(&(table, column)) {
            Cow::Owned(value.folded())
        } else {
            Cow::Borrowed(value)
        }
    }

    pub(crate) fn get(&self, term: Term<'_>) -> impl Iterator<Item = Id> {
        self.terms.get(term.id())
    }

    /// Must see every change before it is routed. If it updates a hot row, returns the columns that
    /// it has changed.
    pub(crate) fn changed_columns(&mut self, change: &Change) -> Option<Vec<usize>> {
        self.hot_rows.update(change, self.keys.get(&change.table)?)
    }

    /// Sets `found` to the instances that `change` can affect.
    pub(crate) fn route(&mut self, change: &Change, found: &mut Vec<Id>) {
        let table = change.table;
        found.clear();
        if let Some(key) = &change.old_key {
            found.extend(self.held.get(Self::key(table, key)));
            if let Some(columns) = self.keys.get(&table) {
                found.extend(self.read_sets.get(tuple_term(table, columns, key)));
            }
            found.extend(self.get(Term::Removed(table)));
        }
        if let Some(row) = &change.row {
            found.extend(self.get(Term::Added(table)));
            for columns in self.joins.get(&table).into_iter().flatten() {
                let values = columns
                    .iter()
                    .map(|column| self.routed(table, *column, &row[*column]));
                if values.clone().any(|value| *value == Value::Unchanged) {
                    found.extend(self.get(Term::Table(table)));
                } else if values.clone().all(|value| *value != Value::Null) {
                    found.extend(self.read_sets.get(tuple_term(table, columns, values)));
                }
            }
            for &(_, column) in self.columns.range((table, 0)..=(table, usize::MAX)) {
                found.extend(self.get(self.value_term(table, column, &row[column])));
            }
        }
        found.sort_unstable();
        found.dedup();
        if found.len() >= HOT_RESULTS_MIN
            && let Some(key) = self.keys.get(&table).filter(|key| !key.is_empty())
        {
            self.hot_rows.remember(change, key);
        }
    }
}
