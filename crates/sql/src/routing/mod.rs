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

mod columns;
mod forest;
mod graph;
mod partition;
mod row_security;
mod trace;

use std::sync::Arc;

use database::{Dialect, Table, TableId};

pub(crate) use self::graph::are_comparable;
use self::graph::{Graph, Test};
use self::partition::Anchor;
pub use self::partition::Partitioning;
pub use self::trace::{Trace, can_look_up};
use crate::audit::Audit;
use crate::bind::OccurrenceId;
use crate::compile::{Compiler, Subquery};
use crate::error::{PlanError, optional};
use crate::input::Template;
use crate::planner::{Planner, Prepared};
use crate::predicate::{Node, Predicate};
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
    /// One for each use of a table. Parents come before their children.
    pub reaches: Vec<Reach>,
    /// False if the reaches are whole tables, because the statement's joins are not understood.
    pub is_analyzed: bool,
    /// Select the values that filters find in [`Bindings::subqueries`](crate::Bindings).
    pub constants: Vec<Template>,
    /// How the result divides into parts that can be read alone.
    pub partitioning: Option<Partitioning>,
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
    /// True if an update can matter although it leaves `columns` as they are.
    pub uses_unlisted_columns: bool,
    /// False if its rows are never listed.
    pub is_traced: bool,
}

/// One way in which a row belongs to a reach.
#[derive(Clone, Debug)]
pub struct Path {
    /// The conditions on the row alone.
    pub filter: Predicate,
    /// True if `filter` equates a column with an input, or with one of the caller's claims.
    pub is_selective: bool,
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
    /// The child's column for each of them.
    pub columns: Vec<usize>,
}

impl Path {
    fn new(conditions: Vec<Node>, link: Option<Link>) -> Self {
        let filter = Node::All(conditions);
        Self {
            is_selective: !filter.input_columns().is_empty(),
            filter: Predicate(filter),
            link,
        }
    }
}

impl Planner<'_> {
    /// The plan in which every change to a table affects every result.
    pub(crate) fn table_wide(&self, prepared: &Prepared, audit: &Audit) -> ReadPlan {
        ReadPlan {
            dialect: self.catalog.dialect,
            select: prepared.template.clone(),
            width: prepared.description.columns.len(),
            reaches: audit
                .tables
                .iter()
                .map(|id| self.whole_table(*id))
                .collect(),
            is_analyzed: false,
            constants: Vec::new(),
            partitioning: None,
        }
    }

    fn whole_table(&self, id: TableId) -> Reach {
        Reach {
            id,
            table: self.catalog.tables[id].clone(),
            alias: self.catalog.tables[id].name.clone(),
            paths: vec![Path::new(Vec::new(), None)],
            columns: Vec::new(),
            uses_unlisted_columns: true,
            is_traced: false,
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
        let is_partitioned = windowed.is_none() && self.derives_statements();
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
        let Some(mut graph) = Graph::of(&prepared.tree, self.catalog) else {
            return Ok(plan);
        };
        graph
            .tables
            .retain(|table| Some(table.occurrence) != windowed);
        plan.constants = self.compile_tests(prepared, &mut graph.tests).await?;
        let anchor = Anchor::find(&graph).filter(|_| is_partitioned);
        let has_inputs = prepared.template.has_inputs();
        let forest = forest::grow(
            &graph,
            anchor.as_ref().map(|anchor| anchor.table.relation),
            has_inputs,
        );
        let used = columns::used(&prepared.tree, self.catalog);
        let reaches = forest.iter().map(|member| {
            let occurrence = &prepared.tree.occurrences[member.table.occurrence];
            let reads_unlisted_columns = match plan.dialect {
                Dialect::Postgres => false,
                Dialect::Sqlite => occurrence.is_read_whole,
            };
            Reach {
                id: member.table.id,
                table: member.table.definition.clone(),
                alias: occurrence.alias.clone(),
                paths: member.paths.clone(),
                columns: used[&member.table.id].clone(),
                uses_unlisted_columns: reads_unlisted_columns
                    || prepared.tree.has_opaque_names && !audit.is_confirmed
                    || self.options.role.is_some() && member.table.definition.has_row_security,
                is_traced: member.is_traced,
            }
        });
        plan.reaches = reaches.collect();
        self.narrow_to_caller(&mut plan, audit).await?;
        let policies = audit.policy_tables.iter().map(|id| self.whole_table(*id));
        plan.reaches.extend(policies);
        plan.is_analyzed = true;
        if let Some(anchor) = anchor {
            plan.partitioning = optional(self.partition(prepared, &graph, &anchor, &forest).await)?;
        }
        Ok(plan)
    }

    /// False if results are always read whole, and by each caller: they depend on the clock, or
    /// the plan is made for one request.
    pub(crate) const fn derives_statements(&self) -> bool {
        !self.options.follows_clock && self.options.audit.is_none()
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
            subqueries: (!self.options.follows_clock).then(Vec::new),
        };
        for test in tests {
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
