//! The rows that one result depends on, and what a change to one of them means.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use database::{Change, Commit, Dialect, Row, TableId, Value};
use sql::{
    Bindings, Link, Partitioning, Path, Predicate, Reach, ReadPlan, Selectivity, can_look_up,
};

use super::choice::Choice;
use super::digests::{Digests, Listing};
use super::filtering::{is_private, narrowed_reaches};
use super::index::{Id, Index, Term, hash, hasher, tuple_term};
use super::join::{Join, joins};
use super::key_filter::{KeyFilter, Membership};
use super::store::{Entry, PartitionId, Role, Store, WHOLE};
use crate::limits::lowered_in_tests;

/// After partitions were made dirty this many times, a new trace is cheaper than further changes.
const DIRTY_MAX: usize = lowered_in_tests(1_000, 8);

/// How much of a result must be read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    /// The dirty partitions, if there are any.
    Partitions,
    /// All rows.
    Result,
    /// All rows, and the read set, which ignores changes until then.
    ReadSet,
}

/// Each change is applied exactly once, unless the snapshot of a trace already includes it.
#[derive(Debug)]
pub(crate) struct ReadSet {
    pub(crate) plan: Arc<ReadPlan>,
    /// The values of [`ReadPlan::constants`], once they are read.
    pub(crate) constants: Vec<Row>,
    pub(super) inputs: Arc<[Row]>,
    pub(super) store: Store,
    /// For each reach, whether the store has all its rows.
    pub(super) is_traced: Box<[bool]>,
    /// A superset of the rows of the reaches that are too large for the store.
    pub(super) filter: Option<Box<KeyFilter>>,
    /// False if it must not have one.
    pub(crate) can_filter: bool,
    /// False once the links that convert a value have given too many values, or an unknown one.
    pub(super) converts: bool,
    /// Which of the plan's alternatives it uses.
    pub(super) choice: Choice,
    /// The last row of a result that fills its LIMIT, and the condition for rows up to it.
    pub(super) boundary: Option<(Row, Predicate)>,
    /// The size of the store at which a new trace removes what no longer matters.
    pub(super) size_max: usize,
    pub(super) extent: Extent,
    pub(super) dirty: BTreeSet<Row>,
    /// How often a partition was made dirty since the last read.
    pub(super) marks: usize,
    /// The last commit of which a snapshot has included only a part.
    partial_seq: u64,
}

impl ReadSet {
    /// Without `is_traced`, it routes changes by the conditions on single tables alone.
    pub(crate) fn new(plan: Arc<ReadPlan>, inputs: Arc<[Row]>, is_traced: bool) -> Self {
        let mut read_set = Self {
            is_traced: plan
                .reaches
                .iter()
                .map(|reach| reach.is_traced && is_traced)
                .collect(),
            plan,
            constants: Vec::new(),
            inputs,
            store: Store::default(),
            filter: None,
            can_filter: false,
            converts: true,
            choice: Choice::default(),
            boundary: None,
            size_max: 0,
            extent: Extent::ReadSet,
            dirty: BTreeSet::new(),
            marks: 0,
            partial_seq: 0,
        };
        read_set.untrace_ignored();
        read_set
    }

    /// The join values of an ignored table change unnoticed, so they must not narrow another reach.
    fn untrace_ignored(&mut self) {
        for index in 0..self.plan.reaches.len() {
            if self.plan.reaches[index].is_ignored {
                self.is_traced[index] = false;
                self.untrace_wide_reaches();
            }
        }
    }

    /// A reach that has lost its link is still traced if it has a selective filter, unless all
    /// tenants share that, and the key filter can follow the link.
    pub(super) fn untrace_wide_reaches(&mut self) {
        let narrowed = narrowed_reaches(&self.plan);
        let can_filter = self.can_filter;
        let can_follow = |link: &Link| can_filter && link.is_plain() && narrowed[link.parent];
        for index in 0..self.plan.reaches.len() {
            let is_narrow = |path: &Path| {
                path.link.as_ref().is_none_or(|link| {
                    self.usable(Some(link)).is_some()
                        || is_private(path)
                        || path.is_selective() && !can_follow(link)
                })
            };
            let is_narrow = self.plan.reaches[index].paths.iter().all(is_narrow);
            self.is_traced[index] &= is_narrow;
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.store.bytes() + self.filter.as_deref().map_or(0, KeyFilter::bytes)
    }

    pub(crate) fn is_clean(&self) -> bool {
        self.extent == Extent::Partitions && self.dirty.is_empty()
    }

    /// The partitions to read, if the others are unchanged.
    pub(crate) fn dirty_partitions(&self) -> Option<&BTreeSet<Row>> {
        let can_select = self.dirty.iter().flatten().all(can_look_up);
        (self.extent == Extent::Partitions && can_select).then_some(&self.dirty)
    }

    /// Has the next read trace everything. The key filter stays valid.
    pub(crate) const fn invalidate(&mut self) {
        self.extent = Extent::ReadSet;
    }

    /// Notes that its snapshot has rows which `commit` has changed again, perhaps back.
    pub(crate) fn invalidate_within(&mut self, commit: &Commit) {
        self.partial_seq = commit.seq;
        self.list_rewritten(commit);
        self.invalidate();
    }

    /// Like [`invalidate`](Self::invalidate), and tries again to trace what was too large.
    pub(crate) fn reset(&mut self) {
        self.is_traced = self
            .plan
            .reaches
            .iter()
            .map(|reach| reach.is_traced)
            .collect();
        self.converts = true;
        self.untrace_ignored();
        self.choice.forget_overflows();
        self.invalidate();
    }

    /// True if `commit` changes one of its tables.
    pub(crate) fn concerns(&self, commit: &Commit) -> bool {
        let changed = commit.changes.iter().map(|change| &change.table);
        let mut tables = commit.invalidated.iter().chain(changed);
        tables.any(|table| self.depends_on(*table))
    }

    fn depends_on(&self, table: TableId) -> bool {
        let mut reaches = self.plan.reaches.iter();
        reaches.any(|reach| reach.id == table && !reach.is_ignored)
    }

    /// Applies a commit that was not routed through the index.
    pub(crate) fn replay(&mut self, commit: &Commit) {
        for table in &commit.invalidated {
            if self.depends_on(*table) && !self.rules_out(*table, commit.patterns_of(*table)) {
                self.invalidate_table(*table);
            }
        }
        for change in &commit.changes {
            self.apply(change, commit.seq, None);
        }
    }

    /// Applies a change of the commit `seq`, which `digests` must have recorded.
    pub(crate) fn apply(&mut self, change: &Change, seq: u64, digests: Option<&Digests>) {
        let digests = digests.filter(|_| seq > self.partial_seq);
        for index in 0..self.plan.reaches.len() {
            let reach = &self.plan.reaches[index];
            if reach.id != change.table || reach.is_ignored {
                continue;
            }
            let is_unchanged = |(digests, row): (&Digests, &Row)| {
                self.shares_digests(index)
                    && digests.is_unchanged(&self.plan.reaches[index], row, seq)
            };
            if digests.zip(change.row.as_ref()).is_some_and(is_unchanged) {
                continue;
            }
            let bindings = Bindings {
                inputs: &self.inputs,
                subqueries: &self.constants,
            };
            let membership = self.filter.as_mut().map_or(Membership::UNKNOWN, |filter| {
                filter.apply(&self.plan, index, change, bindings)
            });
            if self.extent == Extent::ReadSet {
                continue;
            }
            if self.is_traced[index] {
                self.apply_to_traced(index, change);
            } else if membership.before || membership.after {
                self.apply_to_untraced(index, change, membership);
            }
        }
    }

    /// True if undoing `change`, which it already includes, could affect the reach `index`.
    pub(crate) fn is_touched_by_inverse(&self, index: usize, change: &Change) -> bool {
        let reach = &self.plan.reaches[index];
        let old = old_values(reach, change);
        if has_same_values(reach, old.as_deref(), change, self.plan.dialect) {
            return false;
        }
        let filter = self.filter.as_deref();
        let may_be_in_reach = |row: &Row| {
            let may_match_path = |path: &Path| path.filter.may_match(row, self.bindings());
            let may_match = |filter: &Predicate| filter.may_match(row, self.bindings());
            let parents = self.parents_if(index, row, may_match);
            parents.is_none_or(|parents| !parents.is_empty())
                && filter.is_none_or(|filter| filter.may_lead_to(reach, index, row, may_match_path))
        };
        let is_in_reach = |row: &Row| {
            if self.is_traced[index] {
                let mut entries = self.store.find(key_term(reach, row), Role::key(index));
                entries.next().is_some()
            } else {
                may_be_in_reach(row)
                    && filter.is_none_or(|filter| filter.may_have_key(index, key_term(reach, row)))
            }
        };
        change.row.as_ref().is_some_and(is_in_reach) || old.as_ref().is_some_and(may_be_in_reach)
    }

    /// True if `row` meets the conditions of the reach `index`, or lacks a value to say.
    pub(crate) fn may_include(&self, index: usize, row: &[Value]) -> bool {
        let parents = self.parents(index, row);
        parents.is_none_or(|parents| !parents.is_empty())
    }

    /// True if the trace of the reach `index` has the row with this key.
    pub(crate) fn lists_key(&self, index: usize, key: &[Value]) -> bool {
        let reach = &self.plan.reaches[index];
        let term = tuple_term(reach.id, &reach.table.key, key);
        self.store.find(term, Role::key(index)).next().is_some()
    }

    /// The terms for the changes that its keys and join values do not find.
    pub(crate) fn terms(&self, index: &mut Index) -> Vec<Term<'_>> {
        let mut terms = Vec::new();
        let reaches = self.plan.reaches.iter().zip(&self.is_traced);
        for (reach, is_traced) in reaches.filter(|(reach, _)| !reach.is_ignored) {
            terms.push(Term::Table(reach.id));
            terms.extend((!is_traced).then_some(Term::Removed(reach.id)));
            index.add_table(reach.id, &reach.table);
            for path in &reach.paths {
                match self.usable(path.link.as_ref()) {
                    Some(link) => index.add_join(reach.id, &link.columns),
                    None => terms.extend(index.cover(reach.id, &path.filter, self.bindings())),
                }
            }
        }
        let shared = (0..self.plan.reaches.len()).filter(|reach| self.shares_digests(*reach));
        terms.extend(shared.map(|reach| index.digests.add(&self.plan.reaches[reach])));
        terms
    }

    /// The listings that give the digests which it shares with other results.
    pub(crate) fn listings(&self) -> impl Iterator<Item = Listing> {
        let shared = (0..self.plan.reaches.len()).filter(|reach| self.shares_digests(*reach));
        shared.map(|reach| Listing {
            plan: self.plan.clone(),
            reach,
            rows: Vec::new(),
        })
    }

    /// True if the reach `index` is not narrowed, the store lacks its rows, and its columns are
    /// known.
    fn shares_digests(&self, index: usize) -> bool {
        let reach = &self.plan.reaches[index];
        let is_wide = |path: &Path| {
            path.selectivity <= Selectivity::Shared && self.usable(path.link.as_ref()).is_none()
        };
        let lists_only_shown = self.plan.select.input_count() > 0
            && self
                .anchored_at(index)
                .is_some_and(|plan| plan.is_display_only);
        (!self.is_traced[index] || lists_only_shown)
            && !reach.counts_every_update()
            && !reach.is_ignored
            && !reach.table.key.is_empty()
            && reach.paths.iter().any(is_wide)
    }

    /// Registers its current keys and join values for the instance `id`. Returns true if one of
    /// them is new.
    pub(crate) fn register(&mut self, id: Id, index: &mut Index) -> bool {
        self.store.register(id, &mut index.read_sets, |term| {
            if let Some(filter) = &mut self.filter {
                filter.uncover(term);
            }
        })
    }

    pub(crate) fn unregister(mut self, id: Id, index: &mut Index) {
        self.store.clear();
        self.register(id, index);
    }

    pub(super) fn bindings(&self) -> Bindings<'_> {
        Bindings {
            inputs: &self.inputs,
            subqueries: &self.constants,
        }
    }

    /// A link narrows a reach only if all of its parent's values are known.
    pub(super) fn usable<'a>(&self, link: Option<&'a Link>) -> Option<&'a Link> {
        link.filter(|link| self.is_traced[link.parent] && (self.converts || link.is_plain()))
    }

    /// The partitioning, if the reach `index` is its anchor.
    pub(super) fn anchored_at(&self, index: usize) -> Option<&Partitioning> {
        self.plan
            .partitioning
            .as_ref()
            .filter(|partitioning| partitioning.anchor == index)
    }

    /// True if each partition is one row of the anchor, from which it can be traced alone.
    pub(super) fn has_row_partitions(&self) -> bool {
        let is_key = |plan: &Partitioning| plan.columns == self.plan.reaches[plan.anchor].table.key;
        self.plan.partitioning.as_ref().is_some_and(is_key)
    }

    /// The partitions whose join values lead to `row`, or `None` if it lacks a value to say.
    pub(super) fn parents(&self, index: usize, row: &[Value]) -> Option<BTreeSet<PartitionId>> {
        self.parents_if(index, row, |filter| {
            filter.matches(row, self.bindings()) != Ok(false)
        })
    }

    fn parents_if(
        &self,
        index: usize,
        row: &[Value],
        may_match: impl Fn(&Predicate) -> bool,
    ) -> Option<BTreeSet<PartitionId>> {
        let reach = &self.plan.reaches[index];

        let boundary = self.anchored_at(index).and(self.boundary.as_ref());
        let mut found = BTreeSet::new();
        if boundary.is_some_and(|(_, boundary)| !may_match(boundary)) {
            return Some(found);
        }
        for (number, path) in reach
            .paths
            .iter()
            .enumerate()
            .filter(|(_, path)| may_match(&path.filter))
        {
            let Some(link) = self.usable(path.link.as_ref()) else {
                found.insert(WHOLE);
                continue;
            };
            let values = link.values(row);
            if values.contains(&Value::Unchanged) {
                return None;
            } else if !values.contains(&Value::Null) {
                let term = tuple_term(reach.id, &link.columns, &values);
                found.extend(
                    self.store
                        .find(term, Role::join(index, number))
                        .map(|(id, _)| id),
                );
            }
        }
        Some(found)
    }

    fn apply_to_traced(&mut self, index: usize, change: &Change) {
        let plan = self.plan.clone();
        let reach = &plan.reaches[index];
        let role = Role::key(index);
        // Most changes that a round replays concern other results, and need no digest.
        let new_digest = LazyCell::new(|| change.row.as_deref().map(|row| digest(reach, row)));
        let mut old = BTreeSet::new();
        if let Some(key) = &change.old_key {
            let term = tuple_term(reach.id, &reach.table.key, key);
            let mut known = self.store.find(term, role).peekable();
            let is_same = |(_, old)| *new_digest == Some(old);
            if !reach.counts_every_update() && known.peek().is_some() && known.all(is_same) {
                return;
            }
            old.extend(self.store.find(term, role).map(|(partition, _)| Entry {
                term,
                role,
                partition,
            }));
        }
        let parents = match &change.row {
            Some(row) => self.parents(index, row),
            None => Some(BTreeSet::new()),
        };
        let Some(mut partitions) = parents else {
            return self.invalidate();
        };
        if let Some(row) = change.row.as_deref().filter(|_| !partitions.is_empty())
            && let Some(digest) = *new_digest
        {
            if let Some(partitioning) = self.anchored_at(index) {
                let values = project(row, &partitioning.columns);
                if values.contains(&Value::Unchanged) {
                    return self.invalidate();
                }
                partitions = [self.store.add_partition(values)].into();
            }
            let term = key_term(reach, row);
            for partition in partitions {
                let entry = Entry {
                    term,
                    role,
                    partition,
                };
                old.remove(&entry);
                self.store.insert(entry, digest);
                let is_known = |join: Join| self.store.contains(join.entry(partition));
                let are_known = joins(&plan, index, row, self.converts).all(is_known);
                self.mark(partition, !are_known);
            }
        }
        if old.is_empty() {
            return;
        }
        let has_children = plan.links().any(|(.., link)| link.parent == index);
        let is_partition = self.anchored_at(index).is_some() && self.has_row_partitions();
        for entry in old {
            self.store.remove(entry);
            self.mark(entry.partition, has_children || is_partition);
        }
    }

    /// Without its key in the store, only its old values can show where a row used to matter.
    fn apply_to_untraced(&mut self, index: usize, change: &Change, membership: Membership) {
        let reach = &self.plan.reaches[index];
        let old = old_values(reach, change);
        if has_same_values(reach, old.as_deref(), change, self.plan.dialect) {
            return;
        }
        let old = old.as_ref().filter(|_| membership.before);
        let new = change.row.as_ref().filter(|_| membership.after);
        for (row, is_old) in [(old, true), (new, false)] {
            let Some(row) = row else { continue };
            let may_match = |filter: &Predicate| {
                if is_old {
                    filter.may_match(row, self.bindings())
                } else {
                    filter.matches(row, self.bindings()) != Ok(false)
                }
            };
            for partition in self
                .parents_if(index, row, may_match)
                .unwrap_or_else(|| [WHOLE].into())
            {
                match self.anchored_at(index) {
                    Some(partitioning) => self.mark_values(project(row, &partitioning.columns)),
                    None => self.mark(partition, false),
                }
            }
        }
    }

    /// Makes a partition dirty. If its join values have changed, it is removed until its next
    /// trace.
    fn mark(&mut self, partition: PartitionId, has_changed_joins: bool) {
        if partition == WHOLE {
            self.extent = self.extent.max(Extent::Result);
        } else if let Some(values) = self.store.partition(partition) {
            self.mark_values(values.clone());
        }
        if has_changed_joins && partition != WHOLE && self.has_row_partitions() {
            self.store.remove_partition(partition);
        } else if has_changed_joins || self.store.size() > self.size_max {
            self.invalidate();
        }
    }

    fn mark_values(&mut self, values: Row) {
        self.marks += 1;
        if self.marks <= DIRTY_MAX {
            self.dirty.insert(values);
        } else {
            self.invalidate();
        }
    }

    pub(super) fn has_partition(&self, values: &Row) -> bool {
        self.store.partition(hash(values)).is_some()
    }
}

/// What is known of a row before `change`. Any other value is [`Value::Unchanged`], even NULL: some
/// releases of Postgres send that for a column that was added with a default.
fn old_values(reach: &Reach, change: &Change) -> Option<Row> {
    let key = reach
        .table
        .key
        .iter()
        .copied()
        .zip(change.old_key.as_ref()?);
    let mut row = Row::from(vec![Value::Unchanged; reach.table.columns.len()]);
    for (column, value) in key.chain(change.old_row.iter().flatten().enumerate()) {
        if *value != Value::Null {
            row[column] = value.clone();
        }
    }
    Some(row)
}

/// True if `change` is an update that has left the columns of `reach` at their `old` values.
fn has_same_values(
    reach: &Reach,
    old: Option<&[Value]>,
    change: &Change,
    dialect: Dialect,
) -> bool {
    let (Some(old), Some(new)) = (old, &change.row) else {
        return false;
    };
    let is_known = |column: &usize| old[*column] != Value::Unchanged;
    let digest = |row: &[Value]| digest_values(reach.columns.iter().map(|column| &row[*column]));
    (change.old_row.is_some() || dialect.tells_inserts_from_updates())
        && !reach.counts_every_update()
        && reach.columns.iter().all(is_known)
        && digest(old) == digest(new)
}

pub(super) fn key_term(reach: &Reach, row: &[Value]) -> u64 {
    let key = &reach.table.key;
    tuple_term(reach.id, key, key.iter().map(|column| &row[*column]))
}

pub(super) fn project(row: &[Value], columns: &[usize]) -> Row {
    columns.iter().map(|column| row[*column].clone()).collect()
}

/// Stands for the columns that matter. An omitted value counts as a value of its own: if the next
/// change has the same digest, it omits that column too, and so has left it as it was.
pub(super) fn digest(reach: &Reach, row: &[Value]) -> u64 {
    digest_values(reach.columns.iter().map(|column| &row[*column])) ^ reach.session_weight(row)
}

pub(crate) fn digest_values<'a>(values: impl IntoIterator<Item = &'a Value>) -> u64 {
    let mut hasher = hasher();
    for value in values {
        match value {
            // A statement can tell 1.0 from 1, and -0.0 from 0.0.
            Value::Float(float) => (u8::MAX, float.to_bits()).hash(&mut hasher),
            value => value.hash(&mut hasher),
        }
    }
    hasher.finish()
}
