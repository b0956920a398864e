//! Lets a parameter that is the current time advance with `refresh`.

use std::sync::Arc;

use jiff::Timestamp;
use serde_json::Value as Json;
use source::Fault;
use sql::{ClockCheck, ParamClass};

use super::cache::Planned;
use super::handle::Statement;
use super::plan;
use crate::shared::Shared;

/// Plans `statement`, with the database's clock in place of the `params` that should advance, which
/// it removes. Also returns the warnings for the backend. Cancel-safe.
pub(super) async fn planned(
    shared: &Arc<Shared>,
    statement: Statement,
    params: &mut Vec<Json>,
    now: Timestamp,
) -> Result<(Planned, Vec<String>), Fault> {
    let planned = plan::planned(shared, Arc::new(statement)).await?;
    let check = ClockCheck {
        sql: &planned.statement.sql,
        params,
        plan: &planned.query.plan,
        has_refresh: planned.statement.refresh_ms.is_some(),
        time_zone: shared.database.time_zone(),
        now,
    };
    let outcome = check.run();
    let Some((sql, kept)) = outcome.replacement else {
        return Ok((planned, outcome.warnings));
    };
    let statement = Statement {
        sql,
        params: kept.iter().map(ParamClass::of).collect(),
        ..Statement::clone(&planned.statement)
    };
    *params = kept;
    let planned = plan::planned(shared, Arc::new(statement)).await?;
    Ok((planned, outcome.warnings))
}
