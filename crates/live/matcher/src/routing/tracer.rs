//! Fills a read set, one level of joins at a time, in the snapshot in which its result was read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Row, Statement, Value};
use sql::{Conversion, Link, Partitioning, can_look_up};

use super::choice::SAVING_MIN;
use super::filtering::{UntracedJoin, is_private};
use super::index::hash;
use super::join::joins;
use super::read_set::{Extent, ReadSet, digest, key_term, project};
use super::shown::ShownRows;
use super::store::{Entry, PartitionId, Role, WHOLE};
use super::trace_digest::TraceDigest;
use crate::limits::lowered_in_tests;
use crate::results::record::Record;

/// A reach can have this many entries, and [`ENTRIES_PER_ROW`] more for each row of the result.
const ENTRIES_MAX: usize = lowered_in_tests(5_000, 6);
const ENTRIES_PER_ROW: usize = lowered_in_tests(20, 1);

/// Replaces [`ENTRIES_MAX`] where no input narrows a reach, so that each result would hold a copy.
const UNFILTERED_ENTRIES_MAX: usize = lowered_in_tests(200, 5);

/// The most join values that one trace takes from arrays and casts.
const CONVERTED_MAX: usize = lowered_in_tests(20_000, 5);

/// A read set is traced anew once it has doubled, and grown by this many further entries.
const GROWTH_MIN: usize = lowered_in_tests(64, 4);

/// The rows that one statement of a trace lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Lookup {
    reach: usize,
    /// `None` for rows of the anchor by their keys.
    path: Option<usize>,
}

/// The values to look up, each with the partitions that its rows belong to.
type Wanted = BTreeMap<Row, Vec<PartitionId>>;

#[derive(Debug)]
pub(crate) struct Tracer {
    pending: BTreeMap<Lookup, Wanted>,
    /// The entries that this trace has added to each reach.
    counts: Vec<usize>,
    /// The join values by which it has looked for them.
    sought: Vec<usize>,
    /// The number of converted join values, or `usize::MAX` after an unknown one.
    converted: usize,
    result_rows: usize,
    is_whole: bool,
    untraced_joins: Vec<UntracedJoin>,
    /// Set if the rows that it lists must be compared with those of an earlier trace.
    digest: Option<Box<TraceDigest>>,
}

/// A reach has proved too large, so the trace must start again without it.
pub(crate) struct Overflow;

/// A result that was just read.
#[derive(Clone, Copy)]
pub(crate) struct Shown<'a> {
    pub(crate) records: &'a [Arc<Record>],
    /// False if they lack the columns of [`Partitioning::select`].
    pub(crate) is_partitioned: bool,
    /// After a read of the dirty partitions alone, the rows that did not fit the LIMIT.
    pub(crate) evicted: Option<&'a [Arc<Record>]>,
}

impl Tracer {
    /// Starts to bring `set` up to date with a result.
    pub(crate) fn start(set: &mut ReadSet, shown: Shown<'_>, keeps_digest: bool) -> Self {
        let plan = set.plan.clone();
        let partitioning = plan.partitioning.as_ref().filter(|_| shown.is_partitioned);
        if let Some(partitioning) = partitioning {
            move_boundary(set, partitioning, shown.records);
        }
        let builds_filter = set.prepare_filter();
        let mut tracer = Self {
            result_rows: shown.records.len(),
            is_whole: builds_filter
                || set.extent == Extent::ReadSet
                || set.store.size() > set.size_max,
            digest: keeps_digest.then(Box::default),
            ..Self::empty(set)
        };
        let mut dirty = std::mem::take(&mut set.dirty);
        set.extent = Extent::Partitions;
        set.marks = 0;
        if tracer.is_whole {
            set.store.clear();
            dirty.clear();
            tracer.want_roots(set);
        }
        if let Some(partitioning) = partitioning.filter(|plan| set.is_traced[plan.anchor]) {
            let evicted = shown.evicted.filter(|_| !tracer.is_whole);
            let mut needed = prune_partitions(set, partitioning, Shown { evicted, ..shown }, dirty);
            needed.retain(|values| set.has_row_partitions() && !set.has_partition(values));
            if !needed.is_empty() {
                let wanted = needed.into_iter().map(|values| (values, vec![WHOLE]));
                tracer.pending.insert(
                    Lookup {
                        reach: partitioning.anchor,
                        path: None,
                    },
                    wanted.collect(),
                );
            }
        }
        tracer
    }

    /// Has the first [`statements`](Self::statements) of a whole trace, but cannot load them,
    /// because it leaves `set` as it is.
    pub(crate) fn preview(set: &ReadSet) -> Self {
        let mut tracer = Self::empty(set);
        tracer.want_roots(set);
        tracer
    }

    fn empty(set: &ReadSet) -> Self {
        Self {
            pending: BTreeMap::new(),
            counts: vec![0; set.plan.reaches.len()],
            sought: vec![0; set.plan.reaches.len()],
            converted: 0,
            result_rows: 0,
            is_whole: true,
            untraced_joins: Vec::new(),
            digest: None,
        }
    }

    fn want_roots(&mut self, set: &ReadSet) {
        for (index, reach) in set.plan.reaches.iter().enumerate() {
            for (number, path) in reach.paths.iter().enumerate() {
                if set.usable(path.link.as_ref()).is_none() {
                    self.want(set, index, number, Row::default(), WHOLE);
                }
            }
        }
    }

    /// The statements for the next level.
    pub(crate) fn statements(&self, set: &ReadSet) -> Vec<Statement> {
        let statement = |(lookup, wanted): (&Lookup, &Wanted)| {
            let mut trace = set.plan.trace(lookup.reach);
            let tuples = wanted
                .keys()
                .filter(|values| values.iter().all(can_look_up));
            trace.look_up(lookup.columns(set), &Vec::from_iter(tuples));
            if let Some(path) = lookup.path {
                trace.filter(
                    &set.plan.reaches[lookup.reach].paths[path].filter,
                    set.bindings(),
                );
                if let Some((_, boundary)) =
                    set.anchored_at(lookup.reach).and(set.boundary.as_ref())
                {
                    trace.filter(boundary, set.bindings());
                }
            }
            trace.statement(self.row_limit(set, *lookup))
        };
        self.pending.iter().map(statement).collect()
    }

    /// Takes the rows of [`statements`](Self::statements).
    pub(crate) fn load(
        &mut self,
        set: &mut ReadSet,
        results: Vec<Vec<Row>>,
    ) -> Result<(), Overflow> {
        let plan = set.plan.clone();
        for ((lookup, wanted), rows) in std::mem::take(&mut self.pending).into_iter().zip(results) {
            let trace = plan.trace(lookup.reach);
            let rows = rows.into_iter().map(|row| trace.table_row(row));
            self.load_lookup(set, lookup, &wanted, rows)?;
        }
        Ok(())
    }

    /// Completes the lookups whose rows the result has, so that they need no statement.
    pub(crate) fn load_shown(
        &mut self,
        set: &mut ReadSet,
        shown: ShownRows<'_>,
    ) -> Result<(), Overflow> {
        loop {
            let mut pending = self.pending.iter();
            let found = pending
                .find_map(|(lookup, wanted)| Some((*lookup, lookup.find_in(shown, set, wanted)?)));
            let Some((lookup, rows)) = found else {
                return Ok(());
            };
            let wanted = self.pending.remove(&lookup).unwrap_or_default();
            self.load_lookup(set, lookup, &wanted, rows.into_iter())?;
        }
    }

    fn load_lookup(
        &mut self,
        set: &mut ReadSet,
        lookup: Lookup,
        wanted: &Wanted,
        rows: impl ExactSizeIterator<Item = Row>,
    ) -> Result<(), Overflow> {
        let entries_max = self.entries_max(set, lookup);
        let mut is_complete =
            rows.len() < self.row_limit(set, lookup) && wanted.keys().flatten().all(can_look_up);
        let folding = lookup.folding_link(set).cloned();
        let folded = folding.as_ref().map(|link| fold_wanted(link, wanted));
        let wanted = folded.as_ref().unwrap_or(wanted);
        for row in rows {
            let values = match &folding {
                Some(link) => link.values(&row),
                None => project(&row, lookup.columns(set)),
            };
            if folding.is_some() && values.contains(&Value::Unchanged) {
                self.converted = usize::MAX;
            }
            if let Some(partitions) = wanted.get(&values).filter(|_| is_complete) {
                self.add_row(set, lookup, &row, partitions);
                is_complete = self.counts[lookup.reach] <= entries_max;
            }
            if self.converted > CONVERTED_MAX {
                set.converts = false;
                restart(set);
                return Err(Overflow);
            }
        }
        if !is_complete {
            stop_tracing(set, lookup.reach);
            return Err(Overflow);
        }
        Ok(())
    }

    /// Takes the digest of its rows, if it keeps one and has no further level.
    pub(crate) fn take_digest(&mut self, set: &ReadSet) -> Option<Box<TraceDigest>> {
        let mut digest = self.digest.take_if(|_| self.pending.is_empty())?;
        digest.is_partial = digest.lacks_values || !set.is_fully_traced();
        Some(digest)
    }

    /// Ends the trace, or returns it if there is a further level. If `set` is then not clean, it
    /// has taken another alternative of its plan, and needs a new trace.
    pub(crate) fn finish(self, set: &mut ReadSet) -> Option<Self> {
        if !self.pending.is_empty() {
            return Some(self);
        }
        if self.is_whole {
            set.store.compact();
            let size = set.store.size();
            let alternatives = &set.plan.alternatives;
            // A choice that was made without data must not last long.
            let growth = if alternatives.is_empty() {
                GROWTH_MIN
            } else {
                SAVING_MIN
            };
            set.size_max = 2 * size + growth;
            let is_wasteful = self.is_wasteful(set);
            if let Some(next) = set.choice.next(alternatives, size, is_wasteful) {
                set.plan = set.plan.alternative(next).into();
                set.filter = None;
                set.reset();
                return None;
            }
        }
        set.update_filter(self.untraced_joins);
        None
    }

    /// True if most join values into a table at which the plan could also start have found no row.
    fn is_wasteful(&self, set: &ReadSet) -> bool {
        let mut reaches = set.plan.reaches.iter().enumerate();
        reaches.any(|(index, reach)| reach.is_rival && self.sought[index] > 2 * self.counts[index])
    }

    fn add_row(
        &mut self,
        set: &mut ReadSet,
        lookup: Lookup,
        row: &[Value],
        parents: &[PartitionId],
    ) {
        let plan = set.plan.clone();
        let reach = &plan.reaches[lookup.reach];
        if let Some(digest) = &mut self.digest {
            digest.add(reach, row);
        }
        let own;
        let mut partitions = parents;
        if let Some(partitioning) = set.anchored_at(lookup.reach) {
            let is_candidate = lookup.path.is_some()
                || partitioning.is_display_only
                || set
                    .parents(lookup.reach, row)
                    .is_none_or(|parents| !parents.is_empty());
            let values = project(row, &partitioning.columns);
            own = is_candidate.then(|| set.store.add_partition(values));
            partitions = own.as_slice();
        }
        let term = key_term(reach, row);
        let digest = digest(reach, row);
        self.counts[lookup.reach] += partitions.len();
        for &partition in partitions {
            set.store.insert(
                Entry {
                    term,
                    role: Role::key(lookup.reach),
                    partition,
                },
                digest,
            );
            for join in joins(&plan, lookup.reach, row, set.converts) {
                self.converted = if join.values.contains(&Value::Unchanged) {
                    usize::MAX
                } else {
                    self.converted.saturating_add(join.is_converted.into())
                };
                if set.store.insert(join.entry(partition), 0) && !join.values.contains(&Value::Null)
                {
                    self.sought[join.child] += 1;
                    self.want(set, join.child, join.path, join.values, partition);
                }
            }
        }
    }

    fn want(
        &mut self,
        set: &ReadSet,
        reach: usize,
        path: usize,
        values: Row,
        partition: PartitionId,
    ) {
        let is_traced_by_key = set
            .anchored_at(reach)
            .is_some_and(|plan| plan.is_display_only);
        if set.is_traced[reach] && !is_traced_by_key {
            let wanted = self
                .pending
                .entry(Lookup {
                    reach,
                    path: Some(path),
                })
                .or_default();
            wanted.entry(values).or_default().push(partition);
        } else if !set.is_traced[reach] && !values.is_empty() {
            self.untraced_joins.push((reach, path, values));
        }
    }

    fn entries_max(&self, set: &ReadSet, lookup: Lookup) -> usize {
        let paths = &set.plan.reaches[lookup.reach].paths;
        let is_narrowed = paths
            .iter()
            .any(|path| path.is_selective() || path.link.is_some());
        let is_only_result = set.inputs.iter().all(|values| values.is_empty())
            || set.plan.select.has_only_literals();
        let base = if is_narrowed || is_only_result {
            ENTRIES_MAX
        } else {
            UNFILTERED_ENTRIES_MAX
        };
        (base + ENTRIES_PER_ROW * self.result_rows).min(set.choice.entries_max())
    }

    /// Rounded, so that results of similar sizes share a prepared statement.
    fn row_limit(&self, set: &ReadSet, lookup: Lookup) -> usize {
        (self.entries_max(set, lookup) + 1).next_power_of_two()
    }
}

/// Merges the values that differ only in what `link` folds.
fn fold_wanted(link: &Link, wanted: &Wanted) -> Wanted {
    let mut folded = Wanted::new();
    for (values, partitions) in wanted {
        folded
            .entry(link.fold(values))
            .or_default()
            .extend(partitions);
    }
    for partitions in folded.values_mut() {
        partitions.sort_unstable();
        partitions.dedup();
    }
    folded
}

impl Lookup {
    /// Its link, if the database can return rows with other values than the wanted ones.
    fn folding_link(self, set: &ReadSet) -> Option<&Link> {
        let link = set.plan.reaches[self.reach].paths[self.path?].link.as_ref();
        set.usable(link)
            .filter(|link| link.conversions.contains(&Conversion::Folded))
    }

    /// The columns that have the wanted values.
    fn columns(self, set: &ReadSet) -> &[usize] {
        let reach = &set.plan.reaches[self.reach];
        match self.path {
            Some(path) => set
                .usable(reach.paths[path].link.as_ref())
                .map_or(&[], |link| &link.columns),
            None => &reach.table.key,
        }
    }

    /// The rows that its statement would list, if they are all among the `shown` ones.
    fn find_in(self, shown: ShownRows<'_>, set: &ReadSet, wanted: &Wanted) -> Option<Vec<Row>> {
        let reach = &set.plan.reaches[self.reach];
        let path = self.path.map(|path| &reach.paths[path]);
        let has_boundary =
            set.anchored_at(self.reach).and(path).is_some() && set.boundary.is_some();
        match self.columns(set) {
            [] => shown.whole_reach(set, reach),
            columns if columns == reach.table.key && !has_boundary => {
                shown.by_keys(set, reach, path, wanted.keys())
            }
            _ => None,
        }
    }
}

/// Follows the result's last row. If the boundary widens, it covers candidates that are not traced.
fn move_boundary(set: &mut ReadSet, partitioning: &Partitioning, records: &[Arc<Record>]) {
    let last = records
        .last()
        .filter(|_| records.len() >= partitioning.limit(&set.inputs));
    let last = last
        .map(|record| record.values())
        .filter(|last| partitioning.can_bound(last));
    if let Some((previous, _)) = &set.boundary
        && !partitioning.is_display_only
        && last.is_none_or(|last| partitioning.is_beyond(last, previous))
    {
        set.invalidate();
    }
    set.boundary = last.map(|last| (last.into(), partitioning.boundary(last)));
}

/// Removes the partitions that can no longer affect the result, and returns some that can, among
/// them all that the read set may lack.
fn prune_partitions(
    set: &mut ReadSet,
    partitioning: &Partitioning,
    shown: Shown<'_>,
    mut dirty: BTreeSet<Row>,
) -> BTreeSet<Row> {
    let values = |record: &Arc<Record>| Row::from_iter(partitioning.of(record.values()).cloned());
    let (needed, unneeded): (BTreeSet<Row>, BTreeSet<Row>) = match shown.evicted {
        None if partitioning.is_display_only => {
            let needed = BTreeSet::from_iter(shown.records.iter().map(values));
            let unneeded = set
                .store
                .partitions()
                .filter(|values| !needed.contains(*values));
            let unneeded = unneeded.cloned().collect();
            (needed, unneeded)
        }
        Some(evicted) if partitioning.is_display_only => {
            dirty.extend(evicted.iter().map(values));
            dirty.into_iter().partition(|values| {
                shown
                    .records
                    .iter()
                    .any(|record| partitioning.of(record.values()).eq(values))
            })
        }
        evicted => {
            let is_beyond = |record: &&Arc<Record>| {
                set.boundary
                    .as_ref()
                    .is_some_and(|(last, _)| partitioning.is_beyond(record.values(), last))
            };
            (
                dirty,
                evicted
                    .unwrap_or_default()
                    .iter()
                    .filter(is_beyond)
                    .map(values)
                    .collect(),
            )
        }
    };
    for values in unneeded {
        set.store.remove_partition(hash(&values));
    }
    needed
}

/// Its join values still lead into the reach, but none lead out of it.
fn stop_tracing(set: &mut ReadSet, overflowed: usize) {
    let mut paths = set.plan.reaches[overflowed].paths.iter();
    // A key filter narrows a tenant's own rows better than a start at any other table would.
    let is_root = paths.any(|path| set.usable(path.link.as_ref()).is_none() && !is_private(path));
    set.choice.note_overflow(is_root);
    set.is_traced[overflowed] = false;
    restart(set);
}

/// Prepares a new trace with fewer links.
fn restart(set: &mut ReadSet) {
    set.untrace_wide_reaches();
    set.invalidate();
}
