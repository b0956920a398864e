//! Plans a mutation.

use std::collections::{BTreeMap, BTreeSet};

use database::{Dialect, TableId, quote};

use crate::bind::{Target, bind};
use crate::clause::at;
use crate::error::PlanError;
use crate::input::{Inputs, Template};
use crate::output::OutputColumn;
use crate::planner::Planner;
use crate::policy::CallerPolicy;
use crate::text::Text;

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
    /// See [`QueryPlan::resolved_names`](crate::QueryPlan::resolved_names).
    pub resolved_names: BTreeSet<String>,
    /// The forms that work, but should be written differently.
    pub warnings: BTreeSet<String>,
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
        for (name, declaration) in self.options.params.into_iter().flatten() {
            let declared = self.inputs.declare(name, declaration);
            declared.map_err(|message| PlanError::Malformed("params", message))?;
        }
        let mut steps = Vec::new();
        for sql in statements {
            let mut text = self.text(sql)?;
            let target = self.add_returning(&mut text, exposed)?;
            let prepared = self.prepare(text).await?;
            if let Some(unresolved) = prepared
                .tree
                .unresolved
                .as_ref()
                .filter(|_| !prepared.tree.is_parsed)
            {
                return Err(format!("{}; write it in another form", unresolved.message).into());
            }
            let mut columns = self.output_columns(&prepared)?;
            let returning = target.map(|(table, is_delete)| {
                columns.truncate(columns.len() - self.catalog.tables[table].key.len());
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
                template: prepared.template,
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
            resolved_names: self.resolved_names,
            warnings: self.warnings,
        })
    }

    async fn guard(&mut self, policy: &str) -> Result<(CallerPolicy, Option<Template>), PlanError> {
        let select = self.text("SELECT 1")?;
        match self.apply_policy(policy, &select).await {
            Ok((callers, guard)) => Ok((callers, guard.map(|prepared| prepared.template))),
            Err(PlanError::Invalid(_, message)) => Err(format!(
                "{message} (conditions on the changed row belong in the statement's WHERE)"
            )
            .into()),
            Err(error) => Err(error),
        }
    }

    /// Makes a statement return its records. Returns their table, and whether it deletes them.
    fn add_returning(
        &self,
        text: &mut Text,
        exposed: &BTreeMap<TableId, Vec<usize>>,
    ) -> Result<Option<(TableId, bool)>, PlanError> {
        if !text.is(
            0,
            "insert|replace|update|delete|merge|call|select|with|values|(",
        ) {
            return Err(PlanError::malformed(
                "use INSERT, UPDATE, DELETE, MERGE, SELECT or CALL; they run in one transaction",
            ));
        }
        let tree = bind(text, self.catalog, &[])?;
        let Some(Target {
            occurrence,
            assigned,
            is_delete,
            has_returning,
        }) = tree.root.target
        else {
            return Ok(None);
        };
        let occurrence = &tree.occurrences[occurrence];
        let Some(id) = occurrence
            .table
            .filter(|id| !self.catalog.tables[*id].key.is_empty())
        else {
            return Ok(None);
        };
        let table = &self.catalog.tables[id];
        let columns: BTreeSet<&usize> = match exposed.get(&id) {
            _ if has_returning => BTreeSet::new(),
            Some(columns) if !is_delete => columns.iter().collect(),
            _ => assigned.iter().chain(&table.key).collect(),
        };
        let items =
            columns
                .into_iter()
                .chain(&table.key)
                .map(|column| match self.catalog.dialect {
                    Dialect::Mysql | Dialect::Postgres => {
                        occurrence.column_sql(*column, self.catalog.dialect)
                    }
                    Dialect::Sqlite => format!("{0} AS {0}", quote(&table.columns[*column].name)),
                });
        let prefix = if has_returning { "," } else { "RETURNING" };
        let clause = format!("{prefix} {}", Vec::from_iter(items).join(", "));
        text.apply(vec![text.edit(at(text.len()), &clause)?]);
        Ok(Some((id, is_delete)))
    }
}
