//! Rules out the changes to other tenants' rows, for the reaches that are too large to trace.
//!
//! ```sql
//! select count(*) from orders o join items i on i.order_id = o.id where o.shop_id = :shop
//! ```
//!
//! Shop 3 has 200,000 orders. One *listing* adds their keys, their join values and the keys of
//! their items to a Bloom filter, page by page. The stream then keeps it a superset of those rows:
//!
//! | change | the filter | effect |
//! |---|---|---|
//! | an order or an item of shop 4 is deleted | lacks its key | none |
//! | an order of shop 4 gets an item | lacks `items.order_id = 9` | none |
//! | order 9 moves to shop 3 | gains its key, and that value | a read, which lists its items |
//! | order 9 moves back | keeps its key, but notes it as absent | a read |
//!
//! A false positive only costs a read, because the filter never decides that work is already done:
//! only the exact set `covered` does. For the same reason, it can be dropped at any time.

use std::collections::{BTreeMap, BTreeSet};

use database::{Change, Row, Statement, TableId, Value};
use sql::{Bindings, Link, Path, Reach, ReadPlan, can_look_up};

use super::bloom::Bloom;
use super::index::tuple_term;
use super::join::joins;
use super::read_set::{key_term, project};
use super::store::Role;
use crate::limits::lowered_in_tests;

/// The rows that one read lists for one reach. Each takes 8 bytes until the listing has ended.
pub const FILTERED_ROWS_MAX: usize = lowered_in_tests(2_000_000, 20);

/// The expected size of one page, within the 4 MiB that any read can return.
const PAGE_BYTES: usize = lowered_in_tests(3 << 20, 120);

/// The values that one statement looks up. If more wait for the next read, it lists all rows.
const LOOKED_UP_MAX: usize = lowered_in_tests(20_000, 4);

/// The absent keys, and the covered join values of filtered parents, that are remembered.
const REMEMBERED_MAX: usize = lowered_in_tests(1_000, 3);

/// Why a table that is too large to trace has no filter of its keys either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unlisted {
    /// It has more than [`FILTERED_ROWS_MAX`] rows.
    TooManyRows,
    /// Listing them takes longer than a statement may.
    Timeout,
    /// A page of the listing is larger than a result may be.
    TooLarge,
    /// A statement of the listing has failed.
    Failure,
    /// A listing cannot continue after one of its keys.
    KeyType,
}

/// What narrows one path of a filtered reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Narrowing {
    /// Only its own condition.
    Condition,
    /// Also the join values in the store.
    TracedParent,
    /// Also the join values in the filter.
    FilteredParent,
}

/// The filtered reaches, each with one entry for each path.
pub(super) type Layout = BTreeMap<usize, Vec<Narrowing>>;

/// Whether the row of a change can be in a reach.
#[derive(Clone, Copy, Debug)]
pub(super) struct Membership {
    pub(super) before: bool,
    pub(super) after: bool,
}

impl Membership {
    pub(super) const UNKNOWN: Self = Self {
        before: true,
        after: true,
    };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Lookup {
    reach: usize,
    path: usize,
    /// True if its values are keys, and not join values.
    is_by_key: bool,
}

/// The values that a lookup has yet to list. Its statement takes the last ones.
#[derive(Debug, Default)]
struct Backlog {
    values: Vec<Row>,
    /// The last key of the previous page of those values.
    after: Option<Row>,
}

#[derive(Debug, Default)]
pub(super) struct KeyFilter {
    pub(super) layout: Layout,
    /// The reaches that could not be listed, and are not tried again.
    pub(super) unlisted: BTreeSet<usize>,
    /// `None` until the first listing has ended.
    bloom: Option<Bloom>,
    /// The terms of that listing.
    collected: Vec<u64>,
    /// Join values whose rows are in the filter or the backlog, and whose changes all arrive.
    covered: BTreeSet<(u64, Role)>,
    /// Keys that pass the filter, although their last change has left them outside their reach.
    absent: BTreeSet<(usize, u64)>,
    /// The last entry is listed first. It can only add to later reaches, which bounds the memory.
    backlogs: BTreeMap<Lookup, Backlog>,
    /// The rows that the current read has listed, by reach.
    counts: BTreeMap<usize, usize>,
}

impl KeyFilter {
    /// Forgets all rows. The next read lists them again.
    pub(super) fn clear(&mut self) {
        *self = Self {
            unlisted: std::mem::take(&mut self.unlisted),
            ..Self::default()
        };
    }

    /// Starts a listing of all rows. The join values of traced parents must follow.
    pub(super) fn begin(&mut self, layout: Layout) {
        self.clear();
        for (&reach, paths) in &layout {
            for (path, narrowing) in paths.iter().enumerate() {
                if *narrowing == Narrowing::Condition {
                    self.want(reach, path, false, Row::default());
                }
            }
        }
        self.layout = layout;
    }

    /// True during a listing of all rows.
    pub(super) fn is_building(&self) -> bool {
        self.bloom.is_none() && !self.layout.is_empty()
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.bloom.as_ref().is_some_and(Bloom::is_overfull)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bloom.as_ref().map_or(0, Bloom::bytes)
    }

    /// Notes that the index no longer delivers the rows with the join value `term`.
    pub(super) fn uncover(&mut self, term: u64) {
        let roles = (term, Role::join(0, 0))..=(term, Role::key(usize::MAX));
        self.covered.extract_if(roles, |_| true).for_each(drop);
    }

    /// False if the reach `index` certainly lacks the key `term`.
    pub(super) fn may_have_key(&self, index: usize, term: u64) -> bool {
        !self.layout.contains_key(&index)
            || self.may_contain(term) && !self.absent.contains(&(index, term))
    }

    /// False if no path of the reach `index` leads to `row`.
    pub(super) fn may_lead_to(
        &self,
        reach: &Reach,
        index: usize,
        row: &[Value],
        may_match: impl Fn(&Path) -> bool,
    ) -> bool {
        let leads = |(number, path): (usize, &Path)| {
            may_match(path) && self.may_join(reach, self.link(reach, index, number), row)
        };
        !self.layout.contains_key(&index) || reach.paths.iter().enumerate().any(leads)
    }

    /// Applies a change to the table of the reach `index`.
    pub(super) fn apply(
        &mut self,
        plan: &ReadPlan,
        index: usize,
        change: &Change,
        bindings: Bindings<'_>,
    ) -> Membership {
        if !self.layout.contains_key(&index) {
            return Membership::UNKNOWN;
        }
        let reach = &plan.reaches[index];
        let was_member =
            |key| self.may_have_key(index, tuple_term(reach.id, &reach.table.key, key));
        let is_member = |row: &&Row| {
            let matches = |path: &Path| path.filter.matches(row, bindings) != Ok(false);
            self.may_lead_to(reach, index, row, matches)
        };
        let before = change.old_key.as_ref().is_some_and(was_member);
        let member = change.row.as_ref().filter(is_member);
        if let Some(row) = member {
            if !self.add_row(plan, index, row) {
                self.list_by_key(index, &project(row, &reach.table.key));
            }
            let backlogs = self.backlogs.values().map(|backlog| backlog.values.len());
            if backlogs.sum::<usize>() > LOOKED_UP_MAX {
                self.clear();
            }
        } else if let Some(row) = change.row.as_ref().filter(|_| before) {
            // Otherwise each update of a busy row would repeat the same false positive.
            if self.absent.len() >= REMEMBERED_MAX {
                self.absent.clear();
            }
            self.absent.insert((index, key_term(reach, row)));
        }
        Membership {
            before,
            after: member.is_some(),
        }
    }

    /// Has the next read add the row with `key`, if its snapshot has that in the reach `index`.
    pub(super) fn list_by_key(&mut self, index: usize, key: &Row) {
        for path in 0..self.layout.get(&index).map_or(0, Vec::len) {
            if !key.iter().all(can_look_up) {
                return self.clear();
            }
            self.want(index, path, true, key.clone());
        }
    }

    /// Adds a join value that leads into the reach `child`, and has its rows listed.
    pub(super) fn add_join(&mut self, plan: &ReadPlan, child: usize, path: usize, values: Row) {
        let reach = &plan.reaches[child];
        let Some(link) = self.link(reach, child, path) else {
            return;
        };
        if !values.iter().all(can_look_up) {
            return self.give_up(plan, child);
        }
        let term = tuple_term(reach.id, &link.columns, &values);
        let entry = (term, Role::join(child, path));
        if self.covered.contains(&entry) {
            return;
        }
        let is_traced = self.layout[&child][path] == Narrowing::TracedParent;
        if is_traced || self.covered.len() < REMEMBERED_MAX {
            self.covered.insert(entry);
        }
        self.insert(term);
        self.want(child, path, false, values);
    }

    /// The table of the next page. Without one, the filter is complete.
    pub(super) fn next_table(&self, plan: &ReadPlan) -> Option<TableId> {
        let (lookup, _) = self.backlogs.last_key_value()?;
        Some(plan.reaches[lookup.reach].id)
    }

    /// The statement for the next page.
    pub(super) fn statement(&self, plan: &ReadPlan, bindings: Bindings<'_>) -> Option<Statement> {
        let (lookup, backlog) = self.backlogs.last_key_value()?;
        let reach = &plan.reaches[lookup.reach];
        let values = Vec::from_iter(backlog.values.iter().rev().take(LOOKED_UP_MAX));
        let mut trace = plan.trace(lookup.reach);
        if lookup.is_by_key {
            trace.look_up(&reach.table.key, &values);
        } else if let Some(link) = self.link(reach, lookup.reach, lookup.path) {
            trace.look_up(&link.columns, &values);
        }
        trace.filter(&reach.paths[lookup.path].filter, bindings);
        let columns = self.columns(plan, *lookup);
        let limit = reach.rows_within(&columns, PAGE_BYTES);
        Some(trace.page(&columns, backlog.after.as_deref(), limit))
    }

    /// Takes the rows of [`statement`](Self::statement). If it `is_late`, it lists no further page.
    pub(super) fn load(
        &mut self,
        plan: &ReadPlan,
        rows: Vec<Row>,
        is_late: bool,
    ) -> Option<(TableId, Unlisted)> {
        let (lookup, mut backlog) = self.backlogs.pop_last()?;
        let reach = &plan.reaches[lookup.reach];
        let columns = self.columns(plan, lookup);
        let is_full = rows.len() >= reach.rows_within(&columns, PAGE_BYTES);
        let count = self.counts.entry(lookup.reach).or_default();
        *count += rows.len();
        let has_too_many = *count > FILTERED_ROWS_MAX;
        let link = self.link(reach, lookup.reach, lookup.path);
        let mut row = vec![Value::Unchanged; reach.table.columns.len()];
        for selected in rows {
            for (column, value) in columns.iter().zip(selected) {
                row[*column] = value;
            }
            if !lookup.is_by_key || self.may_join(reach, link, &row) {
                self.add_row(plan, lookup.reach, &row);
            }
        }
        backlog.after = is_full.then(|| project(&row, &reach.table.key));
        if !is_full {
            let remaining = backlog.values.len().saturating_sub(LOOKED_UP_MAX);
            backlog.values.truncate(remaining);
        }
        let is_stuck = |key: &Row| !plan.can_page_after(lookup.reach, key);
        let problem = if has_too_many {
            Some(Unlisted::TooManyRows)
        } else {
            let is_stuck = backlog.after.as_ref().is_some_and(is_stuck);
            is_stuck.then_some(Unlisted::KeyType)
        };
        let mut unlisted = problem.map(|problem| (reach.id, problem));
        if problem.is_some() {
            self.give_up(plan, lookup.reach);
        } else if !backlog.values.is_empty() {
            self.backlogs.insert(lookup, backlog);
        }
        while is_late && let Some((lookup, _)) = self.backlogs.last_key_value() {
            unlisted = Some((plan.reaches[lookup.reach].id, Unlisted::Timeout));
            self.give_up(plan, lookup.reach);
        }
        self.finish();
        unlisted
    }

    /// Ends the listing, unless it has further pages.
    pub(super) fn finish(&mut self) {
        if self.backlogs.is_empty() {
            self.counts.clear();
            if self.is_building() {
                self.bloom = Some(Bloom::of(std::mem::take(&mut self.collected)));
            }
        }
    }

    /// Stops filtering the reach `index`, and those that its join values narrow.
    fn give_up(&mut self, plan: &ReadPlan, index: usize) {
        self.unlisted.insert(index);
        self.layout.remove(&index);
        self.backlogs.retain(|lookup, _| lookup.reach != index);
        for (child, path, link) in plan.links() {
            if link.parent == index && self.link(&plan.reaches[child], child, path).is_some() {
                self.give_up(plan, child);
            }
        }
        if self.layout.is_empty() {
            self.clear();
        }
    }

    /// Returns false if `row` lacks one of its join values.
    fn add_row(&mut self, plan: &ReadPlan, index: usize, row: &[Value]) -> bool {
        let term = key_term(&plan.reaches[index], row);
        self.insert(term);
        self.absent.remove(&(index, term));
        let mut is_complete = true;
        for join in joins(plan, index, row, false) {
            if join.values.contains(&Value::Unchanged) {
                is_complete = false;
            } else if !join.values.contains(&Value::Null) {
                self.add_join(plan, join.child, join.path, join.values);
            }
        }
        is_complete
    }

    /// The columns that a lookup selects.
    fn columns(&self, plan: &ReadPlan, lookup: Lookup) -> Vec<usize> {
        let reach = &plan.reaches[lookup.reach];
        let mut columns = BTreeSet::from_iter(&reach.table.key);
        for (child, path, _) in plan.links() {
            let Some(link) = self.link(&plan.reaches[child], child, path) else {
                continue;
            };
            if link.parent == lookup.reach {
                columns.extend(&link.parent_columns);
            } else if lookup.is_by_key && child == lookup.reach {
                columns.extend(&link.columns);
            }
        }
        columns.into_iter().copied().collect()
    }

    /// The link of a path of the reach `index`, if the filter has its join values.
    fn link<'a>(&self, reach: &'a Reach, index: usize, path: usize) -> Option<&'a Link> {
        let narrowing = self.layout.get(&index)?[path];
        let link = reach.paths[path].link.as_ref();
        link.filter(|_| narrowing != Narrowing::Condition)
    }

    fn may_join(&self, reach: &Reach, link: Option<&Link>, row: &[Value]) -> bool {
        link.is_none_or(|link| {
            let values = link.values(row);
            values.contains(&Value::Unchanged)
                || self.may_contain(tuple_term(reach.id, &link.columns, &values))
        })
    }

    fn may_contain(&self, term: u64) -> bool {
        let bloom = self.bloom.as_ref();
        bloom.is_none_or(|bloom| bloom.may_contain(term))
    }

    fn insert(&mut self, term: u64) {
        match &mut self.bloom {
            Some(bloom) => bloom.insert(term),
            None => self.collected.push(term),
        }
    }

    fn want(&mut self, reach: usize, path: usize, is_by_key: bool, values: Row) {
        let lookup = Lookup {
            reach,
            path,
            is_by_key,
        };
        self.backlogs.entry(lookup).or_default().values.push(values);
    }
}
