//! The routes of Pusher's protocol (`docs/reference/pusher.md`), and ours for publishing to its
//! channels.

use bytes::Bytes;
use gate::Sender;
use hyper::{Method, StatusCode};
use idempotency::ScopedKey;
use pusher::{Backend, Pusher, Refusal, SignedRequest, Trigger};
use quota::Account;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::route::{Content, Parameter, Reply};
use tidings_http::upload;
use tidings_http::websocket::{accept, accept_and_close, upgrade_required};

use crate::app::{Call, Route};
use crate::channel::parse_body;
use crate::channel::publish::{KEY, publish_paced};
use crate::idempotency_key;

const SIGNED: Route = Route {
    open_query: true,
    is_signed: true,
    ..Route::BLANK
};

/// Pusher's documentation describes these.
pub(crate) const PROTOCOL_ROUTES: &[Route] = &[
    Route {
        template: "/app/{key}",
        id: "pusherSocket",
        handler: |call| Box::pin(async move { open_socket(&call) }),
        ..SIGNED
    },
    Route {
        method: Method::POST,
        template: "/apps/{id}/events",
        id: "pusherTrigger",
        handler: |call| Box::pin(trigger(call)),
        ..SIGNED
    },
    Route {
        method: Method::POST,
        template: "/apps/{id}/batch_events",
        id: "pusherTriggerBatch",
        handler: |call| Box::pin(trigger_batch(call)),
        ..SIGNED
    },
    Route {
        template: "/apps/{id}/channels",
        id: "pusherListChannels",
        handler: |call| Box::pin(list_channels(call)),
        ..SIGNED
    },
    Route {
        template: "/apps/{id}/channels/{channel}",
        id: "pusherReadChannel",
        handler: |call| Box::pin(read_channel(call)),
        ..SIGNED
    },
    Route {
        template: "/apps/{id}/channels/{channel}/users",
        id: "pusherListUsers",
        handler: |call| Box::pin(list_users(call)),
        ..SIGNED
    },
    TERMINATE,
    // Pusher's library for Python omits the application from this one path.
    Route {
        template: "/users/{user}/terminate_connections",
        ..TERMINATE
    },
];

const TERMINATE: Route = Route {
    method: Method::POST,
    template: "/apps/{id}/users/{user}/terminate_connections",
    id: "pusherTerminate",
    handler: |call| Box::pin(terminate(call)),
    ..SIGNED
};

pub(crate) const ROUTES: &[Route] = &[Route {
    method: Method::POST,
    template: "/v1/pusher/{app}/{channel}",
    id: "publishPusherEvent",
    summary: "Publish an event to the clients of Pusher's protocol",
    about: "Needs a token for `/.pusher/APP` in place of the application's secret.",
    parameters: &[
        Parameter::path("app", "The name in `[pusher.NAME]`."),
        Parameter::path("channel", "The channel, such as `private-orders.1`."),
        KEY,
    ],
    body: Some(Content::of::<PusherEvent>()),
    answers: &[Reply {
        status: 200,
        about: "Published.",
        content: &[Content::of::<serde_json::Map<String, Value>>()],
        headers: &[],
    }],
    errors: &[
        Code::BadBody,
        Code::BadIdempotencyKey,
        Code::BusUnavailable,
        Code::IdempotencyKeyReused,
        Code::NotFound,
        Code::NotPermitted,
        Code::StorageFull,
        Code::TooLarge,
    ],
    handler: |call| Box::pin(publish_with_token(call)),
    ..Route::BLANK
}];

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PusherEvent {
    /// The event's name.
    event: String,
    /// Any JSON value. Subscribers receive its text. Defaults to `null`.
    data: Option<Box<RawValue>>,
}

fn pusher(call: &Call) -> Result<&Pusher, Fault> {
    let detail = "this server has no Pusher application; add a [pusher.NAME], and restart it";
    let pusher = call.app.pusher.as_ref();
    pusher.ok_or_else(|| Fault::detailed(Code::NotFound, detail))
}

/// The socket carries no cookies, so any origin can open it.
fn open_socket(call: &Call) -> Result<Answer, Fault> {
    let pusher = pusher(call)?;
    if !call.can_be_held() {
        return Err(upgrade_required());
    }
    let headers = accept(call.headers())?;
    let fanout = &call.app.fanout;
    let connect = |admitted| {
        let version = call.query.all("protocol").next();
        let client = call.context.client(call.principal.clone());
        let config = fanout.session_config().clone();
        let session = pusher.connect(call.param("key"), version, client, config)?;
        Ok((session, admitted))
    };
    let admitted = call
        .context
        .admit_stream(call.peer.client)
        .map_err(Refusal::from);
    Ok(match admitted.and_then(connect) {
        Ok((session, admitted)) => fanout.foreign_websocket(session, headers, admitted),
        Err(Refusal(messages)) => accept_and_close(headers, messages),
    })
}

/// Verifies the signature before the body is read. Only a valid one gets a backend's rate limit.
fn authenticate(call: &Call) -> Result<Backend, Fault> {
    let path = call.head.uri.path();
    let request = SignedRequest {
        method: call.head.method.as_str(),
        path,
        unprefixed_path: call
            .context
            .deployment
            .path_prefix
            .strip(path)
            .unwrap_or(path),
        app_id: Some(call.param("id")).filter(|id| !id.is_empty()),
        query: &call.query,
    };
    let backend = pusher(call).and_then(|pusher| pusher.authenticate(request, call.context.now()));
    call.check_rate(match backend {
        Ok(_) => Sender::Backend,
        Err(_) => Sender::Client,
    })?;
    backend
}

async fn receive_signed(call: &mut Call) -> Result<(Backend, Bytes), Fault> {
    let backend = authenticate(call)?;
    let body = upload::receive(call, backend.body_bytes_max()).await?.bytes;
    backend.verify_body(&body)?;
    Ok((backend, body))
}

/// The idempotency key of a signed request, which belongs to its application.
fn signed_key(call: &Call, backend: &Backend) -> Result<Option<ScopedKey>, Fault> {
    Ok(idempotency_key::read(call)?.map(|key| ScopedKey {
        text: key.text,
        owner: format!("pusher {}", backend.app_id()),
        former_owner: None,
    }))
}

/// Returns true for a retry.
async fn publish(
    call: &Call,
    backend: &Backend,
    triggers: &[Trigger],
    key: Option<ScopedKey>,
) -> Result<bool, Fault> {
    let events = backend.events(triggers);
    let receipt = publish_paced(&call.app.fanout, pusher(call)?.hub(), events, key).await?;
    backend.record_published(triggers, &receipt);
    Ok(receipt.is_repeated)
}

async fn trigger(mut call: Call) -> Result<Answer, Fault> {
    let (backend, body) = receive_signed(&mut call).await?;
    let triggers = [backend.parse_trigger(&body)?];
    let is_retry = publish(&call, &backend, &triggers, signed_key(&call, &backend)?).await?;
    Ok(respond(
        &backend.trigger_response(&triggers[0]).await,
        is_retry,
    ))
}

async fn trigger_batch(mut call: Call) -> Result<Answer, Fault> {
    let (backend, body) = receive_signed(&mut call).await?;
    let triggers = backend.parse_batch(&body)?;
    let is_retry = publish(&call, &backend, &triggers, signed_key(&call, &backend)?).await?;
    Ok(respond(&backend.batch_response(&triggers).await, is_retry))
}

async fn terminate(mut call: Call) -> Result<Answer, Fault> {
    let (backend, _) = receive_signed(&mut call).await?;
    let key = signed_key(&call, &backend)?.map(|key| key.digest().to_string());
    // The first subscription to end closes its socket, which would lose the others' last events.
    call.app.fanout.flush().await;
    let terminated = backend.terminate(call.param("user"), key.as_deref(), call.context.now());
    Ok(respond(&json!({}), !terminated.await?))
}

async fn list_channels(call: Call) -> Result<Answer, Fault> {
    let backend = authenticate(&call)?;
    let prefix = call.query.one("filter_by_prefix")?.unwrap_or_default();
    let channels = backend
        .list_channels(prefix, call.query.one("info")?)
        .await?;
    let response = answer::json(StatusCode::OK, &channels);
    Ok(call
        .context
        .reserve(Account::address(call.peer.client), response)
        .await?
        .into())
}

async fn read_channel(call: Call) -> Result<Answer, Fault> {
    let backend = authenticate(&call)?;
    let channel = backend.read_channel(call.param("channel"), call.query.one("info")?);
    Ok(respond(&channel.await?, false))
}

async fn list_users(call: Call) -> Result<Answer, Fault> {
    let backend = authenticate(&call)?;
    Ok(respond(
        &backend.list_users(call.param("channel")).await?,
        false,
    ))
}

async fn publish_with_token(mut call: Call) -> Result<Answer, Fault> {
    let access = call.context.access();
    let backend =
        pusher(&call)?.authorize_publisher(call.param("app"), &call.principal, &access)?;
    let body = upload::receive(&mut call, backend.body_bytes_max())
        .await?
        .bytes;
    let request: PusherEvent = parse_body(&body)?;
    let data = request.data.as_deref().unwrap_or(RawValue::NULL);
    let triggers = [backend.json_trigger(call.param("channel"), &request.event, data)?];
    let is_retry = publish(&call, &backend, &triggers, idempotency_key::read(&call)?).await?;
    Ok(respond(&json!({}), is_retry))
}

fn respond(body: &Value, is_retry: bool) -> Answer {
    let response = answer::json(StatusCode::OK, body);
    idempotency_key::mark_replayed(response, is_retry).into()
}
