//! What stands in front of back ends, and what is held for them.

use holds::finite;
use holds::limits::HOLD_CHANNELS_MAX;

use super::super::key::{Key, Kind, key};
use super::limits::{DAY_MS, MANY};

/// All of a large machine's memory.
const BYTES_MAX: u64 = 1 << 40;

/// `[proxy]` and `[holds]`.
pub(super) const KEYS: &[Key] = &[
    key(
        "proxy",
        "listen",
        Kind::Address(|s| &mut s.front.listen),
        "Listen address of the reverse proxy (TCP).",
    ),
    key(
        "proxy",
        "to",
        Kind::List(|s| &mut s.front.to),
        "Backends: `http://127.0.0.1:8000` for all requests, or `/api=URL` and \
         `app.example/api=URL` to route by path and host. `https://HOST/app;host=NAME` prepends \
         `/app` and sets `Host`. `h2c://` is HTTP/2 without TLS.",
    ),
    key(
        "proxy",
        "over_http",
        Kind::List(|s| &mut s.front.over_http),
        "Path prefixes, such as `/chat`, whose WebSockets are forwarded to the backend as HTTP \
         requests (GRIP WebSocket-over-HTTP).",
    ),
    key(
        "proxy",
        "tls",
        Kind::Flag(|s| &mut s.front.tls),
        "Serve the proxy over TLS, using `serve.certificate`.",
    ),
    key(
        "proxy",
        "trust_forwarded",
        Kind::Flag(|s| &mut s.front.trusts_forwarded),
        "Trust incoming `X-Forwarded-*` headers instead of replacing them. Enable only behind \
         another proxy.",
    ),
    key(
        "proxy",
        "grip_key",
        Kind::SharedKey(|s| &mut s.front.grip_key),
        "Key for signing the `Grip-Sig` header sent to backends. If unset, requests are not \
         signed. As in Pushpin, `base64:KEY` is decoded and `file:PATH` names a file of \
         hexadecimal digits.",
    ),
    key(
        "proxy",
        "grip_issuer",
        Kind::Text(|s| &mut s.front.grip_issuer),
        "The `iss` claim of `Grip-Sig`.",
    ),
    key(
        "proxy",
        "grant_path",
        Kind::OptionalText(|s| &mut s.front.grant_path),
        "Path prefix of signed URLs, which open held streams without a backend request. `/live` \
         gives `/live/stream?g=…`.",
    ),
    key(
        "proxy",
        "grant_key",
        Kind::Secret(|s| &mut s.front.grant_key),
        "Key for signing and verifying signed URLs.",
    ),
    key(
        "proxy",
        "grant_key_previous",
        Kind::Secret(|s| &mut s.front.grant_key_previous),
        "Previous `grant_key`, for key rotation. Its URLs remain valid while this is set.",
    ),
    key(
        "proxy",
        "grant_cookie",
        Kind::Text(|s| &mut s.front.grant_cookie),
        "Name of the session cookie that a signed URL can be bound to.",
    ),
    key(
        "proxy",
        "connect_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.front.limits.connect_timeout),
        "Timeout for connecting to a backend, and again for TLS. The next backend is then tried; \
         502 after the last.",
    ),
    key(
        "proxy",
        "head_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.front.limits.head_timeout),
        "Time from sending a request to the backend's response headers, after which the client \
         gets 504.",
    ),
    key(
        "proxy",
        "body_idle_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.front.limits.body_idle_timeout),
        "Idle time after which a request body gets 408, or a response is aborted.",
    ),
    key(
        "proxy",
        "tunnel_idle_timeout_ms",
        Kind::Millis(1, DAY_MS, |s| &mut s.front.limits.tunnel_idle_timeout),
        "Idle timeout for WebSockets tunnelled to a backend. Both sides are closed within twice \
         this time.",
    ),
    key(
        "proxy",
        "idle_connections",
        Kind::Count(0, MANY, |s| &mut s.front.limits.idle_connections),
        "Maximum idle connections per backend.",
    ),
    key(
        "proxy",
        "idle_connection_timeout_ms",
        Kind::Millis(0, DAY_MS, |s| &mut s.front.limits.idle_connection_timeout),
        "Time after which an idle backend connection is closed.",
    ),
    key(
        "holds",
        "journal",
        Kind::Flag(|s| &mut s.holds.journal),
        "Store messages for held streams on disk, so that clients can resume after a restart.",
    ),
    key(
        "holds",
        "publish_listen",
        Kind::Listener(|s| &mut s.holds.publish_listen),
        "Listen address for unauthenticated GRIP publishing (TCP). Opened only if the proxy is \
         configured or this key is set.",
    ),
    key(
        "holds",
        "notify_url",
        Kind::SharedKey(|s| &mut s.holds.notify_url),
        "Postgres database whose notifications are published, such as \
         `postgres://app@127.0.0.1/app`. Example: `NOTIFY tidings, \
         '{\"channel\":\"prices\",\"event\":\"tick\",\"data\":\"42\"}'`. Takes the same \
         libpq parameters as `database.url`.",
    ),
    key(
        "holds",
        "notify_root",
        Kind::Root(|s| &mut s.holds.notify_root),
        "Trust anchor for Postgres: the system's root CAs, or a PEM file with a CA or the server's \
         certificate. Makes TLS mandatory, and overrides `sslrootcert` in `notify_url`.",
    ),
    key(
        "holds",
        "notify_channel",
        Kind::Text(|s| &mut s.holds.notify_channel),
        "Postgres channel to `LISTEN` on. Its lower-case form is included, because Postgres folds \
         unquoted names.",
    ),
    key(
        "holds",
        "channels_per_hold",
        Kind::Count(1, HOLD_CHANNELS_MAX as u64, |s| {
            &mut s.holds.channels_per_hold
        }),
        "Channels of one held stream, long poll or WebSocket. More get 502 with GRIP, or close \
         code 1011; otherwise the hold is ignored and logged.",
    ),
    key(
        "holds",
        "replay_frames",
        Kind::Count(0, MANY, |s| &mut s.holds.limits.replay_frames),
        "Messages kept per channel for replay. With 0, reconnecting clients receive a gap.",
    ),
    key(
        "holds",
        "replay_bytes",
        Kind::Count(1 << 20, BYTES_MAX, |s| &mut s.holds.limits.replay_bytes),
        "Maximum total size of the replay buffers. The channel being published to is trimmed \
         first, down to 8 items; then the channel with the oldest item.",
    ),
    key(
        "holds",
        "replay_age_ms",
        Kind::Age(365 * DAY_MS, |s| &mut s.holds.limits.replay_age),
        "Maximum age of a message kept for replay.",
    ),
    key(
        "holds",
        "replay_channels",
        Kind::Count(1, MANY, |s| &mut s.holds.limits.replay_channels),
        "Maximum channels with a replay buffer. The one with the oldest item is evicted first.",
    ),
    key(
        "holds",
        "journal_bytes",
        Kind::Count64(16 << 20, BYTES_MAX, |s| &mut s.holds.limits.journal_bytes),
        "Journal size above which the oldest segment is deleted.",
    ),
    key(
        "holds",
        "ring_len",
        Kind::PowerOfTwo(16, 1 << 20, |s| &mut s.holds.limits.ring_len),
        "Number of messages that a stream can lag before it must catch up from the replay buffer.",
    ),
    key(
        "holds",
        "finite_streams",
        Kind::Count(1, MANY, |s| &mut s.holds.finite.finite_streams),
        "Maximum finite streams that have not expired. A further one gets 503.",
    ),
    key(
        "holds",
        "finite_stream_bytes",
        Kind::Count(1 << 10, finite::Limits::STREAM_BYTES_MAX as u64, |s| {
            &mut s.holds.finite.finite_stream_bytes
        }),
        "Maximum size of one finite stream. A publication beyond it gets 413.",
    ),
    key(
        "holds",
        "finite_bytes",
        Kind::Count(1 << 20, BYTES_MAX, |s| &mut s.holds.finite.finite_bytes),
        "Maximum total size of the finite streams, which are kept in memory. A caller who is alone \
         gets 503 for new streams from three quarters of it, and for publications from seven \
         eighths.",
    ),
];
