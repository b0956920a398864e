//! Authenticated requests, and the server's error responses.

use std::fmt::{self, Display};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Map, Value};
use thiserror::Error;
use tokio::time::timeout;
use wire::ContentHash;

use super::url::{HttpError, HttpUrl, Pool};
use crate::address::ServerAddress;
use crate::failover::Failover;
use crate::trust::Trust;

/// An error response is a few strings.
const ERROR_LEN_MAX: usize = 64 << 10;

/// How long a repeatable request waits for a response before it tries the next server. A node that
/// cannot reach the rest of its cluster reports that sooner.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(20);

/// A client of the HTTP API of one server or cluster. Its clones share connections.
#[derive(Clone)]
pub struct HttpClient {
    servers: Failover<Server>,
    token: Option<String>,
    trust: Trust,
    on_first_use: fn(&ServerAddress, ContentHash),
}

#[derive(Clone)]
struct Server {
    url: HttpUrl,
    pool: Arc<OnceLock<Pool>>,
}

/// Marks a server as failed when it is dropped, which covers a caller's timeout.
struct Attempt<'a>(&'a Failover<Server>, Option<usize>);

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(index) = self.1 {
            self.0.mark_failed(index);
        }
    }
}

/// A failed call of the HTTP API.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ApiError {
    /// The request could not be built.
    #[error("{0}")]
    Request(String),
    /// No complete response arrived.
    #[error(transparent)]
    Transport(#[from] HttpError),
    /// The server returned an error.
    #[error("{message}")]
    #[non_exhaustive]
    Rejected {
        /// The HTTP status.
        status: StatusCode,
        /// The error code, such as `bad-parameter`.
        code: String,
        /// The cause.
        message: String,
        /// What to do about it.
        fix: String,
        /// Further members of the error, such as `current_version`.
        members: Map<String, Value>,
    },
    /// An error response that is not from Tidings, such as a proxy's.
    #[error("unexpected {0} response from {1}")]
    Status(StatusCode, String),
    /// The response violates the protocol.
    #[error("malformed response from the server: {0}")]
    Malformed(#[from] serde_json::Error),
    /// A stream ended, or was silent for too long.
    #[error("the connection to the server was lost")]
    Disconnected,
    /// The server ended a stream for this reason, such as `draining` or `too-slow`.
    #[error("the server closed the stream: {0}")]
    Closed(String),
    /// A projection has reached versions that were trimmed or deleted. These are the first.
    #[error("{}", super::events::describe_omitted(.0))]
    Omitted(wire::events::Omitted),
    /// An [MCP](super::mcp) request failed with this JSON-RPC error object.
    #[error("{}", .0["message"].as_str().unwrap_or_default())]
    Rpc(Value),
}

impl ApiError {
    /// The server's error code, such as `version-conflict`.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Rejected { code, .. } => Some(code),
            _ => None,
        }
    }

    /// An integer member of the server's error, such as `current_version` or `floor`.
    pub fn integer(&self, name: &str) -> Option<u64> {
        match self {
            Self::Rejected { members, .. } => members.get(name)?.as_u64(),
            _ => None,
        }
    }

    /// True if no connection was made, so that any request can be sent again.
    pub const fn is_unsent(&self) -> bool {
        matches!(self, Self::Transport(error) if error.is_connect)
    }

    /// True if the server, rather than the request, is the cause.
    fn is_unavailable(&self) -> bool {
        match self {
            Self::Transport(_) | Self::Disconnected => true,
            Self::Rejected { status, .. } | Self::Status(status, _) => {
                matches!(status.as_u16(), 502..=504)
            }
            _ => false,
        }
    }

    /// True if the same call may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Request(_) | Self::Malformed(_) | Self::Omitted(_) | Self::Rpc(_) => false,
            Self::Closed(code) | Self::Rejected { code, .. } if code == "log-damaged" => false,
            Self::Closed(reason) => reason != "finished",
            Self::Transport(_) | Self::Disconnected => true,
            Self::Rejected { status, .. } | Self::Status(status, _) => {
                status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS
            }
        }
    }
}

#[derive(Deserialize)]
struct ErrorBody {
    error: Reason,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reason {
    code: String,
    message: String,
    fix: String,
    detail: Option<String>,
    #[serde(flatten)]
    members: Map<String, Value>,
}

impl HttpClient {
    /// An anonymous client that verifies certificates against the system's roots.
    pub fn new(url: HttpUrl) -> Self {
        let pool = Arc::default();
        Self {
            servers: Failover::new(Server { url, pool }, []),
            token: None,
            trust: Trust::Roots,
            on_first_use: |_, _| {},
        }
    }

    /// Adds another node of the same cluster. When a node is unavailable, requests and watches move
    /// to the next. A write that failed is sent again only if it has an idempotency key or if no
    /// connection was made.
    #[must_use]
    pub fn fallback(mut self, url: HttpUrl) -> Self {
        let pool = Arc::default();
        self.servers = self.servers.changed(|it| it.push(Server { url, pool }));
        self
    }

    /// Sends a bearer token with every request.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Sets how certificates are verified, and what is called when one is pinned.
    #[must_use]
    pub fn trust(mut self, trust: Trust, on_first_use: fn(&ServerAddress, ContentHash)) -> Self {
        (self.trust, self.on_first_use) = (trust, on_first_use);
        let disconnect = |server: &mut Server| server.pool = Arc::default();
        self.servers = self
            .servers
            .changed(|it| it.iter_mut().for_each(disconnect));
        self
    }

    pub(super) fn url(&self) -> &HttpUrl {
        &self.servers.current().1.url
    }

    /// Sends `request` to `path`, and reads a successful response of at most `len_max` bytes.
    pub async fn call(
        &self,
        path: &str,
        request: Builder,
        body: impl Into<Bytes>,
        len_max: usize,
    ) -> Result<Bytes, ApiError> {
        let response = self.send(path, request, body.into()).await?;
        Ok(self.url().body(response, len_max).await?)
    }

    pub(super) async fn send(
        &self,
        path: &str,
        request: Builder,
        body: Bytes,
    ) -> Result<Response<Incoming>, ApiError> {
        let mut request = request.body(Full::new(body)).map_err(invalid)?;
        if let Some(token) = &self.token {
            let header = HeaderValue::try_from(format!("Bearer {token}"));
            let mut header = header.map_err(|_| invalid("invalid character in token"))?;
            header.set_sensitive(true);
            request.headers_mut().insert(AUTHORIZATION, header);
        }
        let is_repeatable =
            request.method().is_safe() || request.headers().contains_key("idempotency-key");
        let (mut failure, mut was_sent) = (ApiError::Disconnected, false);
        for (index, server) in self.servers.candidates() {
            let mut attempt = Attempt(&self.servers, Some(index));
            let sent = self.send_to(server, path, request.clone());
            let result = match is_repeatable && self.servers.len() > 1 {
                true => timeout(FAILOVER_TIMEOUT, sent).await,
                false => Ok(sent.await),
            };
            failure = match result.unwrap_or(Err(ApiError::Disconnected)) {
                // The last error must not claim that nothing was sent if an earlier attempt was.
                Err(error) if error.is_unsent() && was_sent => continue,
                Err(error) if error.is_unavailable() => error,
                result => {
                    attempt.1.take();
                    return result;
                }
            };
            was_sent = !failure.is_unsent();
            if was_sent && !is_repeatable {
                break;
            }
        }
        Err(failure)
    }

    async fn send_to(
        &self,
        server: &Server,
        path: &str,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, ApiError> {
        let url = server.url.join(path).map_err(invalid)?;
        let pool = match server.pool.get() {
            Some(pool) => pool,
            None => {
                let pool = url.pool(self.trust.clone(), self.on_first_use)?;
                server.pool.get_or_init(|| pool)
            }
        };
        let response = url.send_on(pool, request).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = url.body(response, ERROR_LEN_MAX).await.unwrap_or_default();
        Err(decode_error(status, &body, &server.url))
    }
}

/// Reads an error response that came from `server`.
pub(super) fn decode_error(status: StatusCode, body: &[u8], server: impl Display) -> ApiError {
    let Ok(ErrorBody { error }) = serde_json::from_slice(body) else {
        let rpc = serde_json::from_slice(body).ok();
        let rpc = rpc.as_ref().and_then(super::mcp::error_of);
        return rpc.unwrap_or_else(|| ApiError::Status(status, server.to_string()));
    };
    ApiError::Rejected {
        status,
        code: error.code,
        message: match error.detail {
            Some(detail) => format!("{}: {detail}", error.message),
            None => error.message,
        },
        fix: error.fix,
        members: error.members,
    }
}

impl fmt::Debug for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HttpClient({})", self.url())
    }
}

fn invalid(reason: impl Display) -> ApiError {
    ApiError::Request(reason.to_string())
}

/// Percent-encodes a path segment or a parameter.
pub fn escaped(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b':');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_goes_as_one_parameter() {
        assert_eq!(
            escaped("channel:room?id=4&2 é"),
            "channel:room%3Fid%3D4%262%20%C3%A9"
        );
    }
}
