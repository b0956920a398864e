//! The door by which GRIP's libraries publish: `POST /publish/` on a loopback listener.
//!
//! There is no token: whoever reaches the listener may publish. So it is on loopback unless
//! somebody moves it, and a page that a browser shows is refused wherever that is (T17).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holds::{Hub, Outcome, PublishError, Refusal, parse_items};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, ALLOW, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use journal::JournalError;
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

/// The result for one channel, or one result per channel in `items`.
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
            _ => Self {
                items: Some(outcomes.iter().map(Into::into).collect()),
                ..Self::default()
            },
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
    let answered = take(&publisher, peer.addr.ip(), request).await;
    let (status, text) = match &answered {
        Ok(_) => (StatusCode::OK, "Published\n".to_owned()),
        Err(fault) => (fault.code.status(), format!("{}\n", fault.text())),
    };
    publisher
        .context
        .metrics
        .answered("publish", status.as_u16());
    match answered {
        Ok(outcomes) if wants_json => {
            let items: Vec<_> = outcomes.iter().map(HoldPublished::from).collect();
            answer::json(status, &json!({ "message": "Published", "items": items }))
        }
        Err(fault) if wants_json || fault.code == Code::MethodNotAllowed => answer::refusal(&fault),
        _ => answer::typed(status, HeaderValue::from_static("text/plain"), text),
    }
}

async fn take(
    Publisher { context, hub }: &Publisher,
    peer: IpAddr,
    request: Request<Incoming>,
) -> Result<Vec<Outcome>, Fault> {
    let hub = hub.as_ref().ok_or(Code::NotFound)?;
    let (head, body) = request.into_parts();
    guard(peer, &head, &context.origins)?;
    if !matches!(head.uri.path().trim_end_matches('/'), "" | "/publish") {
        return Err(Code::NotFound.into());
    }
    if head.method != Method::POST {
        let post = HeaderValue::from_static("POST");
        return Err(Fault::new(Code::MethodNotAllowed).header(ALLOW, post));
    }
    let items = parse_items(&read(context, body).await?)
        .map_err(|error| Fault::detailed(Code::BadBody, error.to_string()))?;
    publish_by(context, hub, move |hub, now| hub.publish(items, now)).await
}

/// Refuses pages. On this machine the name that they were reached by tells, too; to others this one
/// may have any name.
fn guard(peer: IpAddr, head: &Parts, origins: &Origins) -> Result<(), Fault> {
    if peer.to_canonical().is_loopback() {
        return origin::guard_dev(origin::host(head)?.as_ref(), &head.headers, origins);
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
        Err(_) => Err(Code::SlowBody.into()),
    }
}

/// Publishes by `publishing`, beside the runtime where that blocks on the disk.
pub async fn publish_by(
    context: &Context,
    hub: &Hub,
    publishing: impl FnOnce(&Hub, Duration) -> Result<Vec<Outcome>, PublishError> + Send + 'static,
) -> Result<Vec<Outcome>, Fault> {
    let now = context.started.elapsed();
    let published = if hub.is_durable() {
        let hub = hub.clone();
        blocking::run("publish to held streams", move || publishing(&hub, now)).await?
    } else {
        publishing(hub, now)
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

    // T17
    #[test]
    fn a_back_end_elsewhere_may_know_the_door_by_any_name_and_a_page_by_none() {
        let asks = |peer: [u8; 4], origin: Option<&str>| {
            let mut request = Request::post("/publish/").header("Host", "tidings:5561");
            if let Some(origin) = origin {
                request = request.header("Origin", origin);
            }
            let (head, ()) = request.body(()).unwrap().into_parts();
            guard(peer.into(), &head, &Origins::default()).map_err(|fault| fault.code)
        };
        assert_eq!(asks([172, 18, 0, 3], None), Ok(()));
        let own = Some("http://tidings:5561");
        assert_eq!(asks([172, 18, 0, 3], own), Err(Code::ForeignOrigin));
        assert_eq!(asks([127, 0, 0, 1], None), Err(Code::ForeignHost));
    }
}
