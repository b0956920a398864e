//! Messages of the Model Context Protocol, sent to `/mcp` without a session.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE};
use hyper::{Method, Request, Response};
use serde_json::Value;
use tokio::time::timeout;

use super::api::{ApiError, HttpClient};
use super::lines::{Lines, RESULT_LEN_MAX};

/// The key in `_meta` that names a request's revision, since 2026-07-28.
pub const VERSION_KEY: &str = "io.modelcontextprotocol/protocolVersion";

/// Longer than the server waits for a mutation's action.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const SESSION_ID: &str = "mcp-session-id";

/// The messages that follow a `subscriptions/listen` request.
#[derive(Debug)]
pub struct Notifications(Lines);

impl HttpClient {
    /// Sends a JSON-RPC request and returns its result. `version` is the revision that `initialize`
    /// returned, if the client uses one that has a handshake.
    pub async fn mcp_call(
        &self,
        request: &Value,
        version: Option<&str>,
    ) -> Result<Value, ApiError> {
        let response = self.post_mcp(request, version).await?;
        if let Some(id) = response.headers().get(SESSION_ID) {
            let end = Request::builder()
                .method(Method::DELETE)
                .header(SESSION_ID, id);
            // If this fails, the unused session expires.
            let _ = timeout(RESPONSE_TIMEOUT, self.call("/mcp", end, "", 0)).await;
        }
        self.result_of(response).await
    }

    /// Sends a `subscriptions/listen` request. It does not reconnect.
    pub async fn mcp_listen(&self, request: &Value) -> Result<Notifications, ApiError> {
        let response = self.post_mcp(request, None).await?;
        let kind = response.headers().get(CONTENT_TYPE);
        if kind.is_none_or(|it| it != "text/event-stream") {
            self.result_of(response).await?;
            return Err(ApiError::Disconnected);
        }
        let lines = Lines::new(response.into_body(), RESULT_LEN_MAX);
        Ok(Notifications(lines))
    }

    async fn post_mcp(
        &self,
        message: &Value,
        version: Option<&str>,
    ) -> Result<Response<Incoming>, ApiError> {
        let params = &message["params"];
        let mirrored = [
            (
                "mcp-protocol-version",
                params["_meta"][VERSION_KEY].as_str().or(version),
            ),
            ("mcp-method", message["method"].as_str()),
            (
                "mcp-name",
                params["name"].as_str().or_else(|| params["uri"].as_str()),
            ),
        ];
        let mut request = Request::post("/")
            .header(ACCEPT, "application/json, text/event-stream")
            .header(CONTENT_TYPE, "application/json");
        for (name, value) in mirrored {
            if let Some(value) = value {
                request = request.header(name, header_value(value));
            }
        }
        let sent = self.send("/mcp", request, message.to_string().into());
        let response = timeout(RESPONSE_TIMEOUT, sent).await;
        response.map_err(|_| ApiError::Disconnected)?
    }

    async fn result_of(&self, response: Response<Incoming>) -> Result<Value, ApiError> {
        let body = timeout(RESPONSE_TIMEOUT, self.url().body(response, RESULT_LEN_MAX)).await;
        let body = body.map_err(|_| ApiError::Disconnected)??;
        let mut message: Value = serde_json::from_slice(&body)?;
        match error_of(&message) {
            Some(error) => Err(error),
            None => Ok(message
                .get_mut("result")
                .map(Value::take)
                .unwrap_or_default()),
        }
    }
}

impl Notifications {
    /// The next notification, or `None` if the stream has ended, failed or timed out. Cancel-safe.
    pub async fn next(&mut self) -> Option<Value> {
        loop {
            // The server sends each message as one line.
            if let Some(json) = self.0.next().await?.strip_prefix(b"data:") {
                let message: Value = serde_json::from_slice(json).ok()?;
                return message["method"].is_string().then_some(message);
            }
        }
    }
}

/// The error of a JSON-RPC response.
pub(super) fn error_of(message: &Value) -> Option<ApiError> {
    let error = message.get("jsonrpc").and_then(|_| message.get("error"));
    error.cloned().map(ApiError::Rpc)
}

/// MCP sends a value that a header cannot carry as Base64.
fn header_value(text: &str) -> String {
    match text.bytes().all(|it| it.is_ascii_graphic()) && !text.starts_with("=?") {
        true => text.to_owned(),
        false => format!("=?base64?{}?=", BASE64_STANDARD.encode(text)),
    }
}
