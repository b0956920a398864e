//! `GET /v1/watch`: one subscription as server-sent events or newline-delimited JSON.
//!
//! All scopes of a stream belong to one source, so that one event id is the position of all.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fanout::{Records, Stream};
use hyper::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, Response};
use source::{Code, Fault, Since, SubscribeOptions};
use tidings_http::answer::{self, Answer};
use tidings_http::query::SINCE;
use tidings_http::route::{Content, Parameter, Reply, Shape};

use crate::app::{Call, Route};

const SCOPES_MAX: usize = 64;
const SSE: &str = "text/event-stream";
const NDJSON: &str = "application/x-ndjson";

pub(crate) const TOKEN: Parameter = Parameter::query(
    "token",
    Shape::Text,
    "A token, if `serve.query_tokens` is enabled.",
);

pub(crate) const ROUTES: &[Route] = &[Route {
    template: "/v1/watch",
    id: "watch",
    summary: "Stream changes",
    about: "Sends each change as a server-sent event, or as a line of JSON if `Accept` is \
            `application/x-ndjson`. An event's id is the position to resume from.",
    parameters: &[
        Parameter::query(
            "scope",
            Shape::List,
            "What to watch, such as `doc:/notes/` or `channel:room?id=1`.",
        )
        .required(),
        Parameter::query("since", Shape::Text, "A cursor or event id to resume from."),
        Parameter::query("last_event_id", Shape::Text, "An alias of `since`."),
        Parameter::query("lastEventId", Shape::Text, "An alias of `since`."),
        Parameter::query("lastEventID", Shape::Text, "An alias of `since`."),
        TOKEN,
        Parameter::query(
            "min_gap_ms",
            Shape::Integer(0, Some(60_000)),
            "The minimum time between deliveries. Changes of one document, and a channel's \
             conflated events, are coalesced.",
        ),
        Parameter::query(
            "inline",
            Shape::Flag,
            "Documents on a relay: include small bodies in `data`.",
        ),
        Parameter::query(
            "last",
            Shape::Integer(0, None),
            "Channels: start with this many retained events of each topic, unless resuming.",
        ),
        Parameter::query("meta", Shape::Text, "Channels: JSON to show in the roster."),
        Parameter::query(
            "client",
            Shape::Text,
            "Channels: a random id, by which a publisher can exclude this stream.",
        ),
        Parameter::query(
            "observe",
            Shape::Flag,
            "Channels: for backends; subscribe without becoming a member. A scope without params \
             then covers all topics of its channel, and each record names its `topic`.",
        ),
        Parameter::query(
            "build",
            Shape::Text,
            "The client application's build. If it is not the current one, the stream gets an \
             `update-available` event.",
        ),
        Parameter::header("Last-Event-ID", "Like `since`, and overrides it."),
    ],
    answers: &[Reply {
        status: 200,
        about: "The stream.",
        content: &[Content::text(SSE), Content::text(NDJSON)],
        headers: &[],
    }],
    errors: &[Code::BadParameter, Code::ManyFeeds],
    admit: Some(|context, _, address| context.admit_stream(address).map(Some)),
    has_event_errors: true,
    serves_channels: true,
    handler: |call| Box::pin(watch(call)),
    ..Route::BLANK
}];

async fn watch(mut call: Call) -> Result<Answer, Fault> {
    let (format, media_type) = negotiate(call.headers());
    let stream = subscribe(&call, format).await?;
    let mut response = Response::new(Bytes::new());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(CACHE_CONTROL, answer::REVALIDATE);
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    if call.head.method == Method::HEAD {
        return Ok(response.map(|_| answer::nothing()).into());
    }
    let admitted = call.admitted.take().ok_or(Code::Internal)?;
    let (fanout, take_socket) = (&call.app.fanout, call.can_be_held());
    fanout.stream(stream, response, admitted, take_socket).await
}

async fn subscribe(call: &Call, format: Records) -> Result<Stream, Fault> {
    let (context, sources) = (&call.context, call.app.fanout.sources());
    let (scopes, since) = (scopes(call)?, since(call)?);
    let min_gap = call.query.number("min_gap_ms", 0..=u64::MAX)?.unwrap_or(0);
    let options = SubscribeOptions {
        min_gap: Duration::from_millis(min_gap).min(context.limits.streams.min_gap_max),
        meta: call.query.one("meta")?,
        client: call.query.one("client")?,
        last: call.query.number("last", 0..=u64::MAX)?.unwrap_or(0),
        observe: call.query.flag("observe")?,
        inline: call.query.flag("inline")?,
        ..SubscribeOptions::default()
    };
    let mut client = context.client(call.principal.clone());
    let decision = sources.authorize(&scopes, options, &mut client, &context.access());
    let subscription = async { decision?.await }.await.map_err(|mut fault| {
        // A stream's options are query parameters, not members of a frame.
        if fault.code == Code::BadFrame {
            fault.code = Code::BadParameter;
        }
        fault
    })?;
    let mut stream = Stream::new(subscription, Arc::new(format), since);
    stream.build = call.query.one("build")?.map(Arc::from);
    stream.cookies.clone_from(&call.principal.cookies);
    if !stream.subscription.reader_authorizes() {
        stream.credential = call.principal.credential();
        // A stream cannot renew its token, so it asks the client to reconnect at the expiry.
        stream.deadline = call.principal.claims.expires().and_then(|expires| {
            let remaining = expires.duration_since(context.now()).try_into();
            Instant::now().checked_add(remaining.unwrap_or_default())
        });
    }
    Ok(stream)
}

fn scopes(call: &Call) -> Result<Vec<&str>, Fault> {
    let scopes: Vec<&str> = call.query.all("scope").collect();
    if !(1..=SCOPES_MAX).contains(&scopes.len()) {
        let count = scopes.len();
        let detail = format!("expected 1 to {SCOPES_MAX} `scope` parameters, found {count}");
        return Err(Fault::detailed(Code::BadParameter, detail));
    }
    for scope in &scopes {
        if let Err(fault) = call.app.fanout.sources().canonical(scope) {
            let detail = format!("`{scope}`: {}", fault.detail.unwrap_or_default());
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
    }
    Ok(scopes)
}

/// The header overrides the query, because a reconnecting browser repeats its original URL.
fn since(call: &Call) -> Result<Since, Fault> {
    if let Some(id) = call.headers().get("last-event-id")
        && !id.is_empty()
    {
        return Ok(id.to_str().map_or(Since::Malformed, Since::parse));
    }
    for name in SINCE {
        if let Some(text) = call.query.one(name)?.filter(|text| !text.is_empty()) {
            return Ok(Since::parse(text));
        }
    }
    Ok(Since::Head)
}

fn negotiate(headers: &HeaderMap) -> (Records, &'static str) {
    let accepts = |wanted: &str| {
        let values = headers.get_all(ACCEPT).iter().flat_map(HeaderValue::to_str);
        let ranges = values.flat_map(|value| value.split(','));
        let mut types = ranges.filter_map(|range| range.split(';').next());
        types.any(|it| it.trim().eq_ignore_ascii_case(wanted))
    };
    match accepts(NDJSON) && !accepts(SSE) {
        true => (Records::Ndjson, NDJSON),
        false => (Records::Sse, SSE),
    }
}
