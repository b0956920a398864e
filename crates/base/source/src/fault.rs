//! The errors that clients see: one table of codes, each with its HTTP status, message and fix.
//!
//! Sources and transports share the codes, and `docs/errors.md` lists them. `detail` adds what is
//! specific to one request, and never anything internal.

use std::borrow::Cow;
use std::time::Duration;

use auth::Denied;
use http::StatusCode;
use http::header::{HeaderMap, HeaderName, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};
use wire::ScopeError;

/// The retry delay after a temporary failure.
pub const RETRY_SOON: Duration = Duration::from_secs(1);

macro_rules! codes {
    ($($name:ident $text:literal $status:ident $message:literal $fix:literal;)*) => {
        /// A stable name for what is wrong.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Code { $(#[doc = $message] $name,)* }

        impl Code {
            /// Every code in the order of the table.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// The name in answers and in `docs/errors.md`.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// The status that it has over HTTP.
            pub const fn status(self) -> StatusCode {
                match self { $(Self::$name => StatusCode::$status,)* }
            }

            /// What is wrong.
            pub const fn message(self) -> &'static str {
                match self { $(Self::$name => $message,)* }
            }

            /// What to do about it.
            pub const fn fix(self) -> &'static str {
                match self { $(Self::$name => $fix,)* }
            }
        }
    };
}

codes! {
    ActionUnavailable "action-unavailable" SERVICE_UNAVAILABLE
        "the application's action is unavailable"
        "retry with the same Idempotency-Key; if it persists, check the server log";
    AggregateDeleted "aggregate-deleted" GONE
        "the aggregate was deleted"
        "use another id, or append to it if it was deleted with `recreate`";
    Archived "archived" CONFLICT
        "the document is archived"
        "unarchive it first with POST ?unarchive, or read a version with ?version=";
    BackEndBroken "back-end-broken" BAD_GATEWAY
        "the backend connection failed before the response was complete"
        "check the backend's log and retry";
    BackEndSilent "back-end-silent" GATEWAY_TIMEOUT
        "the backend response timed out"
        "check the backend, or raise `proxy.head_timeout_ms`";
    BackEndUnreachable "back-end-unreachable" BAD_GATEWAY
        "cannot connect to the backend"
        "start the backend, or correct its address in `proxy.to`";
    BadBody "bad-body" BAD_REQUEST
        "invalid request body"
        "see /v1/docs for the body that this route accepts";
    BadDocument "bad-document" UNPROCESSABLE_ENTITY
        "invalid document"
        "correct the problem described in `detail`";
    BadFrame "bad-frame" BAD_REQUEST
        "invalid frame"
        "send one JSON object per frame; see docs/protocol/sync.md";
    BadHost "bad-host" BAD_REQUEST
        "the Host header is missing, repeated or invalid"
        "send exactly one valid Host header";
    BadIdempotencyKey "bad-idempotency-key" BAD_REQUEST
        "invalid Idempotency-Key header"
        "send one header of 1 to 255 printable ASCII characters, without spaces";
    BadInstruction "bad-instruction" BAD_GATEWAY
        "the backend sent an invalid hold instruction"
        "correct the backend's response as described in `detail`";
    BadParameter "bad-parameter" BAD_REQUEST
        "invalid parameter"
        "correct the parameter named in `detail`";
    BadPath "bad-path" BAD_REQUEST
        "invalid path"
        "percent-encode the path once, as UTF-8";
    BadRequest "bad-request" BAD_REQUEST
        "malformed HTTP request"
        "check the client and any proxy that rewrites its requests";
    BadScope "bad-scope" BAD_REQUEST
        "invalid scope"
        "use a form such as `doc:/notes/`, `channel:room?id=42` or `events:acme/orders`";
    Busy "busy" SERVICE_UNAVAILABLE
        "the server is busy"
        "retry after the delay in Retry-After";
    BusUnavailable "bus-unavailable" SERVICE_UNAVAILABLE
        "this node cannot reach the cluster's NATS servers"
        "retry, preferably on another node; if it persists, check /readyz/bus";
    Collision "collision" CONFLICT
        "the path conflicts with an existing document or directory"
        "choose a path that is not above or below a document";
    ConditionFailed "condition-failed" PRECONDITION_FAILED
        "the document is not at the expected version"
        "read the current version and reapply the change";
    CursorInvalid "cursor-invalid" GONE
        "the cursor is not a position in this shard of the event log"
        "check the shard; if the log was restored or replaced, rebuild from the start";
    DatabaseUnavailable "database-unavailable" SERVICE_UNAVAILABLE
        "the database is unavailable"
        "retry; if it persists, check /readyz/database";
    Disconnected "disconnected" FORBIDDEN
        "the application ended this subscription"
        "subscribe again only if the user should still have access";
    DocumentsDisabled "documents-disabled" FORBIDDEN
        "documents are disabled on this server"
        "set `documents.store` to a bucket that all nodes share";
    Draining "draining" SERVICE_UNAVAILABLE
        "the server is shutting down"
        "retry after the delay in Retry-After";
    Encoded "encoded-body" UNSUPPORTED_MEDIA_TYPE
        "compressed request bodies are not supported"
        "send the body uncompressed, without Content-Encoding";
    EventsTrimmed "events-trimmed" GONE
        "the requested version was trimmed"
        "read from the floor or a later version";
    FiniteStream "finite-stream" CONFLICT
        "the hold channel is a finite stream"
        "read it with `M0-Hold: finite`, and publish to it alone with POST /v1/holds/CHANNEL";
    ForeignHost "foreign-host" MISDIRECTED_REQUEST
        "a development server accepts only local host names"
        "use localhost or 127.0.0.1, or run with tokens instead of --dev";
    ForeignOrigin "foreign-origin" FORBIDDEN
        "requests from this origin are not allowed"
        "add the page's origin to `serve.origins`";
    ForwardedRequest "forwarded-request" FORBIDDEN
        "a relay of a server in development mode does not accept requests from a proxy"
        "run the origin with tokens, or the relay with --dev to give those clients full access";
    GrantExpired "grant-expired" UNAUTHORIZED
        "the signed URL has expired"
        "request a new URL from the application";
    GrantInvalid "grant-invalid" UNAUTHORIZED
        "invalid signed URL"
        "use the URL unmodified, in the browser that it was issued to";
    HandleExpired "handle-expired" GONE
        "the handle has expired, was altered, or was issued with another key"
        "ask the application for a new one, as the `renew` option does";
    HeadTooLarge "head-too-large" REQUEST_HEADER_FIELDS_TOO_LARGE
        "the request headers exceed the size or count limit"
        "send fewer or shorter headers";
    HelloRequired "hello-required" BAD_REQUEST
        "the first frame must be `hello`"
        "send {\"t\":\"hello\",\"v\":1} before anything else";
    IdempotencyKeyInProgress "idempotency-key-in-progress" CONFLICT
        "a request with this Idempotency-Key is still in progress"
        "retry after that request completes";
    IdempotencyKeyReused "idempotency-key-reused" CONFLICT
        "this Idempotency-Key was already used for a different request"
        "use a new key for each distinct request";
    IdempotencyKeySuperseded "idempotency-key-superseded" CONFLICT
        "this client has already appended a higher sequence number to the aggregate"
        "to make the key opaque, put it in double quotes; or send each client's appends in order";
    Internal "internal" INTERNAL_SERVER_ERROR
        "internal server error"
        "check the server log";
    KeysUnavailable "keys-unavailable" SERVICE_UNAVAILABLE
        "the token's signing key has not been fetched from the identity provider yet"
        "retry after the time in Retry-After; if it persists, check /readyz/issuer";
    LatencyTooHigh "latency-too-high" BAD_REQUEST
        "the requested latency exceeds the limit"
        "request a shorter latency, or raise `--max-requested-latency-ms`";
    LogDamaged "log-damaged" INTERNAL_SERVER_ERROR
        "the event log's files are damaged"
        "ask the operator to repair them; see docs/reference/event-log.md";
    LoginUnavailable "login-unavailable" SERVICE_UNAVAILABLE
        "the application could not confirm the login"
        "retry after the time in Retry-After; if it persists, check the server log";
    ManyFeeds "many-feeds" BAD_REQUEST
        "one stream cannot watch scopes from different feeds"
        "open one stream per feed, or use the WebSocket at /v1/socket";
    MemoryLimit "memory-limit" SERVICE_UNAVAILABLE
        "the server has reached `limits.memory_bytes`, and this caller's results were the largest"
        "subscribe to fewer or smaller results, or raise `limits.memory_bytes`";
    MethodNotAllowed "method-not-allowed" METHOD_NOT_ALLOWED
        "method not allowed on this route"
        "use a method listed in the Allow header";
    MultipleShards "multiple-shards" BAD_REQUEST
        "the aggregates are on more than one shard"
        "append to one shard at a time; to read or watch, add `;shard=N` to the scope, once per \
         shard";
    MutationFailed "mutation-failed" INTERNAL_SERVER_ERROR
        "the mutation failed"
        "check the server log, and retry with the same Idempotency-Key";
    MutationRejected "mutation-rejected" CONFLICT
        "the database or the application rejected the mutation"
        "correct the problem described in `detail`";
    NoTokens "no-tokens" FORBIDDEN
        "writes are disabled because no tokens are configured"
        "create a token with `tidings token add`; for development, start the server with --dev";
    NobodyListens "nobody-listens" CONFLICT
        "the channel has no subscribers and `must_reach` is set"
        "retry later, or publish without `must_reach`";
    NotFinite "not-finite" CONFLICT
        "the hold channel is not a finite stream, or has expired"
        "create a finite stream with PUT before its first use; end an ordinary channel with DELETE";
    NotFound "not-found" NOT_FOUND
        "not found"
        "check the path and that you have permission to read it";
    NotPermitted "not-permitted" FORBIDDEN
        "permission denied"
        "send a token with the required permission; GET /v1/whoami shows your permissions";
    OutcomeUnknown "outcome-unknown" CONFLICT
        "the server stopped during the first request with this key, so its outcome is unknown"
        "read the document, and retry with a new key if the write was not applied";
    PolicyUndecided "policy-undecided" SERVICE_UNAVAILABLE
        "the channel's authorisation policy could not be evaluated"
        "retry; if it persists, check the server log";
    QueryFailed "query-failed" INTERNAL_SERVER_ERROR
        "the database could not run the query"
        "check the server log, or run `tidings check`";
    RateLimited "rate-limited" TOO_MANY_REQUESTS
        "rate limit exceeded"
        "retry later";
    ReadOnly "read-only" FORBIDDEN
        "a relay does not accept writes"
        "send the request to the origin that `detail` names";
    ResultTooLarge "result-too-large" UNPROCESSABLE_ENTITY
        "the query's result is too large"
        "add a LIMIT, or raise `limits.queries.result_rows` or `limits.queries.result_bytes`";
    ShardRequired "shard-required" BAD_REQUEST
        "the scope does not select a shard"
        "name the key that the log is routed by, or add `;shard=N` to the scope, once per shard";
    SlowBody "slow-body" REQUEST_TIMEOUT
        "timed out reading the request body"
        "retry";
    StorageFull "storage-full" INSUFFICIENT_STORAGE
        "the server's storage is full"
        "ask the operator to free space";
    StoreUnavailable "store-unavailable" SERVICE_UNAVAILABLE
        "the document store is unreachable"
        "retry, with the same Idempotency-Key for a write; if it persists, check /readyz/documents";
    StreamClosed "stream-closed" CONFLICT
        "the finite stream has ended"
        "stop producing: it was completed or cancelled, or has failed, as `state` shows";
    StreamFailed "stream-failed" GONE
        "the finite stream has failed, and has no further events"
        "treat what was received as incomplete, and start a new stream";
    StreamTaken "stream-taken" CONFLICT
        "the finite stream has another producer"
        "give each stream a name of its own";
    SubscriptionLimit "subscription-limit" TOO_MANY_REQUESTS
        "subscription limit reached"
        "unsubscribe from unused scopes";
    SubscriptionTaken "subscription-taken" CONFLICT
        "a subscription to this scope is already pending"
        "wait for the response to the first request";
    TooLarge "too-large" PAYLOAD_TOO_LARGE
        "the body is too large"
        "reduce it to the limit given in `detail`";
    TooManySubscribers "too-many-subscribers" TOO_MANY_REQUESTS
        "the shard's subscriber limit is reached"
        "retry later, or raise `--max-watch-subscribers`";
    TooSlow "too-slow" TOO_MANY_REQUESTS
        "the subscriber fell too far behind"
        "subscribe again from the last cursor; nothing is lost";
    Unauthorized "unauthorized" UNAUTHORIZED
        "the token is missing or invalid"
        "send a valid token as `Authorization: Bearer TOKEN`";
    UndeclaredEvent "undeclared-event" BAD_REQUEST
        "the channel does not declare this event"
        "add the event to `channels.NAME.events`";
    UnknownFrame "unknown-frame" BAD_REQUEST
        "unknown frame type"
        "see docs/protocol/sync.md for the frame types";
    UnknownParameter "unknown-parameter" BAD_REQUEST
        "unknown parameter"
        "correct or remove it; /v1/docs lists the parameters of each route";
    UnknownVersion "unknown-version" BAD_REQUEST
        "unsupported sync protocol version"
        "use version 1";
    Unready "unready" SERVICE_UNAVAILABLE
        "writes are disabled until the server restarts"
        "ask the operator to check the server log and restart the server";
    UpgradeRequired "upgrade-required" UPGRADE_REQUIRED
        "this route requires a WebSocket upgrade"
        "connect with a WebSocket client";
    UriTooLong "uri-too-long" URI_TOO_LONG
        "the request URI is too long"
        "shorten the path or the query string";
    UserChanged "user-changed" CONFLICT
        "the caller is not the user who began this request"
        "sign in again as that user, in the same tenant, and repeat it";
    VersionConflict "version-conflict" CONFLICT
        "the aggregate is not at the expected version"
        "read the new events and retry with the current version";
    WriteExpired "write-expired" GONE
        "the write was first sent so long ago that its Idempotency-Key may have expired"
        "check whether it has taken effect, and otherwise send it with a new key";
}

impl Code {
    /// True if the caller lacks permission. That includes 404, which hides what it cannot read.
    pub const fn is_denial(self) -> bool {
        matches!(self.status().as_u16(), 401 | 403 | 404)
    }

    /// For a code that several limits share: what helps besides raising the one that was reached.
    const fn advice_at_limit(self) -> Option<&'static str> {
        match self {
            Self::Busy
            | Self::HeadTooLarge
            | Self::RateLimited
            | Self::SlowBody
            | Self::SubscriptionLimit => Some(self.fix()),
            Self::ResultTooLarge => Some("select fewer rows or columns"),
            _ => None,
        }
    }
}

/// A refusal of one request.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The kind of error.
    pub code: Code,
    /// More of this request, in a form that may be shown to whoever sent it.
    pub detail: Option<String>,
    /// When to come back.
    pub retry_after: Option<Duration>,
    /// Header fields of the answer beyond the usual ones, such as `Allow`.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Further members of the error object, such as `current_version`.
    pub members: Map<String, Value>,
}

/// The body of an error response.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Error")]
pub struct ErrorBody<'a> {
    error: ErrorObject<'a>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(inline)]
struct ErrorObject<'a> {
    /// A stable error code, listed in docs/errors.md.
    code: &'a str,
    message: &'a str,
    fix: &'a str,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    detail: Option<&'a str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u64")]
    retry_after_ms: Option<u64>,
    #[serde(flatten)]
    members: &'a Map<String, Value>,
}

/// The longest detail. Whatever a client sent may stand in one, so it is cut.
const DETAIL_LEN_MAX: usize = 512;

impl Fault {
    /// An error without details.
    pub fn new(code: Code) -> Self {
        let bearer = || (WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        let is_unknown = code.status() == StatusCode::UNAUTHORIZED;
        Self {
            code,
            detail: None,
            retry_after: None,
            headers: is_unknown.then(bearer).into_iter().collect(),
            members: Map::new(),
        }
    }

    /// An error with a detail, which is truncated if it is long.
    pub fn detailed(code: Code, detail: impl Into<String>) -> Self {
        let mut detail = detail.into();
        detail.truncate(detail.floor_char_boundary(DETAIL_LEN_MAX));
        Self {
            detail: Some(detail),
            ..Self::new(code)
        }
    }

    /// What to do about it. It is more specific if the detail names a setting or the SQL.
    pub fn fix(&self) -> Cow<'static, str> {
        let quoted = self.detail.iter().flat_map(|detail| detail.split('`'));
        let is_limit = |text: &&str| text.starts_with("limits.") || text.starts_with("proxy.");
        let limits = Vec::from_iter(quoted.clone().filter(is_limit));
        if let (Some(advice), false) = (self.code.advice_at_limit(), limits.is_empty()) {
            return format!("{advice}, or raise `{}`", limits.join("` or `")).into();
        }
        let is_setting = |text: &&str| ["auth.session", "live.tables"].contains(text);
        let is_about_sql = self.detail.iter().any(|detail| detail.starts_with("sql: "));
        let mut details = self.detail.iter();
        let is_other_incarnation = details.any(|detail| detail.contains("` is at incarnation "));
        match (self.code, quoted.clone().find(is_setting)) {
            (Code::NotPermitted, Some("auth.session")) => {
                "sign in; if you are signed in, check `auth.session.subject` and \
                 `auth.session.cookies`, and that the page connects to the cookie's host"
                    .into()
            }
            (Code::VersionConflict, _) if is_other_incarnation => {
                "the aggregate was deleted since you read it; do not repeat this write on a new one"
                    .into()
            }
            (_, Some("live.tables")) => "edit `live.tables`, and run `tidings reload`".into(),
            (Code::BadBody, _) if is_about_sql => {
                "change the statement, its options or the database, as the detail describes".into()
            }
            _ => self.code.fix().into(),
        }
    }

    /// The same with a time to come back. It is rounded up to whole seconds in the header; the
    /// body has the milliseconds.
    pub fn retry_after(mut self, after: Duration) -> Self {
        self.retry_after = Some(after);
        self
    }

    /// Adds a response header.
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    /// Adds a member to the error object.
    pub fn member(mut self, name: &str, value: impl Serialize) -> Self {
        self.members.insert(name.to_owned(), json!(value));
        self
    }

    /// Names the part of a request that the error concerns.
    #[must_use]
    pub fn within(mut self, part: &str) -> Self {
        let cause = self
            .detail
            .as_deref()
            .unwrap_or_else(|| self.code.message());
        self.detail = Some(format!("{part}: {cause}"));
        self
    }

    /// True if the same request may succeed later.
    pub fn is_temporary(&self) -> bool {
        let status = self.code.status();
        status.is_server_error() && self.code != Code::LogDamaged
            || status == StatusCode::TOO_MANY_REQUESTS
    }

    /// What is wrong, in one line.
    pub fn text(&self) -> String {
        match &self.detail {
            Some(detail) => format!("{}: {detail}", self.code.message()),
            None => self.code.message().to_owned(),
        }
    }

    /// The body of the answer.
    pub fn body(&self) -> Value {
        let millis = |after: Duration| u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
        let error = ErrorObject {
            code: self.code.as_str(),
            message: self.code.message(),
            fix: &self.fix(),
            detail: self.detail.as_deref(),
            retry_after_ms: self.retry_after.map(millis),
            members: &self.members,
        };
        json!(ErrorBody { error })
    }

    /// The header fields of the answer, `Retry-After` among them.
    pub fn fields(&self) -> HeaderMap {
        let mut headers: HeaderMap = self.headers.iter().cloned().collect();
        if let Some(after) = self.retry_after {
            let seconds = after.as_millis().div_ceil(1_000).max(1);
            if let Ok(value) = HeaderValue::try_from(seconds.to_string()) {
                headers.insert(RETRY_AFTER, value);
            }
        }
        headers
    }
}

impl From<Code> for Fault {
    fn from(code: Code) -> Self {
        Self::new(code)
    }
}

impl From<Denied> for Fault {
    fn from(denied: Denied) -> Self {
        Self::new(match denied {
            Denied::NotPermitted => Code::NotPermitted,
            Denied::NoTokens => Code::NoTokens,
            Denied::Unauthorized => Code::Unauthorized,
        })
    }
}

impl From<ScopeError> for Fault {
    fn from(error: ScopeError) -> Self {
        Self::detailed(Code::BadScope, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_its_row_in_the_documents() {
        let rows = Code::ALL.iter().map(|code| {
            let cells = vec![
                format!("`{}`", code.as_str()),
                code.status().as_u16().to_string(),
                code.message().to_owned(),
                code.fix().to_owned(),
            ];
            ("codes", cells)
        });
        let columns = ["Code", "HTTP", "Message", "Fix"];
        testkit::manual::assert_tables("errors.md", &columns, rows.collect());
    }

    #[test]
    fn a_detail_is_cut_where_a_character_begins() {
        let fault = Fault::detailed(Code::NotFound, "é".repeat(DETAIL_LEN_MAX));
        let detail = fault.detail.unwrap();
        assert_eq!(detail.len(), DETAIL_LEN_MAX);
    }
}
