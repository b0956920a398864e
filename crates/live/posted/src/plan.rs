//! Tells the core how a statement is planned, and what the configuration must allow for it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use matcher::{Query, QueryKind, RecordOrigin};
use rows::schema::definition_digest;
use rows::{
    Config, Core, PlanContext, PlanFailure, QuerySpec, SecretColumns, StatementQuota, planning,
    tables,
};
use source::{Code, Fault};
use tracing::warn;

use crate::analysis::plan_for_connection;
use crate::statement::{Recorded, Statement};
use crate::{handle, recorded};

/// A statement and its plan.
#[derive(Clone, Debug)]
pub(crate) struct Planned {
    pub(crate) statement: Arc<Statement>,
    pub(crate) query: Arc<Query>,
}

/// Returns the statement's plan, whose tables the stream covers. Cancel-safe.
pub(crate) async fn planned(core: &Arc<Core>, statement: Arc<Statement>) -> Result<Planned, Fault> {
    let query = planning::plan(core, statement.clone()).await?;
    Ok(Planned { statement, query })
}

impl rows::Statement for Statement {
    fn name(&self) -> String {
        self.name()
    }

    fn sql(&self) -> &str {
        &self.sql
    }

    fn quota(&self) -> StatementQuota {
        StatementQuota {
            key: self.quota_key(),
            is_recorded: self.recorded.is_some(),
            // Statements beyond the limit fall back to these, of which there is one for each table.
            is_exempt: matches!(self.recorded, Some(Recorded::Relation { .. })),
        }
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Query, PlanFailure>> {
        let Some(recorded) = &self.recorded else {
            return Box::pin(plan(context, self));
        };
        Box::pin(async move {
            let query = recorded::plan(context, self, recorded).await;
            query.map_err(|error| PlanFailure::new(error, context.catalog))
        })
    }

    fn check(&self, query: &Query, config: &Config) -> Result<(), Fault> {
        match self.recorded {
            Some(_) => Ok(()),
            None => check(config, self, query),
        }
    }

    /// Each handle is opened again when its page resubscribes. A recording expires.
    fn survives_reload(&self, previous: &Config, next: &Config) -> bool {
        if self.recorded.is_some() {
            return recorded_tables(previous) == recorded_tables(next);
        }
        let [previous, next] =
            [previous, next].map(|config| handle::secrets(config).unwrap_or_default());
        previous.iter().all(|secret| next.contains(secret))
    }
}

fn recorded_tables(config: &Config) -> Option<[&[String]; 2]> {
    let recordings = config.recordings.as_ref()?;
    Some([&recordings.tables, &recordings.ignore])
}

async fn plan(context: PlanContext<'_>, statement: &Statement) -> Result<Query, PlanFailure> {
    let catalog = context.catalog.clone();
    let allowed_tables = tables::allowed(&context.config.live_tables, &catalog);
    let mut plan = plan_for_connection(context, statement, &allowed_tables, None)
        .await
        .map_err(|error| PlanFailure::new(error, &catalog))?;
    plan.record_table = None;
    let secrets = handle::secrets(context.config).map_err(PlanFailure::Invalid)?;
    let secret = secrets[0].digests();
    let name = statement.name();
    let kind = format!("live:{}", secret.digest(&name, &[]));
    let key_secret = plan.is_key_hidden().then_some(secret);
    let query = Query {
        definition: definition_digest(&QuerySpec::default(), &kind, &plan, key_secret.as_ref()),
        refresh: statement.refresh_ms.map(Duration::from_millis),
        key_secret,
        origins: RecordOrigin::all(&plan, &catalog, |id| catalog.tables[id].name.clone()),
        ..Query::new(name, QueryKind::Posted, kind, plan, catalog)
    };
    if statement.connection.is_none() {
        for warning in &query.plan.warnings {
            let title = context.stats.title(&query);
            warn!(title = &*title, "in a posted statement, {warning}");
        }
    }
    Ok(query)
}

/// Refuses a statement that reads a table or sends a column which `[live]` does not allow.
fn check_allowed(config: &Config, query: &Query) -> Result<(), Fault> {
    let plan = &query.plan;
    tables::check(&config.live_tables, &plan.source_tables, &query.catalog)?;
    let Some(found) = SecretColumns::find(&plan.exposure.names, &config.live_allowed_columns)
    else {
        return Ok(());
    };
    let detail = format!(
        "{found}; select only the columns that the user may see, or add {} to [live]",
        found.line()
    );
    Err(Fault::detailed(Code::BadBody, detail))
}

/// Refuses a statement unless all that it reads is known and allowed.
fn check(config: &Config, statement: &Statement, query: &Query) -> Result<(), Fault> {
    let plan = &query.plan;
    check_allowed(config, query)?;
    let stated_role = statement
        .connection
        .as_ref()
        .and_then(|state| state.role.as_ref());
    let has_role = statement.role.is_some() || stated_role.is_some();
    let mut tables = plan.tables().map(|id| &query.catalog.tables[id]);
    let detail = if let Some(table) = tables.find(|table| table.has_row_security && !has_role) {
        format!(
            "`{}` has row-level security; pass the `role` and `claims` to read it with, or the \
             application's own role as `connection.role`",
            table.name
        )
    } else if let Some(cause) = &plan.audit.fallback {
        format!("sql: {cause}; rewrite the statement, or declare it under [queries.NAME]")
    } else {
        return Ok(());
    };
    Err(Fault::detailed(Code::BadBody, detail))
}
