//! The settings: defaults, then `tidings.toml`, then the environment, then flags.
//!
//! [`keys::all`] lists every key once; reading, printing and `docs/configuration.md` follow from
//! it. A key nobody knows and a value out of its range end the start and name the key, where it
//! was set and what it should be. Nothing falls back to a default in silence.

mod age;
mod bucket;
mod bus;
mod capacity;
mod changes;
mod channels;
mod database_url;
mod deployment;
mod error;
mod events;
mod front;
mod key;
mod keys;
mod live;
mod location;
mod moved;
mod placeholder;
mod public;
mod pusher;
mod queries;
mod read;
mod recordings;
mod refusals;
mod relay;
mod retention;
mod row_security;
mod secret;
mod session;
mod suggest;
pub(crate) mod value;
mod warnings;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};

use bucket::BucketSettings;
use bus::BusSettings;
pub(crate) use capacity::Capacity;
pub(crate) use channels::ChannelTables;
pub(crate) use database_url::DatabaseUrl;
use deployment::DeploymentSettings;
pub(crate) use error::{AccessError, ConfigError};
use events::EventSettings;
pub(crate) use front::{Front, Holds, NotifyRoot};
pub(crate) use key::LogFormat;
use key::Shown;
use location::Locations;
use queries::QueryTables;
pub(crate) use refusals::Refusals;
use relay::RelaySettings;
pub(crate) use retention::DescribedRule;
pub(crate) use secret::Secret;
use session::SessionSettings;

/// The file that is read from the working directory if no other is named.
pub(crate) const DEFAULT_FILE: &str = "tidings.toml";

/// Where Tidings keeps what isn't a document, in the data directory.
const PRIVATE_DIR: &str = ".tidings";

/// Flags that say which files are meant; every command that opens them has these.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct FileFlags {
    /// Configuration file [default: tidings.toml, if it exists].
    #[arg(long, value_name = "FILE", env = "TIDINGS_CONFIG", global = true)]
    #[arg(value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub(crate) config: Option<PathBuf>,
    /// Data directory [default: tidings-data].
    #[arg(long, value_name = "DIR", global = true)]
    pub(crate) data: Option<String>,
    /// Tokens file [default: .tidings/tokens.toml in the data directory].
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) tokens: Option<String>,
}

/// Everything that can be configured.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The configuration file that was read.
    pub(crate) file: Option<PathBuf>,
    pub(crate) data: PathBuf,
    pub(crate) mark: SocketAddr,
    /// Where HTTP is served, unless it is off.
    pub(crate) http: Option<SocketAddr>,
    /// HTTP is served over TLS.
    pub(crate) tls: bool,
    /// Origins of pages that may use the server from elsewhere.
    pub(crate) origins: Vec<String>,
    /// The build of the application that is current.
    pub(crate) build: Option<String>,
    /// Tokens are taken from `?token=` too.
    pub(crate) query_tokens: bool,
    pub(crate) admin: SocketAddr,
    pub(crate) deployment: DeploymentSettings,
    pub(crate) dev: Option<bool>,
    /// Only `tidings demo` sets it.
    pub(crate) demo: Option<web::Demo>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) certificate_key: Option<PathBuf>,
    pub(crate) log: String,
    pub(crate) log_format: LogFormat,
    pub(crate) tokens: Option<PathBuf>,
    /// The file of protected paths, if it is not in the data directory.
    pub(crate) protected: Option<PathBuf>,
    pub(crate) jwt: Jwt,
    pub(crate) session: SessionSettings,
    /// Only `false` is accepted.
    pub(crate) split_claims: bool,
    pub(crate) tenant_claim: String,
    pub(crate) time_zone: Option<String>,
    pub(crate) row_security: row_security::RowSecurity,
    pub(crate) database_values: rows::Values,
    pub(crate) key_secret: Option<Secret>,
    pub(crate) live: live::LiveSettings,
    pub(crate) recordings: rows::RecordingsConfig,
    /// The cookie that pages have their token in.
    pub(crate) token_cookie: Option<String>,
    pub(crate) ring_len: usize,
    pub(crate) document_retention: Vec<documents::RetentionRule>,
    /// The paths that anyone can read.
    pub(crate) documents_public: Vec<String>,
    /// The server isn't ready without them.
    pub(crate) documents_required: bool,
    /// What the process may hold before it takes no more clients; 0 is no bound, `None` follows
    /// the machine.
    pub(crate) memory_bytes: Option<u64>,
    pub(crate) limits: quic::Limits,
    pub(crate) web_limits: web::Limits,
    pub(crate) channel_limits: ::channels::Limits,
    /// `None` follows `channel_limits`.
    pub(crate) topics_per_user: Option<u64>,
    /// The JWT claim that holds a channel user's id.
    pub(crate) user_claim: String,
    pub(crate) channels: ChannelTables,
    pub(crate) database_url: Option<Secret>,
    pub(crate) replication_url: Option<Secret>,
    pub(crate) replicas: Vec<Secret>,
    /// The server is not ready while the database is unavailable.
    pub(crate) always_prepares: bool,
    pub(crate) allows_unlimited_wal: bool,
    pub(crate) database_required: bool,
    /// Zero is never.
    pub(crate) database_sleep_after: Duration,
    /// In dev mode, the server gives way to `DROP DATABASE`.
    pub(crate) allows_database_reset: bool,
    pub(crate) query_limits: rows::Limits,
    pub(crate) queries: QueryTables,
    pub(crate) events: EventSettings,
    pub(crate) bucket: BucketSettings,
    pub(crate) bus: BusSettings,
    pub(crate) relay: RelaySettings,
    /// What stands in front of back ends.
    pub(crate) front: Front,
    /// What is held for them.
    pub(crate) holds: Holds,
    pub(crate) webhooks: BTreeMap<String, webhooks::WebhookTable>,
    pub(crate) pusher: pusher::PusherTables,
    /// The `TIDINGS_` variables that name no section.
    pub(crate) sectionless_variables: Vec<String>,
    /// The keys that somebody set, by their full names.
    pub(crate) configured: BTreeSet<String>,
    /// Their values, which a reload compares. Any of them may be confidential.
    pub(crate) values: BTreeMap<String, Option<Secret>>,
    pub(crate) locations: Locations,
    pub(crate) refusals: Refusals,
}

/// Who may issue JSON web tokens, and what these must say.
#[derive(Clone, Debug, Default)]
pub(crate) struct Jwt {
    pub(crate) secret: Option<Secret>,
    /// A file with a public key.
    pub(crate) public_key: Option<PathBuf>,
    /// The path or the URL of a JWKS document.
    pub(crate) jwks: Option<String>,
    pub(crate) audience: Option<String>,
    pub(crate) issuer: Option<String>,
}

impl Jwt {
    const fn has_keys(&self) -> bool {
        self.secret.is_some() || self.public_key.is_some() || self.jwks.is_some()
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            file: None,
            data: "tidings-data".into(),
            mark: SocketAddr::from(([127, 0, 0, 1], 6309)),
            http: Some(SocketAddr::from(([127, 0, 0, 1], 8080))),
            tls: false,
            origins: Vec::new(),
            build: None,
            query_tokens: false,
            admin: SocketAddr::from(([127, 0, 0, 1], 9309)),
            deployment: DeploymentSettings::default(),
            dev: None,
            demo: None,
            certificate: None,
            certificate_key: None,
            log: "info".to_owned(),
            log_format: LogFormat::Text,
            tokens: None,
            protected: None,
            jwt: Jwt::default(),
            session: SessionSettings::default(),
            split_claims: false,
            tenant_claim: "tenant".to_owned(),
            time_zone: None,
            row_security: row_security::RowSecurity::default(),
            database_values: rows::Values::default(),
            key_secret: None,
            live: live::LiveSettings::default(),
            recordings: recordings::off(),
            token_cookie: None,
            ring_len: documents::Config::default().ring_len,
            document_retention: Vec::new(),
            documents_public: Vec::new(),
            documents_required: true,
            memory_bytes: None,
            limits: quic::Limits::default(),
            web_limits: web::Limits::default(),
            channel_limits: ::channels::Limits::default(),
            topics_per_user: None,
            user_claim: "sub".to_owned(),
            channels: ChannelTables::default(),
            database_url: None,
            replication_url: None,
            replicas: Vec::new(),
            always_prepares: false,
            allows_unlimited_wal: false,
            database_required: true,
            database_sleep_after: Duration::ZERO,
            allows_database_reset: false,
            query_limits: rows::Limits::default(),
            queries: QueryTables::default(),
            events: EventSettings::default(),
            bucket: BucketSettings::default(),
            bus: BusSettings::default(),
            relay: RelaySettings::default(),
            front: Front::default(),
            holds: Holds::default(),
            webhooks: BTreeMap::new(),
            pusher: pusher::PusherTables::default(),
            sectionless_variables: Vec::new(),
            configured: BTreeSet::new(),
            values: BTreeMap::new(),
            locations: Locations::default(),
            refusals: Refusals::default(),
        }
    }
}

/// A value given on the command line, with the name of its flag.
pub(crate) struct Flag<'a> {
    flag: &'static str,
    key: &'static str,
    value: Option<&'a str>,
}

impl<'a> Flag<'a> {
    pub(crate) const fn new(flag: &'static str, key: &'static str, value: Option<&'a str>) -> Self {
        Self { flag, key, value }
    }

    pub(crate) const fn database(url: Option<&'a str>) -> Self {
        Self::new("--database", "database.url", url)
    }
}

impl Settings {
    /// The settings of a command that only opens files.
    pub(crate) fn of_files(files: &FileFlags) -> Result<Self, ConfigError> {
        Self::load(files, &[], std::env::vars_os())
    }

    /// Reads file, environment and flags, and refuses what can't work together.
    pub(crate) fn load(
        files: &FileFlags,
        flags: &[Flag<'_>],
        environment: impl IntoIterator<Item = (std::ffi::OsString, std::ffi::OsString)>,
    ) -> Result<Self, ConfigError> {
        let settings = Self::read(files, flags, environment)?;
        settings.refusals.check()?;
        Ok(settings)
    }

    /// Like [`load`](Self::load), but leaves the [`refusals`](Self::refusals) to the caller.
    pub(crate) fn read(
        files: &FileFlags,
        flags: &[Flag<'_>],
        environment: impl IntoIterator<Item = (std::ffi::OsString, std::ffi::OsString)>,
    ) -> Result<Self, ConfigError> {
        let named = [
            Flag::new("--data", "serve.data", files.data.as_deref()),
            Flag::new("--tokens", "auth.tokens", files.tokens.as_deref()),
        ];
        let mut settings = Self::default();
        settings
            .read_file(files.config.as_deref())
            .and_then(|()| settings.read_environment(environment))
            .and_then(|()| settings.apply_flags(named.iter().chain(flags)))
            .map_err(|error| settings.after_refusals(error))?;
        Ok(settings)
    }

    /// Like [`load`](Self::load), with `text` in place of the configuration file.
    pub(crate) fn of_text(name: &str, text: &str, flags: &[Flag<'_>]) -> Result<Self, ConfigError> {
        let mut settings = Self::default();
        settings.read_text(name, text)?;
        settings.read_environment(std::env::vars_os())?;
        settings.apply_flags(flags.iter())?;
        settings.refusals.check()?;
        Ok(settings)
    }

    fn apply_flags<'a>(
        &mut self,
        flags: impl Iterator<Item = &'a Flag<'a>>,
    ) -> Result<(), ConfigError> {
        for Flag { flag, key, value } in flags {
            if let Some(value) = value {
                let key = keys::find(key).expect("every flag stands for a key of the table");
                self.set(key, value, flag)?;
            }
        }
        self.check_sectionless_variables();
        if self.split_claims {
            let error = self.locate_invalid(ConfigError::SplitClaims);
            self.refusals.add(error.to_string());
        }
        self.adopt_database_urls()?;
        self.expand_embedded_paths();
        self.check().map_err(|error| self.locate_invalid(error))
    }

    /// True if other nodes can share this one's data.
    pub(crate) fn is_clustered(&self) -> bool {
        self.bus.is_enabled() || self.bucket.url().is_ok_and(|url| url.is_some())
    }

    /// True if a database is configured, or a declaration needs one.
    pub(crate) fn uses_database(&self) -> bool {
        self.database_url.is_some() || self.database_user().is_some()
    }

    /// The full name of a declaration that needs a database.
    fn database_user(&self) -> Option<String> {
        let live = self.live.tables.first().map(|_| "live.tables".to_owned());
        // The section alone turns recordings on, so a file need not have the key.
        let name = match self.locations.get("recordings") {
            Some(_) => "recordings",
            None => "recordings.tables",
        };
        let recorded = self.recordings().map(|_| name.to_owned());
        let declared = self.queries.first_name().or(live).or(recorded);
        declared.or_else(|| self.channels.first_database_key())
    }

    /// The configured database.
    pub(crate) fn database(&self) -> Result<DatabaseUrl<'_>, ConfigError> {
        let missing = || match self.database_user() {
            Some(name) => ConfigError::Problems(vec![format!(
                "{}: {name}: {}",
                self.location_of(&name),
                ConfigError::NoDatabase
            )]),
            None => ConfigError::NoDatabase,
        };
        let url = self.database_url.as_ref().ok_or_else(missing)?;
        DatabaseUrl::parse(url.as_str())
    }

    /// How long an idle server stays connected to Postgres, if not for ever.
    pub(crate) fn sleep_after(&self) -> Option<Duration> {
        let is_postgres = matches!(self.database(), Ok(DatabaseUrl::Postgres(_)));
        Some(self.database_sleep_after).filter(|after| is_postgres && !after.is_zero())
    }

    /// Describes the polling, if there is no change stream.
    pub(crate) fn polling(&self) -> Option<String> {
        let options = self.query_limits.database;
        let seconds = options.poll_interval.as_secs_f64();
        (options.capture == database::CaptureMode::Poll)
            .then(|| format!("polled every {seconds} s, not streamed"))
    }

    /// True if the file or the environment sets `database.capture`.
    pub(crate) fn has_chosen_capture(&self) -> bool {
        self.configured.contains("database.capture")
    }

    /// Replaces the configured database with a SQLite file.
    pub(crate) fn use_sqlite(&mut self, path: &Path) {
        self.database_url = Secret::shared(&format!("sqlite:{}", path.display()));
    }

    /// The declared entities, queries, mutations and channels.
    pub(crate) fn rows(&self) -> Result<rows::Config, ConfigError> {
        Ok(rows::Config {
            channels: self.channels.specs()?,
            key_secret: self
                .key_secret
                .as_ref()
                .map(|secret| rows::KeySecret::new(secret.as_str())),
            is_clustered: self.bus.is_enabled(),
            values: self.database_values,
            live_tables: self.live.tables.clone(),
            accepts_other_databases: self.live.accepts_other_databases,
            live_allowed_columns: self.live.allowed_columns.clone(),
            settings: self.row_security.settings()?,
            tenant_claim: self.tenant_claim.clone(),
            event_policies: self.events.tenant_policies(),
            handle_secrets: self.live.secrets(self.bus.is_enabled())?,
            recordings: self.recordings(),
            ..self.queries.config.clone()
        })
    }

    /// Fails if a file is in the place of the data directory or of one of its parents.
    pub(crate) fn check_data_dir(&self) -> Result<(), ConfigError> {
        // Without a trailing slash, which would hide a file.
        let data: PathBuf = self.data.components().collect();
        match data.ancestors().find(|path| path.is_file()) {
            Some(file) => Err(self.locate_invalid(ConfigError::DataIsFile(file.to_owned()))),
            None => Ok(()),
        }
    }

    /// The directory of everything that isn't a document.
    pub(crate) fn private_dir(&self) -> PathBuf {
        self.data.join(PRIVATE_DIR)
    }

    /// Creates that directory. It belongs to the owner of the data directory, also under `sudo`.
    pub(crate) fn create_private_dir(&self) -> anyhow::Result<()> {
        let private = self.private_dir();
        if private.is_dir() {
            return Ok(());
        }
        std::fs::create_dir_all(&private)
            .with_context(|| format!("create directory {}", private.display()))?;
        let data = std::fs::metadata(&self.data)?;
        // Only root can change an owner, and only root needs to.
        let _ = lchown(&private, Some(data.uid()), Some(data.gid()));
        Ok(())
    }

    /// The tokens file, whether or not it is there.
    pub(crate) fn tokens_path(&self) -> PathBuf {
        let default = || self.private_dir().join("tokens.toml");
        self.tokens.clone().unwrap_or_else(default)
    }

    /// The file of places that are closed for reading.
    pub(crate) fn closed_path(&self) -> PathBuf {
        let default = || self.private_dir().join("closed.toml");
        self.protected.clone().unwrap_or_else(default)
    }

    /// Origins of pages that may use the server from elsewhere.
    pub(crate) fn origins(&self) -> Result<web::Origins, ConfigError> {
        let texts = self.origins.iter().map(String::as_str);
        Ok(web::Origins::parse(texts)?)
    }

    /// The effective settings as a configuration file.
    pub(crate) fn print(&self) -> String {
        let mut text = String::new();
        let mut section = "";
        for key in keys::all() {
            if key.section != section {
                let gap = if section.is_empty() { "" } else { "\n" };
                section = key.section;
                text += &format!("{gap}[{section}]\n");
            }
            let value = match key.show(self) {
                Shown::Hidden => format!("# {} is set and not shown", key.name),
                Shown::Unset => format!("# {} is unset", key.name),
                Shown::Value(value) => format!("{} = {value}", key.name),
            };
            text += &format!("# {}\n{value}\n", key.about);
        }
        let declarations = self.channels.with_units().print() + &self.queries.print();
        text += &self.print_retention();
        text + &declarations + &self.print_webhooks() + &self.pusher.print()
    }

    /// What holds where everyone on this machine may do everything: nobody is kept from a large
    /// import by a rate that protects from strangers, unless somebody set one.
    pub(crate) fn relax_for_dev(&mut self) {
        self.allows_database_reset = true;
        if !self.configured.contains("limits.mark.rate_per_second") {
            self.limits.rate_per_second = 0;
        }
        if !self.configured.contains("limits.web.rate_per_second") {
            self.web_limits.rate_per_second = 0;
        }
    }

    fn check(&self) -> Result<(), ConfigError> {
        self.limits.check()?;
        self.web_limits.check()?;
        self.origins()?;
        self.public_paths()?;
        self.login()?;
        self.deployment.http()?;
        self.webtransport()?;
        self.channels.declarations()?;
        self.events.config()?;
        self.bucket.check()?;
        self.bus.config()?;
        self.bus.monitor_urls()?;
        self.relay_config()?;
        self.front.routes()?;
        self.front.signed_urls()?;
        self.holds.database()?;
        if self.database_url.is_some() {
            let is_postgres = matches!(self.database()?, DatabaseUrl::Postgres(_));
            if !is_postgres && self.replication_url.is_some() {
                return Err(ConfigError::ReplicationUrl);
            }
            if !is_postgres && !self.replicas.is_empty() {
                return Err(ConfigError::Replicas);
            }
            if self.http.is_none() {
                return Err(ConfigError::DatabaseWithoutHttp);
            }
            if self.sleep_after().is_some() && self.bus.is_enabled() {
                return Err(ConfigError::SleepInCluster);
            }
        }
        if self.http.is_none() && self.front.is_wanted() {
            return Err(ConfigError::FrontWithoutHttp);
        }
        if !self.jwt.has_keys() && (self.jwt.audience.is_some() || self.jwt.issuer.is_some()) {
            return Err(ConfigError::NoKeys);
        }
        if !self.admin.ip().is_loopback() {
            return Err(ConfigError::AdminExposed(self.admin));
        }
        if self.certificate.is_some() != self.certificate_key.is_some() {
            return Err(ConfigError::HalfCertificate);
        }
        Ok(())
    }
}

/// Sets the log filter of every command; `TIDINGS_SERVE_LOG` is the server's own.
pub(crate) const LOG_VARIABLE: &str = "TIDINGS_LOG";

#[cfg(test)]
mod tests;
