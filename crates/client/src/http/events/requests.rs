//! The event log's reads. They are retried only as [`HttpClient::fallback`] describes.

use bytes::Bytes;
use hyper::{Method, Request};
use serde::de::DeserializeOwned;
use serde_json::Value;
use wire::Cursor;
use wire::events::{ListPage, LogPage};

use super::super::api::{ApiError, HttpClient, escaped};
use super::super::target::{RESPONSE_LEN_MAX, Target};
use super::messages::AggregatePage;

/// A server's event log. Aggregates are named `ORG/TYPE/ID`.
///
/// Every call is cancel-safe, but a cancelled write may still be applied.
#[derive(Clone, Debug)]
pub struct EventLog(pub(super) HttpClient);

/// Which batches of an aggregate to read.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// The first version. The default is the oldest, or the newest if `backwards`.
    pub from: Option<u64>,
    /// The last version, inclusive.
    pub to: Option<u64>,
    /// Newest first.
    pub backwards: bool,
    /// The event types to return. Empty means all.
    pub types: Vec<String>,
    /// The most batches on the page.
    pub limit: Option<u64>,
}

/// Which changes of a shard to read.
#[derive(Clone, Debug, Default)]
pub struct LogOptions {
    /// The previous page's `next`. The default is the start, or the head if `backwards`.
    pub since: Option<Cursor>,
    /// Newest first.
    pub backwards: bool,
    /// Only changes committed at or after this RFC 3339 time, or this date in UTC.
    pub from_time: Option<String>,
    /// Only changes committed before this time or date.
    pub to_time: Option<String>,
    /// The most changes on the page, unless it ends within an atomic append.
    pub limit: Option<u64>,
}

/// Which page of a list to read.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// The previous page's `next`.
    pub after: Option<String>,
    /// Include deleted aggregates.
    pub deleted: bool,
}

impl HttpClient {
    /// The server's event log.
    pub fn events(&self) -> EventLog {
        EventLog(self.clone())
    }
}

impl EventLog {
    /// Reads a page of an aggregate.
    pub async fn read(&self, name: &str, options: &ReadOptions) -> Result<AggregatePage, ApiError> {
        let target = Target::aggregate(name)?
            .with("from", options.from)
            .with("to", options.to)
            .with("backwards", [options.backwards])
            .with("type", &options.types)
            .with("limit", options.limit);
        self.send(Method::GET, target).await
    }

    /// Reads a page of one shard in commit order, after `since` or from the start.
    pub async fn read_log(&self, scope: &str, since: Option<&Cursor>) -> Result<LogPage, ApiError> {
        let options = LogOptions {
            since: since.cloned(),
            ..LogOptions::default()
        };
        self.read_log_with(scope, &options).await
    }

    /// Reads a page of one shard, by commit time or backwards.
    pub async fn read_log_with(
        &self,
        scope: &str,
        options: &LogOptions,
    ) -> Result<LogPage, ApiError> {
        let target = Target::log(scope)
            .with("since", &options.since)
            .with("backwards", options.backwards.then_some(true))
            .with("from_time", &options.from_time)
            .with("to_time", &options.to_time)
            .with("limit", options.limit);
        self.send(Method::GET, target).await
    }

    /// Lists what is below `parent`, which is empty, `ORG` or `ORG/TYPE`.
    pub async fn list(&self, parent: &str, options: &ListOptions) -> Result<ListPage, ApiError> {
        let parent = parent.trim_end_matches('/');
        let target = Target::below_events(parent, 0..=2, "ORG or ORG/TYPE")?;
        self.send(
            Method::GET,
            target
                .with("after", &options.after)
                .with("deleted", [options.deleted]),
        )
        .await
    }

    /// The routing rule and the statistics of each shard.
    pub async fn stats(&self) -> Result<Value, ApiError> {
        self.send(Method::GET, Target("/v1/event-log/stats".into()))
            .await
    }

    /// Erases trimmed and deleted events from disk. Returns the bytes freed.
    pub async fn compact(&self) -> Result<u64, ApiError> {
        let mut result: Value = self
            .send(Method::POST, Target("/v1/event-log/compact".into()))
            .await?;
        Ok(serde_json::from_value(result["freed_bytes"].take())?)
    }

    async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        target: Target,
    ) -> Result<T, ApiError> {
        Ok(serde_json::from_slice(&self.fetch(method, target).await?)?)
    }

    async fn fetch(&self, method: Method, target: Target) -> Result<Bytes, ApiError> {
        let request = Request::builder().method(method);
        self.0.call(&target.0, request, "", RESPONSE_LEN_MAX).await
    }
}

impl Target {
    fn log(scope: &str) -> Self {
        Self("/v1/event-log".into()).with("scope", [scope])
    }

    pub(super) fn aggregate(name: &str) -> Result<Self, ApiError> {
        Self::below_events(name, 3..=3, "an aggregate name ORG/TYPE/ID")
    }

    /// A wrong number of segments would select another route.
    fn below_events(
        name: &str,
        segments: std::ops::RangeInclusive<usize>,
        expected: &str,
    ) -> Result<Self, ApiError> {
        let parts: Vec<String> = name
            .split('/')
            .filter(|_| !name.is_empty())
            .map(escaped)
            .collect();
        if !segments.contains(&parts.len()) || parts.iter().any(String::is_empty) {
            return Err(ApiError::Request(format!(
                "expected {expected}, found `{name}`"
            )));
        }
        Ok(Self(format!("/v1/events/{}", parts.join("/"))))
    }
}
