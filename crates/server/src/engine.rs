//! Opens the configured database and checks the declarations against its schema.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use bus::Bus;
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use database::{Capture, CaptureMode, Database};
use mysql::Mysql;
use postgres::Postgres;
use rows::{Problem, Schema};
use sqlite::Sqlite;

use crate::config::{ConfigError, DatabaseUrl, FileFlags, Flag, Settings};

/// The flags of the commands that use the database without a server.
#[derive(Args, Debug)]
pub(crate) struct DatabaseFlags {
    /// Configuration file [default: tidings.toml].
    #[arg(long, value_name = "FILE", env = "TIDINGS_CONFIG")]
    #[arg(value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub(crate) config: Option<PathBuf>,
    /// Database, such as sqlite:app.db or postgres://USER@HOST/NAME.
    #[arg(long, value_name = "URL")]
    pub(crate) database: Option<String>,
}

impl DatabaseFlags {
    pub(crate) fn settings(&self) -> Result<Settings, ConfigError> {
        let flags = [Flag::database(self.database.as_deref())];
        Settings::load(&self.files(), &flags, std::env::vars_os())
    }

    /// Like [`settings`](Self::settings), but leaves the refusals to the caller.
    pub(crate) fn read(&self) -> Result<Settings, ConfigError> {
        let flags = [Flag::database(self.database.as_deref())];
        Settings::read(&self.files(), &flags, std::env::vars_os())
    }

    fn files(&self) -> FileFlags {
        FileFlags {
            config: self.config.clone(),
            ..FileFlags::default()
        }
    }
}

/// Opens the database, which must exist.
pub(crate) fn open(settings: &Settings) -> anyhow::Result<Arc<dyn Database>> {
    let options = settings.query_limits.database;
    Ok(match settings.database()? {
        DatabaseUrl::Sqlite(path) => Arc::new(Sqlite::open(path, options)?),
        DatabaseUrl::Postgres(_) => Arc::new(open_postgres(settings)?),
        DatabaseUrl::Mysql(url) => Arc::new(Mysql::new(url, options)?),
    })
}

/// Opens the configured database, which is Postgres.
pub(crate) fn open_postgres(settings: &Settings) -> anyhow::Result<Postgres> {
    let DatabaseUrl::Postgres(url) = settings.database()? else {
        anyhow::bail!("this needs a postgres:// `database.url`");
    };
    let mut postgres = Postgres::in_time_zone(
        url,
        settings.query_limits.database,
        settings.time_zone.as_deref(),
    )?;
    for url in &settings.replicas {
        postgres.add_replica(url.as_str())?;
    }
    if settings.always_prepares {
        postgres.always_prepare();
    }
    if settings.bus.is_enabled() && !settings.allows_unlimited_wal {
        postgres.require_wal_limit();
    }
    if settings.allows_database_reset {
        postgres.allow_resets();
    }
    Ok(match &settings.replication_url {
        Some(url) => postgres.with_replication_url(url.as_str())?,
        None => postgres,
    })
}

/// Opens the database as one node of a cluster, which takes turns at reading its changes.
pub(crate) async fn join(settings: &Settings, bus: &Bus) -> anyhow::Result<Arc<dyn Database>> {
    match settings.database()? {
        DatabaseUrl::Sqlite(_) => Err(sqlite_in_cluster()),
        DatabaseUrl::Postgres(_) => {
            let postgres = Arc::new(open_postgres(settings)?.join(bus).await?);
            let candidate = postgres.clone();
            tokio::spawn(async move { candidate.lead().await });
            Ok(postgres)
        }
        DatabaseUrl::Mysql(url) => {
            let mysql = Mysql::new(url, settings.query_limits.database)?;
            let mysql = Arc::new(mysql.join(bus).await?);
            let candidate = mysql.clone();
            tokio::spawn(async move { candidate.lead().await });
            Ok(mysql)
        }
    }
}

fn sqlite_in_cluster() -> anyhow::Error {
    let problem = "`bus.url` cannot be combined with SQLite, because the other nodes cannot read a \
        file on this one; set `database.url` to Postgres, or remove [bus]";
    ConfigError::Problems(vec![problem.to_owned()]).into()
}

/// Opens the database, creating a missing SQLite file.
pub(crate) fn create(settings: &Settings) -> anyhow::Result<Arc<dyn Database>> {
    match settings.database()? {
        DatabaseUrl::Sqlite(path) => Ok(Arc::new(Sqlite::create(
            path,
            settings.query_limits.database,
        )?)),
        DatabaseUrl::Mysql(_) | DatabaseUrl::Postgres(_) => open(settings),
    }
}

/// Why Postgres cannot stream, if it could be polled and the configuration has not chosen.
pub(crate) async fn reasons_to_poll(settings: &Settings) -> anyhow::Result<Vec<String>> {
    let is_postgres = matches!(settings.database(), Ok(DatabaseUrl::Postgres(_)));
    if !is_postgres || settings.has_chosen_capture() || settings.bus.is_enabled() {
        return Ok(Vec::new());
    }
    let streamed = open(settings)?;
    let no_tables = Capture {
        catalog: streamed.catalog().await?.into(),
        tables: BTreeSet::new(),
        names: BTreeSet::new(),
        needs_receipts: false,
    };
    let mut reasons = streamed.diagnose(&no_tables).await?;
    let mut polled = settings.clone();
    polled.query_limits.database.capture = CaptureMode::Poll;
    if !reasons.is_empty() && !open(&polled)?.diagnose(&no_tables).await?.is_empty() {
        reasons.clear();
    }
    Ok(reasons)
}

/// A database, and the declarations planned against its schema.
pub(crate) struct Checked {
    pub(crate) database: Arc<dyn Database>,
    pub(crate) schema: Schema,
}

impl Checked {
    /// Like [`plan`](Self::plan), but fails unless every declaration is valid.
    pub(crate) async fn open(settings: &Settings) -> anyhow::Result<Option<Self>> {
        Self::plan(settings, |_| true).await
    }

    /// Changes nothing in the database. Returns `None` if none is configured or needed.
    /// Fails with all problems if `is_fatal` is true for any.
    pub(crate) async fn plan(
        settings: &Settings,
        is_fatal: impl Fn(&Problem) -> bool,
    ) -> anyhow::Result<Option<Self>> {
        if !settings.uses_database() {
            return Ok(None);
        }
        if settings.bus.is_enabled() && matches!(settings.database()?, DatabaseUrl::Sqlite(_)) {
            return Err(sqlite_in_cluster());
        }
        let database = open(settings)?;
        let config = settings.rows()?;
        let schema = Box::pin(Schema::load(&*database, &config, &settings.query_limits)).await?;
        if schema.problems.iter().any(is_fatal) {
            settings.queries.check(&schema.problems)?;
        }
        Ok(Some(Self { database, schema }))
    }

    /// What does not prevent a start, but should be corrected.
    pub(crate) async fn warnings(&self) -> anyhow::Result<Vec<String>> {
        Ok([
            self.database.warnings().await?,
            self.schema.warnings.clone(),
        ]
        .concat())
    }

    /// Fails with every missing setting or permission that prevents capturing changes.
    pub(crate) async fn diagnose(&self) -> anyhow::Result<()> {
        let problems = self.database.diagnose(&self.schema.capture).await?;
        anyhow::ensure!(problems.is_empty(), ConfigError::Problems(problems));
        Ok(())
    }
}

/// The individual problems that an error reports.
pub(crate) fn problems(error: &anyhow::Error) -> Vec<String> {
    match error.downcast_ref() {
        Some(ConfigError::Problems(problems)) => problems.clone(),
        _ => vec![format!("{error:#}")],
    }
}

/// Fails with the problems of all `results`. A single error stays as it is.
pub(crate) fn check_all(
    results: impl IntoIterator<Item = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let mut errors = Vec::new();
    let mut all = Vec::new();
    for error in results.into_iter().filter_map(Result::err) {
        let mut own = problems(&error);
        own.retain(|problem| !all.contains(problem));
        errors.extend((!own.is_empty()).then_some(error));
        all.extend(own);
    }
    match errors.len() {
        0 => Ok(()),
        1 => Err(errors.remove(0)),
        _ => Err(ConfigError::Problems(all).into()),
    }
}

/// Runs database calls from synchronous code.
pub(crate) fn block_on<T>(calls: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(calls)
}
