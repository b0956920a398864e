//! Publishing to held streams over the API, ending them, and creating finite streams.
//!
//! Who may is a matter of capability tokens: a channel `prices` is the path `/.holds/prices` to
//! them, so `tidings token add --publish '/.holds/**'` makes one for a back end.

mod body;

use hold_proxy::{HoldPublished, execute};
use holds::finite::{End, Key, Publication, Streams};
use holds::{Channel, Command, Hub, Item, Meta, Outcome};
use hyper::{Method, StatusCode};
use source::{Code, Fault, Since};
use tidings_http::answer::{self, Answer};
use tidings_http::limits::PUBLICATION_BYTES_MAX;
use tidings_http::route::{Content, Parameter, Reply, Shape};
use tidings_http::upload;
use wire::Cursor;

use crate::app::{Call, Route};
use crate::idempotency_key;
use body::{Element, FiniteStreamOptions, HoldEvents};

/// The options are two numbers.
const OPTIONS_BYTES_MAX: usize = 4 << 10;

const CHANNEL: Parameter = Parameter::path("channel", "The hold channel name, percent-encoded.");
const KEY: Parameter = Parameter::header(
    "Idempotency-Key",
    "The same request with the same key has no effect for one minute, or \
     for as long as a finite stream is open.",
);

pub(crate) const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        template: "/v1/holds/{channel}",
        id: "positionOfHolds",
        summary: "Get a hold channel's current position",
        about: "Call this before rendering a page, then subscribe with the returned id as \
                `?since=` to receive the events published in between.",
        parameters: &[CHANNEL],
        answers: &[Reply {
            status: 200,
            about: "The latest event id, the number of subscribers on the channel, and the state \
                    of a finite stream.",
            content: &[Content::of::<HoldPublished>()],
            headers: &[],
        }],
        errors: &[Code::BusUnavailable, Code::NotFound, Code::NotPermitted],
        handler: |call| Box::pin(position(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::PUT,
        template: "/v1/holds/{channel}",
        id: "createFiniteStream",
        summary: "Create a finite stream",
        about: "Makes the channel a stream that is kept whole until it expires, and whose end is \
                stored. If it exists, nothing changes.",
        parameters: &[CHANNEL],
        body: Some(Content::of::<FiniteStreamOptions>()),
        answers: &[Reply {
            status: 200,
            about: "The stream's latest event id, subscribers and state.",
            content: &[Content::of::<HoldPublished>()],
            headers: &[],
        }],
        errors: &[
            Code::BadBody,
            Code::BusUnavailable,
            Code::Busy,
            Code::NotFinite,
            Code::NotFound,
            Code::NotPermitted,
            Code::StorageFull,
            Code::TooLarge,
            Code::Unready,
        ],
        handler: |call| Box::pin(create(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/v1/holds/{channel}",
        id: "publishToHolds",
        summary: "Publish to held streams",
        about: "Sends one event, or a batch, to every stream that a backend holds on this channel. \
                It can also end a finite stream.",
        parameters: &[
            CHANNEL,
            Parameter::query(
                "also",
                Shape::List,
                "Additional channels. A subscriber to several receives the event once.",
            ),
            Parameter::query(
                "must_reach",
                Shape::Flag,
                "Publish only if there is at least one subscriber.",
            ),
            Parameter::query(
                "producer",
                Shape::Text,
                "Reserves a finite stream for the publications with this text.",
            ),
            Parameter::query(
                "stream",
                Shape::Text,
                "An id of the finite stream that is meant. A later one of that name refuses it.",
            ),
            KEY,
        ],
        body: Some(Content::of::<HoldEvents>()),
        answers: &[Reply {
            status: 200,
            about: "The event id and the number of receivers. With `also`, `items` has one such \
                    result per channel: first the path's, then the others in order. For a \
                    batch, it has one per event.",
            content: &[Content::of::<HoldPublished>()],
            headers: &[],
        }],
        errors: &[
            Code::BadBody,
            Code::BusUnavailable,
            Code::Busy,
            Code::FiniteStream,
            Code::NobodyListens,
            Code::NotFinite,
            Code::NotFound,
            Code::NotPermitted,
            Code::StorageFull,
            Code::StreamClosed,
            Code::StreamTaken,
            Code::TooLarge,
            Code::Unready,
        ],
        handler: |call| Box::pin(publish(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::DELETE,
        template: "/v1/holds/{channel}",
        id: "endHolds",
        summary: "Close held streams",
        about: "Closes the streams and WebSockets on this channel whose session metadata matches \
                every query parameter, such as `?user=42`. Without a query, closes all of them, \
                and ends a finite stream.",
        parameters: &[CHANNEL, KEY],
        open_query: true,
        answers: &[Reply {
            status: 200,
            about: "The streams close after earlier events are delivered.",
            content: &[Content::of::<HoldPublished>()],
            headers: &[],
        }],
        errors: &[
            Code::BusUnavailable,
            Code::NotFound,
            Code::NotPermitted,
            Code::StorageFull,
            Code::Unready,
        ],
        handler: |call| Box::pin(end(call)),
        ..Route::BLANK
    },
];

async fn position(call: Call) -> Result<Answer, Fault> {
    let channel = channel(&call, call.param("channel"))?;
    let hub = call.app.holds.clone().ok_or(Code::NotFound)?;
    hub.catch_up().await?;
    Ok(answer::json(StatusCode::OK, &HoldPublished::status(&hub, &channel)).into())
}

async fn create(mut call: Call) -> Result<Answer, Fault> {
    let channel = channel(&call, call.param("channel"))?;
    let hub = call.app.holds.clone().ok_or(Code::NotFound)?;
    let upload = upload::receive(&mut call, OPTIONS_BYTES_MAX).await?;
    let timeouts = FiniteStreamOptions::parse(&upload.bytes)?;
    if !hub.is_finite(&channel).await? {
        let account = call.principal.account();
        call.context.admit_memory(&account)?;
        hub.check_can_become_finite(&channel)?;
        hub.finite()?.create(&channel, timeouts, account).await?;
    }
    Ok(answer::json(StatusCode::OK, &HoldPublished::status(&hub, &channel)).into())
}

async fn publish(mut call: Call) -> Result<Answer, Fault> {
    let names = [call.param("channel")]
        .into_iter()
        .chain(call.query.all("also"));
    let channels = names.map(|name| channel(&call, name));
    let channels = channels.collect::<Result<Vec<_>, _>>()?;
    let producer = call.query.one("producer")?.map(Key::of);
    let stream = call.query.one("stream")?.map(epoch_of).transpose()?;
    let hub = call.app.holds.clone().ok_or(Code::NotFound)?;
    let upload = upload::receive(&mut call, PUBLICATION_BYTES_MAX).await?;
    let events = HoldEvents::parse(&upload.bytes)?;
    let is_batch = matches!(events, HoldEvents::Batch(_));
    if is_batch && channels.len() > 1 {
        let detail = "`also` cannot be used with a batch; send one batch to each channel";
        return Err(Fault::detailed(Code::BadParameter, detail));
    }
    let elements = events.into_elements()?;
    let key = key(&call, &upload.bytes);
    if call.query.flag("must_reach")? && !hub.has_receivers(&channels).await? {
        return Err(Code::NobodyListens.into());
    }
    let outcomes = if hub.is_finite(&channels[0]).await? && channels.len() == 1 {
        let publication = Publication {
            stream,
            producer,
            key: key.map(Key::of),
            parts: elements.into_iter().map(Element::into_part).collect(),
        };
        let cursors = hub.finite()?.publish(&channels[0], publication).await?;
        outcomes(&hub, &channels[0], cursors)
    } else if producer.is_some() || stream.is_some() {
        return Err(Code::NotFinite.into());
    } else {
        let command = ordinary_command(channels, elements, key, is_batch)?;
        execute(&call.context, &hub, command).await?
    };
    let body = match is_batch {
        true => HoldPublished::items(&outcomes),
        false => HoldPublished::from(&outcomes[..]),
    };
    Ok(respond(&body, &outcomes))
}

fn epoch_of(id: &str) -> Result<String, Fault> {
    let since = Since::parse(id);
    let detail = "`stream` must be the `id` of the response that created the stream";
    let cursor = since.cursor();
    let cursor = cursor.ok_or_else(|| Fault::detailed(Code::BadParameter, detail))?;
    Ok(cursor.epoch.to_string())
}

fn ordinary_command(
    channels: Vec<Channel>,
    mut elements: Vec<Element>,
    key: Option<String>,
    is_batch: bool,
) -> Result<Command, Fault> {
    if !is_batch && let Some(element) = elements.pop() {
        let item = element.into_item(&channels[0], key)?;
        return Ok(Command::PublishTo(channels, Box::new(item)));
    }
    // A failure can leave part of a batch published, so each event has a key of its own.
    let item = |(index, element): (usize, Element)| {
        let key = key.as_ref().map(|key| format!("{key}-{index}"));
        element.into_item(&channels[0], key)
    };
    let items = elements.into_iter().enumerate().map(item);
    items.collect::<Result<_, _>>().map(Command::Publish)
}

async fn end(call: Call) -> Result<Answer, Fault> {
    let channel = channel(&call, call.param("channel"))?;
    let hub = call.app.holds.clone().ok_or(Code::NotFound)?;
    let labels: Meta = call
        .query
        .pairs()
        .map(|(name, value)| (name.into(), value.into()))
        .collect();
    let key = key(&call, &[]);
    let outcomes = if hub.is_finite(&channel).await? {
        let cursors = end_finite(hub.finite()?, &channel, labels, key).await?;
        outcomes(&hub, &channel, cursors)
    } else {
        let mut item = Item::end(channel, labels);
        item.key = key.map(Into::into);
        execute(&call.context, &hub, Command::Publish(vec![item])).await?
    };
    Ok(respond(&HoldPublished::from(&outcomes[..]), &outcomes))
}

/// Disconnects the readers with `labels`, or without any closes the stream.
async fn end_finite(
    streams: &Streams,
    channel: &Channel,
    labels: Meta,
    key: Option<String>,
) -> Result<Vec<Option<Cursor>>, Fault> {
    if !labels.is_empty() {
        return streams.disconnect(channel, labels, key.map(Key::of)).await;
    }
    match streams
        .publish(channel, Publication::ending(End::Close))
        .await
    {
        Err(fault) if fault.code == Code::StreamClosed => Ok(vec![None]),
        closed => closed,
    }
}

fn key(call: &Call, body: &[u8]) -> Option<String> {
    idempotency_key::read_with_request(call, body).map(|digest| digest.hex())
}

/// The channel `name`, if the caller may publish there.
fn channel(call: &Call, name: &str) -> Result<Channel, Fault> {
    let channel = Channel::new(name);
    let channel =
        channel.map_err(|error| Fault::detailed(Code::BadParameter, error.to_string()))?;
    let grants = call.context.authority.current();
    if !grants.is_dev() {
        let path = holds::token_path(&channel)?;
        let now = call.context.now();
        let checked = grants.check(&call.principal.caller, auth::Operation::Publish, &path, now);
        let detail = "this needs a token with `--publish '/.holds/**'`, or a narrower pattern";
        checked.map_err(|denied| Fault::detailed(Fault::from(denied).code, detail))?;
    }
    Ok(channel)
}

/// The results of a finite stream's `cursors`, in which `None` is a repeat.
fn outcomes(hub: &Hub, channel: &Channel, cursors: Vec<Option<Cursor>>) -> Vec<Outcome> {
    let receivers = hub.receivers(channel);
    let outcome = |cursor: Option<Cursor>| match cursor {
        Some(cursor) => Outcome::Published { cursor, receivers },
        None => Outcome::Repeated,
    };
    cursors.into_iter().map(outcome).collect()
}

fn respond(body: &HoldPublished, outcomes: &[Outcome]) -> Answer {
    let is_repeat =
        !outcomes.is_empty() && outcomes.iter().all(|outcome| *outcome == Outcome::Repeated);
    idempotency_key::mark_replayed(answer::json(StatusCode::OK, body), is_repeat).into()
}
