//! Plans a mutation.

use std::sync::Arc;

use sql::{MutationPlan, Options, PlanError, Planner};

use super::{Loader, default_policy, is_authors_error, policy};
use crate::config::MutationSpec;
use crate::schema::mutation::Mutation;
use crate::schema::refusals;
use crate::schema::tenants::Declaration;

impl Loader<'_> {
    pub(super) async fn mutation(
        &mut self,
        name: &str,
        spec: &MutationSpec,
    ) -> Result<(), PlanError> {
        check_keys(spec)?;
        let default = || spec.row_security.as_deref().map(default_policy);
        let policy = policy(spec.policy.as_deref().or_else(default));
        let planned = async { self.plan_mutation(spec, policy.clone()?).await }.await;
        // A faulty policy must not hide the refusals of the SQL.
        if planned.as_ref().is_err_and(is_authors_error)
            && let Ok(plan) = self.plan_mutation(spec, "true").await
        {
            self.check_mutation(name, spec, &plan, "true").await?;
        }
        let plan = planned?;
        self.check_mutation(name, spec, &plan, policy?).await?;
        let subject = format!("the mutation `{name}`");
        self.add_warnings(&subject, &plan.warnings);
        match Mutation::new(spec, plan, self.config) {
            Ok(mutation) if self.refusals.is_empty() => {
                let mutations = &mut self.schema.mutations;
                mutations.insert(name.to_owned(), Arc::new(mutation));
            }
            Ok(_) => {}
            Err(errors) => self.refusals.extend(errors),
        }
        Ok(())
    }

    /// Adds to the refusals.
    async fn plan_mutation(
        &mut self,
        spec: &MutationSpec,
        policy: &str,
    ) -> Result<MutationPlan, PlanError> {
        let planner = Planner::new(
            self.database,
            &self.schema.capture.catalog,
            self.limits.result_rows,
        );
        let role = spec.row_security.as_deref();
        let options = Options {
            values: self.config.values,
            params: spec.params.as_ref(),
            role,
            settings: role.map(|_| &self.config.settings),
            reads_settings: spec.reads_settings.as_deref(),
            tenant_claim: Some(self.config.tenant_claim()),
            unfiltered_tables: spec.unfiltered_tables.as_deref().unwrap_or_default(),
            ..Options::default()
        };
        let planner = planner.with(options);
        let statements = spec.sql.as_deref().unwrap_or_default();
        let counts_rows = spec.require_rows != Some(false);
        let planned = planner.mutation(statements, policy, &self.schema.exposed, counts_rows);
        let (planned, refusals) = Box::pin(planned).await;
        self.refusals.extend(refusals);
        planned
    }

    async fn check_mutation(
        &mut self,
        name: &str,
        spec: &MutationSpec,
        plan: &MutationPlan,
        policy: &str,
    ) -> Result<(), PlanError> {
        self.refusals.extend(refusals::of_mutation(spec, plan));
        let mut tenant_use = plan.tenant_use.clone();
        let tables = Vec::from_iter(plan.tables.iter().copied());
        if spec.row_security.is_none()
            && !spec.bypass_row_security
            && let Some(role) = self.refuse_bypass(&tables, true).await?
        {
            let advised = MutationSpec {
                row_security: Some(role),
                ..spec.clone()
            };
            tenant_use = self.plan_mutation(&advised, policy).await?.tenant_use;
        }
        self.tenant_uses
            .push((Declaration::Mutation(name.to_owned()), tenant_use));
        let mut returned = plan.steps.iter().flat_map(|step| &step.returning);
        if returned.any(|returning| returning.is_key_hidden) {
            self.require_key_secret();
        }
        Ok(())
    }
}

fn check_keys(spec: &MutationSpec) -> Result<(), PlanError> {
    let has_sql = spec
        .sql
        .as_ref()
        .is_some_and(|statements| !statements.is_empty());
    let (key, message) = if has_sql == spec.action.is_some() {
        ("sql", "set exactly one of `sql` and `action`")
    } else if has_sql && spec.params.is_some() {
        (
            "params",
            "SQL determines its own parameters; remove this key",
        )
    } else if !has_sql && spec.row_security.is_some() {
        (
            "row_security",
            "an action writes with the application's own role; remove this key",
        )
    } else {
        return Ok(());
    };
    Err(PlanError::Malformed(key, message.to_owned()))
}
