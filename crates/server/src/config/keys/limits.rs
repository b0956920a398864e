//! The bounds of the Mark face, and of the process.

use super::super::key::{Key, Kind, key};

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Above any machine's reach, and below what the counters behind it can hold.
pub(super) const MANY: u64 = 1 << 30;
pub(super) const MANY_32: u32 = 1 << 30;

/// More than any machine has, and exact in every reader of TOML.
const MEMORY_MAX: u64 = 1 << 50;

/// A transport counts its streams in 62 bits; each costs memory at once, so far fewer make sense.
pub(super) const STREAMS_MAX: u32 = 65_536;

/// `[limits]`.
pub(super) const KEYS: &[Key] = &[
    key(
        "limits",
        "accepts_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.limits.accepts_per_second),
        "Maximum new handshakes per second. 0 disables the limit.",
    ),
    key(
        "limits",
        "answer_bytes",
        Kind::Count(4 << 20, MANY, |s| &mut s.limits.answer_bytes),
        "Maximum total size of buffered responses.",
    ),
    key(
        "limits",
        "backend_rate_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.deployment.quic_backend_rate),
        "Requests per second per address with a capability token. 0 disables the limit. If only \
         `rate_per_second` is set, it applies here too.",
    ),
    key(
        "limits",
        "closing_step_ms",
        Kind::Millis(0, 1000, |s| &mut s.limits.closing_step),
        "Time added to the drain window per watch.",
    ),
    key(
        "limits",
        "closing_window_max_ms",
        Kind::Millis(0, 10 * 60 * 1000, |s| &mut s.limits.closing_window_max),
        "Maximum window over which a drain closes watches.",
    ),
    key(
        "limits",
        "connections",
        Kind::Count(1, MANY, |s| &mut s.limits.connections),
        "Maximum open connections.",
    ),
    key(
        "limits",
        "connections_per_address",
        Kind::Count(1, MANY, |s| &mut s.limits.connections_per_address),
        "Maximum open connections per client address.",
    ),
    key(
        "limits",
        "drain_timeout_ms",
        Kind::Millis(0, 10 * 60 * 1000, |s| &mut s.limits.drain_timeout),
        "Time allowed for requests to finish during a drain.",
    ),
    key(
        "limits",
        "handshake_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.handshake_timeout),
        "QUIC handshake timeout.",
    ),
    key(
        "limits",
        "handshakes",
        Kind::Count(1, MANY, |s| &mut s.limits.handshakes),
        "Maximum concurrent handshakes.",
    ),
    key(
        "limits",
        "handshakes_unproved",
        Kind::Count(0, MANY, |s| &mut s.limits.handshakes_unproved),
        "Concurrent handshakes at which clients must validate their address (QUIC Retry).",
    ),
    key(
        "limits",
        "heartbeat_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.heartbeat),
        "Interval at which an idle watch is sent its cursor.",
    ),
    key(
        "limits",
        "idle_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.idle_timeout),
        "Time without incoming packets after which a connection is closed.",
    ),
    key(
        "limits",
        "lifetime_ms",
        Kind::Millis(1000, DAY_MS, |s| &mut s.limits.lifetime),
        "Maximum connection age. The connection is closed when nothing is in flight, and the \
         client reconnects.",
    ),
    key(
        "limits",
        "memory_bytes",
        Kind::OptionalCount(0, MEMORY_MAX, |s| &mut s.memory_bytes),
        "Resident memory above which new connections, watches and large uploads are refused. 0 \
         disables the limit. If unset, 75 % of the machine's or cgroup's memory.",
    ),
    key(
        "limits",
        "rate_addresses",
        Kind::Count(1, MANY, |s| &mut s.limits.rate_addresses),
        "Maximum addresses tracked by the rate limiter. Further addresses share one budget.",
    ),
    key(
        "limits",
        "rate_burst",
        Kind::Count32(1, MANY_32, |s| &mut s.limits.rate_burst),
        "Maximum burst of requests per client address.",
    ),
    key(
        "limits",
        "rate_per_second",
        Kind::Count32(0, MANY_32, |s| &mut s.limits.rate_per_second),
        "Requests per second per client address. 0, the default in dev mode, disables the limit.",
    ),
    key(
        "limits",
        "request_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.request_timeout),
        "Timeout for reading a request, and separately for sending its response.",
    ),
    key(
        "limits",
        "requests",
        Kind::Count(1, MANY, |s| &mut s.limits.requests),
        "Maximum concurrent requests.",
    ),
    key(
        "limits",
        "requests_per_connection",
        Kind::Count(1, MANY, |s| &mut s.limits.requests_per_connection),
        "Maximum concurrent requests per connection.",
    ),
    key(
        "limits",
        "streams_initial",
        Kind::Count32(1, STREAMS_MAX, |s| &mut s.limits.streams_initial),
        "Initial limit on QUIC streams per connection.",
    ),
    key(
        "limits",
        "streams_max",
        Kind::Count32(1, STREAMS_MAX, |s| &mut s.limits.streams_max),
        "Maximum QUIC streams per connection. Watches can use half.",
    ),
    key(
        "limits",
        "udp_buffer_bytes",
        Kind::Count(0, MANY, |s| &mut s.limits.udp_buffer_bytes),
        "Size of the UDP send and receive buffers. The kernel may grant less.",
    ),
    key(
        "limits",
        "uploads",
        Kind::Count(1, MANY, |s| &mut s.limits.uploads),
        "Maximum concurrent uploads larger than a few KiB.",
    ),
    key(
        "limits",
        "watches",
        Kind::Count(1, MANY, |s| &mut s.limits.watches),
        "Maximum watches across all connections.",
    ),
    key(
        "limits",
        "write_stall_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.limits.write_stall),
        "Time after which a watch is closed if its client stops reading.",
    ),
];
