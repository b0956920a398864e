//! One query with one set of inputs, and what a change means to it.

use std::sync::Arc;
use std::time::Instant;

use database::{Change, Commit, ResumeId, Row, TableId};
use sql::Bindings;

use super::cost::Cause;
use super::locks::locked_lane;
use super::memory::Footprint;
use super::polling::Polling;
use crate::limits::{Limits, lowered_in_tests};
use crate::observer::{Event, Lag, Role};
use crate::query::Query;
use crate::recordings::RecordedResult;
use crate::results::merge::Rows;
use crate::results::output::Output;
use crate::results::window::Window;
use crate::routing::{Index, ReadSet, Term, Unlisted};
use crate::scheduling::{Contents, Read, Speed, Target, Tracing};

/// Beyond this many changes to a window in one commit, a read is cheaper.
const CHANGES_MAX: u32 = lowered_in_tests(2_000, 4) as u32;

/// A gate that constant writes keep stale would deliver nothing. After this many attempts, the
/// instance reads the query with its policy instead.
pub(super) const OUTDATED_VERDICTS_MAX: u8 = lowered_in_tests(3, 2) as u8;

/// What the current commit means to a result so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Effect {
    #[default]
    None,
    /// The window took this many changes.
    Changed(u32),
    Stale,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It needs no read of its own.
    Idle,
    Queued,
    /// A round has its contents, and will apply the commits that arrive meanwhile.
    Reading,
    /// A stale shape that is read when it is next requested.
    Parked,
    /// It is stale, and waits for its next poll.
    Polled,
    /// It is stale, and the budget holds it.
    Slowed,
}

#[derive(Debug)]
pub(super) struct Instance {
    pub(super) resume_id: ResumeId,
    pub(super) query: Arc<Query>,
    pub(super) inputs: Arc<[Row]>,
    pub(super) footprint: Footprint,
    pub(super) output: Arc<Output>,
    pub(super) window: Option<Window>,
    pub(super) contents: Option<Box<Contents>>,
    pub(super) recorded: Option<Box<RecordedResult>>,
    pub(super) state: State,
    pub(super) effect: Effect,
    /// The table whose change last altered `effect`.
    pub(super) effect_table: TableId,
    pub(super) cause: Option<Cause>,
    pub(super) unused_since: Option<Instant>,
    /// The size of its rows at the last read.
    pub(super) bytes: usize,
    pub(super) role: Role,
    /// True until a subscriber could have received its rows.
    pub(super) is_new: bool,
    pub(super) tracing: Tracing,
    /// True if a pending commit also affects other results.
    pub(super) is_grouped: bool,
    /// True if its last read failed, so that the next must not affect others.
    pub(super) runs_alone: bool,
    /// True while it has left its query's lane, because one of its tables is locked.
    pub(super) is_diverted: bool,
    /// False once its window's spare rows have made a read too large.
    pub(super) reads_spare_rows: bool,
    /// False once a listing for its key filter has failed.
    pub(super) can_list_keys: bool,
    /// How many reads of its gate in a row were outdated when they ended.
    pub(super) outdated_verdicts: u8,
    /// Set if its last or running read is a poll.
    pub(super) polling: Option<Polling>,
    pub(super) lag: Option<Lag>,
    /// True if the budget has held it since the last sweep.
    pub(super) was_slowed: bool,
    /// How many sweeps have found it waiting for its next read.
    pub(super) waited_sweeps: u8,
    /// The speed of its last read.
    pub(super) speed: Speed,
    /// When the sampling check must read it whole.
    pub(super) check_due: Option<Instant>,
    terms: Box<[u64]>,
}

impl Instance {
    pub(super) fn new(
        resume_id: ResumeId,
        query: Arc<Query>,
        inputs: Vec<Row>,
        footprint: Footprint,
        role: Role,
        output: Arc<Output>,
    ) -> Self {
        Self {
            resume_id,
            recorded: query.is_recorded().then(Box::default),
            query,
            inputs: inputs.into(),
            footprint,
            output,
            window: None,
            contents: None,
            state: State::Idle,
            effect: Effect::None,
            effect_table: 0,
            cause: None,
            unused_since: None,
            bytes: 0,
            role,
            is_new: true,
            tracing: Tracing::On,
            is_grouped: false,
            outdated_verdicts: 0,
            runs_alone: false,
            is_diverted: false,
            reads_spare_rows: true,
            can_list_keys: true,
            polling: None,
            lag: None,
            was_slowed: false,
            waited_sweeps: 0,
            speed: Speed::Unknown,
            check_due: None,
            terms: Box::default(),
        }
    }

    /// True if its history is stored for subscribers who resume.
    pub(super) fn is_saved(&self) -> bool {
        self.role == Role::Direct && !self.query.is_shape() && self.recorded.is_none()
    }

    /// True if it has, or is reading, something that only later changes keep valid.
    pub(super) fn relies_on_stream(&self) -> bool {
        self.state == State::Reading || self.contents.is_some() || self.window.is_some()
    }

    pub(super) fn window_bytes(&self) -> usize {
        self.window.as_ref().map_or(0, Window::bytes)
    }

    /// Its place in the queue. The slow results of a query must not delay its fast ones.
    pub(super) fn lane(&self) -> Arc<str> {
        let lane = if self.is_diverted {
            locked_lane(&self.query).into()
        } else {
            self.query.lane.clone()
        };
        // No query's name has a space.
        match self.speed {
            Speed::Unknown | Speed::Fast => lane,
            Speed::Moderate => format!("moderate {lane}").into(),
            Speed::Slow => format!("slow {lane}").into(),
        }
    }

    /// Hands its contents to a round. Unless commits `have_changes`, a trace serves only to compare
    /// the reads of a recorded statement.
    pub(super) fn begin_read(&mut self, have_changes: bool) -> Read {
        let tracing = match self.tracing {
            Tracing::On if !have_changes && self.recorded.is_none() => Tracing::Off,
            tracing => tracing,
        };
        let is_traced = tracing == Tracing::On;
        let can_use_gate =
            is_traced && self.polling.is_none() && self.outdated_verdicts < OUTDATED_VERDICTS_MAX;
        let target = match (&self.query.plan.gate, self.role) {
            _ if self.is_trace_only() => Target::Trace,
            (Some(_), Role::Shared) => Target::Shared,
            (Some(_), Role::Direct) if can_use_gate => Target::Gate,
            _ => Target::Result,
        };
        let mut contents = self.contents.take().unwrap_or_else(|| {
            let plan = target.plan(&self.query).clone();
            Box::new(Contents {
                rows: Rows::default(),
                read_set: ReadSet::new(plan, self.inputs.clone(), is_traced),
                is_open: false,
                tracing,
            })
        });
        // Each poll starts with a new read set.
        contents.read_set.can_filter = is_traced && self.can_list_keys && self.polling.is_none();
        self.state = State::Reading;
        let mut read = Read::new(
            self.output.id,
            self.query.clone(),
            target,
            self.inputs.clone(),
            contents,
        );
        read.reads_spare_rows = self.reads_spare_rows;
        read.is_first = self.is_new;
        read.polled_at = self.polling.map(|_| 0);
        read
    }

    /// True for a recorded statement that must not be run.
    fn is_trace_only(&self) -> bool {
        let recorded = self
            .recorded
            .as_ref()
            .zip(self.query.plan.recorded.as_ref());
        recorded.is_some_and(|(result, plan)| {
            result.has_failed || result.is_slow || plan.touch_reason.is_some()
        })
    }

    /// Reports that its read set has neither the rows of `table` nor a filter of their keys.
    pub(super) fn report_unlisted(&self, table: TableId, cause: Unlisted) {
        self.output.observer.observe(Event::Unlisted {
            query: &self.query,
            table,
            cause,
        });
    }

    /// Notes that the commit `seq` has just made it stale.
    pub(super) fn note_touch(&mut self, seq: u64) {
        if let Some(recorded) = &mut self.recorded {
            recorded.touch(seq, self.effect_table);
        }
    }

    /// Takes its contents back from a round, and registers them in the index. Returns true if a
    /// commit that was not routed to it during the read can affect them.
    pub(super) fn load(&mut self, read: Read, limits: &Limits, index: &mut Index) -> bool {
        let id = self.output.id;
        let limits = self.query.limits(limits);
        let window = self.query.plan.window.as_ref();
        let capacity = window.map_or(0, |plan| read.capacity(plan, limits));
        let mut contents = read.contents;
        let mut terms = contents.read_set.terms(index);
        self.state = State::Idle;
        self.bytes = contents.rows.bytes;
        if self.recorded.is_some() {
            contents.rows = Rows::default();
        }
        let old_terms = std::mem::take(&mut self.terms);
        for term in &old_terms {
            index.terms.remove(*term, id);
        }
        // A check leaves the window in place.
        if let Some(window) = self.window.take() {
            window.unregister(index);
        }
        if let Ok(plan) = &self.query.plan.window {
            let window =
                self.window
                    .insert(Window::new(id, plan.limit(&self.inputs), read.subqueries));
            let rows = std::mem::take(&mut contents.rows);
            window.fill(
                &rows.records,
                capacity,
                (&self.query.plan, plan),
                limits,
                index,
            );
            let bindings = Bindings {
                inputs: &self.inputs,
                subqueries: &window.subqueries,
            };
            terms.push(Term::Table(plan.table));
            terms.extend(index.cover(plan.table, &plan.predicate, bindings));
        }
        let hashes = terms.iter().map(|term| term.id());
        self.terms = hashes
            .filter(|term| index.terms.insert(*term, id))
            .collect();
        let has_new_keys = contents.read_set.register(id, index);
        let is_clean = contents.read_set.is_clean();
        let is_needed = self.window.is_none() || !contents.read_set.plan.reaches.is_empty();
        self.contents = is_needed.then_some(contents);
        has_new_keys || !is_clean || self.window.is_some() || self.terms != old_terms
    }

    /// Applies one change of the current commit, which has the position `seq`.
    pub(super) fn apply(&mut self, change: &Change, seq: u64, index: &mut Index) {
        let before = self.effect;
        self.update_effect(change, seq, index);
        if self.effect != before {
            self.effect_table = change.table;
        }
    }

    fn update_effect(&mut self, change: &Change, seq: u64, index: &mut Index) {
        if let Some(contents) = &mut self.contents {
            contents.read_set.apply(change, seq, Some(&index.digests));
            contents.read_set.register(self.output.id, index);
            if !contents.read_set.is_clean() {
                self.effect = Effect::Stale;
            }
        }
        if self.state != State::Idle {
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

    /// Notes that `commit` has unlisted changes to `table`. Returns false if they cannot matter.
    pub(super) fn invalidate(&mut self, table: TableId, commit: &Commit) -> bool {
        let contents = self.contents.as_ref().filter(|_| self.window.is_none());
        let patterns = commit.patterns_of(table);
        if contents.is_some_and(|contents| contents.read_set.rules_out(table, patterns)) {
            return false;
        }
        self.effect = Effect::Stale;
        self.effect_table = table;
        if let Some(contents) = &mut self.contents {
            contents.read_set.invalidate_table(table);
        }
        true
    }

    /// Notes that the commit which arrived at `received` has made it stale. A running read may
    /// include that commit, and otherwise replays it.
    pub(super) fn note_cause(&mut self, received: Instant) {
        if self.state != State::Reading {
            self.cause.get_or_insert(Cause {
                table: self.effect_table,
                received: Some(received),
            });
        }
    }

    /// Ends the current commit.
    pub(super) fn settle(&mut self, limits: &Limits, index: &mut Index) -> Effect {
        let effect = std::mem::take(&mut self.effect);
        let limits = self.query.limits(limits);
        let broken = self
            .window
            .take_if(|window| effect == Effect::Stale || window.settle(limits, index).is_err());
        broken.map_or(effect, |window| {
            window.unregister(index);
            Effect::Stale
        })
    }

    /// Applies a whole commit that a read did not include.
    pub(super) fn replay(&mut self, commit: &Commit, limits: &Limits, index: &mut Index) -> Effect {
        for table in commit.invalidated.iter().rev() {
            if self.terms.contains(&Term::Table(*table).id()) {
                self.invalidate(*table, commit);
            }
        }
        for change in &commit.changes {
            self.apply(change, commit.seq, index);
        }
        self.settle(limits, index)
    }

    pub(super) fn unregister(&mut self, index: &mut Index) {
        let id = self.output.id;
        for term in std::mem::take(&mut self.terms) {
            index.terms.remove(term, id);
        }
        if let Some(contents) = self.contents.take() {
            contents.read_set.unregister(id, index);
        }
        if let Some(window) = self.window.take() {
            window.unregister(index);
        }
    }
}
