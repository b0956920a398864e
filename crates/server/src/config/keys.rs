//! The table of every key that the documentation lists.
//!
//! Channels are declared by the application, so their keys are those of each `[channels.NAME]` and
//! stand in no table here.

mod bucket;
mod bus;
mod channels;
mod database;
mod events;
mod holds;
pub(super) mod limits;
mod relay;
mod session;
mod web;

use super::LOG_VARIABLE;
use super::key::{Key, Kind, key};

/// Every key, by section. The tables of `docs/configuration.md` are generated from them.
pub(super) fn all() -> impl Iterator<Item = &'static Key> {
    [
        SERVER,
        session::KEYS,
        holds::KEYS,
        limits::KEYS,
        web::KEYS,
        channels::KEYS,
        database::KEYS,
        super::live::KEYS,
        super::recordings::KEYS,
        events::KEYS,
        bus::KEYS,
        bucket::KEYS,
        relay::KEYS,
    ]
    .into_iter()
    .flatten()
}

/// What the server is and does.
const SERVER: &[Key] = &[
    key(
        "serve",
        "data",
        Kind::Path(|s| &mut s.data),
        "Directory that stores the documents and the server's state.",
    ),
    key(
        "serve",
        "mark",
        Kind::Address(|s| &mut s.mark),
        "Listen address for the Mark protocol (QUIC over UDP).",
    ),
    key(
        "serve",
        "http",
        Kind::Listener(|s| &mut s.http),
        "Listen address for the HTTP API, SSE and WebSocket (TCP).",
    ),
    key(
        "serve",
        "tls",
        Kind::Flag(|s| &mut s.tls),
        "Serve HTTP over TLS, using `serve.certificate`.",
    ),
    key(
        "serve",
        "origins",
        Kind::List(|s| &mut s.origins),
        "Origins allowed to make cross-origin requests, such as `https://app.example`, \
         `https://*.app.example` or `http://localhost:*`. `*` alone allows any origin to read \
         without credentials.",
    ),
    key(
        "serve",
        "trusted_proxies",
        Kind::List(|s| &mut s.deployment.trusted_proxies),
        "Addresses or networks of reverse proxies, such as `10.0.0.0/8`. Their `X-Forwarded-For` \
         header determines the client address for limits.",
    ),
    key(
        "serve",
        "path_prefix",
        Kind::OptionalText(|s| &mut s.deployment.path_prefix),
        "Path under which a reverse proxy serves the HTTP API, such as `/realtime`. Requests are \
         accepted with or without it.",
    ),
    key(
        "serve",
        "webtransport",
        Kind::OptionalText(|s| &mut s.deployment.webtransport),
        "WebTransport on the UDP port: `on`, `off`, or the address at which browsers reach that \
         port, as `HOST:PORT` or `:PORT`. Default: `on` if `mark` is on loopback, otherwise `off`.",
    ),
    key(
        "serve",
        "build",
        Kind::OptionalText(|s| &mut s.build),
        "Current build ID of the application. Clients on another build are notified of an update. \
         Change it at run time with `PUT /build/BUILD` on the admin listener.",
    ),
    key(
        "serve",
        "query_tokens",
        Kind::Flag(|s| &mut s.query_tokens),
        "Also accept `?token=` on streams and WebSockets. Such tokens may appear in proxy logs.",
    ),
    key(
        "serve",
        "admin",
        Kind::Address(|s| &mut s.admin),
        "Listen address for `/livez`, `/readyz` and `/metrics` (TCP); loopback only.",
    ),
    key(
        "serve",
        "metrics",
        Kind::Listener(|s| &mut s.deployment.metrics),
        "Listen address for `/livez`, `/readyz` and `/metrics` from other machines (TCP). It has \
         no admin actions and no authentication.",
    ),
    key(
        "serve",
        "dev",
        Kind::Switch(|s| &mut s.dev),
        "Give every client full access; loopback only. `tidings dev` and `--dev` set it.",
    ),
    key(
        "serve",
        "certificate",
        Kind::OptionalPath(|s| &mut s.certificate),
        "TLS certificate chain (PEM). If unset, a self-signed certificate for `localhost` is \
         generated in the data directory.",
    ),
    key(
        "serve",
        "certificate_key",
        Kind::OptionalPath(|s| &mut s.certificate_key),
        "Private key of the certificate (PEM).",
    ),
    key(
        "serve",
        "log",
        Kind::Text(|s| &mut s.log),
        "Log filter, such as `info` or `warn,quic=debug`. `TIDINGS_LOG` sets it for every command.",
    ),
    key(
        "serve",
        "log_format",
        Kind::Format(|s| &mut s.log_format),
        "Log output format.",
    ),
    key(
        "documents",
        "store",
        Kind::OptionalText(|s| &mut s.bucket.store),
        "Bucket that holds the documents: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or \
         `az://CONTAINER/PREFIX`. If unset, they are in the data directory.",
    ),
    key(
        "documents",
        "public",
        Kind::List(|s| &mut s.documents_public),
        "Paths that anyone can read, such as `/blog/` or `/`. A token's `--read` of the same path, \
         or of one inside it, protects that path again.",
    ),
    key(
        "documents",
        "ring_len",
        Kind::PowerOfTwo(16, 1 << 20, |s| &mut s.ring_len),
        "Number of recent changes kept for resuming watches. A slower watcher gets a `lapped` gap, \
         and an older cursor `too-old`.",
    ),
    key(
        "documents",
        "required",
        Kind::Flag(|s| &mut s.documents_required),
        "Report the server as ready only while documents are writable. If false, a store that \
         rejects writes is shown in `/readyz` but does not fail it.",
    ),
    key(
        "auth",
        "tokens",
        Kind::OptionalPath(|s| &mut s.tokens),
        "Tokens file, which must exist. If unset, `.tidings/tokens.toml` in the data directory is \
         used when present.",
    ),
    key(
        "auth",
        "protected",
        Kind::OptionalPath(|s| &mut s.protected),
        "File of protected and opened paths, which must exist. Set it if nodes share a tokens \
         file. If unset, `.tidings/closed.toml` in the data directory.",
    ),
    key(
        "auth",
        "cookie",
        Kind::OptionalText(|s| &mut s.token_cookie),
        "Name of the cookie that carries a browser's token. Accepted for reads, streams and \
         WebSockets from the server's own origin and `serve.origins`. HTTP writes, except to \
         channels, require the `Authorization` header.",
    ),
    key(
        "auth",
        "jwt_secret",
        Kind::Secret(|s| &mut s.jwt.secret),
        "Shared secret for verifying JWTs (HS256).",
    ),
    key(
        "auth",
        "jwt_public_key",
        Kind::OptionalPath(|s| &mut s.jwt.public_key),
        "Public key or certificate for verifying JWTs (PEM): RSA, P-256, P-384 or Ed25519.",
    ),
    key(
        "auth",
        "jwks",
        Kind::OptionalText(|s| &mut s.jwt.jwks),
        "Path or HTTP(S) URL of a JWKS document. Reloaded every five minutes, and soon after a \
         token names an unknown key.",
    ),
    key(
        "auth",
        "audience",
        Kind::OptionalList(|s| &mut s.jwt.audience),
        "Accepted audiences. A JWT must name one in `aud` or, if it has no `aud`, in `client_id`. \
         If unset, every JWT that has `aud` is rejected.",
    ),
    key(
        "auth",
        "issuer",
        Kind::OptionalText(|s| &mut s.jwt.issuer),
        "Required `iss` claim of a JWT.",
    ),
    key(
        "auth",
        "split_claims",
        Kind::Flag(|s| &mut s.split_claims),
        "Can only be `false`: `contains` splits no claim at its spaces except `scope` and `scp`.",
    ),
    key(
        "auth",
        "tenant_claim",
        Kind::Text(|s| &mut s.tenant_claim),
        "The claim that names a caller's tenant, for handles, idempotency keys and limits.",
    ),
    key(
        "auth",
        "user_claim",
        Kind::Text(|s| &mut s.user_claim),
        "The JWT claim that identifies a user on channels, as `actor`. A string or an integer.",
    ),
];

/// The key `SECTION.NAME`.
pub(super) fn find(full_name: &str) -> Option<&'static Key> {
    all().find(|key| key.full_name() == full_name)
}

/// The key that the environment variable sets.
pub(super) fn find_variable(name: &str) -> Option<&'static Key> {
    if name == LOG_VARIABLE {
        return find("serve.log");
    }
    all().find(|key| key.variable() == name)
}

/// True if keys stand in the section.
pub(super) fn is_section(name: &str) -> bool {
    all().any(|key| key.section == name)
}

/// True if the variable's name begins with a section's.
pub(super) fn is_in_a_section(name: &str) -> bool {
    all().any(|key| {
        let section = key.section.replace('.', "_").to_uppercase();
        name.starts_with(&format!("TIDINGS_{section}_"))
    })
}
