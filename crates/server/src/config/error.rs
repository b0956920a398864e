//! What can be wrong with the settings, and the fix. A text leaves its cause to the error's source,
//! which whoever prints it appends.

use std::net::SocketAddr;
use std::path::PathBuf;

use thiserror::Error;

use super::key::Key;
use super::keys;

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
    /// The value is not quoted, because it may contain a password.
    #[error("database.url must name a SQLite file (sqlite:app.db) or start with postgres://")]
    DatabaseUrl,
    /// A declaration or a command needs a database.
    #[error(
        "no database is configured; set `url` in [database], TIDINGS_DATABASE_URL or --database, \
         for example to sqlite:app.db"
    )]
    NoDatabase,
    /// A command needs declarations.
    #[error("no tidings.toml in this directory; create one with `tidings init`, or pass --config")]
    NoFile,
    /// Errors that start with their locations, one per line.
    #[error("{}", .0.join("\ntidings: "))]
    Problems(Vec<String>),
    /// Queries are served only over HTTP.
    #[error("database.url requires serve.http, which is off")]
    DatabaseWithoutHttp,
    /// SQLite has no replication connection.
    #[error("database.replication_url requires a postgres:// database.url")]
    ReplicationUrl,
    /// A channel that can't be served as it is declared.
    #[error("[channels]")]
    Declaration(#[from] channels::DeclarationError),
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
    #[error("[limits]")]
    Limits(#[from] quic::LimitsError),
    /// The filter of the log can't be read.
    #[error("invalid log filter `{text}` in serve.log or TIDINGS_LOG: {message}")]
    LogFilter { text: String, message: String },
    /// Claims are expected of tokens that nobody can sign.
    #[error(
        "auth.audience and auth.issuer require auth.jwt_secret, auth.jwt_public_key or auth.jwks"
    )]
    NoKeys,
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

impl ConfigError {
    pub(super) fn syntax(place: &str, text: &str, error: &toml::de::Error) -> Self {
        let at = text.floor_char_boundary(error.span().map_or(0, |span| span.start));
        // Not the error's `Display`, which quotes the line and any secret in it.
        let mut message = error.message().replace('\n', ", ");
        let start = text[..at].rfind('\n').map_or(0, |newline| newline + 1);
        let line = text[start..].lines().next().unwrap_or_default();
        if let Some((key, value)) = assignment(line) {
            let is_bare = !value.starts_with(['"', '\'', '[', '{']);
            let is_in_value = text[start..at].contains('=');
            let fix = match is_bare && is_in_value {
                true => "; put the value in double quotes",
                false => "",
            };
            message = format!("{key}: {message}{fix}");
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
        Self::Unknown {
            place: place.to_owned(),
            key: key.to_owned(),
            nearest: nearest(key, keys::all().map(Key::full_name)),
        }
    }

    pub(super) fn unknown_section(place: &str, section: &str) -> Self {
        let sections = keys::all()
            .map(|key| key.section)
            .chain(super::queries::SECTIONS);
        Self::UnknownSection {
            place: place.to_owned(),
            section: section.to_owned(),
            nearest: nearest(section, sections.map(str::to_owned)),
        }
    }

    pub(super) fn unknown_variable(name: &str) -> Self {
        Self::UnknownVariable {
            name: name.to_owned(),
            nearest: nearest(name, keys::all().map(Key::variable)),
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

/// The first candidate with the smallest edit distance from `name`.
fn nearest(name: &str, candidates: impl Iterator<Item = String>) -> String {
    let name = name.to_lowercase();
    candidates
        .min_by_key(|candidate| strsim::levenshtein(&name, &candidate.to_lowercase()))
        .unwrap_or_default()
}
