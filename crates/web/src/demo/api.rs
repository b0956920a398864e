//! The demo's backend calls the same routes as any other backend, only without a socket.

use std::sync::Arc;

use http_body_util::BodyExt;
use hyper::http::request::Builder;
use serde_json::Value;
use source::{Code, Fault, Principal};
use tidings_http::answer::Answer;
use tidings_http::call::Peer;
use tidings_http::router;

use crate::app::{App, Call};

/// A client of this server's API. It has the permissions of a request, and can outlive it.
pub(super) struct Api {
    app: Arc<App>,
    peer: Peer,
    principal: Principal,
}

impl Api {
    pub(super) fn new(call: &Call) -> Self {
        Self {
            app: call.app.clone(),
            peer: call.peer,
            principal: call.principal.clone(),
        }
    }

    /// Returns the JSON of the response, or null if it has none.
    pub(super) async fn send(&self, request: Builder, body: &Value) -> Result<Value, Fault> {
        let request = request.body(body.to_string().into());
        let request = request.map_err(|_| Code::Internal)?;
        let principal = self.principal.clone();
        let answer = router::subrequest(self.app.clone(), self.peer, principal, request).await?;
        let Answer::Reply(response) = answer else {
            return Err(Code::Internal.into());
        };
        let body = response.into_body().collect().await;
        let body = body.map_err(|_| Code::Internal)?.to_bytes();
        Ok(serde_json::from_slice(&body).unwrap_or_default())
    }
}
