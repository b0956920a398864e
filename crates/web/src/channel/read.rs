//! Reading a topic's roster, history and records.

use channels::{ChannelSource, Grant, Refusal, Right, Topic};
use hyper::StatusCode;
use serde_json::json;
use source::{Code, Fault};
use tidings_http::answer::{self, Answer, JSON};
use tidings_http::route::{Content, Parameter, Reply, Shape};
use wire::with_scope;

use super::{NAME, grant, scope, source};
use crate::app::{Call, Route};
use crate::schema;

/// Events in a history response unless `last` says otherwise.
const LAST_DEFAULT: u64 = 100;

/// Bytes of events in a history response. Older events are left out.
const HISTORY_LEN_MAX: usize = 4 << 20;

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: "/v1/channels/{name}/history",
        id: "readChannelHistory",
        summary: "List a channel's last events",
        about: "Pass the channel's parameters in the query string.",
        parameters: &[
            NAME,
            Parameter::query(
                "last",
                Shape::Integer(0, None),
                "How many events. Defaults to 100.",
            ),
        ],
        open_query: true,
        answers: &[Reply {
            status: 200,
            about: "The events, oldest first, and the cursor to subscribe from.",
            content: &[Content::of::<ChannelHistory>()],
            headers: &[],
        }],
        errors: &[
            Code::BadParameter,
            Code::BusUnavailable,
            Code::NotFound,
            Code::NotPermitted,
            Code::PolicyUndecided,
        ],
        serves_channels: true,
        handler: |call| Box::pin(history(call)),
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
        errors: &[
            Code::BusUnavailable,
            Code::NotFound,
            Code::NotPermitted,
            Code::PolicyUndecided,
        ],
        handler: |call| Box::pin(roster(call)),
        serves_channels: true,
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
        serves_channels: true,
        ..Route::BLANK
    },
];

schema::component!(ChannelHistory, |generator| {
    "type": "object",
    "required": ["cursor", "events", "truncated"],
    "properties": {
        "cursor": generator.subschema_for::<schema::Cursor>(),
        "events": { "type": "array", "items": {
            "type": "object",
            "required": ["event", "data", "cursor", "at"],
            "properties": {
                "event": { "type": "string" },
                "data": {},
                "cursor": generator.subschema_for::<schema::Cursor>(),
                "at": { "type": "integer", "minimum": 0 },
                "actor": { "type": "string" },
                "member": { "type": "string" },
            },
        } },
        "truncated": { "type": "boolean", "description": "The size limit left out older events." },
    },
});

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
        "users": { "type": "array", "items": {
            "type": "object",
            "required": ["actor", "connections"],
            "properties": {
                "actor": { "type": "string" },
                "connections": { "type": "integer", "minimum": 1 },
            },
        } },
        "total_users": { "type": "integer", "minimum": 0 },
        "scope": { "type": "string" },
    },
});

async fn history(call: Call) -> Result<Answer, Fault> {
    let (channels, topic) = authorize(&call, grant(&call, call.param("name"))).await?;
    if topic.declaration().history().is_none() {
        let detail = "this channel has no history (`channels.NAME.history`)";
        return Err(Fault::detailed(Code::NotFound, detail));
    }
    let last = match topic.params().contains_key("last") {
        true => None,
        false => call.query.number("last", 0..=u64::MAX)?,
    };
    let last = last
        .unwrap_or(LAST_DEFAULT)
        .try_into()
        .unwrap_or(usize::MAX);
    channels.hub.catch_up().await?;
    let (events, cursor) = channels.hub.history(&topic, last);
    let mut bytes = 0;
    let newest = events.iter().rev().map(channels::Event::to_json);
    let mut objects: Vec<_> = newest
        .take_while(|json| {
            bytes += json.len();
            bytes <= HISTORY_LEN_MAX
        })
        .collect();
    objects.reverse();
    let truncated = objects.len() < events.len();
    let head = format!(r#"{{"cursor":"{cursor}","truncated":{truncated},"events":["#);
    let body = [head.as_bytes(), &objects.join(&b","[..]), b"]}"].concat();
    Ok(call
        .context
        .reserve(
            call.principal.account(),
            answer::typed(StatusCode::OK, JSON, body),
        )
        .await?
        .into())
}

async fn roster(call: Call) -> Result<Answer, Fault> {
    let (channels, topic) = authorize(&call, grant(&call, call.param("name"))).await?;
    if !topic.declaration().has_presence() {
        let detail = "presence is disabled for this channel (`channels.NAME.presence`)";
        return Err(Fault::detailed(Code::NotFound, detail));
    }
    let now = channels.environment.now();
    channels.hub.refresh_roster(&topic, now).await?;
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
    let (_, topic) = authorize(&call, Grant::None).await?;
    let source = call.app.record_channels.as_ref().ok_or(Code::NotFound)?;
    let records = source.read(&topic, &call.principal).await?;
    Ok(answer::json(StatusCode::OK, &records).into())
}

/// The request's topic, if the caller has a `grant` or may subscribe to it.
async fn authorize(call: &Call, grant: Grant) -> Result<(ChannelSource, Topic), Fault> {
    let (channels, scope) = (
        source(call)?,
        scope(call, &Refusal::NotPermitted.to_string())?,
    );
    let topic = channels.topic(&scope, grant)?;
    if grant == Grant::None {
        let decision = channels
            .hub
            .decide(Right::Join, &scope, &call.principal.claims)?;
        let outcome = channels.resolve(decision, &call.principal).await;
        channels.hub.permit(outcome.verdict)?;
    }
    Ok((channels, topic))
}
