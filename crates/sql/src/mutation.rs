//! Plans a mutation.

use std::collections::{BTreeMap, BTreeSet};

use database::{Dialect, TableId, quote};
use sqlparser::ast::{AssignmentTarget, FromTable, SelectItem, SetExpr, Statement};

use crate::error::PlanError;
use crate::infer::{Relations, assignments};
use crate::input::{Inputs, Template};
use crate::parse;
use crate::planner::Planner;
use crate::policy::{self, CallerPolicy};
use crate::query::{OutputColumn, as_query, restrict};
use crate::relation::{Relation, last, verbatim};

/// The statements of one transaction, and who can run them.
#[derive(Clone, Debug)]
pub struct MutationPlan {
    /// What callers supply.
    pub inputs: Inputs,
    /// Decides who can use the mutation.
    pub callers: CallerPolicy,
    /// Returns a row if the rest of the policy allows the call.
    pub guard: Option<Template>,
    /// The statements.
    pub steps: Vec<Step>,
}

/// One statement of a mutation.
#[derive(Clone, Debug)]
pub struct Step {
    /// The SQL.
    pub template: Template,
    /// The records that it returns, if it changes a table with a primary key.
    pub returning: Option<Returning>,
}

/// Rows that consist of `columns` and then the primary key.
#[derive(Clone, Debug)]
pub struct Returning {
    /// The changed table.
    pub table: TableId,
    /// The columns that the caller receives.
    pub columns: Vec<OutputColumn>,
    /// True if the rows were deleted.
    pub is_delete: bool,
    /// True if RETURNING or the entity's columns leave out a part of the key.
    pub is_key_hidden: bool,
}

impl Planner<'_> {
    /// Plans `statements` under `policy`.
    ///
    /// A statement without RETURNING returns the `exposed` columns of its table. For other tables,
    /// it returns the key and the columns that it assigns.
    pub async fn mutation(
        mut self,
        statements: &[String],
        policy: &str,
        exposed: &BTreeMap<TableId, Vec<usize>>,
    ) -> Result<MutationPlan, PlanError> {
        let mut steps = Vec::new();
        for sql in statements {
            let mut statement = parse::statement(sql, self.catalog, &mut self.inputs)?;
            let target = self.add_returning(&mut statement, exposed)?;
            let (template, mut columns) = self.prepare(&mut statement).await?;
            let returning = target.map(|(table, is_delete)| {
                columns.truncate(columns.len() - self.catalog.tables[table].key.len());
                let columns: Vec<OutputColumn> = columns.into_iter().map(Into::into).collect();
                let stored = &self.catalog.tables[table];
                let is_visible = |key: &usize| {
                    let is_exposed = exposed.get(&table).is_none_or(|all| all.contains(key));
                    let name = &stored.columns[*key].name;
                    columns.iter().any(|column| column.name == *name) && (is_exposed || !is_delete)
                };
                Returning {
                    is_key_hidden: !stored.key.iter().all(is_visible),
                    table,
                    columns,
                    is_delete,
                }
            });
            steps.push(Step {
                template,
                returning,
            });
        }
        let (callers, guard) = self
            .guard(policy)
            .await
            .map_err(|error| error.at("policy"))?;
        Ok(MutationPlan {
            inputs: self.inputs,
            callers,
            guard,
            steps,
        })
    }

    async fn guard(&mut self, policy: &str) -> Result<(CallerPolicy, Option<Template>), PlanError> {
        let (callers, condition) = policy::compile(policy, self.catalog, &mut self.inputs)?;
        let Some(condition) = condition else {
            return Ok((callers, None));
        };
        let mut statement = parse::view("SELECT 1", self.catalog.dialect)?;
        restrict(&mut as_query(&mut statement)?.body, &condition)?;
        match self.prepare(&mut statement).await {
            Ok((template, _)) => Ok((callers, Some(template))),
            Err(PlanError::Invalid(_, message)) => Err(format!(
                "{message} (conditions on the changed row belong in the statement's WHERE)"
            )
            .into()),
            Err(error) => Err(error),
        }
    }

    /// Makes `statement` return its records. Returns their table, and whether it deletes them.
    fn add_returning(
        &self,
        statement: &mut Statement,
        exposed: &BTreeMap<TableId, Vec<usize>>,
    ) -> Result<Option<(TableId, bool)>, PlanError> {
        let first = Relations::of(self.catalog, statement).1.into_iter().next();
        let targets = assignments(statement)
            .iter()
            .flat_map(|it| match &it.target {
                AssignmentTarget::ColumnName(name) => std::slice::from_ref(name),
                AssignmentTarget::Tuple(names) => names,
            });
        let mut assigned: Vec<_> = targets.cloned().collect();
        let is_delete = matches!(statement, Statement::Delete(_));
        let (relation, returning) = match statement {
            Statement::Insert(insert) => {
                assigned.extend(insert.columns.clone());
                (first, &mut insert.returning)
            }
            Statement::Update(update) => (
                Relation::of(self.catalog, &update.table.relation),
                &mut update.returning,
            ),
            Statement::Delete(delete) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) =
                    &delete.from;
                (
                    from.first()
                        .and_then(|it| Relation::of(self.catalog, &it.relation)),
                    &mut delete.returning,
                )
            }
            Statement::Query(query) => match &mut *query.body {
                SetExpr::Insert(inner) | SetExpr::Update(inner) | SetExpr::Delete(inner) => {
                    return self.add_returning(inner, exposed);
                }
                _ => return Ok(None),
            },
            Statement::Merge(_) | Statement::Call(_) => return Ok(None),
            _ => return Err(
                "use INSERT, UPDATE, DELETE, MERGE, SELECT or CALL; they run in one transaction"
                    .into(),
            ),
        };
        let Some(relation) = relation.filter(|it| !it.table.key.is_empty()) else {
            return Ok(None);
        };
        let item = |column: &usize| {
            let name = quote(&relation.table.columns[*column].name);
            SelectItem::UnnamedExpr(verbatim(match self.catalog.dialect {
                Dialect::Postgres => relation.sql(*column),
                Dialect::Sqlite => format!("{name} AS {name}"),
            }))
        };
        let key = &relation.table.key;
        let columns: BTreeSet<_> = match exposed.get(&relation.id) {
            Some(columns) if !is_delete => columns.iter().copied().collect(),
            _ => assigned
                .iter()
                .filter_map(|it| relation.named(last(it)?))
                .chain(key.clone())
                .collect(),
        };
        let items = returning.get_or_insert_with(|| columns.iter().map(item).collect());
        items.extend(key.iter().map(item));
        Ok(Some((relation.id, is_delete)))
    }
}
