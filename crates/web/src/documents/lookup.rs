//! Searching documents by tag and title.

use documents::{Lookup, LookupRequest};
use source::{Code, Fault};
use tidings_http::answer::Answer;
use tidings_http::blocking;
use wire::limits;

use super::error::directory_fault;
use super::listing::at;
use super::{json, parse_target};
use crate::app::Call;

/// The query that every document matches.
pub(super) const ANY: &str = "*";

pub(super) async fn lookup(call: Call) -> Result<Answer, Fault> {
    let scope = parse_target(call.query.one("in")?.unwrap_or("/"))?.path;
    let lookup = question(&call, call.query.one("q")?.unwrap_or(ANY))?;
    let turn = call.turn().await?;
    let searching = blocking::run("search documents", move || {
        let _turn = turn;
        let service = &call.app.documents;
        service.refresh()?;
        let cursor = service.feed().head();
        let found = service.lookup(&call.principal.caller, &scope, &lookup)?;
        let rows = found.matches.rows.into_iter().map(|row| json::Match {
            importance: row.importance,
            path: row.path.as_str().to_owned(),
            tags: row.tags,
            title: row.title,
        });
        let body = json::Matches {
            complete: found.complete,
            cursor,
            matches: rows.collect(),
            path: scope.with_slash(),
        };
        Ok(at(&body.cursor, &body))
    });
    Ok(searching.await?.map_err(directory_fault)?.into())
}

/// Combines `terms` with the filter and the limit of the request.
pub(super) fn question(call: &Call, terms: &str) -> Result<Lookup, Fault> {
    let query = &call.query;
    let mut clauses = Vec::new();
    let kind = query.one("type")?;
    for (key, value) in query
        .all("tag")
        .map(|tag| ("tag", tag))
        .chain(kind.map(|it| ("type", it)))
    {
        if value.contains(',') {
            let detail = format!("`{key}` must not contain a comma: {value:?}");
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
        clauses.push(format!("{key}={value}"));
    }
    clauses.extend(query.one("filter")?.map(str::to_owned));
    query.number("limit", 1..=limits::LOOKUP_ROWS_MAX as u64)?;
    Lookup::parse(LookupRequest {
        query: terms,
        filter: Some(&clauses.join(",")),
        limit: query.one("limit")?,
        mode: None,
    })
    .map_err(|fault| Fault::detailed(Code::BadParameter, fault.to_string()))
}
