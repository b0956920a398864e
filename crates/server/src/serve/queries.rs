//! Starts following the database for live queries.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context;
use bus::Bus;
use database::Error;
use prometheus_client::registry::Registry;
use rows::{Rows, Secret};
use sqlite::ResumeFile;
use web::DatabaseSources;

use super::startup::{DatabaseState, Mode};
use crate::config::{ConfigError, DatabaseUrl, Settings};
use crate::engine::{self, Checked};

/// A late stream is replaced by polling within this time, unless the database itself is slow.
const START_WAIT: Duration = Duration::from_secs(5);

/// How often a server that has started without its database looks for a new cause to log.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

const KEY_FILE: &str = "live-secret";

/// Follows the database until the process ends. Fails if the first attempt does, unless the
/// database is unreachable, or has no primary.
pub(super) async fn start(
    state: DatabaseState,
    settings: &Settings,
    bus: Option<&Bus>,
    registry: &Mutex<Registry>,
) -> anyhow::Result<Option<DatabaseSources>> {
    let is_service = matches!(state, DatabaseState::Checked(_, Mode::Service));
    let is_sqlite = matches!(settings.database(), Ok(DatabaseUrl::Sqlite(_)));
    let checked = match state {
        DatabaseState::Unused => return Ok(None),
        DatabaseState::Checked(checked, _) => Some(checked),
        DatabaseState::Unreachable => None,
    };
    if is_sqlite {
        sqlite::limit_heap(settings.memory_bytes.unwrap_or_default())?;
    }
    let resume = open_resume_file(settings)?;
    let database = match (bus, &checked) {
        (Some(bus), _) => engine::join(settings, bus).await?,
        (None, Some(checked)) => checked.database.clone(),
        (None, None) => engine::open(settings)?,
    };
    let config = rows::Config {
        default_secret: Some(default_secret(&settings.private_dir())?),
        ..settings.rows()?
    };
    let limits = rows::Limits {
        request_timeout: settings.web_limits.request_timeout,
        sleep_after: settings.sleep_after(),
        ..settings.query_limits.clone()
    };
    let rows = Rows::new(database, resume, config, limits, &mut mutex::lock(registry));
    let sources = DatabaseSources::new(rows.clone(), &mut mutex::lock(registry));
    if let Some(bus) = bus {
        super::recordings::share(&sources.recordings, bus).await?;
    }
    let running = sources.clone();
    tokio::spawn(async move { tokio::join!(running.rows.run(), running.recordings.run()) });
    let Some(checked) = checked else {
        tokio::spawn(report_until_followed(rows.clone(), settings.clone()));
        return Ok(Some(sources));
    };
    let started = tokio::time::timeout(START_WAIT, rows.started()).await;
    // The database may be failing over. SQLite reports a damaged file in this way.
    if is_service && !is_sqlite && matches!(started, Ok(Err(Error::Unavailable(_)))) {
        tokio::spawn(report_until_followed(rows.clone(), settings.clone()));
        return Ok(Some(sources));
    }
    log_findings(&checked, settings).await?;
    match started {
        Ok(Ok(()) | Err(Error::SchemaChanged | Error::Locked)) => {}
        // The node that reads the changes may be failing over.
        Ok(Err(error @ (Error::Unavailable(_) | Error::Stalled(_) | Error::StorageFull(_))))
            if bus.is_some() =>
        {
            tracing::warn!("live queries are not available yet: {error}");
        }
        Ok(Err(error)) => {
            checked.diagnose().await?;
            return Err(error.into());
        }
        Err(_) => {
            let problem = rows.problem().unwrap_or_default();
            tracing::warn!("live queries are not available yet: {problem}");
        }
    }
    Ok(Some(sources))
}

fn open_resume_file(settings: &Settings) -> anyhow::Result<Arc<ResumeFile>> {
    let path = settings.private_dir().join(ResumeFile::NAME);
    let file = ResumeFile::open(&path, ResumeFile::BYTES_MAX)
        .with_context(|| format!("open {}", path.display()))?;
    Ok(Arc::new(file))
}

async fn log_findings(checked: &Checked, settings: &Settings) -> anyhow::Result<()> {
    if let Err(ConfigError::Problems(problems)) = settings.queries.check(&checked.schema.problems) {
        for problem in problems {
            tracing::warn!("disabled: {problem}");
        }
    }
    for warning in checked.warnings().await? {
        tracing::warn!("{warning}");
    }
    Ok(())
}

/// Logs each cause that keeps `rows` from the database, and then what a start would have found.
/// No fault ends the server any more, since its other sources are in use.
async fn report_until_followed(rows: Rows, settings: Settings) {
    drop(rows.started().await);
    let mut logged = String::new();
    while let Some(problem) = rows.problem() {
        if problem != logged {
            tracing::warn!("live queries are not available yet: {problem}");
            logged = problem;
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
    let outcome = match Checked::plan(&settings, |_| false).await {
        Ok(Some(checked)) => log_findings(&checked, &settings).await,
        outcome => outcome.map(drop),
    };
    if let Err(error) = outcome {
        tracing::warn!("cannot check the declarations: {error:#}");
    }
}

/// Stands in for `live.secret` and `database.key_secret`. Losing it only makes pages renew their
/// handles, and read the rows with hidden keys again.
fn default_secret(directory: &Path) -> anyhow::Result<Secret> {
    let path = directory.join(KEY_FILE);
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    if wire::ContentHash::parse_hex(stored.trim()).is_ok() {
        return Ok(Secret::new(stored.trim()));
    }
    let mut random = [0; 32];
    getrandom::fill(&mut random)?;
    let secret = wire::ContentHash::from_bytes(random).hex();
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(secret.as_bytes())) {
        tracing::warn!(%error, "cannot write {}, so handles end at a restart", path.display());
    }
    Ok(Secret::new(&secret))
}
