//! Publishing to held streams, and finite streams.
//!
//! ```no_run
//! # async fn produce(words: Vec<String>) -> Result<(), Box<dyn std::error::Error>> {
//! use client::http::HttpClient;
//! use client::http::holds::{HoldEvent, StreamOptions};
//!
//! let client = HttpClient::new("http://127.0.0.1:8080".parse()?);
//! let stream = client.hold("answer-7").producer("job-31-attempt-1");
//! let status = stream.create(&StreamOptions::default()).await?;
//! let stream = stream.only(&status);
//! for (index, word) in words.into_iter().enumerate() {
//!     let event = HoldEvent::new(word).id(index.to_string());
//!     match stream.publish(&event, None).await {
//!         // The user has cancelled, or the stream was idle for too long.
//!         Err(error) if error.code() == Some("stream-closed") => return Ok(()),
//!         result => result?,
//!     };
//! }
//! stream.close().await?;
//! # Ok(())
//! # }
//! ```

use std::ops::Not;
use std::time::Duration;

use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::api::{ApiError, HttpClient};
use super::target::Target;

/// One hold channel, which is ordinary unless it was [created](Self::create) as a finite stream.
///
/// After a finite stream has ended, a publication fails with the [code](ApiError::code)
/// `stream-closed`. Requests are retried only as [`HttpClient::fallback`] describes.
#[derive(Clone, Debug)]
pub struct HoldChannel {
    client: HttpClient,
    target: Target,
    producer: Option<String>,
    stream: Option<String>,
}

/// An event, the end of a finite stream, or both. The default has no event, so it needs
/// [`close`](Self::close) or [`fail`](Self::fail).
#[derive(Clone, Debug, Default, Serialize)]
pub struct HoldEvent {
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    close: bool,
    #[serde(skip_serializing_if = "Not::not")]
    fail: bool,
}

/// The timeouts of a finite stream.
#[derive(Clone, Debug, Default, Serialize)]
pub struct StreamOptions {
    #[serde(skip_serializing_if = "Option::is_none")]
    idle_ms: Option<u128>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_ms: Option<u128>,
}

/// The result of one publication.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Published {
    /// The event ID that readers see. A repeat has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The readers on the node that responded. A repeat has no count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receivers: Option<u64>,
    /// True if the request repeated an earlier one, and so had no effect.
    #[serde(default, rename = "repeated", skip_serializing_if = "Not::not")]
    pub is_repeated: bool,
}

/// The position and the state of a hold channel.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[non_exhaustive]
pub struct HoldStatus {
    /// The latest event ID.
    pub id: String,
    /// The readers on the node that responded.
    pub receivers: u64,
    /// `None` for an ordinary channel, and so also for a finite stream that has expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<StreamState>,
}

/// The state of a finite stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum StreamState {
    /// It accepts events.
    Open,
    /// It is complete, or was cancelled.
    Closed,
    /// It was failed, or was idle for too long.
    Failed,
}

impl StreamState {
    /// The name that the HTTP API uses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Closed => "closed",
            Self::Failed => "failed",
        }
    }
}

impl HoldEvent {
    /// An unnamed event. `data` is any text, such as JSON.
    pub fn new(data: impl Into<String>) -> Self {
        Self {
            data: Some(data.into()),
            ..Self::default()
        }
    }

    /// Sets the event name.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.event = Some(name.into());
        self
    }

    /// Sets a deduplication ID. An ordinary channel remembers it for one minute, and a finite
    /// stream for as long as it is open.
    #[must_use]
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// Closes the finite stream after this event. In a batch, it must be the last.
    #[must_use]
    pub const fn close(mut self) -> Self {
        self.close = true;
        self
    }

    /// Fails the finite stream after this event. In a batch, it must be the last.
    #[must_use]
    pub const fn fail(mut self) -> Self {
        self.fail = true;
        self
    }
}

impl StreamOptions {
    /// Fails the stream when nothing is published for this long. The default is a minute.
    #[must_use]
    pub fn idle(mut self, duration: impl Into<Option<Duration>>) -> Self {
        self.idle_ms = duration.into().as_ref().map(Duration::as_millis);
        self
    }

    /// Keeps the stream for this long after its end. The default is an hour.
    #[must_use]
    pub fn keep(mut self, duration: impl Into<Option<Duration>>) -> Self {
        self.keep_ms = duration.into().as_ref().map(Duration::as_millis);
        self
    }
}

impl HttpClient {
    /// The hold channel `name`.
    pub fn hold(&self, name: &str) -> HoldChannel {
        // Dots are encoded too, because a proxy would resolve the name `..`.
        let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
        HoldChannel {
            client: self.clone(),
            target: Target(format!("/v1/holds/{name}")),
            producer: None,
            stream: None,
        }
    }
}

impl HoldChannel {
    /// Publishes as `producer`, a text that no other worker uses. The first publication claims the
    /// finite stream, and those of other producers then fail with `stream-taken`. If the name is
    /// not a finite stream, as after its expiry, a publication fails with `not-finite`.
    #[must_use]
    pub fn producer(mut self, producer: impl Into<String>) -> Self {
        self.producer = Some(producer.into());
        self
    }

    /// Publishes only to the finite stream that has reported `status`. If that has expired and a
    /// later one has its name, a publication fails with `not-finite`.
    #[must_use]
    pub fn only(mut self, status: &HoldStatus) -> Self {
        self.stream = Some(status.id.clone());
        self
    }

    /// Creates a finite stream. If it exists, this only returns its status, also after its end.
    pub async fn create(&self, options: &StreamOptions) -> Result<HoldStatus, ApiError> {
        let body = serde_json::to_vec(options)?;
        self.client
            .call_json(Method::PUT, &self.target, body, None)
            .await
    }

    /// Reads the position and the state.
    pub async fn status(&self) -> Result<HoldStatus, ApiError> {
        self.client
            .call_json(Method::GET, &self.target, "", None)
            .await
    }

    /// Publishes an event. The key is remembered for as long as an [ID](HoldEvent::id).
    pub async fn publish(
        &self,
        event: &HoldEvent,
        idempotency_key: Option<&str>,
    ) -> Result<Published, ApiError> {
        self.post(serde_json::to_vec(event)?, idempotency_key).await
    }

    /// Publishes up to 1,024 events in order, and returns a result for each. On a finite stream the
    /// batch is atomic, and an empty one resets the idle timer.
    pub async fn publish_batch(
        &self,
        events: &[HoldEvent],
        idempotency_key: Option<&str>,
    ) -> Result<Vec<Published>, ApiError> {
        #[derive(Deserialize)]
        struct Response {
            items: Vec<Published>,
        }
        let body = serde_json::to_vec(events)?;
        let Response { items } = self.post(body, idempotency_key).await?;
        Ok(items)
    }

    /// Ends a finite stream cleanly. Without a [producer](Self::producer), this also cancels a
    /// stream that one has claimed. It is safe to repeat.
    pub async fn close(&self) -> Result<Published, ApiError> {
        self.publish(&HoldEvent::default().close(), None).await
    }

    /// Like [`close`](Self::close), but aborts the readers' connections after the last event.
    pub async fn fail(&self) -> Result<Published, ApiError> {
        self.publish(&HoldEvent::default().fail(), None).await
    }

    /// Disconnects the readers whose `Tidings-Session` has all of `labels`. Without labels, it
    /// disconnects all readers of an ordinary channel, and closes a finite stream.
    pub async fn end(
        &self,
        labels: &[(&str, &str)],
        idempotency_key: Option<&str>,
    ) -> Result<Published, ApiError> {
        let mut target = self.target.clone();
        for (name, value) in labels {
            target = target.with(name, [value]);
        }
        self.client
            .call_json(Method::DELETE, &target, "", idempotency_key)
            .await
    }

    async fn post<T: DeserializeOwned>(
        &self,
        body: Vec<u8>,
        idempotency_key: Option<&str>,
    ) -> Result<T, ApiError> {
        let target = self.target.clone().with("producer", &self.producer);
        let target = target.with("stream", &self.stream);
        self.client
            .call_json(Method::POST, &target, body, idempotency_key)
            .await
    }
}
