//! Plans which rows a result depends on.
//!
//! ```sql
//! select i.title, u.name, (select count(*) from comments c where c.issue_id = i.id)
//! from issues i join projects p on p.id = i.project_id left join users u on u.id = i.assignee_id
//! where p.id = :project
//! ```
//!
//! The *reach* of a table occurrence is a set of its rows such that removing all others would leave
//! the result as it is. `graph` finds the conditions that allow such a removal, and `forest` picks
//! one way to each occurrence:
//!
//! ```text
//! p            id = :project
//! i            project_id = :project, because p.id = i.project_id
//! ├── u        id is the assignee_id of a row in the reach of i
//! └── c        issue_id is the id of a row in the reach of i
//! ```
//!
//! Leaving out a condition only widens a reach, so SQL that is not understood costs reads, but
//! never a missed change. `columns` finds the columns that matter, `trace` writes the statements
//! that list a reach, and `partition` plans how to read one issue's row without the others.

pub(crate) mod columns;
mod constraints;
mod disjunction;
mod forest;
mod graph;
mod implied;
mod partition;
pub(crate) mod row_security;
mod selectivity;
mod trace;

use std::sync::Arc;

use database::{Dialect, Row, Statement, Table, TableId, Value};

use self::constraints::Tables;
use self::forest::Member;
pub(crate) use self::graph::are_comparable;
use self::graph::{Graph, Test};
pub use self::partition::Partitioning;
use self::partition::{Anchor, Placement};
pub use self::selectivity::Selectivity;
pub use self::trace::{Trace, can_look_up};
use crate::audit::Audit;
use crate::bind::OccurrenceId;
use crate::compile::{Compiler, Subquery};
use crate::error::{PlanError, optional};
use crate::input::Template;
use crate::planner::{Planner, Prepared};
use crate::predicate::{Bindings, Node, Predicate};
use crate::recorded::SessionColumn;
use crate::scan::Scan;

/// A statement, and the rows that its result depends on.
#[derive(Clone, Debug)]
pub struct ReadPlan {
    /// The database's dialect.
    pub dialect: Dialect,
    /// Reads the whole result.
    pub select: Template,
    /// The number of its columns.
    pub width: usize,
    /// One for each use of a table, and for the branches of an OR that need their own. Parents
    /// come before their children.
    pub reaches: Vec<Reach>,
    /// If only the data can show at which table to start, the choices. `reaches` is the first.
    pub alternatives: Arc<[Alternative]>,
    /// False if the reaches are whole tables, because the statement's joins are not understood.
    pub is_analyzed: bool,
    /// True if the statement reads one table, and its reach leaves out none of its conditions.
    pub has_all_conditions: bool,
    /// Why the joins are not understood, unless the [audit](Audit::fallback) has the cause.
    pub unanalyzed_cause: Option<String>,
    /// Select the values that filters find in [`Bindings::subqueries`](crate::Bindings).
    pub constants: Vec<Template>,
    /// How the result divides into parts that can be read alone.
    pub partitioning: Option<Partitioning>,
}

/// One complete set of reaches for a statement.
#[derive(Clone, Debug)]
pub struct Alternative {
    /// True if it is worth tracing only when the root of another has too many rows.
    pub is_last_resort: bool,
    reaches: Vec<Reach>,
    placement: Option<Placement>,
}

/// The rows of one table occurrence that can affect a result.
#[derive(Clone, Debug)]
pub struct Reach {
    /// The table's ID.
    pub id: TableId,
    /// The table.
    pub table: Arc<Table>,
    /// Its name in the SQL.
    pub alias: String,
    /// A row is in the reach if one of these leads to it. Only OR gives more than one.
    pub paths: Vec<Path>,
    /// The columns that matter, with the key.
    pub columns: Vec<usize>,
    /// Further columns of a session table, which matter only by their weights.
    pub session_columns: Vec<(usize, SessionColumn)>,
    /// True if an update can matter although it leaves `columns` as they are.
    pub uses_unlisted_columns: bool,
    /// True if changes lack some of `columns`, so that only traces can compare them.
    pub(crate) has_uncaptured_columns: bool,
    /// False if its rows are never listed.
    pub is_traced: bool,
    /// True if one of the plan's alternatives starts at its conditions.
    pub is_rival: bool,
    /// True if its changes never count, because a recording ignores the table.
    pub is_ignored: bool,
    /// True if the stream lacks its changes, so that only a poll finds them.
    pub is_polled: bool,
}

/// One way in which a row belongs to a reach.
#[derive(Clone, Debug)]
pub struct Path {
    /// The conditions on the row alone.
    pub filter: Predicate,
    /// How well `filter` tells results apart.
    pub selectivity: Selectivity,
    /// The row must also match one in another reach.
    pub link: Option<Link>,
}

/// An equality between the columns of two table occurrences.
#[derive(Clone, Debug)]
pub struct Link {
    /// An index into [`ReadPlan::reaches`].
    pub parent: usize,
    /// The parent's columns.
    pub parent_columns: Vec<usize>,
    /// What the join does with the value of each of them.
    pub conversions: Vec<Conversion>,
    /// The child's column for each of them.
    pub columns: Vec<usize>,
}

/// How the value of a parent's column gives that of its child's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conversion {
    /// They are equal.
    None,
    /// `child.key = cast(parent.id as text)`
    Text,
    /// `child.id = any(parent.ids)`. A link has at most one of these.
    Elements,
    /// They are equal in the collation of two [folded](database::Comparison::Folded) columns.
    Folded,
}

impl Reach {
    /// True if a change cannot show that an update has left the result as it is.
    pub const fn counts_every_update(&self) -> bool {
        self.uses_unlisted_columns || self.has_uncaptured_columns
    }
}

impl Link {
    /// True if it converts no value.
    pub fn is_plain(&self) -> bool {
        let mut conversions = self.conversions.iter();
        conversions.all(|conversion| *conversion == Conversion::None)
    }

    /// What stands for the `values` of its columns among the join values.
    pub fn fold<'a>(&self, values: impl IntoIterator<Item = &'a Value>) -> Row {
        let fold = |(value, conversion): (&Value, &Conversion)| match conversion {
            Conversion::Folded => value.folded(),
            Conversion::None | Conversion::Text | Conversion::Elements => value.clone(),
        };
        values
            .into_iter()
            .zip(&self.conversions)
            .map(fold)
            .collect()
    }

    /// The join values that lead to a `row` of the child.
    pub fn values(&self, row: &[Value]) -> Row {
        self.fold(self.columns.iter().map(|column| &row[*column]))
    }
}

impl Path {
    /// True if its filter equates a column with an input or a claim, or an ID with a literal.
    pub fn is_selective(&self) -> bool {
        self.selectivity >= Selectivity::Shared
    }
}

impl ReadPlan {
    /// The same plan with the reaches of one of its alternatives.
    pub fn alternative(&self, index: usize) -> Self {
        let alternative = &self.alternatives[index];
        let mut plan = self.clone();
        plan.reaches.clone_from(&alternative.reaches);
        if let Some((partitioning, placement)) =
            plan.partitioning.as_mut().zip(alternative.placement)
        {
            partitioning.anchor = placement.anchor;
            partitioning.is_display_only = placement.is_display_only;
        }
        plan
    }

    /// Selects up to `limit` rows of the table of one reach, in the form of a trace.
    pub fn listing(&self, index: usize, limit: usize) -> Statement {
        let bindings = Bindings {
            inputs: &[],
            subqueries: &[],
        };
        let mut trace = self.trace(index);
        trace.filter(&Predicate(Node::All(Vec::new())), bindings);
        trace.statement(limit)
    }
}

/// A change finds its row in a trace by the key. A polled table has no changes, and so needs none,
/// but the rows of a virtual table with hidden columns can depend on the arguments in those.
const fn can_trace(table: &Table) -> bool {
    !table.key.is_empty() || table.can_be_polled && table.hidden_columns.is_empty()
}

impl Planner<'_> {
    /// The plan in which every change to a table affects every result.
    pub(crate) fn table_wide(&self, prepared: &Prepared, audit: &Audit) -> ReadPlan {
        let width = prepared.description.columns.len();
        self.whole_tables(prepared.template.clone(), width, audit)
    }

    /// Like [`table_wide`](Self::table_wide), for a `select` that has `width` columns.
    pub(crate) fn whole_tables(&self, select: Template, width: usize, audit: &Audit) -> ReadPlan {
        ReadPlan {
            dialect: self.catalog.dialect,
            select,
            width,
            reaches: audit
                .tables
                .iter()
                .map(|id| self.whole_table(*id, audit))
                .collect(),
            alternatives: Arc::default(),
            is_analyzed: false,
            has_all_conditions: false,
            unanalyzed_cause: None,
            constants: Vec::new(),
            partitioning: None,
        }
    }

    fn whole_table(&self, id: TableId, audit: &Audit) -> Reach {
        Reach {
            id,
            table: self.catalog.tables[id].clone(),
            alias: self.catalog.tables[id].name.clone(),
            paths: vec![Path {
                filter: Predicate(Node::All(Vec::new())),
                selectivity: Selectivity::None,
                link: None,
            }],
            columns: Vec::new(),
            session_columns: Vec::new(),
            uses_unlisted_columns: true,
            has_uncaptured_columns: false,
            is_traced: false,
            is_rival: false,
            is_ignored: false,
            is_polled: audit.polled.contains(&id),
        }
    }

    /// Plans the reaches of all occurrences except the one that a window follows.
    pub(crate) async fn read_plan(
        &mut self,
        mut prepared: &Prepared,
        audit: &Audit,
        windowed: Option<OccurrenceId>,
        is_scan: bool,
    ) -> Result<ReadPlan, PlanError> {
        let is_partitioned =
            windowed.is_none() && self.derives_statements() && !self.reads_in_local_time();
        let ordered;
        if is_scan && is_partitioned {
            let text = Scan::of(prepared, self.catalog)?.text(true)?;
            ordered = self.prepare_variant(text, prepared).await?;
            prepared = &ordered;
        }
        let mut plan = self.table_wide(prepared, audit);
        if windowed.is_some() && prepared.tree.occurrences.len() == 1 {
            plan.reaches.clear();
            return Ok(plan);
        }
        let mut graph = match Graph::of(&prepared.tree, self.catalog) {
            Ok(graph) => graph,
            Err(cause) => {
                plan.unanalyzed_cause = Some(cause);
                return Ok(plan);
            }
        };
        graph
            .tables
            .retain(|table| Some(table.occurrence) != windowed);
        plan.constants = self.compile_tests(prepared, &mut graph.tests).await?;
        let anchor = Anchor::find(&graph, audit).filter(|_| is_partitioned);
        let callers = self.caller_conditions(audit, &mut plan.constants).await?;
        let alternatives = self.alternatives(prepared, audit, &graph, anchor.as_ref(), &callers);
        plan.reaches.clone_from(&alternatives[0].reaches);
        plan.is_analyzed = true;
        plan.has_all_conditions = graph.has_compiled_all_conditions();
        if let Some((anchor, placement)) = anchor.zip(alternatives[0].placement) {
            let partitioning = self.partition(prepared, &graph, &anchor, placement).await;
            // A trace cannot assign rows by a column that a recording ignores.
            let traced = &plan.reaches[placement.anchor].columns;
            plan.partitioning = optional(partitioning)?.filter(|plan| {
                plan.columns.iter().all(|column| traced.contains(column))
                    || self.review.unread.is_empty()
            });
        }
        if alternatives.len() > 1 {
            plan.alternatives = alternatives.into();
        }
        Ok(plan)
    }

    /// The preferred one comes first. `callers` are the conditions of row-level security.
    fn alternatives(
        &self,
        prepared: &Prepared,
        audit: &Audit,
        graph: &Graph<'_>,
        anchor: Option<&Anchor<'_>>,
        callers: &[(TableId, Node)],
    ) -> Vec<Alternative> {
        let used = columns::used(&prepared.tree, self.catalog, &self.review.unread);
        let reach = |member: &Member<'_>| {
            let occurrence = &prepared.tree.occurrences[member.table.occurrence];
            let reads_unlisted_columns = match self.catalog.dialect {
                Dialect::Mysql | Dialect::Postgres => false,
                Dialect::Sqlite => occurrence.is_read_whole,
            };
            let mut paths = member.paths.clone();
            for (_, test) in callers.iter().filter(|(id, _)| *id == member.table.id) {
                for path in &mut paths {
                    path.filter.0 = Node::All(vec![path.filter.0.clone(), test.clone()]);
                    path.selectivity = path.selectivity.max(Selectivity::Input);
                }
            }
            let columns = &used[&member.table.id];
            let is_captured = |column: &usize| member.table.definition.columns[*column].is_captured;
            Reach {
                id: member.table.id,
                table: member.table.definition.clone(),
                alias: occurrence.alias.clone(),
                paths,
                columns: columns.clone(),
                has_uncaptured_columns: !columns.iter().all(is_captured),
                session_columns: self.session_columns(member.table.id),
                uses_unlisted_columns: reads_unlisted_columns
                    || prepared.tree.has_opaque_names && !audit.is_confirmed
                    || self.options.role.is_some() && member.table.definition.has_row_security,
                is_traced: member.is_traced,
                is_rival: member.is_rival,
                is_ignored: self.ignores(member.table.id),
                is_polled: audit.polled.contains(&member.table.id),
            }
        };
        let tables = Tables::new(
            graph,
            anchor.map(|anchor| anchor.table.relation),
            prepared.template.has_inputs(),
            callers.iter().map(|(id, _)| *id).collect(),
        );
        let mut alternatives = Vec::new();
        for forest in forest::grow(&tables) {
            let policies = audit
                .policy_tables
                .iter()
                .map(|id| self.whole_table(*id, audit));
            let mut placement = anchor.map(|anchor| anchor.placement(graph, &forest.members));
            if let Some(placement) = &mut placement {
                placement.is_display_only &= !self.review.has_ties();
            }
            let mut reaches = Vec::from_iter(forest.members.iter().map(reach).chain(policies));
            self.untrace_polled_leaves(&mut reaches);
            alternatives.push(Alternative {
                is_last_resort: forest.is_last_resort,
                reaches,
                placement,
            });
        }
        alternatives
    }

    /// No change is routed to a polled table. Its rows are worth listing only to narrow another
    /// reach, or to compare the reads of a recorded statement.
    fn untrace_polled_leaves(&self, reaches: &mut [Reach]) {
        let paths = reaches.iter().flat_map(|reach| &reach.paths);
        let parents = Vec::from_iter(paths.filter_map(|path| Some(path.link.as_ref()?.parent)));
        for (index, reach) in reaches.iter_mut().enumerate() {
            let is_compared = self.options.recorded.is_some() && !reach.columns.is_empty();
            reach.is_traced &= !reach.is_polled || is_compared || parents.contains(&index);
        }
    }

    /// False if results are always read whole, and by each caller: they depend on the clock, the
    /// plan is made for one request, or the statement is never run.
    pub(crate) const fn derives_statements(&self) -> bool {
        !self.options.follows_clock && self.options.audit.is_none() && self.review.is_run()
    }

    /// Compiles the tests that can be evaluated outside the database, and returns their constants.
    async fn compile_tests(
        &mut self,
        prepared: &Prepared,
        tests: &mut [Test<'_>],
    ) -> Result<Vec<Template>, PlanError> {
        let inputs = self.inputs.clone();
        let mut constants = Vec::new();
        let mut compiler = Compiler {
            catalog: self.catalog,
            prepared,
            inputs: &inputs,
            occurrence: 0,
            column: None,
            // A constant such as `'today'::date` would not stay constant.
            subqueries: (!self.options.follows_clock && !self.has_foreign_settings())
                .then(Vec::new),
        };
        for test in tests {
            if self.review.excludes(&test.expr) {
                continue;
            }
            let count = constants.len();
            compiler.occurrence = test.occurrence;
            compiler.column = test.column.map(|(_, column)| column);
            test.node = compiler.compile(&test.expr);
            let Some(subqueries) = &mut compiler.subqueries else {
                continue;
            };
            for subquery in &subqueries[count..] {
                if let Subquery::Constant(sql, column) = subquery {
                    constants.extend(optional(self.constant(sql, column).await)?);
                }
            }
            if test.node.is_none() || constants.len() < subqueries.len() {
                test.node = None;
                constants.truncate(count);
                subqueries.truncate(count);
            }
        }
        Ok(constants)
    }
}
