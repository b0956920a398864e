//! Plans a mutation.

mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Dialect, TableId, quote};
use serde_json::Value as Json;

use self::writes::Writes;
use crate::audit::Audit;
use crate::bind::{Op, Target, Tree, bind};
use crate::clause::at;
use crate::error::PlanError;
use crate::escape::TenantUse;
use crate::exposure::Exposure;
use crate::input::{BindError, Inputs, Params, Source, Template};
use crate::output::OutputColumn;
use crate::parse;
use crate::planner::{Planner, Prepared};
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
    /// The tables and views that they read or write, apart from those of functions and triggers.
    pub tables: BTreeSet<TableId>,
    /// How it separates tenants.
    pub tenant_use: Arc<TenantUse>,
    /// The forms that work, but should be written differently.
    pub warnings: BTreeSet<String>,
}

impl MutationPlan {
    /// The path of each claim that the statements or the SQL of the policy name.
    pub fn claims(&self) -> impl Iterator<Item = &Vec<String>> {
        let inputs = self.inputs.all.iter();
        inputs.filter_map(|input| match &input.source {
            Source::Claim(path) => Some(path),
            _ => None,
        })
    }

    /// Fails if `name` is a parameter that cannot have `value`.
    pub fn check_param(&self, name: &str, value: &Json) -> Result<(), BindError> {
        let mut alone = self.inputs.clone();
        let source = Source::Param(name.to_owned());
        alone.all.retain(|input| input.source == source);
        alone.normalize(&mut Params::from_iter([(name.to_owned(), value.clone())]))?;

        let param = self.inputs.params().find(|param| param.name == name);
        let labels = param.map(|param| param.labels).unwrap_or_default();
        let items = match value {
            Json::Array(items) => items.as_slice(),
            single => std::slice::from_ref(single),
        };
        let is_label = |item: &Json| labels.iter().any(|label| item == label);
        if labels.is_empty() || items.iter().all(is_label) {
            return Ok(());
        }
        let message = format!("`{name}` must be one of: {}", labels.join(", "));
        Err(BindError::Param(message))
    }
}

/// One statement of a mutation.
#[derive(Clone, Debug)]
pub struct Step {
    /// The SQL.
    pub template: Template,
    /// The records that it returns, if it changes a table with a primary key.
    pub returning: Option<Returning>,
    /// True if it has an INSERT, UPDATE, DELETE or MERGE.
    pub is_write: bool,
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
    /// What the caller's records disclose.
    pub exposure: Exposure,
}

impl Planner<'_> {
    /// Plans `statements` under `policy`.
    ///
    /// A statement without RETURNING returns the `exposed` columns of its table. For other tables,
    /// it returns the key and the columns that it assigns.
    ///
    /// With `counts_rows`, a statement that writes has a row count or returns a row only if each of
    /// its writes has affected one.
    ///
    /// It also returns the refusals. Unless there is none, the plan must not be served.
    pub async fn mutation(
        mut self,
        statements: &[String],
        policy: &str,
        exposed: &BTreeMap<TableId, Vec<usize>>,
        counts_rows: bool,
    ) -> (Result<MutationPlan, PlanError>, Vec<PlanError>) {
        let planned = self.plan_mutation(statements, policy, exposed, counts_rows);
        (Box::pin(planned).await, self.refusals)
    }

    async fn plan_mutation(
        &mut self,
        statements: &[String],
        policy: &str,
        exposed: &BTreeMap<TableId, Vec<usize>>,
        counts_rows: bool,
    ) -> Result<MutationPlan, PlanError> {
        if let Some(role) = self.options.role {
            self.bind_identity(role);
        }
        for (name, declaration) in self.options.params.into_iter().flatten() {
            let declared = self.inputs.declare(name, declaration);
            declared.map_err(|message| PlanError::Malformed("params", message))?;
        }
        let mut steps = Vec::new();
        let mut tables = BTreeSet::new();
        let mut trees = Vec::new();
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
            tables.extend(self.used_tables(sql, &prepared));
            let returning = target.map(|target| self.returning(&prepared, target, exposed));
            let returning = returning.transpose()?;
            let writes = Writes::find(&prepared.text);
            let template = if counts_rows {
                self.counted_template(&prepared, &writes).await?
            } else {
                prepared.template.clone()
            };
            let is_write = !writes.is_empty();
            steps.push(Step {
                template,
                returning,
                is_write,
            });
            trees.push((prepared.tree, is_write && counts_rows));
        }
        let (callers, guard) = self
            .guard(policy)
            .await
            .map_err(|error| error.at("policy"))?;
        let guard_tree = guard.as_ref().map(|guard| (&guard.tree, true));
        let trees = trees.iter().map(|(tree, is_required)| (tree, *is_required));
        let trees = Vec::from_iter(trees.chain(guard_tree));
        let audit = self.audit_role(&tables, &trees).await?;
        Ok(MutationPlan {
            tenant_use: self.tenant_use(&trees, &callers, &audit)?,
            inputs: self.inputs.clone(),
            callers,
            guard: guard.map(|guard| guard.template),
            steps,
            tables,
            warnings: self.warnings.clone(),
        })
    }

    /// Checks the role, if there is one, and adds an input for each setting. `tables` are those of
    /// the statements, and `trees` also has the guard.
    async fn audit_role(
        &mut self,
        tables: &BTreeSet<TableId>,
        trees: &[(&Tree, bool)],
    ) -> Result<Audit, PlanError> {
        let mut audit = Audit::default();
        if self.options.role.is_none() {
            return Ok(audit);
        }
        let catalog = self.catalog;
        let occurrences = trees.iter().flat_map(|(tree, _)| &tree.occurrences);
        let mut tables = tables.clone();
        tables.extend(occurrences.filter_map(|occurrence| occurrence.table));
        let select =
            |id: &TableId| format!(" UNION SELECT 1 FROM {}", catalog.tables[*id].sql_name());
        let sql = format!("SELECT 1{}", String::from_iter(tables.iter().map(select)));
        let session = self.session_as(self.options.role);
        let reads = self.database.writes_as(&session, &sql).await;
        let reads = reads.map_err(|error| PlanError::from_database(error).at("row_security"))?;
        let exemption = reads.exemption.as_ref();
        let exemption = exemption.map(|cause| format!("{cause}; use a role that they apply to"));
        if let Some(problem) = reads.refusal.clone().or(exemption) {
            return Err(PlanError::Invalid("row_security", problem));
        }
        let text = Text::new(&sql, catalog.dialect)?;
        let settings = self.review_settings(&text, &reads.statement, &reads.policies)?;
        self.bind_settings(&settings);
        // The policies of the tables that a function or a procedure uses are unknown.
        let is_own_call =
            |op: &Op| matches!(op, Op::Call(name) if catalog.definitions.contains_key(name));
        let has_unknown_tables = trees.iter().any(|(tree, _)| {
            tree.unresolved.is_some() || tree.exprs.iter().any(|expr| is_own_call(&expr.op))
        });
        self.bind_other_settings(has_unknown_tables);
        self.add_conditions(&reads, &mut audit)?;
        Ok(audit)
    }

    /// The records of a statement that has had its `table`'s key added to RETURNING.
    fn returning(
        &self,
        prepared: &Prepared,
        (table, is_delete): (TableId, bool),
        exposed: &BTreeMap<TableId, Vec<usize>>,
    ) -> Result<Returning, PlanError> {
        let stored = &self.catalog.tables[table];
        let mut columns = self.output_columns(prepared)?;
        columns.truncate(columns.len() - stored.key.len());
        let is_visible = |key: &usize| {
            let is_exposed = exposed.get(&table).is_none_or(|all| all.contains(key));
            let name = &stored.columns[*key].name;
            columns.iter().any(|column| column.name == *name) && (is_exposed || !is_delete)
        };
        let is_key_hidden = !stored.key.iter().all(is_visible);
        // Of a deleted record, the caller receives only the key.
        let exposure = match is_delete && is_key_hidden {
            true => Exposure::default(),
            false => Exposure::find(prepared, &columns),
        };
        Ok(Returning {
            table,
            columns,
            is_delete,
            is_key_hidden,
            exposure,
        })
    }

    /// Where the binder has not understood `sql`, as in MERGE, any word can name a table.
    fn used_tables(&self, sql: &str, prepared: &Prepared) -> Vec<TableId> {
        let occurrences = prepared.tree.occurrences.iter();
        let mut used = Vec::from_iter(occurrences.filter_map(|occurrence| occurrence.table));
        if prepared.tree.unresolved.is_some() {
            let mut names = BTreeSet::new();
            parse::names(self.catalog, sql, &mut names);
            let tables = &self.catalog.tables;
            let is_named = |id: &TableId| names.contains(&tables[*id].name.to_ascii_lowercase());
            used.extend((0..tables.len()).filter(is_named));
        }
        used
    }

    async fn counted_template(
        &mut self,
        prepared: &Prepared,
        writes: &Writes<'_>,
    ) -> Result<Template, PlanError> {
        let target = prepared.tree.root.target.as_ref();
        let table = target.and_then(|target| prepared.tree.occurrences[target.occurrence].table);
        let needs_returning = match self.catalog.dialect {
            Dialect::Mysql | Dialect::Postgres => false,
            // SQLite reports no changes for a view, since only its INSTEAD OF triggers write.
            Dialect::Sqlite => table.is_some_and(|id| self.catalog.tables[id].view.is_some()),
        };
        let counted = writes.counted(needs_returning);
        let Some(text) = counted.map_err(PlanError::malformed)? else {
            return Ok(prepared.template.clone());
        };
        let template = self.inputs.template(&text);
        let described = self.describe(&template.sql).await;
        described.map_err(|error| PlanError::from_database(error).at("require_rows"))?;
        Ok(template)
    }

    async fn guard(&mut self, policy: &str) -> Result<(CallerPolicy, Option<Prepared>), PlanError> {
        let select = self.text("SELECT 1")?;
        match self.apply_policy(policy, &select).await {
            Err(PlanError::Invalid(_, message)) => Err(format!(
                "{message} (conditions on the changed row belong in the statement's WHERE)"
            )
            .into()),
            applied => applied,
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
            returned,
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
        let has_returning = !returned.is_empty() || tree.root.is_open;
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
