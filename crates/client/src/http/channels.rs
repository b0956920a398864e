//! Publishing on declared channels.

use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use wire::{ChannelScope, Cursor};

use super::api::{ApiError, HttpClient};
use super::target::Target;

/// An event for one topic of a declared channel.
#[derive(Clone, Debug, Serialize)]
pub struct ChannelEvent {
    /// The canonical form, which is also a valid path segment and query string.
    channel: String,
    #[serde(flatten)]
    content: Content,
}

#[derive(Clone, Debug, Serialize)]
struct Content {
    event: String,
    data: Box<RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    exclude: Option<String>,
}

#[derive(Deserialize)]
struct Published {
    cursor: Option<Cursor>,
}

impl ChannelEvent {
    /// The event `name` for a topic such as `room?id=42`. Fails if the topic is malformed, or if
    /// `data` has no JSON form.
    pub fn new(topic: &str, name: &str, data: &impl Serialize) -> Result<Self, ApiError> {
        let scope = topic.strip_prefix("channel:").unwrap_or(topic);
        let scope = scope
            .parse::<ChannelScope>()
            .map_err(|error| ApiError::Request(format!("topic `{topic}`: {error}")))?;
        let data = to_raw_value(data)
            .map_err(|error| ApiError::Request(format!("the data of `{name}`: {error}")))?;
        Ok(Self {
            channel: scope.to_string(),
            content: Content {
                event: name.to_owned(),
                data,
                exclude: None,
            },
        })
    }

    /// Skips the subscriptions that have this `client` ID.
    #[must_use]
    pub fn exclude(mut self, client: impl Into<String>) -> Self {
        self.content.exclude = Some(client.into());
        self
    }
}

impl HttpClient {
    /// Publishes an event, and returns its cursor if the channel keeps a history. A retry with the
    /// same key within five minutes does not publish again.
    pub async fn publish_event(
        &self,
        event: &ChannelEvent,
        idempotency_key: Option<&str>,
    ) -> Result<Option<Cursor>, ApiError> {
        let target = Target(format!("/v1/channels/{}", event.channel));
        let body = serde_json::to_vec(&event.content)?;
        let published: Published = self
            .call_json(Method::POST, &target, body, idempotency_key)
            .await?;
        Ok(published.cursor)
    }

    /// Like [`publish_event`](Self::publish_event), for a batch on any topics. If one event is
    /// invalid, none is published. It needs a capability token for each channel.
    pub async fn publish_events(
        &self,
        events: &[ChannelEvent],
        idempotency_key: Option<&str>,
    ) -> Result<Vec<Option<Cursor>>, ApiError> {
        #[derive(Serialize)]
        struct Batch<'a> {
            events: &'a [ChannelEvent],
        }
        #[derive(Deserialize)]
        struct Response {
            results: Vec<Published>,
        }
        let target = Target("/v1/channels".into());
        let body = serde_json::to_vec(&Batch { events })?;
        let Response { results } = self
            .call_json(Method::POST, &target, body, idempotency_key)
            .await?;
        Ok(results.into_iter().map(|result| result.cursor).collect())
    }
}
