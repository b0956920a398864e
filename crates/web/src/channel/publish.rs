//! Publishing one event, or a backend's batch.

use std::collections::BTreeMap;

use channels::limits::{BATCH_EVENTS_MAX, PAYLOAD_LEN_MAX};
use channels::{
    ChannelSource, Grant, Hub, NewEvent, PUBLISH_DENIED, Payload, PayloadError, Receipt,
};
use fanout::Fanout;
use hyper::{Method, StatusCode};
use idempotency::ScopedKey;
use schemars::JsonSchema;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::route::{Content, Parameter, Reply};
use tidings_http::upload;

use super::{NAME, parse_body, parse_scope, require, require_any, scope, source};
use crate::app::{Call, Route};
use crate::{idempotency_key, schema};

/// The largest data, and the names around it.
const BODY_LEN_MAX: usize = PAYLOAD_LEN_MAX + 1_024;

/// Bytes of one batch, and of its data counted once per topic, which the ring has to hold.
const BATCH_LEN_MAX: usize = 4 << 20;

pub(crate) const KEY: Parameter = Parameter::header(
    "Idempotency-Key",
    "A retry with the same key within five minutes does not publish again.",
)
.shaped(idempotency_key::KEY_SHAPE);

const ERRORS: &[Code] = &[
    Code::BadBody,
    Code::BadIdempotencyKey,
    Code::BusUnavailable,
    Code::IdempotencyKeyReused,
    Code::NotPermitted,
    Code::PolicyUndecided,
    Code::StorageFull,
    Code::TooLarge,
    Code::UndeclaredEvent,
];

pub(crate) const ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        template: "/v1/channels/{name}",
        id: "publishEvent",
        summary: "Publish an event on a channel",
        about: "Pass the channel's parameters in the query string. The body is \
                `{\"event\": NAME, \"data\": JSON}`.",
        parameters: &[NAME, KEY],
        open_query: true,
        body: Some(Content::of::<Event>()),
        answers: &[Reply {
            status: 200,
            about: "Published. Includes the cursor if the channel keeps a history.",
            content: &[Content::of::<Published>()],
            headers: &[],
        }],
        errors: ERRORS,
        serves_channels: true,
        handler: |call| Box::pin(publish(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/v1/channels",
        id: "publishEvents",
        summary: "Publish a batch of events on any channels",
        about: "For backends. The events are published in order. If one is invalid, none is.",
        parameters: &[KEY],
        body: Some(Content::of::<ChannelBatch>()),
        answers: &[Reply {
            status: 200,
            about: "Published.",
            content: &[Content::of::<PublishedBatch>()],
            headers: &[],
        }],
        errors: ERRORS,
        handler: |call| Box::pin(publish_batch(call)),
        ..Route::BLANK
    },
];

#[derive(Deserialize, JsonSchema)]
struct Event {
    /// An event name that the channel declares.
    event: String,
    /// Any JSON value of up to 64 KiB. Defaults to `null`.
    data: Option<Box<RawValue>>,
    /// The `client` id of subscriptions that must not receive the event.
    exclude: Option<String>,
    /// The `client` id with which the publishing page subscribes.
    client: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ChannelBatch {
    events: Vec<BatchEvent>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
struct BatchEvent {
    /// A topic such as `room?id=42`, or a list of topics that all receive the event.
    channel: Topics,
    /// An event name that the channels declare.
    event: String,
    /// Any JSON value of up to 64 KiB. Defaults to `null`.
    data: Option<Box<RawValue>>,
    /// The `client` id of subscriptions that must not receive the event.
    exclude: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "`channel` must be a topic such as \"room?id=42\", or a list of them"
)]
#[schemars(inline)]
enum Topics {
    One(String),
    Many(Vec<String>),
}

impl Topics {
    fn as_slice(&self) -> &[String] {
        match self {
            Self::One(topic) => std::slice::from_ref(topic),
            Self::Many(topics) => topics,
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Published {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "schema::Cursor")]
    cursor: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct PublishedBatch {
    /// One for each topic of each event, in order.
    results: Vec<Published>,
}

async fn publish(mut call: Call) -> Result<Answer, Fault> {
    let (channels, access) = (source(&call)?, call.context.access());
    let scope = scope(&call, PUBLISH_DENIED)?;
    let mut publisher = channels
        .publisher(&scope, &call.principal, false, &access)?
        .await?;
    let upload = upload::receive(&mut call, BODY_LEN_MAX).await?;
    let request: Event = parse_body(&upload.bytes)?;
    if request.data.is_none() {
        reject_misnamed_data(&upload.bytes)?;
    }
    if let Some(id) = &request.client {
        // Only development mode distinguishes pages, and only the body shows that this is one.
        if access.grants.is_dev() {
            publisher = channels
                .publisher(&scope, &call.principal, true, &access)?
                .await?;
        }
        publisher = publisher.for_client(id, &call.principal).await?;
    }
    let publisher = publisher.excluding(request.exclude.as_deref(), Code::BadBody)?;
    let event = publisher.prepare(&request.event, payload(request.data.as_deref())?)?;
    let key = idempotency_key::read(&call)?;
    let mut events = vec![event];
    if request.client.is_none() {
        channels.hub.sync_policies(&mut events).await;
    }
    let receipt = publish_paced(&call.app.fanout, &channels.hub, events, key).await?;
    Ok(respond(&receipt, &results(&receipt).next()))
}

async fn publish_batch(mut call: Call) -> Result<Answer, Fault> {
    let channels = source(&call)?;
    require_any(&call, &channels, Grant::Publish)?;
    let upload = upload::receive(&mut call, BATCH_LEN_MAX).await?;
    let ChannelBatch { events } = parse_body(&upload.bytes)?;
    let count: usize = events.iter().map(|it| it.channel.as_slice().len()).sum();
    let len = |it: &BatchEvent| it.data.as_ref().map_or(0, |data| data.get().len());
    let bytes: usize = events
        .iter()
        .map(|it| len(it) * it.channel.as_slice().len())
        .sum();
    if count > BATCH_EVENTS_MAX || bytes > BATCH_LEN_MAX {
        let detail = format!(
            "counting each topic, the batch has {count} events and {bytes} bytes; split it into \
             batches of up to {BATCH_EVENTS_MAX} events and {BATCH_LEN_MAX} bytes"
        );
        return Err(Fault::detailed(Code::TooLarge, detail));
    }
    let (mut checked, mut authorized) = (Vec::with_capacity(count), None);
    for (index, event) in events.iter().enumerate() {
        let publications = check(&call, &channels, event, &mut authorized);
        checked.extend(publications.map_err(|it| it.within(&format!("events[{index}]")))?);
    }
    let key = idempotency_key::read(&call)?;
    channels.hub.sync_policies(&mut checked).await;
    let receipt = publish_paced(&call.app.fanout, &channels.hub, checked, key).await?;
    let results = results(&receipt).collect();
    Ok(respond(&receipt, &PublishedBatch { results }))
}

/// Publishes no faster than this node delivers.
pub(crate) async fn publish_paced(
    fanout: &Fanout,
    hub: &Hub,
    events: Vec<NewEvent>,
    key: Option<ScopedKey>,
) -> Result<Receipt, Fault> {
    let reservation = fanout.reserve(events.len(), hub.limits().ring_len).await;
    let stored = hub.publish_for_caller(events, key.as_ref());
    drop(reservation);
    stored.await
}

/// Authorises and validates `event` for each of its topics. `authorized` is the last channel whose
/// grant was checked.
fn check(
    call: &Call,
    channels: &ChannelSource,
    event: &BatchEvent,
    authorized: &mut Option<String>,
) -> Result<Vec<NewEvent>, Fault> {
    let data = payload(event.data.as_deref())?;
    let check_topic = |topic: &String| {
        let scope = parse_scope(topic)?;
        if authorized.as_deref() != Some(scope.name()) {
            require(call, scope.name(), Grant::Publish)?;
            *authorized = Some(scope.name().to_owned());
        }
        let publisher = channels.backend_publisher(&scope)?;
        let publisher = publisher.excluding(event.exclude.as_deref(), Code::BadBody)?;
        publisher.prepare(&event.event, data.clone())
    };
    event.channel.as_slice().iter().map(check_topic).collect()
}

fn results(receipt: &Receipt) -> impl Iterator<Item = Published> {
    receipt.cursors.iter().map(|cursor| Published {
        cursor: cursor.as_ref().map(ToString::to_string),
    })
}

fn respond(receipt: &Receipt, body: &impl Serialize) -> Answer {
    let response = answer::json(StatusCode::OK, body);
    idempotency_key::mark_replayed(response, receipt.is_repeated).into()
}

/// An unknown key in a body without `data` is probably the data, which would be lost.
fn reject_misnamed_data(body: &[u8]) -> Result<(), Fault> {
    let members: BTreeMap<String, IgnoredAny> = parse_body(body).unwrap_or_default();
    let is_unknown = |key: &&String| !["client", "event", "exclude"].contains(&key.as_str());
    match members.keys().find(is_unknown) {
        Some(key) if !members.contains_key("data") => {
            let key: String = key.chars().take(80).collect();
            let detail = format!("unknown key `{key}`; put the payload in `data`");
            Err(Fault::detailed(Code::BadBody, detail))
        }
        _ => Ok(()),
    }
}

fn payload(data: Option<&RawValue>) -> Result<Payload, Fault> {
    Payload::parse(data.map_or("null", RawValue::get).as_bytes()).map_err(|error| {
        let code = match error {
            PayloadError::TooLong => Code::TooLarge,
            _ => Code::BadBody,
        };
        Fault::detailed(code, error.to_string())
    })
}
