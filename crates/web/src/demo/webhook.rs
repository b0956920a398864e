//! The receiver of the demo's webhook. It publishes each request to a channel, which a page shows.

use hyper::{HeaderMap, Request, StatusCode};
use serde_json::{Value, json};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::upload;

use super::api::Api;
use crate::app::Call;

/// A webhook's request has less than 100 KiB, unless one row is larger.
const BODY_BYTES_MAX: usize = 1 << 20;

pub(super) async fn receive(mut call: Call) -> Result<Answer, Fault> {
    let body = upload::receive(&mut call, BODY_BYTES_MAX).await?;
    let body: Value = serde_json::from_slice(&body.bytes).map_err(|_| Code::BadBody)?;
    let header = |name| call.headers().get(name)?.to_str().ok();
    let id = header("webhook-id").ok_or(Code::BadBody)?;
    let data = json!({"id": id, "body": body});
    // A request can arrive twice, and then has the same ID.
    let request = Request::post("/v1/channels/deliveries").header("idempotency-key", id);
    let event = json!({"event": "request", "data": data});
    Api::new(&call).send(request, &event).await?;
    Ok(answer::bare(StatusCode::NO_CONTENT, HeaderMap::new()).into())
}
