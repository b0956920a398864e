//! Plans a live query.

mod policy_first;

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Dialect, TableId};

use crate::audit::Audit;
use crate::bind::Tree;
use crate::error::{PlanError, optional};
use crate::escape::TenantUse;
use crate::exposure::Exposure;
use crate::gate::Gate;
use crate::input::{Inputs, Source, Template};
use crate::origin::{self, Origin};
use crate::output::{self, OutputColumn};
use crate::planner::{Planner, Prepared, check_qualified};
use crate::policy::CallerPolicy;
use crate::recorded::RecordedPlan;
use crate::routing::ReadPlan;
use crate::scan::Scan;
use crate::text::Text;
use crate::window::WindowPlan;
use crate::{clause, infer, key};

/// How one SELECT is read and kept live.
#[derive(Clone, Debug)]
pub struct QueryPlan {
    /// What callers supply.
    pub inputs: Inputs,
    /// Decides who can use the query. The rest of the policy is part of the SQL.
    pub callers: CallerPolicy,
    /// Reads the result. With a window it has no LIMIT.
    pub select: Template,
    /// The columns that clients receive.
    pub columns: Vec<OutputColumn>,
    /// In Postgres, the base type or element type of each of them, such as `int4`.
    pub column_types: Vec<String>,
    /// The names of the further columns that `select` reads.
    pub hidden: Vec<String>,
    /// The columns of `select` that identify a row.
    pub key: Vec<usize>,
    /// The table, if the rows are its records: its own columns under their own names.
    pub record_table: Option<TableId>,
    /// Where the rows contain columns of tables.
    pub origins: Vec<Origin>,
    /// What the rows disclose. It is empty for a recorded statement, whose rows nobody receives.
    pub exposure: Exposure,
    /// How it separates tenants.
    pub tenant_use: Arc<TenantUse>,
    /// The tables that the SQL reads, without those that only the policy reads.
    pub source_tables: Vec<TableId>,
    /// The qualified names of the tables that a posted statement names without their schema, and of
    /// the application's functions that it calls.
    pub resolved_objects: BTreeSet<String>,
    /// Those of them that overload a built-in function.
    pub resolved_overloads: BTreeSet<String>,
    /// The incremental plan, or the reason why the query is re-executed.
    pub window: Result<WindowPlan, String>,
    /// The changes after which the result is read again.
    pub read: Arc<ReadPlan>,
    /// Replaces `read` if the policy either grants a caller all of a result's rows, or none.
    pub gate: Option<Gate>,
    /// Set for a recorded statement, which has neither a window nor a gate.
    pub recorded: Option<RecordedPlan>,
    /// What it reads.
    pub audit: Audit,
    /// Returns the rows of `select` more slowly, but rows that the policy denies cannot fail it.
    pub policy_first: Option<Template>,
    /// The forms that work, but should be written differently.
    pub warnings: BTreeSet<String>,
}

impl QueryPlan {
    /// Every table that the result depends on.
    pub fn tables(&self) -> impl Iterator<Item = TableId> {
        self.audit.tables.iter().copied()
    }

    /// Those of its tables that the change stream must cover.
    pub fn streamed_tables(&self) -> impl Iterator<Item = TableId> {
        self.audit.tables.difference(&self.audit.polled).copied()
    }

    /// True if the key has a column that clients do not receive.
    pub fn is_key_hidden(&self) -> bool {
        self.key.iter().any(|index| *index >= self.columns.len())
    }
}

impl Planner<'_> {
    /// Plans `sql` under `policy`. `key` names the columns that identify a row.
    pub async fn query(
        self,
        sql: &str,
        policy: &str,
        key: Option<&[String]>,
    ) -> Result<QueryPlan, PlanError> {
        let (planned, refusals) = self.query_with_refusals(sql, policy, key).await;
        refusals.into_iter().next().map_or(planned, Err)
    }

    /// Like [`query`](Self::query), but continues after a refusal, and also returns all of those.
    /// Unless there is none, the plan must not be served.
    pub async fn query_with_refusals(
        mut self,
        sql: &str,
        policy: &str,
        key: Option<&[String]>,
    ) -> (Result<QueryPlan, PlanError>, Vec<PlanError>) {
        let planned = Box::pin(self.plan_query(sql, policy, key)).await;
        (planned, self.refusals)
    }

    async fn plan_query(
        &mut self,
        sql: &str,
        policy: &str,
        key: Option<&[String]>,
    ) -> Result<QueryPlan, PlanError> {
        self.is_query = true;
        let declared = self.select(sql).await?;
        let restricted = self.apply_policy(policy, &declared.text).await;
        let (callers, restricted) = restricted.map_err(|error| error.at("policy"))?;
        let mut audit = self
            .audit_with_policy(&declared, restricted.as_ref())
            .await?;
        self.check_escapes(&declared, restricted.as_ref(), &callers, &audit)?;
        let tree = &restricted.as_ref().unwrap_or(&declared).tree;
        let tenant_use = self.tenant_use(&[(tree, false)], &callers, &audit)?;
        let source_tables = source_tables(&declared.tree, &audit);
        let columns = self.output_columns(restricted.as_ref().unwrap_or(&declared))?;
        let origins = origin::find(&declared.tree, &columns, self.catalog);
        let exposure = self.exposure(&declared, &columns);
        // A shape's filter has no condition that can fail.
        let can_deny_rows = restricted.is_some() && self.options.audit.is_none();
        let can_have_gate = restricted.is_some() && self.options.recorded.is_none();
        let unrestricted = can_have_gate.then(|| declared.text.clone());
        let input_count = self.inputs.all.len();
        let prepared = self.accept_text_too(restricted.unwrap_or(declared)).await?;
        let unrestricted = unrestricted.filter(|_| self.inputs.all.len() == input_count);
        self.review_statement(&prepared, &mut audit);
        let mut plan = QueryPlan {
            inputs: self.inputs.clone(),
            callers,
            select: prepared.template.clone(),
            columns,
            column_types: prepared.description.column_base_types.clone(),
            hidden: Vec::new(),
            key: Vec::new(),
            record_table: None,
            origins,
            exposure,
            tenant_use,
            source_tables,
            resolved_objects: std::mem::take(&mut self.resolved_objects),
            resolved_overloads: std::mem::take(&mut self.resolved_overloads),
            window: Err(audit.fallback.clone().unwrap_or_default()),
            read: self.table_wide(&prepared, &audit).into(),
            gate: None,
            recorded: None,
            audit,
            policy_first: None,
            warnings: self.warnings.clone(),
        };
        let is_scan = self.optimize(&mut plan, &prepared, key).await?;
        if can_deny_rows && plan.window.is_err() {
            let policy_first = Box::pin(self.policy_first(&prepared, is_scan)).await;
            plan.policy_first = optional(policy_first)?.flatten();
        }
        if plan.audit.fallback.is_none() {
            self.route(&mut plan, &prepared, unrestricted, is_scan)
                .await?;
        }
        let read = Arc::make_mut(&mut plan.read);
        read.select = plan.select.clone();
        read.width = plan.columns.len() + plan.hidden.len();
        plan.recorded = self.recorded_plan(&plan, &prepared);
        Ok(plan)
    }

    /// Narrows the changes that affect `plan`. `unrestricted` is its text without the policy.
    async fn route(
        &mut self,
        plan: &mut QueryPlan,
        prepared: &Prepared,
        unrestricted: Option<Text>,
        is_scan: bool,
    ) -> Result<(), PlanError> {
        let root = prepared.tree.root.select.as_ref();
        let windowed = root
            .filter(|_| plan.window.is_ok())
            .map(|select| select.from[0]);
        let read = self.read_plan(prepared, &plan.audit, windowed, is_scan);
        plan.read = read.await?.into();
        if let Some(text) =
            unrestricted.filter(|_| windowed.is_none() && !self.inputs.has_caller_session())
        {
            plan.gate = optional(Box::pin(self.gate(text, prepared, &plan.audit, is_scan)).await)?;
        }
        Ok(())
    }

    fn exposure(&self, declared: &Prepared, columns: &[OutputColumn]) -> Exposure {
        match self.options.recorded {
            Some(_) => Exposure::default(),
            None => Exposure::find(declared, columns),
        }
    }

    /// Prepares the statement as its author wrote it.
    async fn select(&mut self, sql: &str) -> Result<Prepared, PlanError> {
        let is_recorded = self.options.recorded.is_some();
        // A recorded statement is never run as the application's role.
        if let Some(role) = self.options.role.filter(|_| !is_recorded) {
            self.bind_identity(role);
        }
        let mut text = self.text(sql)?;
        self.make_analysable(&mut text)?;
        clause::check_select(&text)?;
        if let Some(posted) = &self.options.posted {
            self.resolved_objects = posted.qualify(&mut text, self.catalog)?;
            let is_form = !posted.substitutions.is_empty();
            let prepared = self.prepare(text).await?;
            let mut names = prepared.description.columns.iter().map(|(name, _)| name);
            let may_rename_column = match self.catalog.dialect {
                Dialect::Mysql | Dialect::Postgres => false,
                // It names a column without an alias by its text, which the form can have changed.
                Dialect::Sqlite => is_form && names.any(|name| name.contains('?')),
            };
            if may_rename_column && !is_recorded {
                return Err("give each column that has a value in its SQL a name with AS".into());
            }
            return Ok(prepared);
        }
        let prepared = self.prepare(text).await?;
        self.check_order(&prepared.tree);
        let unqualified = self.check_filter_names(&prepared).err();
        self.refusals.extend(unqualified);
        Ok(prepared)
    }

    /// Chooses the key, and an incremental plan if there is one. Returns true for a [`Scan`].
    async fn optimize(
        &mut self,
        plan: &mut QueryPlan,
        prepared: &Prepared,
        key: Option<&[String]>,
    ) -> Result<bool, PlanError> {
        let names = Vec::from_iter(plan.columns.iter().map(|column| &*column.name));
        let position = |name: &String| match name.parse() {
            Ok(index) if self.options.posted.is_some() && index < names.len() => Ok(index),
            _ => output::position(name, &names).map_err(|error| error.at("key")),
        };
        let key: Option<Vec<_>> = key
            .map(|key| key.iter().map(position).collect())
            .transpose()?;
        let mut scan = Scan::of(prepared, self.catalog);
        if scan.iter().zip(&key).any(|(scan, key)| scan.key != *key) {
            scan = Err("`key` is not the primary key".to_owned());
        }
        if scan
            .as_ref()
            .is_ok_and(|scan| scan.has_denied_key(&plan.audit))
        {
            scan = Err("its role may not read the primary key".to_owned());
        }
        if self.options.recorded.is_some() {
            // The key at the end of a scan's order would exclude tied rows from the boundary.
            scan = Err("it is recorded".to_owned());
        }
        if plan.audit.fallback.is_none() {
            plan.window = match &mut scan {
                Err(reason) => Err(reason.clone()),
                Ok(_) if self.options.follows_clock => Err("it has `refresh`".to_owned()),
                Ok(_) if !plan.audit.polled.is_empty() => Err("it is polled".to_owned()),
                Ok(_) if self.options.role.is_some() => {
                    Err("it is under row-level security".to_owned())
                }
                Ok(scan) => match self.window(scan).await {
                    Err(PlanError::Invalid(_, reason)) => Err(reason),
                    window => Ok(window?),
                },
            };
        }
        let Ok(scan) = scan else {
            plan.key = key.unwrap_or_else(|| key::infer(&prepared.tree, &names, self.catalog));
            return Ok(false);
        };
        let stored = Vec::from_iter(scan.columns.iter().map(|index| &scan.table.columns[*index]));
        // Clients share a record among queries, so its columns must be the same in all of them.
        let mut pairs = plan.columns.iter().zip(&stored);
        let is_record =
            pairs.all(|(sent, stored)| sent.name == stored.name && sent.kind == stored.kind);
        plan.record_table = is_record.then_some(scan.id);
        plan.hidden = stored[names.len()..]
            .iter()
            .map(|column| column.name.clone())
            .collect();
        plan.select = self.inputs.template(&scan.text(plan.window.is_err())?);
        plan.key = scan.key;
        Ok(true)
    }

    /// Attributes a refusal to the policy if the SQL alone passes.
    async fn audit_with_policy(
        &mut self,
        declared: &Prepared,
        restricted: Option<&Prepared>,
    ) -> Result<Audit, PlanError> {
        if let Some(audit) = self.options.audit {
            self.bind_settings(&audit.settings);
            return Ok(audit.clone());
        }
        match self.audit(restricted.unwrap_or(declared)).await {
            Err(error @ PlanError::Invalid(..)) if restricted.is_some() => self
                .audit(declared)
                .await
                .and_then(|_| Err(error.at("policy"))),
            audit => audit,
        }
    }

    async fn accept_text_too(&mut self, mut prepared: Prepared) -> Result<Prepared, PlanError> {
        if self.catalog.dialect.has_dynamic_types() && self.options.posted.is_none() {
            let Prepared { tree, text, .. } = &mut prepared;
            let edits = infer::accept_text_too(tree, text, self.catalog, &mut self.inputs)?;
            if !edits.is_empty() {
                text.apply(edits);
                return self.prepare(prepared.text).await;
            }
        }
        Ok(prepared)
    }

    /// A parameter is a value, so `ORDER BY :column` is valid SQL that sorts nothing.
    fn check_order(&mut self, tree: &Tree) {
        let terms = tree.selects.iter().flat_map(|select| &select.order);
        for index in terms.filter_map(|term| term.expr.input()) {
            if let Source::Param(name) = &self.inputs.all[index].source {
                self.warnings.insert(format!(
                    "`order by :{name}` sorts by a constant; declare a query for each order, or \
                     write `order by case when :{name} = 'title' then title end`"
                ));
            }
        }
    }

    /// SQL that reads a claim decides about access, as a policy does. Only the columns that it
    /// returns or sorts by can follow a migration.
    fn check_filter_names(&self, prepared: &Prepared) -> Result<(), PlanError> {
        let Prepared { tree, template, .. } = prepared;
        let is_claim = |index: &usize| matches!(self.inputs.all[*index].source, Source::Claim(_));
        if !template.inputs.iter().any(is_claim) {
            return Ok(());
        }
        let shown = tree.root.branches.iter().flat_map(|select| {
            let order = select.order.iter().map(|term| &term.expr);
            select.items.iter().chain(order)
        });
        let shown = Vec::from_iter(shown.flat_map(|expr| expr.parts()));
        let mut names = BTreeSet::new();
        for expr in &tree.movable_names {
            let is_shown = shown.iter().any(|part| std::ptr::eq(*part, &**expr));
            if let Some(column) = expr.column().filter(|_| !is_shown) {
                let alias = &tree.occurrences[column.occurrence].alias;
                names.insert(format!("{alias}.{}", expr.sql));
            }
        }
        check_qualified(&names)
    }
}

/// Those of the audited tables that the SQL reads without its policy.
fn source_tables(declared: &Tree, audit: &Audit) -> Vec<TableId> {
    let is_source = |table: &TableId| {
        let mut occurrences = declared.occurrences.iter();
        audit.fallback.is_some() || occurrences.any(|occurrence| occurrence.table == Some(*table))
    };
    audit.tables.iter().copied().filter(is_source).collect()
}
