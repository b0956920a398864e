//! Translates Mark requests into calls to the document [`Service`] and renders the results.
//!
//! Everything here blocks. Errors are reported in the protocol's order: path syntax, reserved
//! paths, permissions, then content.
//!
//! Answers are those of the September generation, byte for byte; the golden test names where they
//! differ from the older one.

mod batch;
mod condition;
mod fetch;
mod listing;
mod lookup;
mod relay;
mod versions;
mod write;

use std::fmt;
use std::sync::{Arc, OnceLock};

use auth::{Caller, Denied};
use documents::{Action, ReadError, Resolved, Service, ServiceError, Unavailable};
use jiff::Timestamp;
use tracing::debug;
use wire::{DocPath, Metadata, PathError, Request, Response, Status, Target, Verb, limits};

/// The message for a request rejected during shutdown.
pub(crate) const DRAINING: &str = "the server is shutting down";

/// Marks the response to a write that may have been applied. The protocol has no status for that,
/// so the stream is reset instead, and the client proceeds as after any lost response.
pub(crate) const UNCONFIRMED: &str = "the outcome of the write is unknown";

/// When to retry a request that reached a closed or unreachable store; the same as over HTTP.
const RETRY_MS: &str = "1000";

/// What serves the verbs. A cheap handle: clones share the store and the grants.
#[derive(Clone, Debug)]
pub(crate) struct Handler {
    service: Service,
    /// The URL of the HTTP listener, for clients that ask.
    pub(crate) http_url: Arc<OnceLock<String>>,
}

/// Who asks for what, with the path in its canonical spelling.
#[derive(Debug)]
struct Ask {
    caller: Caller,
    path: DocPath,
    /// The path as it was asked for, for the answer's text.
    spelled: String,
    request: Request,
}

impl Ask {
    fn new(request: Request) -> Result<Self, Response> {
        let target = target(&request)?;
        if target
            .path
            .segments()
            .any(|name| name.len() > limits::NAME_LEN_MAX)
        {
            return Err(internal_error());
        }
        Ok(Self {
            caller: caller(&request.metadata),
            path: target.path,
            spelled: printable(&request.path),
            request,
        })
    }
}

/// A read or a write that is refused; the answer says why.
type Answer = Result<Response, Response>;

impl Handler {
    pub(crate) fn new(service: Service) -> Self {
        Self {
            service,
            http_url: Arc::default(),
        }
    }

    /// Answers every verb but WATCH. Blocks on the disk; a write that began is never left half
    /// done.
    pub(crate) fn answer(&self, request: Request) -> Response {
        self.try_answer(request).unwrap_or_else(|refusal| refusal)
    }

    /// The time by the clock that expiries go by.
    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::now()
    }

    fn try_answer(&self, request: Request) -> Answer {
        self.service.authority().refresh();
        let verb = request.verb;
        let ask = Ask::new(request)?;
        if verb.is_write() && ask.path.content_address().is_some() {
            return Err(reserved_hash());
        }
        if ask.is_from_relay() {
            return self.serve_relay(&ask);
        }
        if let Some(len) = wire::batch::declared_len(&ask.request) {
            return self.create_batch(&ask, len);
        }
        if matches!(verb, Verb::List | Verb::Lookup) {
            self.refuse_invalid_token(&ask)?;
        }
        if !verb.is_write() && ask.path.as_str() != fetch::HEALTH_PATH {
            let refreshed = self.service.refresh();
            refreshed.map_err(|error| read_error(&ask, &error))?;
        }
        match verb {
            Verb::Append => self.write(&ask, Action::Append),
            Verb::Archive => self.write(&ask, Action::Archive),
            Verb::Fetch => self.fetch(&ask),
            Verb::List => self.list(&ask),
            Verb::Lookup => self.lookup(&ask),
            Verb::Publish if ask.request.body.is_empty() => self.write(&ask, Action::Unarchive),
            Verb::Publish => self.write(&ask, Action::Publish),
            Verb::Versions => self.versions(&ask),
            Verb::Watch => Err(bad_request("bad request")),
        }
    }

    /// Guards a response that depends on what the caller can read. With an invalid token, it would
    /// silently omit the protected documents.
    fn refuse_invalid_token(&self, ask: &Ask) -> Result<(), Response> {
        let grants = self.service.authority().current();
        if grants.rejects(&ask.caller, self.now()) {
            return Err(denied(Denied::Unauthorized));
        }
        Ok(())
    }

    fn resolve(&self, ask: &Ask) -> Result<Resolved, Response> {
        let resolved = self.service.resolve(&ask.caller, &ask.path);
        resolved.map_err(|error| read_error(ask, &error))
    }
}

/// Who sent `metadata`.
pub(crate) fn caller(metadata: &Metadata) -> Caller {
    metadata
        .get("auth")
        .map_or_else(Caller::anonymous, Caller::with_token)
}

/// The canonical path of a request, or the answer to one that has none.
pub(crate) fn target(request: &Request) -> Result<Target, Response> {
    Target::parse(&request.path).map_err(|fault| match fault {
        PathError::Parent => not_found(&printable(&request.path)),
        PathError::NotUtf8 if !request.verb.is_write() => not_found(&printable(&request.path)),
        PathError::NotUtf8 => bad_request("the path must be valid UTF-8 text"),
        _ => bad_request("bad request"),
    })
}

/// The answer to somebody who lacks the right.
pub(crate) fn denied(denied: Denied) -> Response {
    match denied {
        Denied::NotPermitted => Response::error(Status::NotPermitted, "insufficient permissions"),
        Denied::NoTokens => Response::error(
            Status::NotPermitted,
            "publishing requires auth configuration",
        ),
        Denied::Unauthorized => Response::error(Status::Unauthorized, "authentication required"),
    }
}

/// The answer to a write or a watch of a content address.
pub(crate) fn reserved_hash() -> Response {
    bad_request("paths matching /sha256-<hash> are reserved")
}

pub(crate) fn bad_request(message: &str) -> Response {
    Response::error(Status::BadRequest, message)
}

fn not_found(spelled: &str) -> Response {
    Response::error(Status::NotFound, &format!("{spelled} not found"))
}

/// The answer that hides a fault of ours; whoever makes it has logged it.
pub(crate) fn internal_error() -> Response {
    Response::error(Status::ServerError, "internal error")
}

/// The response for an unavailable store. `rate-limited` is the protocol's only retryable status.
pub(crate) fn unavailable(error: &Unavailable) -> Response {
    match error {
        Unavailable::Disabled => Response::error(Status::NotPermitted, &error.to_string()),
        _ => Response::new(Status::RateLimited)
            .with("message", "the document store is unreachable")
            .with("retry-after", RETRY_MS),
    }
}

fn read_error(ask: &Ask, error: &ServiceError) -> Response {
    match error {
        ServiceError::Denied(cause) => denied(*cause),
        ServiceError::Read(ReadError::Archived(_)) => {
            Response::error(Status::Archived, &format!("{} is archived", ask.spelled))
        }
        ServiceError::Read(ReadError::NotFound) => not_found(&ask.spelled),
        ServiceError::Read(ReadError::Unavailable(error)) => unavailable(error),
        _ => internal_error(),
    }
}

/// A path as it may stand in text: what is no UTF-8 is escaped.
fn printable(path: &[u8]) -> String {
    use fmt::Write;
    let mut text = String::with_capacity(path.len());
    for chunk in path.utf8_chunks() {
        text.push_str(chunk.valid());
        // Writing to a string can't fail.
        let _ = write!(text, "{}", chunk.invalid().escape_ascii());
    }
    text
}

/// An answer without an error's text.
fn response(status: Status, metadata: Metadata, body: impl Into<bytes::Bytes>) -> Response {
    debug!(%status, "answered");
    Response {
        status,
        metadata,
        body: body.into(),
    }
}
