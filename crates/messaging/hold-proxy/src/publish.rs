//! The door by which GRIP's libraries publish: `POST /publish/` on a loopback listener.
//!
//! There is no token: whoever reaches the listener may publish. So it is on loopback unless
//! somebody moves it, and a page that a browser shows is refused wherever that is.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use holds::{Channel, Command, Hub, Outcome, PublishError, Refusal, parse_items};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::header::{ACCEPT, ALLOW, CONNECTION, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use journal::JournalError;
use quota::Account;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use source::{Code, Fault};
use tidings_http::answer::{self, Body};
use tidings_http::call::Peer;
use tidings_http::held::Link;
use tidings_http::limits::{Limit, PUBLICATION_BYTES_MAX};
use tidings_http::origin::{self, Origins};
use tidings_http::{Context, blocking};
use tokio::time::timeout;

/// The state of the publish listener.
#[derive(Debug)]
pub struct Publisher {
    /// The server's shared state.
    pub context: Arc<Context>,
    /// Where items are published, if holds are enabled.
    pub hub: Option<Hub>,
}

/// The result for one channel, or one result per channel or event in `items`.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct HoldPublished {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "usize")]
    receivers: Option<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    repeated: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    waiting: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<serde_json::Map<String, serde_json::Value>>")]
    items: Option<Vec<Self>>,
    /// Of a finite stream: `open`, `closed` or `failed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    state: Option<&'static str>,
}

impl HoldPublished {
    /// One result for each of `outcomes`, even if there is only one.
    pub fn items(outcomes: &[Outcome]) -> Self {
        Self {
            items: Some(outcomes.iter().map(Into::into).collect()),
            ..Self::default()
        }
    }

    /// The position and the receivers of `channel` on this node, and its state if it is finite.
    pub fn status(hub: &Hub, channel: &Channel) -> Self {
        let stream = hub
            .finite()
            .ok()
            .and_then(|streams| streams.status(channel));
        let state = stream.as_ref().map(|status| status.state.as_str());
        let cursor = stream.map_or_else(|| hub.head(), |status| status.cursor);
        Self {
            id: Some(cursor.event_id()),
            receivers: Some(hub.receivers(channel)),
            state,
            ..Self::default()
        }
    }
}

impl From<&Outcome> for HoldPublished {
    fn from(outcome: &Outcome) -> Self {
        let mut result = Self::default();
        match outcome {
            Outcome::Published { cursor, receivers } => {
                result.id = Some(cursor.event_id());
                result.receivers = Some(*receivers);
            }
            Outcome::Repeated => result.repeated = Some(true),
            Outcome::Waiting => result.waiting = Some(true),
        }
        result
    }
}

impl From<&[Outcome]> for HoldPublished {
    fn from(outcomes: &[Outcome]) -> Self {
        match outcomes {
            [outcome] => outcome.into(),
            _ => Self::items(outcomes),
        }
    }
}

/// Responds to a request on the publish listener.
pub async fn serve(
    publisher: Arc<Publisher>,
    peer: Peer,
    _: Arc<Link>,
    request: Request<Incoming>,
) -> Response<Body> {
    let wants_json = request
        .headers()
        .get(ACCEPT)
        .is_some_and(|accept| accept.as_bytes().starts_with(b"application/json"));
    let mut is_read = request.body().is_end_stream();
    let answered = take(&publisher, peer.addr.ip(), request, &mut is_read).await;
    let (status, text) = match &answered {
        Ok((message, _)) => (StatusCode::OK, format!("{message}\n")),
        Err(fault) => (fault.code.status(), format!("{}\n", fault.text())),
    };
    publisher
        .context
        .metrics
        .answered("publish", status.as_u16());
    let mut response = match answered {
        Ok((message, outcomes)) if wants_json => {
            let items: Vec<_> = outcomes.iter().map(HoldPublished::from).collect();
            answer::json(status, &json!({ "message": message, "items": items }))
        }
        Err(fault) if wants_json || fault.code == Code::MethodNotAllowed => answer::refusal(&fault),
        _ => answer::typed(status, HeaderValue::from_static("text/plain"), text),
    };
    if !is_read {
        // hyper may close the connection, so the client must not reuse it.
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
    }
    response
}

/// Handles a request, and returns the message that Pushpin responds with. Sets `is_read` once the
/// body has been read.
async fn take(
    Publisher { context, hub }: &Publisher,
    peer: IpAddr,
    request: Request<Incoming>,
    is_read: &mut bool,
) -> Result<(&'static str, Vec<Outcome>), Fault> {
    let hub = hub.as_ref().ok_or(Code::NotFound)?;
    let (head, body) = request.into_parts();
    guard(peer, &head, &context.origins)?;
    let path = head.uri.path().trim_end_matches('/');
    if !matches!(path, "" | "/publish" | "/recover") {
        return Err(Code::NotFound.into());
    }
    if head.method != Method::POST {
        let post = HeaderValue::from_static("POST");
        return Err(Fault::new(Code::MethodNotAllowed).header(ALLOW, post));
    }
    if path == "/recover" {
        return Ok(("Updated", execute(context, hub, Command::GapAll).await?));
    }
    let body = read(context, body).await?;
    *is_read = true;
    tidings_http::upload::admit_json(context, &Account::address(peer), &body)?;
    let items =
        parse_items(&body).map_err(|error| Fault::detailed(Code::BadBody, error.to_string()))?;
    let outcomes = execute(context, hub, Command::Publish(items)).await?;
    Ok(("Published", outcomes))
}

/// Refuses pages. On this machine the name that they were reached by tells, too; to others this one
/// may have any name.
fn guard(peer: IpAddr, head: &Parts, origins: &Origins) -> Result<(), Fault> {
    if peer.to_canonical().is_loopback() {
        let host = origin::host(head)?;
        // A name without a dot, such as a container's, is not in the public DNS, so no site can
        // rebind it.
        let is_alias = host.as_ref().is_some_and(|host| {
            !origin::is_of_this_machine(host) && !host.host().contains(['.', ':'])
        });
        if !is_alias {
            return origin::guard_dev(host.as_ref(), &head.headers, origins);
        }
    }
    match origin::is_foreign(None, &head.headers, origins) {
        true => Err(Code::ForeignOrigin.into()),
        false => Ok(()),
    }
}

/// Reads a publication within its bounds.
pub(super) async fn read(context: &Context, body: Incoming) -> Result<Bytes, Fault> {
    let reading = Limited::new(body, PUBLICATION_BYTES_MAX).collect();
    match timeout(context.limits.request_timeout, reading).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            context.metrics.refused(Limit::BodyBytes);
            let detail = format!("the limit is {PUBLICATION_BYTES_MAX} bytes");
            Err(Fault::detailed(Code::TooLarge, detail))
        }
        Ok(Err(_)) => Err(Fault::detailed(Code::BadBody, "the body is truncated")),
        Err(_) => Err(context.refuse(tidings_http::refusal::Refusal::RequestTimeout)),
    }
}

/// Runs `command` on the cluster or on this node, without blocking the runtime. If it is cancelled,
/// the command may still run.
pub async fn execute(
    context: &Context,
    hub: &Hub,
    command: Command,
) -> Result<Vec<Outcome>, Fault> {
    hub.check_not_finite(command.channels())?;
    if hub.node().is_some() {
        return hub.submit(command).await;
    }
    let now = context.started.elapsed();
    let published = if hub.is_durable() {
        let hub = hub.clone();
        blocking::run("publish to held streams", move || hub.execute(command, now)).await?
    } else {
        hub.execute(command, now)
    };
    published.map_err(|error| unpublished(&error))
}

/// The refusal that tells why something was not published.
fn unpublished(error: &PublishError) -> Fault {
    let taken = error.taken;
    let detail = format!("{error}; {taken} of the items were published");
    let code = match &error.cause {
        Refusal::Storage(JournalError::TooLarge { .. }) => Code::TooLarge,
        Refusal::Storage(JournalError::Write { cause }) if storage::is_full(cause) => {
            Code::StorageFull
        }
        Refusal::Storage(JournalError::Full { .. }) | Refusal::Waiting => Code::Busy,
        Refusal::Storage(_) => Code::Unready,
    };
    Fault::detailed(code, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_back_end_elsewhere_may_know_the_door_by_any_name_and_a_page_by_none() {
        let asks = |peer: [u8; 4], host: &str, origin: Option<&str>| {
            let mut request = Request::post("/publish/").header("Host", host);
            if let Some(origin) = origin {
                request = request.header("Origin", origin);
            }
            let (head, ()) = request.body(()).unwrap().into_parts();
            guard(peer.into(), &head, &Origins::default()).map_err(|fault| fault.code)
        };
        let (remote, local) = ([172, 18, 0, 3], [127, 0, 0, 1]);
        for peer in [remote, local] {
            assert_eq!(asks(peer, "tidings:5561", None), Ok(()));
            let own = Some("http://tidings:5561");
            assert_eq!(asks(peer, "tidings:5561", own), Err(Code::ForeignOrigin));
        }
        assert_eq!(asks(remote, "tidings.example", None), Ok(()));
        for host in ["tidings.example", "tidings.", "[2001:db8::1]"] {
            assert_eq!(asks(local, host, None), Err(Code::ForeignHost));
        }
    }
}
