//! Reading a query, and keeping its rows current across reconnects.

use std::time::Duration;

use hyper::Request;
use serde::Deserialize;
use tokio::time::{Instant, sleep_until};
use wire::Cursor;

use super::api::{ApiError, HttpClient, escaped};
use super::lines::{Lines, RESULT_LEN_MAX};
use super::rows::{Patch, QueryResult, Record};
use crate::backoff::Backoff;

/// A live query. It reads from the server only while [`next`](Self::next) is awaited.
#[derive(Debug)]
pub struct QueryWatch {
    client: HttpClient,
    scope: String,
    rows: Vec<Record>,
    cursor: Option<Cursor>,
    stream: Option<Lines>,
    backoff: Backoff,
    retry_at: Instant,
    is_interrupted: bool,
}

/// What happened to a live query.
#[derive(Debug)]
#[non_exhaustive]
pub enum QueryUpdate {
    /// All rows were replaced. Their columns may have changed too.
    Snapshot,
    /// Some rows changed.
    Patch,
    /// The rows may be out of date. The watch will reconnect.
    Interrupted(ApiError),
    /// The watch has reconnected. A patch or snapshot follows if anything changed.
    Reconnected,
}

#[derive(Deserialize)]
struct Frame {
    op: Option<String>,
    cursor: Option<String>,
    retry_after_ms: Option<u64>,
    #[serde(default)]
    rows: Vec<Record>,
}

impl HttpClient {
    /// Reads a declared query once. A list parameter is written as a JSON array.
    pub async fn query<'a>(
        &self,
        name: &str,
        params: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<QueryResult, ApiError> {
        let path = format!("/v1/queries/{}", target(name, params));
        let body = self
            .call(&path, Request::get("/"), "", RESULT_LEN_MAX)
            .await?;
        Ok(serde_json::from_slice(&body)?)
    }

    /// Watches a declared query. The first update is a snapshot.
    pub fn watch_query<'a>(
        &self,
        name: &str,
        params: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> QueryWatch {
        QueryWatch {
            client: self.clone(),
            scope: format!("query:{}", target(name, params)),
            rows: Vec::new(),
            cursor: None,
            stream: None,
            backoff: Backoff::new(Duration::from_millis(250), Duration::from_secs(4)),
            retry_at: Instant::now(),
            is_interrupted: false,
        }
    }
}

impl QueryWatch {
    /// The current rows, in order.
    pub fn rows(&self) -> &[Record] {
        &self.rows
    }

    /// The position of the rows, or `None` before the first snapshot.
    pub const fn cursor(&self) -> Option<&Cursor> {
        self.cursor.as_ref()
    }

    /// Waits for the next update. Cancel-safe.
    ///
    /// Fails on any error before the first snapshot, and later only on a permanent one, such as a
    /// loss of permission. The rows are then cleared, and another call starts over.
    pub async fn next(&mut self) -> Result<QueryUpdate, ApiError> {
        let error = match self.receive().await {
            Ok(update) => return Ok(update),
            Err(error) => error,
        };
        self.disconnect(None);
        self.is_interrupted = self.cursor.is_some() && error.is_transient();
        if self.is_interrupted {
            return Ok(QueryUpdate::Interrupted(error));
        }
        self.rows.clear();
        self.cursor = None;
        Err(error)
    }

    async fn receive(&mut self) -> Result<QueryUpdate, ApiError> {
        loop {
            let Some(stream) = &mut self.stream else {
                sleep_until(self.retry_at).await;
                let scopes = std::slice::from_ref(&self.scope);
                self.stream = Some(self.client.lines(scopes, self.cursor.as_ref()).await?);
                if std::mem::take(&mut self.is_interrupted) {
                    return Ok(QueryUpdate::Reconnected);
                }
                continue;
            };
            let line = stream.next().await.ok_or(ApiError::Disconnected)?;
            if let Some(update) = self.apply(&line)? {
                self.backoff.reset();
                return Ok(update);
            }
        }
    }

    fn apply(&mut self, line: &[u8]) -> Result<Option<QueryUpdate>, ApiError> {
        let frame: Frame = serde_json::from_slice(line)?;
        let update = match frame.op.as_deref() {
            Some("snapshot") => {
                self.rows = frame.rows;
                Some(QueryUpdate::Snapshot)
            }
            Some("patch") => {
                serde_json::from_slice::<Patch>(line)?.apply(&mut self.rows)?;
                Some(QueryUpdate::Patch)
            }
            // If the query failed or was revoked, the next request returns the reason.
            Some("closing") => {
                self.disconnect(frame.retry_after_ms.map(Duration::from_millis));
                None
            }
            Some("beat") => None,
            _ => return Ok(None),
        };
        // Sequence 0 announces a snapshot, so it is not the position of the current rows.
        let cursor = frame.cursor.and_then(|text| text.parse::<Cursor>().ok());
        if let Some(cursor) = cursor.filter(|cursor| cursor.seq.get() > 0) {
            self.cursor = Some(cursor);
        }
        Ok(update)
    }

    fn disconnect(&mut self, delay: Option<Duration>) {
        self.stream = None;
        self.retry_at = Instant::now() + delay.unwrap_or_else(|| self.backoff.pause());
    }
}

/// `NAME?k=v`, percent-encoded.
fn target<'a>(name: &str, params: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = escaped(name);
    for (index, (name, value)) in params.into_iter().enumerate() {
        let separator = if index == 0 { '?' } else { '&' };
        text += &format!("{separator}{}={}", escaped(name), escaped(value));
    }
    text
}
