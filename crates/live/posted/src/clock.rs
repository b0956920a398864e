//! Keeps the times in a posted statement from standing still: the current time advances with
//! `refresh`, and any other that moves is replaced when the page renews its handle.

use std::sync::Arc;

use jiff::Timestamp;
use rows::Core;
use serde_json::Value as Json;
use source::Fault;
use sql::{ClockCheck, MovingBounds, ParamClass};

use crate::form::{self, Filled};
use crate::statement::Statement;

/// Plans `statement`, after putting the database's clock in place of the `params` that should
/// advance, which it removes. Also returns the warnings for the backend. Cancel-safe.
pub(super) async fn planned(
    core: &Arc<Core>,
    statement: &mut Statement,
    params: &mut Vec<Json>,
    is_fixed: Option<bool>,
    now: Timestamp,
) -> Result<(Filled, Vec<String>), Fault> {
    let filled = form::planned(core, statement, params).await?;
    let time_zone = core.database().time_zone();
    let check = ClockCheck {
        sql: &statement.sql,
        params,
        numbers: &filled.numbers,
        plan: &filled.planned.query.plan,
        has_refresh: statement.refresh_ms.is_some(),
        is_fixed,
        time_zone: time_zone.as_deref(),
        now,
    };
    let outcome = check.run();
    let Some((sql, kept)) = outcome.replacement else {
        return Ok((filled, outcome.warnings));
    };
    statement.sql = sql;
    statement.params = kept.iter().map(ParamClass::of).collect();
    *params = kept;
    let filled = form::planned(core, statement, params).await?;
    Ok((filled, outcome.warnings))
}

/// True if the backend would probably compute other values for `filled` later.
pub(super) fn has_moving_time(bounds: &mut MovingBounds, filled: &Filled, now: Timestamp) -> bool {
    let sql = &filled.planned.statement.sql;
    let dialect = filled.planned.query.catalog.dialect;
    bounds.has_moving_time(sql, dialect, &filled.params, now)
}
