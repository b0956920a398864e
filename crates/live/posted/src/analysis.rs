//! Runs the planner on a statement, as the application's connection would see it.

use std::collections::BTreeSet;

use database::TableId;
use rows::PlanContext;
use sql::{Options, PlanError, Planner, Posted, QueryPlan, Recorded, Values};

use crate::statement::Statement;

/// Assumes the role of the application's connection only where that changes the rows, because
/// a plan without a role can be incremental, and is shared among users.
pub(crate) async fn plan_for_connection(
    context: PlanContext<'_>,
    statement: &Statement,
    allowed_tables: &BTreeSet<TableId>,
    recorded: Option<Recorded<'_>>,
) -> Result<QueryPlan, PlanError> {
    let catalog = context.catalog;
    let connection = statement.connection.clone().unwrap_or_default();
    let session = connection.session(&statement.search_path, catalog);
    let posted = Posted {
        params: &statement.params,
        substitutions: &statement.substitutions,
        search_path: if statement.search_path.is_empty() {
            &connection.search_path
        } else {
            &statement.search_path
        },
        session: &session,
        stated_role: connection.role.as_deref(),
        allowed_tables,
    };
    let plan_as = |role| {
        let options = Options {
            values: Values::Json,
            follows_clock: statement.refresh_ms.is_some(),
            capture: context.limits.database.capture,
            role,
            settings: Some(&context.config.settings),
            posted: Some(posted),
            recorded,
            ..Options::default()
        };
        let planner = Planner::new(context.database, catalog, context.limits.result_rows);
        Box::pin(
            planner
                .with(options)
                .query(&statement.sql, "true", statement.key.as_deref()),
        )
    };
    let outcome = plan_as(statement.role.as_deref()).await;
    let role = session.role.as_deref();
    match outcome {
        _ if statement.role.is_some() || role.is_none() => outcome,
        Ok(plan) if plan.audit.is_filtered => plan_as(role).await,
        // Only under a role can a statement call functions such as `auth.uid()`.
        Err(error @ PlanError::Invalid(..)) => plan_as(role).await.or(Err(error)),
        outcome => outcome,
    }
}
