//! Starts following the database for live queries.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context;
use bus::Bus;
use database::{Database, Error};
use prometheus_client::registry::Registry;
use rows::Rows;
use sqlite::ResumeFile;

use crate::admin;
use crate::config::{ConfigError, Settings};
use crate::engine::{self, Checked};

/// Creating a replication slot waits for all open transactions, which can take hours.
const START_WAIT: Duration = Duration::from_secs(5);

/// Follows the database until the process ends. Fails if the first attempt does.
pub(super) async fn start(
    checked: Option<Checked>,
    settings: &Settings,
    bus: Option<&Bus>,
    registry: &Mutex<Registry>,
) -> anyhow::Result<Option<Rows>> {
    let Some(checked) = checked else {
        return Ok(None);
    };
    if let Err(ConfigError::Problems(problems)) = settings.queries.check(&checked.schema.problems) {
        for problem in problems {
            tracing::warn!("disabled: {problem}");
        }
    }
    for warning in checked.warnings().await? {
        tracing::warn!("{warning}");
    }
    let path = settings.private_dir().join(ResumeFile::NAME);
    let resume = ResumeFile::open(&path, ResumeFile::BYTES_MAX)
        .with_context(|| format!("open {}", path.display()))?;
    let database = match bus {
        Some(bus) => join(settings, bus).await?,
        None => checked.database.clone(),
    };
    let rows = Rows::new(
        database,
        Arc::new(resume),
        settings.rows()?,
        rows::Limits {
            request_timeout: settings.web_limits.request_timeout,
            ..settings.query_limits.clone()
        },
        &mut admin::lock(registry),
    );
    let follower = rows.clone();
    tokio::spawn(async move { follower.run().await });
    match tokio::time::timeout(START_WAIT, rows.started()).await {
        Ok(Ok(()) | Err(Error::SchemaChanged | Error::Locked)) => {}
        // The node that reads the slot may be failing over.
        Ok(Err(error @ (Error::Unavailable(_) | Error::Stalled(_)))) if bus.is_some() => {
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
    Ok(Some(rows))
}

/// Opens the database as one node of a cluster, which takes turns at reading the replication slot.
async fn join(settings: &Settings, bus: &Bus) -> anyhow::Result<Arc<dyn Database>> {
    let postgres = Arc::new(engine::open_postgres(settings)?.join(bus).await?);
    let candidate = postgres.clone();
    tokio::spawn(async move { candidate.lead().await });
    Ok(postgres)
}
