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
        "New streams and WebSockets per second, across all clients and before authentication. \
         Further ones are refused, as for `streams`. 0 disables the limit.",
    ),
    key(
        "limits.web",
        "answer_bytes",
        Kind::Count(4 << 20, MANY, |s| &mut s.web_limits.answer_bytes),
        "Total size of buffered responses. Further requests wait, as for `requests`, and responses \
         above 64 KiB that their clients have stopped reading are aborted within twice \
         `write_stall_ms`.",
    ),
    key(
        "limits.web",
        "backend_rate_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.deployment.http_backend_rate),
        "Replaces `rate_per_second` for requests with a capability token. 0 disables the limit. If \
         only `rate_per_second` is set, it applies here too.",
    ),
    key(
        "limits.web",
        "closing_step_ms",
        Kind::Millis(0, 1000, |s| &mut s.web_limits.closing_step),
        "Time that each stream or WebSocket adds to the window over which a drain closes them.",
    ),
    key(
        "limits.web",
        "closing_window_max_ms",
        Kind::Millis(0, 10 * 60 * 1000, |s| &mut s.web_limits.closing_window_max),
        "Maximum length of the drain window.",
    ),
    key(
        "limits.web",
        "connections",
        Kind::Count(1, MANY, |s| &mut s.web_limits.connections),
        "Open connections on all HTTP listeners, above which new ones wait in the kernel's \
         backlog. Streams get `busy` earlier, to keep a sixteenth (up to 256) free for requests \
         and health checks.",
    ),
    key(
        "limits.web",
        "connections_per_address",
        Kind::Count(1, MANY, |s| &mut s.web_limits.connections_per_address),
        "Open connections of one address, above which its new ones are closed. Trusted proxies are \
         exempt.",
    ),
    key(
        "limits.web",
        "drain_timeout_ms",
        Kind::Millis(0, 10 * 60 * 1000, |s| &mut s.web_limits.drain_timeout),
        "Time after which a drain aborts unfinished requests.",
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
        "Incoming frames per second per WebSocket. Further ones get `rate-limited`, and do not \
         reset the idle timeout. 0 disables the limit.",
    ),
    key(
        "limits.web",
        "handshake_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.handshake_timeout),
        "Time after which an unfinished TLS handshake is dropped.",
    ),
    key(
        "limits.web",
        "handshakes",
        Kind::Count(1, MANY, |s| &mut s.web_limits.handshakes),
        "Concurrent TLS handshakes. Further ones wait for up to `handshake_timeout_ms`: in order, \
         or newest first while one has waited for half of that. One address may use half, unless \
         it is a trusted proxy.",
    ),
    key(
        "limits.web",
        "head_bytes",
        Kind::Count(8 << 10, MANY, |s| &mut s.web_limits.head_bytes),
        "Size of the request line and headers, above which a request gets `head-too-large`.",
    ),
    key(
        "limits.web",
        "head_fields",
        Kind::Count(1, MANY, |s| &mut s.web_limits.head_fields),
        "Number of headers, above which a request gets `head-too-large`.",
    ),
    key(
        "limits.web",
        "head_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.head_timeout),
        "Time to send request headers, after which the connection is closed. A silent HTTP/2 \
         client gets a PING, and as long again to respond.",
    ),
    key(
        "limits.web",
        "heartbeat_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.streams.heartbeat),
        "Interval at which an idle stream is sent its position. Randomly shortened by up to a \
         fifth.",
    ),
    key(
        "limits.web",
        "hello_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.streams.hello_timeout),
        "Time to send `hello`, after which a WebSocket is closed with code 1008.",
    ),
    key(
        "limits.web",
        "idempotency_keys",
        Kind::Count(1, MANY, |s| &mut s.web_limits.idempotency_keys),
        "Stored idempotency keys of documents. Beyond its [share](limits.md#shares), a token's new \
         key gets `busy`. Keys expire after 24 hours.",
    ),
    key(
        "limits.web",
        "idle_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.streams.idle_timeout),
        "Time without incoming frames after which a WebSocket is closed with code 4001.",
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
        "Age at which a stream gets `closing` or `reconnect`, and its client resumes. Randomly \
         shortened by up to a fifth.",
    ),
    key(
        "limits.web",
        "min_gap_max_ms",
        Kind::Millis(0, DAY_MS, |s| &mut s.web_limits.streams.min_gap_max),
        "Ceiling to which a subscription's `min_gap_ms` is reduced.",
    ),
    key(
        "limits.web",
        "outbox_bytes",
        Kind::Count(1, MANY, |s| &mut s.web_limits.streams.outbox_bytes),
        "Size of a WebSocket's unread responses, above which it is closed with code 1013.",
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
        "Requests per second per address, above which they get `rate-limited`. 0, the default in \
         dev mode, disables the limit.",
    ),
    key(
        "limits.web",
        "request_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.request_timeout),
        "Timeout for reading a request body (`slow-body`), and for waiting in the request queue or \
         for a turn to read the database (`busy`). Open query subscriptions keep waiting.",
    ),
    key(
        "limits.web",
        "requests",
        Kind::Count(1, MANY, |s| &mut s.web_limits.requests),
        "Concurrent requests. Further ones wait until their deadline, then get `busy`.",
    ),
    key(
        "limits.web",
        "streams",
        Kind::Count(1, MANY, |s| &mut s.web_limits.streams.streams),
        "Open streams and WebSockets. Further ones get `busy`, with a retry delay of 1 to 5 s.",
    ),
    key(
        "limits.web",
        "streams_per_connection",
        Kind::Count32(1, STREAMS_MAX, |s| &mut s.web_limits.streams_per_connection),
        "Concurrent requests per HTTP/2 connection, including held streams, above which the client \
         waits.",
    ),
    key(
        "limits.web",
        "uploads",
        Kind::Count(1, MANY, |s| &mut s.web_limits.uploads),
        "Concurrent request bodies above 8 KiB. Further ones wait, as for `requests`.",
    ),
    key(
        "limits.web",
        "watches_per_socket",
        Kind::Count(1, MANY, |s| &mut s.web_limits.streams.watches_per_socket),
        "Subscriptions per WebSocket, MCP session or `subscriptions/listen` request, including \
         pending ones. Further ones get `subscription-limit`.",
    ),
    key(
        "limits.web",
        "write_stall_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.web_limits.write_stall),
        "Time after which a connection is closed if its client stops reading. Over HTTP/2, one \
         unread watch ends alone.",
    ),
];
