//! Opens the event log of a data directory, and runs its retention.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use commands::stderr;
use events::{Config, EventLog, OpenError, Progress, Recovery, Scope};
use jiff::Timestamp;
use source::Code;

use crate::config::Settings;

/// An aggregate can exceed its `max_versions` for this long.
const RETENTION_INTERVAL: Duration = Duration::from_secs(1);

/// The cause of a failure is logged at each attempt.
const RETENTION_RETRY_DELAY: Duration = Duration::from_secs(10);

/// How often a rule that matches nothing is checked again, and its warning repeated.
const UNMATCHED_RULE_INTERVAL: Duration = Duration::from_hours(1);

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
    let rule_scopes = Vec::from_iter(config.retention.iter().map(|rule| rule.scope.clone()));
    let opened = match bus {
        Some(bus) => {
            let mut report = stderr::reporter("Reading events from NATS");
            let mut progress = |Progress { done, total, .. }| report(done, total);
            EventLog::join(&data, &config, bus, &mut progress).await
        }
        None => tokio::task::spawn_blocking(move || open(&data, &config, Recovery::Normal)).await?,
    };
    let log = opened.with_context(|| format!("open {}", settings.data.display()))?;
    if !rule_scopes.is_empty() {
        tokio::spawn(report_unmatched_rules(log.clone(), rule_scopes));
        tokio::spawn(apply_retention(log.clone()));
    }
    Ok(Some(log))
}

/// Runs for as long as the server does.
async fn apply_retention(log: EventLog) {
    let mut is_failing = false;
    loop {
        tokio::time::sleep(RETENTION_INTERVAL).await;
        let log = log.clone();
        let applied = tokio::task::spawn_blocking(move || log.expire_in_steps(Timestamp::now()));
        match applied.await {
            Ok(Ok(())) => is_failing = false,
            Ok(Err(fault)) if fault.code != Code::Draining => {
                if !std::mem::replace(&mut is_failing, true) {
                    tracing::warn!("cannot remove expired events yet: {}", fault.text());
                }
                tokio::time::sleep(RETENTION_RETRY_DELAY).await;
            }
            Ok(Err(_)) | Err(_) => return,
        }
    }
}

/// Runs until each of the rules' `scopes` has matched an aggregate.
async fn report_unmatched_rules(log: EventLog, mut scopes: Vec<Scope>) {
    loop {
        let log = log.clone();
        let checked = tokio::task::spawn_blocking(move || warn_of_unmatched(&log, scopes));
        scopes = checked.await.unwrap_or_default();
        if scopes.is_empty() {
            return;
        }
        tokio::time::sleep(UNMATCHED_RULE_INTERVAL).await;
    }
}

/// Returns the `scopes` that match no aggregate. In an empty log, that is no sign of a mistake.
fn warn_of_unmatched(log: &EventLog, mut scopes: Vec<Scope>) -> Vec<Scope> {
    // A failed read is logged where it occurs.
    let is_unmatched = |scope: &Scope| log.has_matched(scope).is_ok_and(|matched| !matched);
    if is_unmatched(&Scope::default()) {
        return scopes;
    }
    scopes.retain(is_unmatched);
    for scope in &scopes {
        tracing::warn!(
            %scope,
            "a rule of `events.retention` matches no aggregate; \
             compare its scope with `tidings events list`"
        );
    }
    scopes
}

/// Fails if a single server would not start, because its log has data and other shards than
/// `[events]`. A log that cannot be read is left to the start and to `tidings doctor`. Blocks.
pub(crate) fn check_layout(settings: &Settings) -> anyhow::Result<()> {
    let config = settings.events.config()?;
    let is_embedded =
        settings.http.is_some() && settings.upstream().is_none() && !settings.bus.is_enabled();
    if !is_embedded || !EventLog::has_other_layout(&settings.data, &config).unwrap_or(false) {
        return Ok(());
    }
    let scratch = tempfile::tempdir()?;
    match EventLog::inspect(&settings.data, &config, scratch.path()) {
        Err(error @ OpenError::Layout(_)) => Err(error.into()),
        Ok(_) | Err(_) => Ok(()),
    }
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
