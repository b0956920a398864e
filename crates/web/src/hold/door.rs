//! The door by which GRIP's libraries publish: `POST /publish/` on a loopback listener.
//!
//! There is no token: whoever reaches the listener may publish. So it is on loopback unless
//! somebody moves it, and a page that a browser shows is refused wherever that is (T17).

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use holds::{Outcome, parse_items};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, ALLOW, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use serde_json::json;
use tokio::time::timeout;

use super::publish::HoldPublished;
use super::publish_by;
use crate::answer::{self, Body};
use crate::call::Peer;
use crate::face::Face;
use crate::fault::{Code, Fault};
use crate::limits::{Limit, PUBLICATION_BYTES_MAX};
use crate::origin::{self, Origins};

/// Answers a request.
pub(crate) async fn serve(
    face: Arc<Face>,
    peer: Peer,
    request: Request<Incoming>,
) -> Response<Body> {
    let wants_json = request
        .headers()
        .get(ACCEPT)
        .is_some_and(|accept| accept.as_bytes().starts_with(b"application/json"));
    let answered = take(&face, peer.addr.ip(), request).await;
    let (status, text) = match &answered {
        Ok(_) => (StatusCode::OK, "Published\n".to_owned()),
        Err(fault) => (fault.code.status(), format!("{}\n", fault.text())),
    };
    face.metrics.answered("publish", status.as_u16());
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
    face: &Face,
    peer: IpAddr,
    request: Request<Incoming>,
) -> Result<Vec<Outcome>, Fault> {
    let hub = face.streams.holds.as_ref().ok_or(Code::NotFound)?;
    let (head, body) = request.into_parts();
    guard(peer, &head, &face.origins)?;
    if !matches!(head.uri.path().trim_end_matches('/'), "" | "/publish") {
        return Err(Code::NotFound.into());
    }
    if head.method != Method::POST {
        let post = HeaderValue::from_static("POST");
        return Err(Fault::new(Code::MethodNotAllowed).header(ALLOW, post));
    }
    let items = parse_items(&read(face, body).await?)
        .map_err(|error| Fault::detailed(Code::BadBody, error.to_string()))?;
    publish_by(face, hub, move |hub, now| hub.publish(items, now)).await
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
pub(super) async fn read(face: &Face, body: Incoming) -> Result<Bytes, Fault> {
    let reading = Limited::new(body, PUBLICATION_BYTES_MAX).collect();
    match timeout(face.limits.request_timeout, reading).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            face.metrics.refused(Limit::BodyBytes);
            let detail = format!("the limit is {PUBLICATION_BYTES_MAX} bytes");
            Err(Fault::detailed(Code::TooLarge, detail))
        }
        Ok(Err(_)) => Err(Fault::detailed(Code::BadBody, "the body is truncated")),
        Err(_) => Err(Code::SlowBody.into()),
    }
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
