//! The demo's middleware: a recorder as `docs/protocol/recordings.md` describes it.

use std::path::PathBuf;
use std::time::Instant;

use hyper::Request;
use hyper::header::HeaderValue;
use rusqlite::{OpenFlags, Row, params_from_iter};
use serde_json::{Value, json};
use source::{Code, Fault};
use tidings_http::answer::Answer;
use tidings_http::blocking;

use super::api::Api;
use crate::app::Call;
use crate::library;

/// The application's own connection, which notes the statements of one request.
pub(super) struct Connection {
    sqlite: rusqlite::Connection,
    statements: Vec<Value>,
}

impl Connection {
    pub(super) fn select<T>(
        &mut self,
        sql: &str,
        params: &[&str],
        read: fn(&Row<'_>) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<Vec<T>> {
        self.statements.push(json!({"sql": sql, "params": params}));
        let mut statement = self.sqlite.prepare(sql)?;
        let rows = statement.query_map(params_from_iter(params), read)?;
        rows.collect()
    }

    pub(super) fn execute(&self, sql: &str, params: &[String]) -> rusqlite::Result<()> {
        self.sqlite.execute(sql, params_from_iter(params)).map(drop)
    }
}

/// Runs `handler` on a new connection to the SQLite file `database`.
pub(super) async fn connect<T: Send + 'static>(
    database: PathBuf,
    handler: impl FnOnce(&mut Connection) -> rusqlite::Result<T> + Send + 'static,
) -> Result<T, Fault> {
    let outcome = blocking::run("use the demo's database", move || {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE;
        handler(&mut Connection {
            sqlite: rusqlite::Connection::open_with_flags(database, flags)?,
            statements: Vec::new(),
        })
    });
    let unavailable = |error| Fault::detailed(Code::DatabaseUnavailable, format!("{error}"));
    outcome.await?.map_err(unavailable)
}

/// Records the statements of `handler`, which gets the recording's ID and returns the page's HTML.
pub(super) async fn record(
    call: &Call,
    database: PathBuf,
    name: &str,
    handler: impl FnOnce(&mut Connection, &str) -> rusqlite::Result<String> + Send + 'static,
) -> Result<Answer, Fault> {
    let began = Instant::now();
    let header = |name| call.headers().get(name)?.to_str().ok();
    let is_refetch = header("tidings-refetch").is_some();
    let start = json!({"name": name, "refetch": is_refetch, "replaces": header("tidings-record")});
    let api = Api::new(call);
    let started = api.send(Request::post("/v1/recordings"), &start).await?;
    let id = started["id"].as_str().ok_or(Code::Internal)?.to_owned();
    let id_header = HeaderValue::try_from(&id).map_err(|_| Code::Internal)?;
    let path = format!("/v1/recordings/{id}");

    let handling = connect(database, move |connection| {
        let html = handler(connection, &id)?;
        Ok((html, std::mem::take(&mut connection.statements)))
    });
    let (html, statements) = handling.await?;

    let recording = json!({
        "name": name,
        "refetch": is_refetch,
        "duration_ms": began.elapsed().as_secs_f64() * 1000.0,
        "statements": statements,
    });
    api.send(Request::put(path), &recording).await?;
    let mut answer = library::html(html);
    if let Answer::Reply(response) = &mut answer {
        let headers = response.headers_mut();
        headers.insert("tidings-recording", id_header);
    }
    Ok(answer)
}
