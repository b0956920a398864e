//! What can be wrong with the settings, and the fix. A text leaves its cause to the error's source,
//! which whoever prints it appends.

use std::net::SocketAddr;
use std::path::PathBuf;

use thiserror::Error;

use super::{keys, suggest};

pub(super) const BACKSLASH_FIX: &str =
    "a backslash starts an escape in double quotes, so use single quotes, as in 'C:\\data'";

/// Why the settings can't be used.
#[derive(Debug, Error)]
pub(crate) enum ConfigError {
    /// The admin listener tells too much to be reached from elsewhere.
    #[error("serve.admin must be a loopback address, not {0}; use serve.metrics for remote probes")]
    AdminExposed(SocketAddr),
    /// A channel is written as none can be.
    #[error("[channels.{name}]: {message}")]
    Channel { name: String, message: String },
    /// A variable of a channel that nobody declared.
    #[error("{name} does not match a declared channel; declared: {declared}")]
    ChannelVariable { name: String, declared: String },
    /// A file is where the data directory should be.
    #[error("serve.data must be a directory, but {0:?} is a file; a database goes in database.url")]
    DataIsFile(PathBuf),
    /// The value is not quoted, because it may contain a password.
    #[error(
        "database.url must name a SQLite file (sqlite:app.db) or start with postgres:// or mysql://"
    )]
    DatabaseUrl,
    /// A declaration or a command needs a database.
    #[error(
        "no database is configured; set `url` in [database], TIDINGS_DATABASE_URL or --database, \
         for example to sqlite:app.db"
    )]
    NoDatabase,
    /// `database.url` names a `.env` file without a database.
    #[error(
        "{0} cannot be read, or sets neither DATABASE_URL nor DB_CONNECTION; pass the database's \
         URL instead"
    )]
    EnvFile(String),
    /// A command needs declarations.
    #[error("no tidings.toml in this directory; create one with `tidings init`, or pass --config")]
    NoFile,
    /// Errors that start with their locations, one per line.
    #[error("{}", .0.join("\ntidings: "))]
    Problems(Vec<String>),
    /// An entry of `documents.public` is invalid.
    #[error("documents.public: {0}")]
    PublicPath(String),
    /// Queries are served only over HTTP.
    #[error("database.url requires serve.http, which is off")]
    DatabaseWithoutHttp,
    /// SQLite has no replication connection.
    #[error("database.replication_url requires a postgres:// database.url")]
    ReplicationUrl,
    /// SQLite has no standbys.
    #[error("database.replicas requires a postgres:// database.url")]
    Replicas,
    /// A cluster's slot is permanent.
    #[error(
        "database.sleep_after_ms cannot be combined with bus.url, because Postgres would retain \
         WAL for the cluster's replication slot while no node reads it; remove one of them"
    )]
    SleepInCluster,
    /// Each word of a name would grant access.
    #[error(
        "auth.split_claims cannot be true, because \"Former Admins\" would contain `Admins`; \
         remove it, and issue a claim with several values as a list"
    )]
    SplitClaims,
    /// A channel that can't be served as it is declared.
    #[error("[channels]")]
    Declaration(#[from] channels::DeclarationError),
    /// An invalid `documents.store`, or setting of `[peers]`.
    #[error("{0}")]
    Bucket(String),
    /// An invalid setting of `[bus]`.
    #[error("{0}")]
    Bus(String),
    /// The upstream server of a relay is invalid, or conflicts with another setting.
    #[error("relay.upstream {0}")]
    Relay(String),
    /// An invalid setting of the application's login. The message starts with its key.
    #[error("auth.session.{0}")]
    Session(&'static str),
    /// An invalid setting of the event log.
    #[error("events.{key}: {message}")]
    Events { key: String, message: String },
    /// A back end that is written as none can be.
    #[error("proxy.to: {text:?}: {message}")]
    BackEnd { text: String, message: String },
    /// The proxy is served by the listeners of the web.
    #[error("[proxy] requires serve.http, which is off")]
    FrontWithoutHttp,
    /// One of certificate and key.
    #[error("serve.certificate and serve.certificate_key must be set together")]
    HalfCertificate,
    /// URLs that nobody could sign, or open.
    #[error(
        "proxy.grant_path and proxy.grant_key must be set together; the path must start with /"
    )]
    HalfGrant,
    /// Limits that can't work, alone or together.
    #[error("[limits.mark]")]
    Limits(#[from] quic::LimitsError),
    /// The filter of the log can't be read.
    #[error("invalid log filter `{text}` in serve.log or TIDINGS_LOG: {message}")]
    LogFilter { text: String, message: String },
    /// Claims are expected of tokens that nobody can sign.
    #[error(
        "auth.audience and auth.issuer require auth.jwt_secret, auth.jwt_public_key or auth.jwks"
    )]
    NoKeys,
    /// A section is written as a value or as an array of tables.
    #[error("{place}: {section} is a section; write [{header}] on its own line, then its keys")]
    NotATable {
        place: String,
        section: String,
        header: String,
    },
    /// Somebody vouches for a certificate that is not asked for.
    #[error("holds.notify_root requires TLS; remove `sslmode=disable` from holds.notify_url")]
    NotifyPlain,
    /// The database of the notifications is named as none can be.
    #[error("holds.notify_url: {0}")]
    NotifyUrl(String),
    /// Origins that no browser sends.
    #[error("serve.origins")]
    Origins(#[from] web::OriginsError),
    /// An invalid path prefix.
    #[error("serve.path_prefix")]
    PathPrefix(#[from] web::InvalidPrefix),
    /// An invalid address of a trusted proxy.
    #[error("serve.trusted_proxies")]
    TrustedProxies(#[from] gate::InvalidProxy),
    /// An invalid WebTransport address.
    #[error("serve.webtransport")]
    WebTransport(#[from] web::InvalidAddress),
    /// A value outside its range or of the wrong kind.
    #[error("{place}: {key} must be {wanted}, not {found}")]
    Range {
        place: String,
        key: String,
        wanted: String,
        found: String,
    },
    /// The file can't be read.
    #[error("{}", path.display())]
    Read {
        path: PathBuf,
        source: std::io::Error,
    },
    /// The file isn't TOML.
    #[error("{place}:{line}: {message}")]
    Syntax {
        place: String,
        line: usize,
        message: String,
    },
    /// Nobody knows the key.
    #[error("{place}: unknown key {key}; did you mean {nearest}?")]
    Unknown {
        place: String,
        key: String,
        nearest: String,
    },
    /// Nobody knows the section.
    #[error("{place}: unknown section [{section}]; did you mean [{nearest}]?")]
    UnknownSection {
        place: String,
        section: String,
        nearest: String,
    },
    /// Limits of the web faces that can't work, alone or together.
    #[error("[limits.web]")]
    WebLimits(#[from] web::LimitsError),
    /// Nobody knows the variable.
    #[error("unknown variable {name}; did you mean {nearest}?")]
    UnknownVariable { name: String, nearest: String },
}

/// Why the settings for tokens and dev mode prevent a start.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum AccessError {
    /// Dev mode where others can connect.
    #[error(
        "--dev (serve.dev) gives every client full access, so it requires a loopback address, \
         not {0}"
    )]
    DevExposed(SocketAddr),
    /// Dev mode and a tokens file that somebody named.
    #[error(
        "--dev conflicts with the tokens file {}; unset serve.dev or auth.tokens",
        .0.display()
    )]
    DevWithTokens(PathBuf),
    /// Starting without it could make protected paths public.
    #[error(
        "the file {} (auth.protected) is missing; copy .tidings/closed.toml from the data \
         directory to it or, if no path is protected, write `closed = []` to it",
        .0.display()
    )]
    ProtectedMissing(PathBuf),
    /// The named tokens file isn't there.
    #[error(
        "the tokens file {} is missing; create it with `tidings token add`, or unset auth.tokens",
        .0.display()
    )]
    TokensMissing(PathBuf),
}

impl ConfigError {
    pub(super) fn syntax(place: &str, text: &str, error: &toml::de::Error) -> Self {
        let at = text.floor_char_boundary(error.span().map_or(0, |span| span.start));
        // Not the error's `Display`, which quotes the line and any secret in it.
        let mut message = error.message().replace('\n', ", ");
        let start = text[..at].rfind('\n').map_or(0, |newline| newline + 1);
        let line = text[start..].lines().next().unwrap_or_default();
        let (key, value) = assignment(line.trim_start_matches('\u{feff}')).unzip();
        let (before, after) = (&text[start..at], &text[at..]);
        let is_bare = value.is_some_and(|it| !it.starts_with(['"', '\'', '[', '{']));
        if let Some(boolean) = miscased_boolean(before, after) {
            message = format!("TOML booleans are lower case; write `{boolean}`");
        } else if is_bare && before.contains('=') {
            message += match line.contains('\\') {
                true => "; put the value in single quotes",
                false => "; put the value in double quotes",
            };
        } else if before.contains('\\')
            && ["escape", "unicode"].iter().any(|it| message.contains(it))
        {
            message = format!("{message}; {BACKSLASH_FIX}");
        }
        if let Some(key) = key {
            message = format!("{key}: {message}");
        }
        if line.contains(['\u{a0}', '“', '”', '‘', '’']) {
            message += "; the line has a non-breaking space or curly quotes";
        }
        Self::Syntax {
            place: place.to_owned(),
            line: text[..at].matches('\n').count() + 1,
            message,
        }
    }

    pub(super) fn encoding(place: &str, bytes: &[u8], error: std::str::Utf8Error) -> Self {
        let valid = &bytes[..error.valid_up_to()];
        let found = match bytes {
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the file is UTF-16",
            _ => "invalid UTF-8",
        };
        Self::Syntax {
            place: place.to_owned(),
            line: valid.split(|byte| *byte == b'\n').count(),
            message: format!("{found}; save the file as UTF-8"),
        }
    }

    pub(super) fn unknown(place: &str, key: &str) -> Self {
        if keys::is_section(key) || suggest::holds_declarations(key) {
            return Self::NotATable {
                place: place.to_owned(),
                section: key.to_owned(),
                header: suggest::header(key),
            };
        }
        Self::Unknown {
            place: place.to_owned(),
            key: key.to_owned(),
            nearest: suggest::key(key),
        }
    }

    pub(super) fn unknown_section(place: &str, section: &str) -> Self {
        Self::UnknownSection {
            place: place.to_owned(),
            section: section.to_owned(),
            nearest: suggest::section(section),
        }
    }

    pub(super) fn unknown_variable(name: &str) -> Self {
        Self::UnknownVariable {
            name: name.to_owned(),
            nearest: suggest::variable(name),
        }
    }
}

/// Splits a line of the form `key = value`. A stray secret with Base64 padding is not one.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split_once('=')?;
    let (key, value) = (key.trim(), value.trim());
    let is_key = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    let has_value = !value.trim_matches('=').is_empty();
    (!key.is_empty() && key.chars().all(is_key) && has_value).then_some((key, value))
}

/// The correct spelling, if `after` starts with a value such as `True`.
fn miscased_boolean(before: &str, after: &str) -> Option<String> {
    let key = before.trim_end().strip_suffix('=')?.trim_end();
    let word = after.split(['\r', '\n', '#', ',', '}']).next()?.trim();
    let boolean: bool = word.to_ascii_lowercase().parse().ok()?;
    // A policy is an expression in a string.
    Some(match key.ends_with("policy") || key.ends_with("publish") {
        true => format!("\"{boolean}\""),
        false => boolean.to_string(),
    })
}

/// Rewrites a message from serde with the names that TOML has for its types.
pub(super) fn in_toml_terms(message: &str) -> String {
    [
        ("expected i64", "expected an integer"),
        ("expected usize", "expected a non-negative integer"),
        ("expected a sequence", "expected a list"),
        ("expected a map", "expected a table"),
        ("type: sequence", "type: list"),
        ("type: map", "type: table"),
    ]
    .iter()
    .fold(message.to_owned(), |text, (from, to)| {
        text.replace(from, to)
    })
}
