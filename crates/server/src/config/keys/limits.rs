//! The limits of the process, and of the QUIC listener.

use super::super::key::{Key, Kind, key};

pub(in crate::config) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Above any machine's reach, and below what the counters behind it can hold.
pub(in crate::config) const MANY: u64 = 1 << 30;
pub(in crate::config) const MANY_32: u32 = 1 << 30;

/// More than any machine has, and exact in every reader of TOML.
const MEMORY_MAX: u64 = 1 << 50;

/// A transport counts its streams in 62 bits; each costs memory at once, so far fewer make sense.
pub(super) const STREAMS_MAX: u32 = 65_536;

/// `[limits]` and `[limits.mark]`.
pub(super) const KEYS: &[Key] = &[
    key(
        "limits",
        "memory_bytes",
        Kind::OptionalCount(0, MEMORY_MAX, |s| &mut s.memory_bytes),
        "The [memory budget](reference/server.md#memory). Near it, the caller who holds the most \
         is refused, and loses results. Above it, everyone is refused, and the server is not \
         ready. 0 disables the limit. If unset, 75 % of the machine's or cgroup's memory.",
    ),
    key(
        "limits.mark",
        "accepts_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.limits.accepts_per_second),
        "New connections per second, above which they are refused. 0 disables the limit.",
    ),
    key(
        "limits.mark",
        "answer_bytes",
        Kind::Count(4 << 20, MANY, |s| &mut s.limits.answer_bytes),
        "Total size of buffered responses, above which responses wait until their deadline. One \
         address may use a quarter.",
    ),
    key(
        "limits.mark",
        "backend_rate_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.deployment.quic_backend_rate),
        "Replaces `rate_per_second` for requests with a capability token. 0 disables the limit. If \
         only `rate_per_second` is set, it applies here too.",
    ),
    key(
        "limits.mark",
        "closing_step_ms",
        Kind::Millis(0, 1000, |s| &mut s.limits.closing_step),
        "Time that each watch adds to the window over which a drain closes watches.",
    ),
    key(
        "limits.mark",
        "closing_window_max_ms",
        Kind::Millis(0, 10 * 60 * 1000, |s| &mut s.limits.closing_window_max),
        "Maximum length of the drain window.",
    ),
    key(
        "limits.mark",
        "connections",
        Kind::Count(1, MANY, |s| &mut s.limits.connections),
        "Open connections, above which new ones are refused.",
    ),
    key(
        "limits.mark",
        "connections_per_address",
        Kind::Count(1, MANY, |s| &mut s.limits.connections_per_address),
        "Open connections of one address, above which its new ones are refused.",
    ),
    key(
        "limits.mark",
        "drain_timeout_ms",
        Kind::Millis(0, 10 * 60 * 1000, |s| &mut s.limits.drain_timeout),
        "Time after which a drain aborts unfinished requests.",
    ),
    key(
        "limits.mark",
        "handshake_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.handshake_timeout),
        "Time after which an unfinished handshake is dropped.",
    ),
    key(
        "limits.mark",
        "handshakes",
        Kind::Count(1, MANY, |s| &mut s.limits.handshakes),
        "Concurrent handshakes, above which new connections are refused. One address may use half.",
    ),
    key(
        "limits.mark",
        "handshakes_unproved",
        Kind::Count(0, MANY, |s| &mut s.limits.handshakes_unproved),
        "Concurrent handshakes at which clients must validate their address (QUIC Retry).",
    ),
    key(
        "limits.mark",
        "heartbeat_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.heartbeat),
        "Interval at which an idle watch is sent its cursor.",
    ),
    key(
        "limits.mark",
        "idle_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.idle_timeout),
        "Time without incoming packets after which a connection is closed.",
    ),
    key(
        "limits.mark",
        "lifetime_ms",
        Kind::Millis(1000, DAY_MS, |s| &mut s.limits.lifetime),
        "Age at which a connection's watches end with `closing`, and it closes once its requests \
         finish. Randomly shortened by up to a fifth.",
    ),
    key(
        "limits.mark",
        "rate_addresses",
        Kind::Count(1, MANY, |s| &mut s.limits.rate_addresses),
        "Maximum addresses tracked by the rate limiter. Further addresses share one budget.",
    ),
    key(
        "limits.mark",
        "rate_burst",
        Kind::Count32(1, MANY_32, |s| &mut s.limits.rate_burst),
        "Maximum burst of requests per client address.",
    ),
    key(
        "limits.mark",
        "rate_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.limits.rate_per_second),
        "Requests per second per address, above which they get `rate-limited`. 0, the default in \
         dev mode, disables the limit.",
    ),
    key(
        "limits.mark",
        "request_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.request_timeout),
        "Timeout for reading a request, which then gets `server-error`, and separately for sending \
         its response, whose stream is then reset.",
    ),
    key(
        "limits.mark",
        "requests",
        Kind::Count(1, MANY, |s| &mut s.limits.requests),
        "Concurrent requests. Further ones wait until their deadline, then get `rate-limited`. One \
         address may use a quarter.",
    ),
    key(
        "limits.mark",
        "requests_per_connection",
        Kind::Count(1, MANY, |s| &mut s.limits.requests_per_connection),
        "Concurrent requests per connection. Further ones wait, as for `requests`.",
    ),
    key(
        "limits.mark",
        "streams_initial",
        Kind::Count32(1, STREAMS_MAX, |s| &mut s.limits.streams_initial),
        "Initial allowance of QUIC streams per connection, which grows with use.",
    ),
    key(
        "limits.mark",
        "streams_max",
        Kind::Count32(1, STREAMS_MAX, |s| &mut s.limits.streams_max),
        "QUIC streams per connection, above which the client waits. Watches can use half.",
    ),
    key(
        "limits.mark",
        "udp_buffer_bytes",
        Kind::Count(0, MANY, |s| &mut s.limits.udp_buffer_bytes),
        "Size of the UDP send and receive buffers. The kernel may grant less; the log shows the \
         actual size.",
    ),
    key(
        "limits.mark",
        "uploads",
        Kind::Count(1, MANY, |s| &mut s.limits.uploads),
        "Concurrent uploads larger than a few KiB. Further ones wait, as for `requests`.",
    ),
    key(
        "limits.mark",
        "watches",
        Kind::Count(1, MANY, |s| &mut s.limits.watches),
        "Watches across all connections, above which new ones get `rate-limited`.",
    ),
    key(
        "limits.mark",
        "write_stall_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.write_stall),
        "Time after which a watch is closed if its client stops reading.",
    ),
];
