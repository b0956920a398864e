//! The steps that bring one result up to date within one snapshot.
//!
//! ```text
//! Partitions ──▶ Whole ──▶ Denied      if a gate is closed
//!      │           │         │
//!      └───────────┴─────────┴──▶ Trace, once for each level of joins ──▶ Keys ──▶ Done
//! ```
//!
//! A recorded statement often needs only [one of the two](sql::SingleRead) reads: its trace takes
//! rows from the result, or `Totals` computes the result from the trace.

mod first_step;
pub(super) mod group;

use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Error, Row, Session, Statement, TableId, Value};
use sql::{Partitioning, ReadPlan, Template, WindowPlan};

use crate::limits::Limits;
use crate::query::Query;
use crate::recordings::Fingerprint;
use crate::results::merge::Rows;
use crate::results::record::Record;
use crate::results::window::Window;
use crate::routing::{Checksum, Id, Overflow, ReadSet, Shown, ShownRows, Tracer, Unlisted};

/// A statement, and the session in which it runs unless that is ours.
pub(crate) type SessionStatement = (Option<Arc<Session>>, Statement);

/// What is read for an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The query with its policy.
    Result,
    /// The verdict of the query's gate.
    Gate,
    /// The query without its policy, for the callers whose gate is open.
    Shared,
    /// Only the trace of a recorded statement.
    Trace,
}

impl Target {
    pub(crate) const fn plan(self, query: &Query) -> &Arc<ReadPlan> {
        match (self, &query.plan.gate, &query.plan.recorded) {
            (Self::Gate, Some(gate), _) => &gate.verdict,
            (Self::Shared, Some(gate), _) => &gate.shared,
            (Self::Trace, _, Some(recorded)) => &recorded.unbounded,
            _ => &query.plan.read,
        }
    }
}

/// Whether the reads of an instance use the statements that we derive from the author's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tracing {
    On,
    /// Only the author's statement runs, because a derived one has failed.
    Off,
    /// That has failed too, perhaps on a row that the policy denies. Only the query's
    /// [`policy_first`](sql::QueryPlan::policy_first) runs.
    PolicyFirst,
}

/// Why a result is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It is new or stale.
    Update,
    /// It is thought to be current, and the read only verifies that.
    Check,
    /// That check has found a difference.
    Repair,
}

/// What one read leaves for the next.
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) rows: Rows,
    pub(crate) read_set: ReadSet,
    /// True if a gate grants the shared result, which then replaces `rows`.
    pub(crate) is_open: bool,
    pub(crate) tracing: Tracing,
}

#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) id: Id,
    pub(crate) query: Arc<Query>,
    pub(crate) target: Target,
    pub(crate) contents: Box<Contents>,
    /// The values of a window's subqueries.
    pub(crate) subqueries: Box<[Row]>,
    pub(crate) purpose: Purpose,
    /// True if a reach has proved too large to trace.
    pub(crate) has_overflowed: bool,
    /// A table that was also too large for the key filter.
    pub(crate) unlisted: Option<(TableId, Unlisted)>,
    /// How long it has listed keys for that filter.
    pub(crate) listing_time: Duration,
    /// True if other reads wait for it, so that it must leave a long listing to a round of its own.
    pub(super) is_batched: bool,
    /// False if a window reads only the rows within its LIMIT.
    pub(crate) reads_spare_rows: bool,
    pub(crate) error: Option<Error>,
    /// For a recorded statement, what is kept of its rows and its trace.
    pub(crate) fingerprint: Option<Fingerprint>,
    /// False if no change has affected its read set since the last read.
    pub(crate) was_stale: bool,
    /// Once it has ended, a position after which its snapshot includes nothing.
    pub(crate) included_to: u64,
    /// For a polled result, a position up to which its snapshot has every commit. It is 0 until the
    /// read has ended.
    pub(crate) polled_at: Option<u64>,
    /// When it was handed to a round, and so before its snapshot.
    pub(crate) began_at: Option<Instant>,
    /// For a polled result, a number that moves with every write to any relation.
    pub(crate) data_version: Option<u64>,
    /// True if its result has never been read.
    pub(crate) is_first: bool,
    /// True if its time counts against the budget.
    pub(crate) is_budgeted: bool,
    /// True if the sampling check is due, so that it must read every row.
    pub(crate) is_check_due: bool,
    /// True once it has read every row.
    pub(crate) is_whole: bool,
    /// True if a trace that it shared with its [`group`] has been of no use.
    traces_alone: bool,
    inputs: Arc<[Row]>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Partitions(Vec<Row>),
    Whole,
    Denied,
    Trace(Tracer),
    /// The trace of a count or a sum, in place of the statement.
    Totals(Tracer),
    /// Lists one page for the key filter.
    Keys,
    /// Summarises the rows that the trace of a poll has not listed.
    Checksums(Vec<Checksum>),
    Done,
}

impl Read {
    pub(crate) fn new(
        id: Id,
        query: Arc<Query>,
        target: Target,
        inputs: Arc<[Row]>,
        contents: Box<Contents>,
    ) -> Self {
        Self {
            id,
            fingerprint: query.is_recorded().then(Fingerprint::default),
            was_stale: false,
            included_to: 0,
            polled_at: None,
            began_at: None,
            data_version: None,
            is_first: false,
            is_budgeted: false,
            is_check_due: false,
            is_whole: query.is_recorded(),
            query,
            target,
            contents,
            subqueries: Box::default(),
            purpose: Purpose::Update,
            has_overflowed: false,
            unlisted: None,
            listing_time: Duration::ZERO,
            is_batched: false,
            reads_spare_rows: true,
            error: None,
            traces_alone: false,
            inputs,
            step: Step::Whole,
        }
    }

    /// True if the current step runs statements of ours on single tables.
    const fn is_tracing(&self) -> bool {
        matches!(
            self.step,
            Step::Trace(_) | Step::Totals(_) | Step::Keys | Step::Checksums(_)
        )
    }

    /// The session of the current step. A trace ignores row-level security, because a row that is
    /// hidden now can become visible.
    fn session(&self) -> Option<Arc<Session>> {
        if self.is_tracing() || matches!(self.step, Step::Done) {
            return None;
        }
        self.query.plan.inputs.session(&self.inputs).map(Arc::new)
    }

    /// The statements of the current step. There are none once the read is complete.
    fn statements(&self, limits: &Limits) -> Vec<Statement> {
        let inputs = &self.query.plan.inputs;
        let fill = |template: &Template| inputs.statement(template, &self.inputs);
        let read_set = &self.contents.read_set;
        match &self.step {
            Step::Partitions(dirty) => {
                let statement = |values: &Row| {
                    let values = values.iter().map(|value| Row::from([value.clone()]));
                    let bound = Vec::from_iter(self.inputs.iter().cloned().chain(values));
                    Some(inputs.statement(self.partitioning()?.select_one.as_ref()?, &bound))
                };
                dirty.iter().filter_map(statement).collect()
            }
            Step::Whole => {
                let select = (self.target != Target::Trace).then(|| fill(self.select().0));
                let mut statements = Vec::from_iter(select);
                if let Ok(window) = &self.query.plan.window {
                    let capacity = self.capacity(window, limits);
                    statements[0].sql = format!("{} LIMIT {capacity}", statements[0].sql).into();
                    statements.extend(window.subqueries.iter().map(fill));
                }
                statements.extend(
                    read_set.plan.constants[read_set.constants.len()..]
                        .iter()
                        .map(fill),
                );
                statements
            }
            Step::Denied => vec![fill(self.select().0)],
            Step::Trace(tracer) | Step::Totals(tracer) => tracer.statements(read_set),
            Step::Keys => Vec::from_iter(read_set.key_statement()),
            Step::Checksums(checksums) => checksums
                .iter()
                .map(|checksum| checksum.statement.clone())
                .collect(),
            Step::Done => Vec::new(),
        }
    }

    /// Takes the results of [`statements`](Self::statements), which have run for `duration`, and
    /// moves to the next step.
    fn advance(&mut self, results: Vec<Vec<Row>>, duration: Duration, limits: &Limits) {
        let width = self.select().1;
        let next = match std::mem::replace(&mut self.step, Step::Done) {
            Step::Partitions(dirty) => self.load_partitions(&dirty, results, limits),
            Step::Whole => self.load_whole(results, limits),
            Step::Denied => self.load_rows(results.concat(), width, limits),
            Step::Trace(mut tracer) => {
                Ok(match tracer.load(&mut self.contents.read_set, results) {
                    Ok(()) => self.continue_trace(tracer),
                    Err(Overflow) => self.restart_trace(),
                })
            }
            Step::Totals(tracer) => Ok(self.load_totals(tracer, results)),
            Step::Keys => {
                self.listing_time += duration;
                let is_late = self.listing_time > limits.database.timeout;
                let rows = results.into_iter().next().unwrap_or_default();
                let unlisted = self.contents.read_set.load_keys(rows, is_late);
                self.unlisted = unlisted.or(self.unlisted);
                Ok(self.continue_listing())
            }
            Step::Checksums(checksums) => {
                if let Some(fingerprint) = &mut self.fingerprint {
                    fingerprint.set_checksums(&checksums, &results);
                }
                Ok(Step::Done)
            }
            Step::Done => return,
        };
        match next {
            Ok(step) => self.step = step,
            Err(error) => self.error = Some(error),
        }
    }

    /// The statement that reads all rows in the current step, and the number of its columns.
    pub(crate) fn select(&self) -> (&Template, usize) {
        let plan = match self.step {
            Step::Denied => &self.query.plan.read,
            _ => &self.contents.read_set.plan,
        };
        match (self.partitioning(), &self.query.plan.policy_first) {
            (Some(partitioning), _) => (&partitioning.select, partitioning.width),
            (_, Some(select)) if self.contents.tracing == Tracing::PolicyFirst => {
                (select, plan.width)
            }
            _ => (&plan.select, plan.width),
        }
    }

    /// The most rows that it reads for `window`.
    pub(crate) fn capacity(&self, window: &WindowPlan, limits: &Limits) -> usize {
        let limit = window.limit(&self.inputs);
        let capacity = Window::capacity(limit, limits);
        if self.reads_spare_rows {
            capacity
        } else {
            capacity.min(limit)
        }
    }

    /// True if the database may have given `error` only because of a window's spare rows.
    pub(crate) fn may_fit_without_spare_rows(&self, error: &Error) -> bool {
        let window = self.query.plan.window.as_ref();
        *error == Error::TooLarge
            && self.reads_spare_rows
            && matches!(self.step, Step::Whole)
            && window.is_ok_and(|window| window.limit(&self.inputs) < usize::MAX)
    }

    /// True if a failure is that of the author's statement or of its rows, and not of a trace.
    pub(crate) fn is_at_statement(&self) -> bool {
        self.target != Target::Trace && !self.is_tracing()
    }

    /// The table whose keys the current step lists.
    pub(crate) fn listed_table(&self) -> Option<TableId> {
        let table = self.contents.read_set.table_to_list();
        table.filter(|_| matches!(self.step, Step::Keys))
    }

    /// True if it has ended early, and must be repeated in a round of its own.
    pub(crate) fn must_run_alone(&self) -> bool {
        self.is_batched && self.contents.read_set.is_building_filter()
    }

    /// The way of reading that might not give `error`, if there is one.
    pub(crate) fn fallback(&self, error: &Error) -> Option<Tracing> {
        let tracing = self.contents.tracing;
        if matches!(error, Error::Sql(_))
            && !self.is_tracing()
            && self.query.plan.policy_first.is_some()
        {
            return (tracing != Tracing::PolicyFirst).then_some(Tracing::PolicyFirst);
        }
        let is_derived = match self.step {
            Step::Partitions(_) | Step::Trace(_) | Step::Totals(_) | Step::Checksums(_) => true,
            Step::Keys => false,
            _ if *error == Error::Timeout => false,
            _ => self.partitioning().is_some() || self.target == Target::Gate,
        };
        (is_derived && tracing == Tracing::On).then_some(Tracing::Off)
    }

    fn partitioning(&self) -> Option<&Partitioning> {
        self.contents
            .read_set
            .plan
            .partitioning
            .as_ref()
            .filter(|_| self.contents.tracing == Tracing::On)
    }

    fn load_partitions(
        &mut self,
        dirty: &[Row],
        results: Vec<Vec<Row>>,
        limits: &Limits,
    ) -> Result<Step, Error> {
        let Contents { rows, read_set, .. } = &mut *self.contents;
        let plan = read_set
            .plan
            .partitioning
            .as_ref()
            .expect("only a partitioned result has this step");
        results
            .iter()
            .try_for_each(|rows| check_width(rows, plan.width))?;
        let records = results
            .into_iter()
            .map(|rows| Record::list(rows, &self.query));
        let Some(evicted) = rows.merge(dirty.iter().zip(records), plan, plan.limit(&self.inputs))
        else {
            return Ok(Step::Whole);
        };
        self.check_size(limits)?;
        Ok(self.start_trace(Some(&evicted)))
    }

    fn load_whole(&mut self, results: Vec<Vec<Row>>, limits: &Limits) -> Result<Step, Error> {
        self.is_whole = true;
        let mut results = results.into_iter();
        let rows = match self.target {
            Target::Trace => Vec::new(),
            _ => results.next().unwrap_or_default(),
        };
        let mut values = results.map(WindowPlan::subquery_values);
        if let Ok(window) = &self.query.plan.window {
            self.subqueries = values.by_ref().take(window.subqueries.len()).collect();
        }
        self.contents.read_set.constants.extend(values);
        if self.target != Target::Gate {
            return self.load_rows(rows, self.select().1, limits);
        }
        let is_open = !rows.is_empty();
        if self.purpose == Purpose::Check && is_open != self.contents.is_open {
            self.purpose = Purpose::Repair;
            self.contents.read_set.invalidate();
        }
        self.contents.is_open = is_open;
        Ok(if is_open {
            self.start_trace(None)
        } else {
            Step::Denied
        })
    }

    fn load_totals(&mut self, mut tracer: Tracer, results: Vec<Vec<Row>>) -> Step {
        let read_set = &mut self.contents.read_set;
        let trace = read_set.plan.trace(0);
        let traced = results.iter().flatten().cloned();
        let rows = Vec::from_iter(traced.map(|row| trace.table_row(row)));
        self.has_overflowed = tracer.load(read_set, results).is_err();
        if let (Some(fingerprint), Some(plan)) = (&mut self.fingerprint, &self.query.plan.recorded)
            && !self.has_overflowed
            && let Some(row) = plan.single_read.totals(&rows)
        {
            let records = Record::list(vec![row], &self.query);
            fingerprint.set_rows(&records, &plan.ignored_outputs, true);
            return self.continue_trace(tracer);
        }
        read_set.invalidate();
        Step::Whole
    }

    fn load_rows(&mut self, rows: Vec<Row>, width: usize, limits: &Limits) -> Result<Step, Error> {
        check_width(&rows, width)?;
        let rows = Rows::new(Record::list(rows, &self.query));
        if let (Some(fingerprint), Some(plan)) = (&mut self.fingerprint, &self.query.plan.recorded)
            && self.target != Target::Trace
        {
            let is_exact = plan.is_exact(rows.records.len(), &self.inputs);
            fingerprint.set_rows(&rows.records, &plan.ignored_outputs, is_exact);
            if is_exact && self.polled_at.is_some() {
                fingerprint.set_outputs(&rows.records, plan);
            }
        }
        // The matcher compares a fingerprint or a window, and the clock can change rows.
        let is_check = self.purpose != Purpose::Update && self.fingerprint.is_none();
        let checks_rows =
            is_check && self.query.plan.window.is_err() && self.query.refresh.is_none();
        let known = &self.contents.rows;
        if checks_rows && !known.is_equivalent(&rows, self.partitioning(), &self.inputs) {
            self.purpose = Purpose::Repair;
        }
        if is_check && self.contents.tracing == Tracing::On {
            self.contents.read_set.reset();
        }
        if !checks_rows || self.purpose == Purpose::Repair {
            self.contents.rows = rows;
        }
        self.check_size(limits)?;
        Ok(self.start_trace(None))
    }

    fn check_size(&self, limits: &Limits) -> Result<(), Error> {
        let Rows { records, bytes } = &self.contents.rows;
        let window = self.query.plan.window.as_ref();
        let limit = window.map_or(usize::MAX, |window| window.limit(&self.inputs));
        let (visible, spare) = records.split_at(records.len().min(limit));
        let spare_bytes: usize = spare.iter().map(|row| Value::bytes(row.values())).sum();
        if visible.len() > limits.result_rows {
            return Err(Error::TooManyRows);
        }
        if bytes - spare_bytes > limits.database.result_bytes {
            return Err(Error::TooLarge);
        }
        Ok(())
    }

    fn start_trace(&mut self, evicted: Option<&[Arc<Record>]>) -> Step {
        let tracer = self.new_tracer(evicted);
        self.continue_trace(tracer)
    }

    fn restart_trace(&mut self) -> Step {
        self.has_overflowed = true;
        self.start_trace(None)
    }

    fn new_tracer(&mut self, evicted: Option<&[Arc<Record>]>) -> Tracer {
        let is_partitioned = self.partitioning().is_some();
        let Contents { rows, read_set, .. } = &mut *self.contents;
        if self.purpose == Purpose::Repair {
            read_set.clear_filter();
        }
        Tracer::start(
            read_set,
            Shown {
                records: &rows.records,
                is_partitioned,
                evicted,
            },
            self.fingerprint.is_some(),
        )
    }

    fn continue_trace(&mut self, mut tracer: Tracer) -> Step {
        let Contents { rows, read_set, .. } = &mut *self.contents;
        let recorded = self.query.plan.recorded.as_ref();
        if let Some(recorded) = recorded.filter(|_| self.target != Target::Trace) {
            let shown = ShownRows {
                records: &rows.records,
                plan: &recorded.single_read,
            };
            if tracer.load_shown(read_set, shown).is_err() {
                return self.restart_trace();
            }
        }
        if let Some(fingerprint) = &mut self.fingerprint
            && let Some(digest) = tracer.take_digest(&self.contents.read_set)
        {
            fingerprint.set_trace(&digest);
        }
        match tracer.finish(&mut self.contents.read_set) {
            Some(tracer) => Step::Trace(tracer),
            None if self.contents.read_set.is_clean() => self.continue_listing(),
            None => {
                self.has_overflowed = false;
                self.start_trace(None)
            }
        }
    }

    fn continue_listing(&self) -> Step {
        let read_set = &self.contents.read_set;
        let is_traced_poll = self.polled_at.is_some() && self.contents.tracing == Tracing::On;
        match (read_set.table_to_list(), &self.fingerprint) {
            (Some(_), _) if !self.must_run_alone() => Step::Keys,
            (None, Some(fingerprint)) if is_traced_poll && !fingerprint.is_exact() => {
                let checksums = read_set.checksums(fingerprint.lacks_large_values());
                checksums.map_or(Step::Done, Step::Checksums)
            }
            _ => Step::Done,
        }
    }
}

fn check_width(rows: &[Row], width: usize) -> Result<(), Error> {
    if rows.iter().any(|row| row.len() != width) {
        return Err(Error::SchemaChanged);
    }
    Ok(())
}
