//! Plans a posted statement by its [`Form`], which it shares with those that differ in values.

use std::sync::Arc;

use auth::Claims;
use matcher::OutputGuard;
use quota::Account;
use rows::Core;
use rows::fault;
use rows::planning;
use serde_json::Value as Json;
use source::{Code, Fault};
use sql::{Form, by_name};

use crate::handle::Grant;
use crate::plan::{self, Planned};
use crate::statement::Statement;

/// A plan, and the values with which it gives the result of one statement.
pub(super) struct Filled {
    pub(super) planned: Planned,
    pub(super) params: Vec<Json>,
    /// See [`Form::numbers`].
    pub(super) numbers: Vec<Option<usize>>,
}

/// Plans the form of `statement`. If that fails, or does not accept the values, the statement gets
/// a plan of its own, or the error that its author can understand. Cancel-safe.
pub(super) async fn planned(
    core: &Arc<Core>,
    statement: &Statement,
    params: &[Json],
) -> Result<Filled, Fault> {
    let as_posted = async || {
        Ok(Filled {
            planned: plan::planned(core, statement.clone().into()).await?,
            params: params.to_vec(),
            numbers: (1..=params.len()).map(Some).collect(),
        })
    };
    let Some((common, form)) = form_of(core, statement, params)? else {
        return as_posted().await;
    };
    let is_known = |statement: &Statement| core.was_planned(&statement.name());
    if !is_known(&common) && is_known(statement) {
        return as_posted().await;
    }
    let filled = |planned| Filled {
        planned,
        params: form.params,
        numbers: form.numbers,
    };
    match plan::planned(core, common.into()).await.map(filled) {
        Ok(filled) if filled.is_valid() => Ok(filled),
        Err(fault) if fault.code != Code::BadBody => Err(fault),
        outcome if Form::is_too_long(&statement.sql, core.dialect()?) => outcome,
        _ => as_posted().await,
    }
}

impl Filled {
    /// Returns the result that `grant` stands for, and true if it is new. It counts against the
    /// user of the grant, or else against `caller`.
    pub(super) fn acquire(
        &self,
        core: &Core,
        grant: &Grant,
        caller: Account,
    ) -> Result<(OutputGuard, bool), Fault> {
        let query = &self.planned.query;
        let is_replaced = |tables| !planning::keeps_resolution(query, Some(tables));
        if grant.tables.is_some_and(is_replaced) {
            return Err(Code::QueryFailed.into());
        }
        let claims = Claims::new(grant.claims.clone(), None);
        let settings = grant.settings.clone().unwrap_or_default();
        let inputs = &query.plan.inputs;
        let bound = inputs.bind_with(&claims, &by_name(&self.params), &settings);
        let caller = Account::user(grant.audience()).unwrap_or(caller);
        let acquired = core.acquire(query, bound.map_err(fault::unbound)?, &caller)?;
        if let Some(name) = &grant.name {
            core.stats().label(query, name);
        }
        Ok(acquired)
    }

    fn is_valid(&self) -> bool {
        let inputs = &self.planned.query.plan.inputs;
        inputs.accepts(&by_name(&self.params))
    }
}

/// Returns `None` if the statement is its own form.
fn form_of(
    core: &Core,
    statement: &Statement,
    params: &[Json],
) -> Result<Option<(Statement, Form)>, Fault> {
    if !statement.substitutions.is_empty() {
        return Ok(None);
    }
    let form = Form::of(&statement.sql, params, core.dialect()?)
        .map_err(|detail| Fault::detailed(Code::TooLarge, detail))?;
    let pair = form.map(|form| {
        let common = Statement {
            sql: form.sql.clone(),
            params: form.classes.clone(),
            substitutions: form.substitutions.clone(),
            ..statement.clone()
        };
        (common, form)
    });
    Ok(pair.filter(|(common, _)| common != statement))
}
