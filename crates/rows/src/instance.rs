//! One query with one set of inputs: what to read for it, and what a change means to it.

use std::sync::Arc;
use std::time::Instant;

use database::{Change, Commit, Error, ResumeId, Row, Statement, Value};
use sql::{Bindings, Dependency, TRACKED_KEYS_MAX, Template, WindowPlan};

use crate::config::Limits;
use crate::index::{Id, Index, Term};
use crate::output::Output;
use crate::record::Record;
use crate::schema::Query;
use crate::window::Window;

/// Beyond this many changes to a window in one commit, a read is cheaper.
const CHANGES_MAX: usize = 2_000;

/// What the current commit means to a result so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Effect {
    #[default]
    None,
    /// The window took this many changes.
    Changed(usize),
    Stale,
}

/// The keys of the rows that have passed the filters of the dependencies.
#[derive(Debug, Default)]
struct Tracked {
    /// Only grows, so that it errs on the side of a read.
    keys: Vec<u64>,
    /// The dependencies whose keys these are. Every update and delete concerns the others.
    known: Vec<usize>,
    /// The number of keys at which they are read again.
    refetch_at: usize,
}

#[derive(Debug)]
pub(crate) struct Instance {
    id: Id,
    pub(crate) resume_id: ResumeId,
    pub(crate) query: Arc<Query>,
    pub(crate) output: Arc<Output>,
    pub(crate) window: Option<Window>,
    pub(crate) effect: Effect,
    pub(crate) unused_since: Option<Instant>,
    /// The size of the last read.
    pub(crate) bytes: usize,
    inputs: Box<[Row]>,
    terms: Box<[u64]>,
    /// `None` while the keys are unknown, and for a query without filtered dependencies.
    tracked: Option<Box<Tracked>>,
}

impl Instance {
    pub(crate) fn new(
        id: Id,
        resume_id: ResumeId,
        query: Arc<Query>,
        inputs: Vec<Row>,
        output: Arc<Output>,
    ) -> Self {
        Self {
            id,
            resume_id,
            query,
            output,
            window: None,
            effect: Effect::None,
            unused_since: None,
            bytes: 0,
            inputs: inputs.into(),
            terms: Box::default(),
            tracked: None,
        }
    }

    /// The query, then its subqueries, then the keys of its filters if those are needed.
    pub(crate) fn statements(&self, limits: &Limits) -> Vec<Statement> {
        let (plan, limits) = (&self.query.plan, self.query.limits(limits));
        let fill = |template: &Template| plan.inputs.statement(template, &self.inputs);
        let mut statements = vec![fill(&plan.select)];
        if let Ok(window) = &plan.window {
            let capacity = Window::capacity(window.limit(&self.inputs), limits);
            statements[0].sql = format!("{} LIMIT {capacity}", plan.select.sql).into();
            statements.extend(window.subqueries.iter().map(fill));
        }
        if (self.tracked.as_ref()).is_none_or(|it| it.keys.len() >= it.refetch_at) {
            statements.extend(
                plan.dependencies
                    .iter()
                    .filter_map(Dependency::keys)
                    .map(fill),
            );
        }
        statements
    }

    /// Takes the results of [`statements`](Self::statements), and returns the visible records.
    pub(crate) fn load(
        &mut self,
        results: Vec<Vec<Row>>,
        limits: &Limits,
        index: &mut Index,
    ) -> Result<Vec<Arc<Record>>, Error> {
        let (plan, mut results) = (&self.query.plan, results.into_iter());
        let limits = self.query.limits(limits);
        let rows = results.next().unwrap_or_default();
        let limit = plan
            .window
            .as_ref()
            .map_or(usize::MAX, |it| it.limit(&self.inputs));
        if rows
            .iter()
            .any(|it| it.len() != plan.columns.len() + plan.hidden.len())
        {
            return Err(Error::SchemaChanged);
        }
        self.bytes = rows.iter().map(|row| Value::bytes(row)).sum();
        if rows.len().min(limit) > limits.result_rows || self.bytes > limits.database.result_bytes {
            return Err(Error::TooLarge);
        }
        let mut records = Record::list(rows, &self.query);
        if let Ok(window) = &plan.window {
            let subqueries = results.by_ref().take(window.subqueries.len());
            let subqueries = subqueries.map(WindowPlan::subquery_values).collect();
            let own = self.window.insert(Window::new(self.id, limit, subqueries));
            own.fill(&records, (plan, window), limits, index);
        }
        if results.len() > 0 {
            self.track(results, index);
        }
        self.register(index);
        records.truncate(limit);
        Ok(records)
    }

    /// Applies one change of the current commit.
    pub(crate) fn apply(&mut self, change: &Change, index: &mut Index) {
        if self.depends_on(change, index) {
            self.effect = Effect::Stale;
        }
        let count = match self.effect {
            Effect::None => 0,
            Effect::Changed(count) => count,
            Effect::Stale => return,
        };
        if let (Some(window), Ok(plan)) = (&mut self.window, &self.query.plan.window)
            && plan.table == change.table
        {
            match window.apply(change, (&self.query, plan), &self.inputs, index) {
                Ok(false) => {}
                Ok(true) if count < CHANGES_MAX => self.effect = Effect::Changed(count + 1),
                Ok(true) | Err(_) => self.effect = Effect::Stale,
            }
        }
    }

    /// Notes that one of its tables changed in an unknown way.
    pub(crate) fn invalidate(&mut self, index: &mut Index) {
        self.effect = Effect::Stale;
        self.forget_keys(index);
    }

    /// Notes that a read included only part of `commit`. It may have seen a row pass a filter that
    /// the net effect never shows.
    pub(crate) fn invalidate_if_dependent(&mut self, commit: &Commit, index: &mut Index) {
        let dependencies = &self.query.plan.dependencies;
        let is_dependency =
            |change: &Change| dependencies.iter().any(|it| it.table == change.table);
        if commit.changes.iter().any(is_dependency) {
            self.invalidate(index);
        }
    }

    /// Ends the current commit.
    pub(crate) fn settle(&mut self, limits: &Limits, index: &mut Index) -> Effect {
        let (effect, limits) = (std::mem::take(&mut self.effect), self.query.limits(limits));
        let broken = self
            .window
            .take_if(|it| effect == Effect::Stale || it.settle(limits, index).is_err());
        broken.map_or(effect, |window| {
            window.unregister(index);
            Effect::Stale
        })
    }

    /// Applies a whole commit that a read did not include.
    pub(crate) fn replay(&mut self, commit: &Commit, limits: &Limits, index: &mut Index) -> Effect {
        if self
            .query
            .plan
            .tables()
            .any(|it| commit.invalidated.contains(&it))
        {
            self.invalidate(index);
        }
        commit
            .changes
            .iter()
            .for_each(|change| self.apply(change, index));
        self.settle(limits, index)
    }

    pub(crate) fn unregister(&mut self, index: &mut Index) {
        self.forget_terms(index);
        self.forget_keys(index);
        if let Some(window) = self.window.take() {
            window.unregister(index);
        }
    }

    fn register(&mut self, index: &mut Index) {
        self.forget_terms(index);
        let (plan, inputs) = (&self.query.plan, &*self.inputs);
        let mut terms: Vec<_> = plan.tables().map(Term::Table).collect();
        if let (Some(Window { subqueries, .. }), Ok(plan)) = (&self.window, &plan.window) {
            terms.extend(index.cover(plan.table, &plan.predicate, Bindings { inputs, subqueries }));
        }
        for (number, dependency) in plan.dependencies.iter().enumerate() {
            let table = dependency.table;
            let Some(filter) = &dependency.filter else {
                terms.extend([Term::Added(table), Term::Removed(table)]);
                continue;
            };
            terms.extend(index.cover(
                table,
                &filter.predicate,
                Bindings {
                    inputs,
                    subqueries: &[],
                },
            ));
            terms.extend((!self.knows_keys(number)).then_some(Term::Removed(table)));
        }
        let mut hashes: Vec<_> = terms.iter().map(|it| index.hash(*it)).collect();
        hashes.retain(|term| index.terms.insert(*term, self.id));
        self.terms = hashes.into();
    }

    fn forget_terms(&mut self, index: &mut Index) {
        for term in std::mem::take(&mut self.terms) {
            index.terms.remove(term, self.id);
        }
    }

    fn track(&mut self, results: impl Iterator<Item = Vec<Row>>, index: &mut Index) {
        self.forget_keys(index);
        let tracked = self.tracked.get_or_insert_default();
        let filtered = self
            .query
            .plan
            .dependencies
            .iter()
            .enumerate()
            .filter(|(_, it)| it.keys().is_some());
        for ((number, dependency), keys) in filtered.zip(results) {
            if keys.len() > TRACKED_KEYS_MAX {
                continue;
            }
            tracked.known.push(number);
            for key in keys {
                tracked.add(index.key(dependency.table, &key), self.id, index);
            }
        }
        tracked.refetch_at = 2 * tracked.keys.len() + 16;
    }

    fn knows_keys(&self, dependency: usize) -> bool {
        (self.tracked.as_ref()).is_some_and(|it| it.known.contains(&dependency))
    }

    fn forget_keys(&mut self, index: &mut Index) {
        for key in self.tracked.take().into_iter().flat_map(|it| it.keys) {
            index.tracked.remove(key, self.id);
        }
    }

    /// True if the result must be read again after `change`.
    fn depends_on(&mut self, change: &Change, index: &mut Index) -> bool {
        let (table, mut depends) = (change.table, false);
        let dependencies = self.query.plan.dependencies.iter().enumerate();
        for (number, dependency) in dependencies.filter(|(_, it)| it.table == table) {
            let Some(filter) = &dependency.filter else {
                return true;
            };
            let is_known = self.knows_keys(number);
            if let Some(key) = &change.old_key {
                depends |= !is_known || index.tracked.contains(index.key(table, key), self.id);
            }
            let bindings = Bindings {
                inputs: &self.inputs,
                subqueries: &[],
            };
            if let Some(row) = &change.row
                && filter.predicate.matches(row, bindings) != Ok(false)
            {
                depends = true;
                if is_known && let Some(tracked) = &mut self.tracked {
                    let key = self.query.catalog.tables[table]
                        .key
                        .iter()
                        .map(|it| &row[*it]);
                    tracked.add(index.key(table, key), self.id, index);
                }
            }
        }
        if (self.tracked.as_ref()).is_some_and(|it| it.keys.len() > it.refetch_at) {
            self.forget_keys(index);
        }
        depends
    }
}

impl Tracked {
    fn add(&mut self, key: u64, id: Id, index: &mut Index) {
        self.keys
            .extend(index.tracked.insert(key, id).then_some(key));
    }
}
