//! Starts following the database for live queries.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context;
use database::Error;
use prometheus_client::registry::Registry;
use rows::Rows;
use sqlite::ResumeFile;

use crate::admin;
use crate::config::Settings;
use crate::engine::Checked;

/// Creating a replication slot waits for all open transactions, which can take hours.
const START_WAIT: Duration = Duration::from_secs(5);

/// Follows the database until the process ends. Fails if the first attempt does.
pub(super) async fn start(
    checked: Option<Checked>,
    settings: &Settings,
    registry: &Mutex<Registry>,
) -> anyhow::Result<Option<Rows>> {
    let Some(checked) = checked else {
        return Ok(None);
    };
    let path = settings.private_dir().join("resume.db");
    let resume = ResumeFile::open(&path, ResumeFile::BYTES_MAX)
        .with_context(|| format!("open {}", path.display()))?;
    let rows = Rows::new(
        checked.database.clone(),
        Arc::new(resume),
        settings.rows()?,
        settings.query_limits.clone(),
        &mut admin::lock(registry),
    );
    let follower = rows.clone();
    tokio::spawn(async move { follower.run().await });
    match tokio::time::timeout(START_WAIT, rows.started()).await {
        Ok(Ok(()) | Err(Error::SchemaChanged)) => {}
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
