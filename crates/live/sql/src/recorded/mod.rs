//! Plans a statement that an application has run, to learn when its result changes.
//!
//! We never see the application's rows, so comparing two reads of our own proves something only if
//! we get the rows that it gets. Otherwise the statement is followed *on a touch*: it is never run,
//! and the rows that it may read are compared instead. Every doubt is decided that way.
//!
//! 1. `outline` finds the kind and the tables of any text, without a parser.
//! 2. `moving` finds the values that are readings of the application's clock.
//! 3. `dependence` finds what must not be run, or means something else on our connection.
//! 4. `ties` finds where the database may choose among rows.
//! 5. `ignored` removes the columns whose changes do not count.
//! 6. `sign_out` recognises the updates of those columns that end a session.
//! 7. `single_read` finds where the statement or its trace can stand for both.
//!
//! `functions` finds the functions that can write, which a refetch must not call.

mod dependence;
mod functions;
mod ignored;
mod moving;
mod outline;
mod sign_out;
mod single_read;
#[cfg(test)]
mod tests;
mod ties;
mod update_rules;

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::Claims;
use database::{Dialect, Row, TableId, Value};
use serde::Serialize;
use serde_json::{Map, Value as Json};

pub use self::functions::{calls_any, writing_functions};
pub use self::ignored::Ignored;
pub use self::moving::{MovingBounds, has_clock_word};
pub use self::outline::{Outline, RelationName, StatementKind};
pub use self::sign_out::SessionColumn;
pub use self::single_read::SingleRead;
use self::ties::Ties;
pub use self::update_rules::{UpdateEffects, UpdateRules};
use crate::audit::Audit;
use crate::bind::{Expr, Limit, Op};
use crate::error::PlanError;
use crate::input::Source;
use crate::planner::{Planner, Prepared};
use crate::policy;
use crate::posted::by_name;
use crate::query::QueryPlan;
use crate::routing::ReadPlan;

/// What planning needs to know about a recorded statement.
#[derive(Clone, Copy, Debug)]
pub struct Recorded<'a> {
    /// The connection on which it ran.
    pub session: &'a ForeignSession,
    /// What never signals.
    pub ignored: &'a Ignored,
    /// The indexes of the parameters that are [moving bounds](MovingBounds).
    pub moving: &'a [usize],
    /// If the database has refused to stream a table, those that it does stream. Others are polled.
    pub streamed: Option<&'a BTreeSet<TableId>>,
}

impl Default for Recorded<'_> {
    fn default() -> Self {
        static SESSION: ForeignSession = ForeignSession {
            is_changed: false,
            is_approximate: false,
            has_other_time_zone: false,
            has_other_interval_style: false,
            other_setting: None,
            functions: BTreeSet::new(),
            collations: BTreeSet::new(),
        };
        static IGNORED: Ignored = Ignored::NOTHING;
        Self {
            session: &SESSION,
            ignored: &IGNORED,
            moving: &[],
            streamed: None,
        }
    }
}

/// The state of the application's connection that ours cannot adopt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ForeignSession {
    /// True if the application has run `SET` or the like.
    pub is_changed: bool,
    /// True if the statement is not the application's own, but reads at least the same rows.
    pub is_approximate: bool,
    /// True if its local time differs from ours.
    pub has_other_time_zone: bool,
    /// True if it prints a Postgres interval differently.
    pub has_other_interval_style: bool,
    /// A Postgres setting in which it differs, and which can affect any statement.
    pub other_setting: Option<&'static str>,
    /// The SQLite functions that it has registered or replaced, in lower case.
    pub functions: BTreeSet<String>,
    /// The same for collations.
    pub collations: BTreeSet<String>,
}

/// Why a statement is not followed exactly. It has no parameter or literal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// What is the matter.
    pub cause: String,
    /// What the developer can do.
    pub fix: String,
}

impl Advice {
    /// Pairs a cause with its fix.
    pub fn new(cause: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            fix: fix.into(),
        }
    }

    /// For a table that cannot be captured. `problem` has the form `cause; fix`.
    pub fn of_problem(problem: &str) -> Self {
        let default = (problem, "correct that, or list it in `recordings.ignore`");
        let (cause, fix) = problem.split_once("; ").unwrap_or(default);
        Self::new(cause, fix)
    }

    /// For a table that the configuration does not list.
    pub fn of_unlisted(table: &str) -> Self {
        Self::new(
            format!("`{table}` is not in `recordings.tables`"),
            "add it there, or to `recordings.ignore`",
        )
    }

    /// For a function whose reads the database cannot list.
    pub fn of_opaque_function(function: &str, dialect: Dialect) -> Self {
        let fix = match dialect {
            Dialect::Mysql => "name its tables with the recorder's `follow`",
            Dialect::Postgres | Dialect::Sqlite => {
                "give it a BEGIN ATOMIC body, or name its tables with the recorder's `follow`"
            }
        };
        Self::new(
            format!("`{function}()` may read tables that Tidings cannot see"),
            fix,
        )
    }
}

/// How the result of a recorded statement is compared with an earlier one.
#[derive(Clone, Debug)]
pub struct RecordedPlan {
    /// Why the statement must not be run. Only the rows of `unbounded` are then compared.
    pub touch_reason: Option<String>,
    /// The read set that does not depend on the statement's rows: it has no partitioning.
    pub unbounded: Arc<ReadPlan>,
    /// The positions of the result's columns that do not count in a comparison.
    pub ignored_outputs: Vec<usize>,
    /// For each of the result's columns, the column of a table that it is a copy of.
    pub output_sources: Vec<Option<(TableId, usize)>>,
    /// The positions of those that are part of a table's key. It is empty if the order of the rows
    /// depends on a value that is not selected.
    pub key_outputs: Vec<usize>,
    /// Why it can signal although its result is the same, if a developer should know.
    pub coarseness: Option<Advice>,
    /// Why it can miss a change.
    pub gap: Option<Advice>,
    /// True if it must be read periodically.
    pub reads_clock: bool,
    /// Every table and view that it reads, also the ignored ones.
    pub relations: BTreeSet<TableId>,
    /// The schemas in which the application finds them, unless those are ours.
    pub search_path: Vec<String>,
    /// How to do without the statement or a part of its trace.
    pub single_read: SingleRead,
    /// From this many rows, the application can have kept other tied rows than we do.
    tie_limit: Option<Limit>,
    /// True if its rows lack a sort key, whose change can reorder the application's but not ours.
    hides_order: bool,
    /// The inputs that do not distinguish results.
    moving_inputs: Vec<usize>,
}

impl RecordedPlan {
    /// True if a result of `row_count` rows has the rows that the application got. If not, the
    /// query's read set has every row that the application can have got instead.
    pub fn is_exact(&self, row_count: usize, inputs: &[Row]) -> bool {
        let is_below = |limit: Limit| row_count < limit.rows(inputs);
        self.tie_limit.is_none_or(is_below) && (row_count < 2 || !self.hides_order)
    }
}

impl QueryPlan {
    /// The inputs of a recorded statement, without the values that its result does not depend on.
    /// Returns `None` if a value does not fit its type.
    pub fn recorded_inputs(&self, params: &[Json]) -> Option<Vec<Row>> {
        let blank = || Row::from([Value::Null]);
        if !self.read.is_analyzed {
            return Some(vec![blank(); self.inputs.all.len()]);
        }
        let claims = Claims::new(Map::new(), None);
        let mut inputs = self.inputs.bind(&claims, &by_name(params)).ok()?;
        for index in &self.recorded.as_ref()?.moving_inputs {
            inputs[*index] = blank();
        }
        Some(inputs)
    }
}

/// What planning has found out about a recorded statement. For any other, it stays empty.
#[derive(Debug, Default)]
pub(crate) struct Review {
    /// The first reason why it must not be run.
    touch: Option<Advice>,
    /// Why only its tables are followed, although its conditions are understood.
    table_wide: Option<Advice>,
    gap: Option<Advice>,
    relations: BTreeSet<TableId>,
    ties: Ties,
    moving_inputs: Vec<usize>,
    /// True if a function that has a stand-in may be an aggregate.
    may_hide_aggregate: bool,
    /// The [addresses](Expr::address) of the uses of ignored columns that do not count.
    pub(crate) unread: BTreeSet<usize>,
}

impl Review {
    /// True if routing must do without this condition, which only widens a reach.
    pub(crate) fn excludes(&self, condition: &Expr) -> bool {
        condition.parts().into_iter().any(|part| {
            matches!(part.op, Op::Input(index, _) if self.moving_inputs.contains(&index))
                || self.unread.contains(&part.address())
        })
    }

    /// False if the statement is never run.
    pub(crate) const fn is_run(&self) -> bool {
        self.touch.is_none()
    }

    /// True if the application may show other rows than we get.
    pub(crate) const fn has_ties(&self) -> bool {
        self.ties.limit.is_some()
    }

    fn note_touch(&mut self, cause: impl Into<String>, fix: &str) {
        self.touch.get_or_insert_with(|| Advice::new(cause, fix));
    }
}

const MOVING_CAUSE: &str = "it has a time that moves with the application's clock";
const IGNORED_CAUSE: &str = "it finds its rows through an ignored table";

impl Planner<'_> {
    /// A plan that runs nothing, and signals after any write to the table `id`. For a view, only a
    /// change of its definition counts. If the table `is_polled`, each poll is in doubt.
    pub fn whole_relation(mut self, id: TableId, is_polled: bool) -> Result<QueryPlan, PlanError> {
        let relation = &self.catalog.tables[id];
        let audit = Audit {
            tables: relation.view.is_none().then_some(id).into_iter().collect(),
            polled: is_polled.then_some(id).into_iter().collect(),
            names: [relation.name.to_ascii_lowercase()].into(),
            is_confirmed: true,
            ..Audit::default()
        };
        let (callers, _) = policy::compile("true", false, self.catalog, &mut self.inputs)?;
        let select = self.template("SELECT")?;
        let read = Arc::new(self.whole_tables(select.clone(), 0, &audit));
        Ok(QueryPlan {
            tenant_use: Default::default(),
            inputs: self.inputs,
            callers,
            select,
            columns: Vec::new(),
            column_types: Vec::new(),
            hidden: Vec::new(),
            key: Vec::new(),
            record_table: None,
            origins: Vec::new(),
            exposure: Default::default(),
            source_tables: Vec::from_iter(audit.tables.iter().copied()),
            resolved_objects: BTreeSet::new(),
            resolved_overloads: BTreeSet::new(),
            window: Err("it is recorded".to_owned()),
            gate: None,
            recorded: Some(RecordedPlan {
                touch_reason: Some("it stands for a whole table".to_owned()),
                unbounded: read.clone(),
                ignored_outputs: Vec::new(),
                output_sources: Vec::new(),
                key_outputs: Vec::new(),
                coarseness: None,
                gap: None,
                reads_clock: false,
                relations: [id].into(),
                search_path: Vec::new(),
                single_read: SingleRead::default(),
                tie_limit: None,
                hides_order: false,
                moving_inputs: Vec::new(),
            }),
            read,
            audit,
            policy_first: None,
            warnings: BTreeSet::new(),
        })
    }

    /// True if a recording ignores the table `id`.
    pub(crate) fn ignores(&self, id: TableId) -> bool {
        let recorded = self.options.recorded;
        recorded.is_some_and(|recorded| recorded.ignored.tables.contains(&id))
    }

    /// The columns of the table `id` that show a recording when its session ends.
    pub(crate) fn session_columns(&self, id: TableId) -> Vec<(usize, SessionColumn)> {
        let recorded = self.options.recorded;
        let columns = recorded.and_then(|recorded| recorded.ignored.session_columns.get(&id));
        columns.cloned().unwrap_or_default()
    }

    /// Decides whether a recorded statement is run, before its reaches are planned.
    pub(crate) fn review_statement(&mut self, prepared: &Prepared, audit: &mut Audit) {
        let Some(recorded) = self.options.recorded else {
            return;
        };
        let tree = &prepared.tree;
        self.review_session(recorded.session, tree, audit);
        if audit.fallback.is_some() {
            return;
        }
        self.review.unread = recorded.ignored.unread(tree, self.catalog);
        self.review.ties = Ties::of(tree, self.catalog);
        if let Some(advice) = ties::ambiguity(tree, self.catalog) {
            self.review.touch.get_or_insert(advice);
        }
        for index in recorded.moving {
            let source = Source::Param(format!("${}", index + 1));
            let mut inputs = self.inputs.all.iter();
            let input = inputs.position(|input| input.source == source);
            self.review.moving_inputs.extend(input);
            let fix = "use the database's clock, such as `now()`, if the ORM allows that";
            self.review.note_touch(MOVING_CAUSE, fix);
        }
        // Its changes cause no read, so our rows can be older than the application's.
        let mut occurrences = tree.occurrences.iter();
        if occurrences.any(|occurrence| occurrence.table.is_some_and(|id| self.ignores(id))) {
            let fix = "ignore only the columns of that table that change often";
            self.review.note_touch(IGNORED_CAUSE, fix);
        }
    }

    fn output_sources(&self, prepared: &Prepared) -> Vec<Option<(TableId, usize)>> {
        let tree = &prepared.tree;
        let is_aligned = !prepared.fields().is_empty();
        let select = tree.root.select.iter().filter(|_| is_aligned);
        let items = select.flat_map(|select| &select.items);
        items
            .map(|item| ignored::stored_column(item, tree, self.catalog))
            .collect()
    }

    fn key_outputs(&self, prepared: &Prepared, sources: &[Option<(TableId, usize)>]) -> Vec<usize> {
        if !ties::shows_order(&prepared.tree) {
            return Vec::new();
        }
        let is_key = |(id, column): (TableId, usize)| self.catalog.tables[id].key.contains(&column);
        (0..sources.len())
            .filter(|position| sources[*position].is_some_and(is_key))
            .collect()
    }

    /// Completes the `plan` of a recorded statement.
    pub(crate) fn recorded_plan(
        &self,
        plan: &QueryPlan,
        prepared: &Prepared,
    ) -> Option<RecordedPlan> {
        let ignored = self.options.recorded?.ignored;
        let Review { touch, ties, .. } = &self.review;
        let read = &plan.read;
        let table_wide = (!read.is_analyzed).then(|| {
            // The audit's cause can quote a literal.
            let cause = read.unanalyzed_cause.as_deref();
            Advice::new(
                cause.unwrap_or("Tidings cannot analyse its conditions"),
                "simplify it, or list its busy tables in `recordings.ignore`",
            )
        });
        let table_wide = self.review.table_wide.clone().or(table_wide);
        let touch = table_wide.or_else(|| touch.clone());
        let mut ignored_outputs =
            ignored.outputs(prepared, self.catalog, &read.reaches, &self.review.unread);
        if let Some(partitioning) = &read.partitioning {
            // The application does not get the added columns. Only sort keys can reveal more.
            let is_needed = |at: &usize| ties.hides_order && !partitioning.positions.contains(at);
            let added = plan.columns.len()..partitioning.width;
            ignored_outputs.extend(added.filter(|position| !is_needed(position)));
        }
        // Every request looks up its session that way, and loses nothing by it.
        let is_session_lookup = |advice: &Advice| {
            advice.cause == MOVING_CAUSE && plan.tables().all(|id| ignored.is_session(id))
        };
        let is_ignored = |index: usize| read.reaches[index].is_ignored;
        let mut links = read.links();
        let has_lost_link =
            links.any(|(child, _, link)| is_ignored(link.parent) && !is_ignored(child));
        let coarseness = touch
            .clone()
            .filter(|advice| advice.cause != IGNORED_CAUSE || has_lost_link)
            .or_else(|| ties.advice());
        let unbounded = ReadPlan {
            partitioning: None,
            ..ReadPlan::clone(read)
        };
        let output_sources = self.output_sources(prepared);
        let posted = self.options.posted;
        Some(RecordedPlan {
            reads_clock: self.options.follows_clock && touch.is_none(),
            relations: self.review.relations.clone(),
            search_path: posted.map_or_else(Vec::new, |posted| posted.search_path.to_vec()),
            single_read: match self.reads_in_local_time() {
                true => SingleRead::default(),
                false => SingleRead::of(prepared, read, self.catalog),
            },
            touch_reason: touch.map(|advice| advice.cause),
            unbounded: unbounded.into(),
            ignored_outputs,
            key_outputs: self.key_outputs(prepared, &output_sources),
            output_sources,
            coarseness: coarseness.filter(|advice| !is_session_lookup(advice)),
            gap: self.review.gap.clone(),
            tie_limit: ties.limit,
            hides_order: ties.hides_inner_order || ties.hides_order && read.partitioning.is_none(),
            moving_inputs: self.review.moving_inputs.clone(),
        })
    }
}
