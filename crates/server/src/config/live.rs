//! `[live]`: statements that backends post.

use super::ConfigError;
use super::key::{Key, Kind, key};
use super::secret::Secret;

pub(super) const KEYS: &[Key] = &[
    key(
        "live",
        "tables",
        Kind::List(|settings| &mut settings.live.tables),
        "The readable tables: `TABLE`, `SCHEMA.TABLE`, `SCHEMA.*`, `*.TABLE` or `*`. Without any, \
         `POST /v1/live` is off.",
    ),
    key(
        "live",
        "accept_other_databases",
        Kind::Flag(|settings| &mut settings.live.accepts_other_databases),
        "Accept statements for another database, such as a logical replica.",
    ),
    key(
        "live",
        "allow_columns",
        Kind::List(|settings| &mut settings.live.allowed_columns),
        "The columns that statements can send, although their names look secret.",
    ),
    key(
        "live",
        "secret",
        Kind::Secret(|settings| &mut settings.live.secret),
        "Encrypts handles. A cluster's nodes must share one; a single server generates its own.",
    ),
    key(
        "live",
        "previous_secret",
        Kind::Secret(|settings| &mut settings.live.previous_secret),
        "Also opens handles, while `secret` is rotated.",
    ),
];

#[derive(Clone, Debug, Default)]
pub(crate) struct LiveSettings {
    pub(super) tables: Vec<String>,
    pub(super) accepts_other_databases: bool,
    pub(super) allowed_columns: Vec<String>,
    secret: Option<Secret>,
    previous_secret: Option<Secret>,
}

impl LiveSettings {
    /// The configured secrets, of which the first seals new handles.
    pub(super) fn secrets(&self, is_clustered: bool) -> Result<Vec<rows::Secret>, ConfigError> {
        let needs_secret =
            self.previous_secret.is_some() || is_clustered && !self.tables.is_empty();
        if needs_secret && self.secret.is_none() {
            let problem = "a cluster and `live.previous_secret` both require `live.secret`; \
                set it to the output of `openssl rand -hex 32`, the same on every node";
            return Err(ConfigError::Problems(vec![problem.to_owned()]));
        }
        let secrets = self.secret.iter().chain(&self.previous_secret);
        Ok(secrets
            .map(|secret| rows::Secret::new(secret.as_str()))
            .collect())
    }
}
