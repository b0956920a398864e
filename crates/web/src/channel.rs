//! Channels over HTTP: publishing an event, and reading who is there.
//!
//! Who publishes by the channel's policy is heard as on a socket. The application itself needs no
//! policy: it shows a capability token that may publish everything, or asks a development server.
//! What is not declared and what is denied are one refusal (C19). An event is published once per
//! request that reaches us; whoever repeats one whose answer was lost may publish it twice.

use auth::Pattern;
use channels::limits::PAYLOAD_LEN_MAX;
use channels::{ChannelSource, Payload, PayloadError, Refusal, Right};
use hyper::{Method, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use source::{Code, Fault};
use tidings_http::answer::{self, Answer, JSON};
use tidings_http::route::{Content, Parameter, Reply};
use tidings_http::upload;
use wire::{ChannelScope, DocPath, with_scope};

use crate::app::{Call, Route};
use crate::schema;

/// The largest data, and the names around it.
const BODY_LEN_MAX: usize = PAYLOAD_LEN_MAX + 1_024;

const NAME: Parameter = Parameter::path("name", "The channel name.");

pub(crate) const ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        template: "/v1/channels/{name}",
        id: "publishEvent",
        summary: "Publish an event on a channel",
        about: "Pass the channel's parameters in the query string. The body is \
                `{\"event\": NAME, \"data\": JSON}`.",
        parameters: &[NAME],
        open_query: true,
        body: Some(Content::of::<Event>()),
        answers: &[Reply {
            status: 200,
            about: "Published. Includes the cursor if the channel keeps a history.",
            content: &[Content::of::<Published>()],
            headers: &[],
        }],
        errors: &[
            Code::BadBody,
            Code::NotPermitted,
            Code::PolicyUndecided,
            Code::TooLarge,
            Code::UndeclaredEvent,
        ],
        handler: |call| Box::pin(publish(call)),
        ..Route::BLANK
    },
    Route {
        template: "/v1/channels/{name}/presence",
        id: "readRoster",
        summary: "List a channel's members",
        about: "Pass the channel's parameters in the query string.",
        parameters: &[NAME],
        open_query: true,
        answers: &[Reply {
            status: 200,
            about: "Up to 256 members, and the total count.",
            content: &[Content::of::<Roster>()],
            headers: &[],
        }],
        errors: &[Code::NotFound, Code::NotPermitted, Code::PolicyUndecided],
        handler: |call| Box::pin(roster(call)),
        ..Route::BLANK
    },
    Route {
        template: "/v1/channels/{name}/records",
        id: "readRecords",
        summary: "List a channel's records",
        about: "Pass the channel's parameters in the query string.",
        parameters: &[NAME],
        open_query: true,
        answers: &[Reply {
            status: 200,
            about: "The records.",
            content: &[Content::of::<rows::TopicRecords>()],
            headers: &[],
        }],
        errors: &[
            Code::DatabaseUnavailable,
            Code::NotFound,
            Code::NotPermitted,
            Code::PolicyUndecided,
            Code::QueryFailed,
            Code::ResultTooLarge,
        ],
        handler: |call| Box::pin(records(call)),
        ..Route::BLANK
    },
];

#[derive(Deserialize, JsonSchema)]
struct Event {
    /// An event name that the channel declares.
    event: String,
    /// Any JSON value of up to 64 KiB. Defaults to `null`.
    data: Option<Box<RawValue>>,
}

#[derive(Serialize, JsonSchema)]
struct Published {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "schema::Cursor")]
    cursor: Option<String>,
}

// The response reuses the cached presence frame that `wire` encodes for WebSocket subscribers.
schema::component!(Roster, |_| {
    "type": "object",
    "required": ["members", "total"],
    "properties": {
        "kind": { "const": "sync" },
        "members": { "type": "array", "items": {
            "type": "object",
            "required": ["id", "at"],
            "properties": {
                "id": { "type": "string", "description": "Identifies the connection." },
                "actor": { "type": "string", "description": "Identifies the user." },
                "meta": {},
                "at": { "type": "integer", "minimum": 0 },
            },
        } },
        "total": { "type": "integer", "minimum": 0 },
        "scope": { "type": "string" },
    },
});

async fn publish(mut call: Call) -> Result<Answer, Fault> {
    let (channels, scope) = place(&call)?;
    may(&call, &channels, Right::Publish, &scope).await?;
    let upload = upload::receive(&mut call, BODY_LEN_MAX).await?;
    let request: Event = serde_json::from_slice(&upload.bytes)
        .map_err(|error| Fault::detailed(Code::BadBody, error.to_string()))?;
    let data = request.data.as_deref().map_or("null", RawValue::get);
    let data = Payload::parse(data.as_bytes()).map_err(unfit)?;
    let now = channels.environment.now();
    let published = channels.hub.publish(&scope, &request.event, data, now)?;
    let cursor = published.cursor.map(|cursor| cursor.to_string());
    Ok(answer::json(StatusCode::OK, &Published { cursor }).into())
}

async fn roster(call: Call) -> Result<Answer, Fault> {
    let (channels, scope) = place(&call)?;
    may(&call, &channels, Right::Join, &scope).await?;
    let topic = channels.hub.topic(&scope)?;
    if !topic.declaration().has_presence() {
        let detail = "presence is disabled for this channel (`channels.NAME.presence`)";
        return Err(Fault::detailed(Code::NotFound, detail));
    }
    let Some(roster) = channels.hub.roster(&topic) else {
        let nobody = json!({ "kind": "sync", "members": [], "total": 0, "scope": topic.as_str() });
        return Ok(answer::json(StatusCode::OK, &nobody).into());
    };
    let mut body = Vec::new();
    with_scope(&roster.to_json(), topic.as_str(), &mut body);
    Ok(answer::typed(StatusCode::OK, JSON, body).into())
}

/// Unlike the roster, rows are read only by the channel's policy, whatever the token can publish.
async fn records(call: Call) -> Result<Answer, Fault> {
    let (channels, scope) = place(&call)?;
    let decision = channels
        .hub
        .decide(Right::Join, &scope, &call.principal.claims)?;
    channels
        .hub
        .permit(channels.verdict(decision, &call.principal).await)?;
    let source = call.app.record_channels.as_ref().ok_or(Code::NotFound)?;
    Ok(answer::json(
        StatusCode::OK,
        &source.read(&channels.hub.topic(&scope)?).await?,
    )
    .into())
}

/// The channel that a request names, declared or not.
fn place(call: &Call) -> Result<(ChannelSource, ChannelScope), Fault> {
    let channels = call.app.channels.clone();
    let scope = ChannelScope::new(call.param("name"), call.query.pairs());
    Ok(channels.zip(scope.ok()).ok_or(Refusal::NotPermitted)?)
}

/// Asks for a right; for publishing, whether it is the application itself that asks.
async fn may(
    call: &Call,
    channels: &ChannelSource,
    right: Right,
    scope: &ChannelScope,
) -> Result<(), Fault> {
    let decision = channels.hub.decide(right, scope, &call.principal.claims)?;
    if is_application(call) {
        return Ok(());
    }
    let verdict = channels.verdict(decision, &call.principal).await;
    Ok(channels.hub.permit(verdict)?)
}

/// True for whoever may publish everything.
fn is_application(call: &Call) -> bool {
    let grants = call.context.authority.current();
    let allowed = grants.allowed(&call.principal.caller, call.context.now());
    let covers_all = |pattern: &Pattern| pattern.covers_below(&DocPath::root());
    grants.is_dev() || allowed.is_some_and(|allowed| allowed.publish.iter().any(covers_all))
}

fn unfit(error: PayloadError) -> Fault {
    let code = match error {
        PayloadError::TooLong => Code::TooLarge,
        _ => Code::BadBody,
    };
    Fault::detailed(code, error.to_string())
}
