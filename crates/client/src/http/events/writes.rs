//! Appends, trims and deletes. They are retried only as [`HttpClient::fallback`] describes.
//!
//! [`HttpClient::fallback`]: super::super::api::HttpClient::fallback

use bytes::Bytes;
use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use wire::events::Event;

use super::super::api::ApiError;
use super::super::target::Target;
use super::messages::{Append, Appended, AppendedAtomically};
use super::requests::EventLog;

/// The conditions of an append. [`WriteOptions`] also has the incarnation.
#[derive(Clone, Debug, Default)]
pub struct AppendOptions {
    /// The version that the aggregate must have. 0 means that it must not exist.
    pub expect: Option<u64>,
    /// Makes a retry safe. A key that ends in a colon and a number is read as `CLIENT:SEQUENCE`,
    /// unless it is in double quotes.
    pub idempotency_key: Option<String>,
}

/// The conditions of an append, a trim or a delete.
///
/// ```
/// # use client::http::events::WriteOptions;
/// let options = WriteOptions::default().expect(3).incarnation(1).idempotency_key("close-42");
/// ```
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WriteOptions {
    /// The version that the aggregate must have. 0 means that it must not exist.
    pub expect: Option<u64>,
    /// The incarnation that it must have. 0 means that it must not exist.
    pub incarnation: Option<u64>,
    /// Makes a retry safe, like [`AppendOptions::idempotency_key`].
    pub idempotency_key: Option<String>,
}

/// One entry of [`EventLog::write_atomically`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct Write {
    name: String,
    expect: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<u64>,
    events: Vec<Event>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delete: Option<Deletion>,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct Deletion {
    recreate: bool,
    #[serde(rename = "continue")]
    continues: bool,
}

/// Whether an append can create a deleted aggregate again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recreate {
    /// Its name stays unusable.
    Never,
    /// It starts again at version 1.
    RestartVersions,
    /// It starts again after its last version.
    ContinueVersions,
}

impl AppendOptions {
    /// An append to an aggregate that must be at `version`.
    pub const fn expect(version: u64) -> Self {
        Self {
            expect: Some(version),
            idempotency_key: None,
        }
    }
}

impl WriteOptions {
    /// Requires the aggregate to be at `version`.
    #[must_use]
    pub fn expect(mut self, version: impl Into<Option<u64>>) -> Self {
        self.expect = version.into();
        self
    }

    /// Requires the aggregate to be in `incarnation`.
    #[must_use]
    pub fn incarnation(mut self, incarnation: impl Into<Option<u64>>) -> Self {
        self.incarnation = incarnation.into();
        self
    }

    /// Makes a retry with the same `key` return the first result.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Makes the server refuse a trim or a delete whose key a proxy has removed.
    fn require_key(&self, target: Target) -> Target {
        target.with("idempotent", self.idempotency_key.as_ref().map(|_| true))
    }
}

impl From<&AppendOptions> for WriteOptions {
    fn from(options: &AppendOptions) -> Self {
        Self {
            expect: options.expect,
            incarnation: None,
            idempotency_key: options.idempotency_key.clone(),
        }
    }
}

impl Write {
    /// Appends `events` as one batch.
    pub fn append(name: impl Into<String>, events: impl Into<Vec<Event>>) -> Self {
        Self {
            events: events.into(),
            ..Self::guard(name)
        }
    }

    /// Deletes the aggregate.
    pub fn delete(name: impl Into<String>, recreate: Recreate) -> Self {
        Self {
            delete: Some(recreate.into()),
            ..Self::guard(name)
        }
    }

    /// Changes nothing, and only checks the version or incarnation that it is given.
    pub fn guard(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }

    /// Requires the aggregate to be at `version`.
    #[must_use]
    pub fn expect(mut self, version: impl Into<Option<u64>>) -> Self {
        self.expect = version.into();
        self
    }

    /// Requires the aggregate to be in `incarnation`.
    #[must_use]
    pub fn incarnation(mut self, incarnation: impl Into<Option<u64>>) -> Self {
        self.incarnation = incarnation.into();
        self
    }
}

impl From<Recreate> for Deletion {
    fn from(recreate: Recreate) -> Self {
        Self {
            recreate: recreate != Recreate::Never,
            continues: recreate == Recreate::ContinueVersions,
        }
    }
}

impl EventLog {
    /// Appends `events` as one batch. It is on disk when this returns.
    pub async fn append(
        &self,
        name: &str,
        events: &[Event],
        options: &AppendOptions,
    ) -> Result<Appended, ApiError> {
        self.append_with(name, events, &options.into()).await
    }

    /// Like [`append`](Self::append), and can expect an incarnation.
    pub async fn append_with(
        &self,
        name: &str,
        events: &[Event],
        options: &WriteOptions,
    ) -> Result<Appended, ApiError> {
        self.append_json_with(name, serde_json::to_vec(events)?, options)
            .await
    }

    /// Appends a batch that is already a JSON array or NDJSON.
    pub async fn append_json(
        &self,
        name: &str,
        events: impl Into<Bytes>,
        options: &AppendOptions,
    ) -> Result<Appended, ApiError> {
        self.append_json_with(name, events, &options.into()).await
    }

    /// Like [`append_json`](Self::append_json), and can expect an incarnation.
    pub async fn append_json_with(
        &self,
        name: &str,
        events: impl Into<Bytes>,
        options: &WriteOptions,
    ) -> Result<Appended, ApiError> {
        let target = Target::aggregate(name)?;
        self.write(Method::POST, target, events.into(), options)
            .await
    }

    /// Appends to several aggregates of one shard, if every expectation holds.
    pub async fn append_atomically(
        &self,
        appends: &[Append],
        idempotency_key: Option<&str>,
    ) -> Result<AppendedAtomically, ApiError> {
        self.post_entries(appends, idempotency_key).await
    }

    /// Like [`append_atomically`](Self::append_atomically), with deletes and incarnations.
    pub async fn write_atomically(
        &self,
        writes: &[Write],
        idempotency_key: Option<&str>,
    ) -> Result<AppendedAtomically, ApiError> {
        self.post_entries(writes, idempotency_key).await
    }

    /// Drops the versions below `keep_from`.
    pub async fn trim(
        &self,
        name: &str,
        keep_from: u64,
        expect: Option<u64>,
    ) -> Result<Appended, ApiError> {
        let options = WriteOptions::default().expect(expect);
        self.trim_with(name, keep_from, &options).await
    }

    /// Like [`trim`](Self::trim), with an incarnation or an idempotency key.
    pub async fn trim_with(
        &self,
        name: &str,
        keep_from: u64,
        options: &WriteOptions,
    ) -> Result<Appended, ApiError> {
        let target = options.require_key(Target::aggregate(name)?.with("trim", [keep_from]));
        self.write(Method::POST, target, Bytes::new(), options)
            .await
    }

    /// Deletes an aggregate.
    pub async fn delete(
        &self,
        name: &str,
        recreate: Recreate,
        expect: Option<u64>,
    ) -> Result<Appended, ApiError> {
        let options = WriteOptions::default().expect(expect);
        self.delete_with(name, recreate, &options).await
    }

    /// Like [`delete`](Self::delete), with an incarnation or an idempotency key.
    pub async fn delete_with(
        &self,
        name: &str,
        recreate: Recreate,
        options: &WriteOptions,
    ) -> Result<Appended, ApiError> {
        let deletion = Deletion::from(recreate);
        let target = options
            .require_key(Target::aggregate(name)?)
            .with("recreate", [deletion.recreate])
            .with("continue", [deletion.continues]);
        self.write(Method::DELETE, target, Bytes::new(), options)
            .await
    }

    async fn post_entries<T: Serialize + Sync>(
        &self,
        appends: &[T],
        idempotency_key: Option<&str>,
    ) -> Result<AppendedAtomically, ApiError> {
        #[derive(Serialize)]
        struct Body<'a, T> {
            appends: &'a [T],
        }
        let body = serde_json::to_vec(&Body { appends })?;
        let options = WriteOptions {
            idempotency_key: idempotency_key.map(Into::into),
            ..WriteOptions::default()
        };
        let target = Target("/v1/events".into());
        self.write(Method::POST, target, body.into(), &options)
            .await
    }

    async fn write<T: DeserializeOwned>(
        &self,
        method: Method,
        target: Target,
        body: Bytes,
        options: &WriteOptions,
    ) -> Result<T, ApiError> {
        let target = target
            .with("expect", options.expect)
            .with("incarnation", options.incarnation);
        let key = options.idempotency_key.as_deref();
        self.0.call_json(method, &target, body, key).await
    }
}
