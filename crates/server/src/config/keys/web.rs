//! The bounds of the web faces.

use super::super::key::{Key, Kind, key};
use super::limits::{DAY_MS, MANY, MANY_32, STREAMS_MAX};

/// `[limits.web]`.
pub(super) const KEYS: &[Key] = &[
    key(
        "limits.web",
        "accepts_burst",
        Kind::Count32(1, MANY_32, |s| &mut s.web_limits.streams.accepts_burst),
        "Maximum burst of new streams and WebSockets.",
    ),
    key(
        "limits.web",
        "accepts_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.web_limits.streams.accepts_per_second),
        "Maximum new streams and WebSockets per second, across all clients. 0 disables the limit.",
    ),
    key(
        "limits.web",
        "answer_bytes",
        Kind::Count(4 << 20, MANY, |s| &mut s.web_limits.answer_bytes),
        "Maximum total size of buffered responses.",
    ),
    key(
        "limits.web",
        "backend_rate_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.deployment.http_backend_rate),
        "Requests per second per address with a capability token. 0 disables the limit. If only \
         `rate_per_second` is set, it applies here too.",
    ),
    key(
        "limits.web",
        "closing_step_ms",
        Kind::Millis(0, 1000, |s| &mut s.web_limits.closing_step),
        "Time added to the drain window per open stream.",
    ),
    key(
        "limits.web",
        "closing_window_max_ms",
        Kind::Millis(0, 10 * 60 * 1000, |s| &mut s.web_limits.closing_window_max),
        "Maximum window over which a drain closes streams and WebSockets.",
    ),
    key(
        "limits.web",
        "connections",
        Kind::Count(1, MANY, |s| &mut s.web_limits.connections),
        "Maximum open connections on all HTTP listeners, including held streams.",
    ),
    key(
        "limits.web",
        "connections_per_address",
        Kind::Count(1, MANY, |s| &mut s.web_limits.connections_per_address),
        "Maximum open connections per address. Trusted proxies are exempt.",
    ),
    key(
        "limits.web",
        "drain_timeout_ms",
        Kind::Millis(0, 10 * 60 * 1000, |s| &mut s.web_limits.drain_timeout),
        "Time allowed for requests to finish during a drain.",
    ),
    key(
        "limits.web",
        "frames_burst",
        Kind::Count32(1, MANY_32, |s| &mut s.web_limits.streams.frames_burst),
        "Maximum burst of incoming frames per WebSocket.",
    ),
    key(
        "limits.web",
        "frames_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.web_limits.streams.frames_per_second),
        "Maximum incoming frames per second per WebSocket. 0 disables the limit.",
    ),
    key(
        "limits.web",
        "handshake_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.handshake_timeout),
        "TLS handshake timeout.",
    ),
    key(
        "limits.web",
        "handshakes",
        Kind::Count(1, MANY, |s| &mut s.web_limits.handshakes),
        "Maximum concurrent TLS handshakes.",
    ),
    key(
        "limits.web",
        "head_bytes",
        Kind::Count(8 << 10, MANY, |s| &mut s.web_limits.head_bytes),
        "Maximum size of the request line and headers.",
    ),
    key(
        "limits.web",
        "head_fields",
        Kind::Count(1, MANY, |s| &mut s.web_limits.head_fields),
        "Maximum number of request headers.",
    ),
    key(
        "limits.web",
        "head_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.head_timeout),
        "Timeout for reading request headers.",
    ),
    key(
        "limits.web",
        "heartbeat_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.streams.heartbeat),
        "Maximum interval between heartbeats on an idle stream.",
    ),
    key(
        "limits.web",
        "hello_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.streams.hello_timeout),
        "Timeout for the first frame on a WebSocket.",
    ),
    key(
        "limits.web",
        "idempotency_keys",
        Kind::Count(1, MANY, |s| &mut s.web_limits.idempotency_keys),
        "Maximum stored idempotency keys.",
    ),
    key(
        "limits.web",
        "idle_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.streams.idle_timeout),
        "Time without incoming frames after which a WebSocket is closed.",
    ),
    key(
        "limits.web",
        "keep_alive_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.deployment.keep_alive),
        "Idle time between requests after which an HTTP/1 connection is closed; at least \
         `head_timeout_ms`. If only that is set, it applies here too.",
    ),
    key(
        "limits.web",
        "lifetime_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.streams.lifetime),
        "Maximum stream age, after which the client must reconnect.",
    ),
    key(
        "limits.web",
        "min_gap_max_ms",
        Kind::Millis(0, DAY_MS, |s| &mut s.web_limits.streams.min_gap_max),
        "Largest minimum interval between frames that a watch can request.",
    ),
    key(
        "limits.web",
        "outbox_bytes",
        Kind::Count(1, MANY, |s| &mut s.web_limits.streams.outbox_bytes),
        "Maximum size of the send queue per WebSocket.",
    ),
    key(
        "limits.web",
        "rate_addresses",
        Kind::Count(1, MANY, |s| &mut s.web_limits.rate_addresses),
        "Maximum addresses tracked by the rate limiter. Further addresses share one budget.",
    ),
    key(
        "limits.web",
        "rate_burst",
        Kind::Count32(1, MANY_32, |s| &mut s.web_limits.rate_burst),
        "Maximum burst of requests per client address.",
    ),
    key(
        "limits.web",
        "rate_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.web_limits.rate_per_second),
        "Requests per second per client address. 0, the default in dev mode, disables the limit.",
    ),
    key(
        "limits.web",
        "request_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.request_timeout),
        "Timeout for reading a request body, and for waiting in the request queue.",
    ),
    key(
        "limits.web",
        "requests",
        Kind::Count(1, MANY, |s| &mut s.web_limits.requests),
        "Maximum concurrent requests.",
    ),
    key(
        "limits.web",
        "streams",
        Kind::Count(1, MANY, |s| &mut s.web_limits.streams.streams),
        "Maximum concurrent streams and WebSockets.",
    ),
    key(
        "limits.web",
        "streams_per_connection",
        Kind::Count32(1, STREAMS_MAX, |s| &mut s.web_limits.streams_per_connection),
        "Maximum concurrent requests per HTTP/2 connection, including held streams.",
    ),
    key(
        "limits.web",
        "uploads",
        Kind::Count(1, MANY, |s| &mut s.web_limits.uploads),
        "Maximum concurrent uploads larger than a few KiB.",
    ),
    key(
        "limits.web",
        "watches_per_socket",
        Kind::Count(1, MANY, |s| &mut s.web_limits.streams.watches_per_socket),
        "Maximum watches per WebSocket or MCP client.",
    ),
    key(
        "limits.web",
        "write_stall_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.write_stall),
        "Time after which a connection is closed if its client stops reading.",
    ),
];
