//! Reads of aggregates, lists and shards.

use events::limits::PAGE_ITEMS_MAX;
use events::{Action, EventLog, ListOptions, LogOptions, ReadOptions, Scope, TimeRange};
use hyper::StatusCode;
use serde::Serialize;
use source::{Code, Fault, Since};
use tidings_http::answer::{self, Answer, JSON};
use tidings_http::blocking;

use super::{event_log, key, version};
use crate::app::Call;

const LIMIT_DEFAULT: usize = 1_000;

pub(super) async fn aggregate(call: Call) -> Result<Answer, Fault> {
    let key = key(&call)?;
    let options = ReadOptions {
        from: version(&call, "from")?,
        to: version(&call, "to")?,
        backwards: call.query.flag("backwards")?,
        types: types(&call),
        limit: limit(&call)?,
    };
    respond(&call, Scope::from(&key), move |log, _| {
        log.read(&key, &options)
    })
    .await
}

pub(super) async fn list(call: Call) -> Result<Answer, Fault> {
    let parent: Vec<&str> = call.params.iter().map(|(_, value)| &**value).collect();
    let options = ListOptions {
        after: call.query.one("after")?.map(Into::into),
        deleted: call.query.flag("deleted")?,
        limit: limit(&call)?,
    };
    respond(&call, EventLog::list_scope(&parent)?, move |log, scope| {
        log.list(scope, &options)
    })
    .await
}

pub(super) async fn log(call: Call) -> Result<Answer, Fault> {
    let since = match call
        .query
        .one("since")?
        .filter(|it| !it.is_empty())
        .map(Since::parse)
    {
        Some(Since::After(cursor)) => Some(cursor),
        Some(_) => {
            return Err(Fault::detailed(
                Code::BadParameter,
                "`since` must be a cursor, EPOCH:SEQUENCE",
            ));
        }
        None => None,
    };
    let options = LogOptions {
        since,
        backwards: call.query.flag("backwards")?,
        times: TimeRange::parse(call.query.one("from_time")?, call.query.one("to_time")?)?,
        types: types(&call),
        limit: limit(&call)?,
        split: call.query.flag("split")?,
    };
    let scope = call.query.one("scope")?.unwrap_or_default().parse()?;
    respond(&call, scope, move |log, scope| {
        log.read_log(scope, &options)
    })
    .await
}

pub(super) fn stats(call: &Call) -> Result<Answer, Fault> {
    let log = event_log(call)?;
    log.policies().check(
        Action::Read,
        [None; 3],
        &call.principal,
        &call.context.access(),
    )?;
    Ok(answer::json(StatusCode::OK, &log.stats()).into())
}

/// Authorises `scope`, and runs `read` off the runtime.
async fn respond<T: Serialize>(
    call: &Call,
    scope: Scope,
    read: impl FnOnce(&EventLog, &Scope) -> Result<T, Fault> + Send + 'static,
) -> Result<Answer, Fault> {
    let log = event_log(call)?.clone();
    log.policies()
        .check_scope(&scope, &call.principal, &call.context.access())?;
    log.catch_up(&scope).await?;
    let _turn = call.turn().await?;
    let encode =
        move || serde_json::to_vec(&read(&log, &scope)?).map_err(|_| Fault::new(Code::Internal));
    let body = blocking::run("read events", encode).await??;
    Ok(call
        .context
        .reserve(
            call.principal.account(),
            answer::typed(StatusCode::OK, JSON, body),
        )
        .await?
        .into())
}

fn types(call: &Call) -> Vec<String> {
    call.query.all("type").map(Into::into).collect()
}

fn limit(call: &Call) -> Result<usize, Fault> {
    let limit = call.query.number("limit", 1..=PAGE_ITEMS_MAX as u64)?;
    Ok(limit.map_or(LIMIT_DEFAULT, |it| it as usize))
}
