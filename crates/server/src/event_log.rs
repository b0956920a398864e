//! Opens the event log of a data directory, and shows the progress of rebuilding its index.

use std::path::Path;

use anyhow::Context;
use commands::stderr;
use events::{Config, EventLog, OpenError, Progress, Recovery};

use crate::config::Settings;

/// Opens the log off the runtime, unless HTTP is off or the server is a relay. Cancelling it
/// leaves the opening running.
pub(crate) async fn open_for_server(
    settings: &Settings,
    bus: Option<&bus::Bus>,
) -> anyhow::Result<Option<EventLog>> {
    if settings.http.is_none() || settings.upstream().is_some() {
        return Ok(None);
    }
    let (data, config) = (settings.data.clone(), settings.events.config()?);
    let opened = match bus {
        Some(bus) => {
            let mut report = stderr::reporter("Reading events from NATS");
            let mut progress = |Progress { done, total, .. }| report(done, total);
            EventLog::join(&data, &config, bus, &mut progress).await
        }
        None => tokio::task::spawn_blocking(move || open(&data, &config, Recovery::Normal)).await?,
    };
    opened
        .map(Some)
        .with_context(|| format!("open {}", settings.data.display()))
}

pub(crate) fn exists(settings: &Settings) -> bool {
    settings.data.join(EventLog::DIR).is_dir()
}

pub(crate) fn open(
    data: &Path,
    config: &Config,
    recovery: Recovery,
) -> Result<EventLog, OpenError> {
    let mut report = stderr::reporter("Indexing events");
    EventLog::open(
        data,
        config,
        recovery,
        &mut |Progress { done, total, .. }| report(done, total),
    )
}
