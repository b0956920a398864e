//! Applies changed declarations, webhooks, `[pusher.NAME]`, `[live]` and `[recordings]` to the
//! running server.
//!
//! Everything that can fail comes before the first change, so an invalid file changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use channels::{Declarations, Hub};
use rows::{ReloadError, Rows};
use tokio::signal::unix::Signal;
use tokio::sync::mpsc;
use tracing::{error, info, warn};

use super::agreement::Peers;
use super::dev::Watcher;
use super::web::Reloadable;
use crate::admin::{ReloadRequest, Status};
use crate::config::{ConfigError, Settings};
use crate::reload::ReloadReport;
use crate::sources::Sources;
use crate::{engine, event_log};

/// Each wake-up takes a slot of the ring that all channels share, so readers get time in between.
const WAKES_PER_PAUSE: usize = 64;
const WAKE_PAUSE: Duration = Duration::from_millis(1);

/// No restart applies these to a log that has data.
const EVENT_LAYOUT_KEYS: [&str; 2] = ["events.routing", "events.shards"];

/// Reads the settings again, with the flags of the start.
pub(super) type Load<'a> = &'a dyn Fn() -> Result<Settings, ConfigError>;

/// Runs one reload at a time.
pub(super) struct Reloader<'a> {
    load: Load<'a>,
    running: Settings,
    /// The channels at start-up, which determine the credentials that the listener keeps.
    initial: Arc<Declarations>,
    hub: Hub,
    rows: Option<Rows>,
    web: Option<Reloadable>,
    peers: Option<Peers>,
    status: Arc<Status>,
    requests: mpsc::Receiver<ReloadRequest>,
}

impl<'a> Reloader<'a> {
    /// Also starts the webhooks.
    pub(super) async fn new(
        load: Load<'a>,
        settings: &Settings,
        sources: &Sources,
        web: Option<Reloadable>,
        status: &Arc<Status>,
    ) -> anyhow::Result<Self> {
        let peers = match &sources.bus {
            Some(bus) => Some(Peers::join(bus, settings.declarations_digest()).await?),
            None => None,
        };
        if let Some(web) = &web {
            web.apply(settings.webhooks()?, settings.pusher_apps()?)
                .await;
        }
        Ok(Self {
            load,
            running: settings.clone(),
            initial: sources.channels.declarations(),
            hub: sources.channels.clone(),
            rows: sources.rows(),
            web,
            peers,
            status: status.clone(),
            requests: status.accept_reloads(),
        })
    }

    /// Reloads on SIGHUP, on request, and when `watcher` says so. Cancel it only at shutdown.
    pub(super) async fn run(
        mut self,
        mut hangup: Signal,
        mut watcher: Option<Watcher>,
    ) -> Infallible {
        let mut last = ReloadReport::default();
        loop {
            let watching = async {
                match &mut watcher {
                    Some(watcher) => {
                        watcher
                            .next(&self.running, self.rows.as_ref(), !last.problems.is_empty())
                            .await
                    }
                    None => std::future::pending().await,
                }
            };
            let (request, is_automatic) = tokio::select! {
                Some(request) = self.requests.recv() => (Some(request), false),
                Some(()) = hangup.recv() => (None, false),
                () = watching => (None, true),
            };
            let mut report = ReloadReport::default();
            if let Err(error) = self.reload(&mut report).await {
                report.problems = engine::problems(&error);
                report.explain_unapplied_keys();
            }
            self.status.configuration(report.problems.first().cloned());
            if !is_automatic || !report.changes.is_empty() || report != last {
                log(&report);
            }
            if let Some(request) = request {
                let _ = request.send(report.clone());
            }
            last = report;
        }
    }

    async fn reload(&mut self, report: &mut ReloadReport) -> anyhow::Result<()> {
        let loaded = tokio::task::block_in_place(|| self.read())?;
        let has_pusher = self.web.as_ref().is_some_and(Reloadable::has_pusher);
        let next = self.running.reloaded(&loaded, has_pusher);
        report.needs_restart = next.changes(&loaded).into_keys().collect();
        let next_webhooks = next.webhooks()?;
        let next_apps = next.pusher_apps()?;
        let changes = self.running.changes(&next);
        if !changes.is_empty() {
            let warnings = || self.rows.iter().flat_map(Rows::warnings);
            let known = Vec::from_iter(warnings());
            self.apply(&next, &changes).await?;
            let new = warnings().filter(|warning| !known.contains(warning));
            report.declaration_warnings = new.collect();
        }
        if let Err(error) = tokio::task::block_in_place(|| event_log::check_layout(&loaded)) {
            report
                .needs_restart
                .retain(|key| !EVENT_LAYOUT_KEYS.contains(&key.as_str()));
            let warning = format!("the server would not start with this file: {error}");
            report.declaration_warnings.push(warning);
        }
        if let Some(web) = &self.web {
            web.apply(next_webhooks, next_apps).await;
        }
        self.running = next;
        report.changes = changes;
        report.needs_restart.extend(self.incomplete_keys());
        if let Some(peers) = &self.peers {
            report.differing_nodes = peers.compare(self.running.declarations_digest()).await;
        }
        Ok(())
    }

    /// A missing file, a used pipe or a file that is being written would remove every declaration.
    fn read(&self) -> anyhow::Result<Settings> {
        let Some(path) = &self.running.file else {
            return Ok((self.load)()?);
        };
        let name = path.display();
        let metadata = path.metadata().with_context(|| format!("read {name}"))?;
        ensure!(
            metadata.is_file(),
            "{name} is not a regular file, so it cannot be read again"
        );
        let loaded = (self.load)()?;
        let is_empty = metadata.len() == 0 || loaded.file.is_none();
        ensure!(
            !is_empty || self.running.changes(&loaded).is_empty(),
            "{name} is empty; to remove every declaration, leave a comment in it"
        );
        Ok(loaded)
    }

    async fn apply(
        &self,
        next: &Settings,
        changes: &BTreeMap<String, String>,
    ) -> anyhow::Result<()> {
        let previous = self.running.rows()?;
        let config = next.rows()?;
        let declarations = next.channels.declarations()?;
        let channels = changed_channels(changes, &previous, &config);
        ensure!(
            self.rows.is_some() || !next.uses_database(),
            "the server was started without a database; set `database.url` and restart it"
        );
        ensure!(
            channels.is_empty() || self.peers.is_none() || self.hub.is_clustered(),
            "this node does not share channels, since it was started without any; restart it"
        );
        let reload = self.hub.begin_reload(&channels);
        // A policy without a query can be changed while the database is unavailable.
        let is_planned = |name: &String| {
            let section = name.split('.').next().unwrap_or_default();
            !["channels", "pusher", "webhooks"].contains(&section)
        };
        let needs_planning = config.channels != previous.channels || changes.keys().any(is_planned);
        if let Some(rows) = self.rows.as_ref().filter(|_| needs_planning) {
            match rows.reload(config).await {
                Ok(()) => {}
                Err(ReloadError::Invalid(problems)) => return Ok(next.queries.check(&problems)?),
                Err(ReloadError::Database(error)) => {
                    bail!("cannot apply the declarations: {error}")
                }
            }
        }
        if channels.is_empty() {
            return Ok(());
        }
        let had_records = |name: &str| {
            previous
                .channels
                .get(name)
                .is_some_and(|spec| !spec.records.is_empty())
        };
        let topics = reload.apply(declarations, had_records);
        let waking = async {
            for topics in topics.chunks(WAKES_PER_PAUSE) {
                topics.iter().for_each(|topic| self.hub.wake(topic));
                tokio::time::sleep(WAKE_PAUSE).await;
            }
        };
        if let (Err(fault), ()) = tokio::join!(self.hub.log_declarations(), waking) {
            warn!(
                "cannot record which channels have a history: {}",
                fault.text()
            );
        }
        Ok(())
    }

    /// The keys of channels that need something which is set up only at start-up.
    fn incomplete_keys(&self) -> BTreeSet<String> {
        let cookies = Vec::from_iter(
            self.initial
                .iter()
                .flat_map(|channel| channel.forwarded_cookies()),
        );
        let forwards_tokens = self.initial.iter().any(|channel| channel.forwards_token());
        let mut keys = BTreeSet::new();
        for channel in self
            .hub
            .declarations()
            .iter()
            .filter(|_| self.running.http.is_some())
        {
            let has_new_cookie = channel
                .forwarded_cookies()
                .iter()
                .any(|name| !cookies.contains(&name));
            for (key, is_incomplete) in [
                ("forward_cookies", has_new_cookie),
                (
                    "forward_token",
                    channel.forwards_token() && !forwards_tokens,
                ),
            ] {
                keys.extend(is_incomplete.then(|| format!("channels.{}.{key}", channel.name())));
            }
        }
        keys
    }
}

/// The channels among `changes`, and those that may carry the table of a changed entity.
fn changed_channels(
    changes: &BTreeMap<String, String>,
    previous: &rows::Config,
    next: &rows::Config,
) -> BTreeSet<String> {
    let changed = |section: &'static str| {
        changes
            .keys()
            .filter_map(move |name| name.strip_prefix(section))
    };
    let mut channels = BTreeSet::from_iter(changed("channels.").map(str::to_owned));
    for config in [previous, next] {
        let table = |entity: &str| {
            let spec = config.entities.get(entity);
            let name = spec
                .and_then(|spec| spec.table.as_deref())
                .unwrap_or(entity);
            name.rsplit('.')
                .next()
                .unwrap_or(name)
                .trim_matches('"')
                .to_lowercase()
        };
        let tables = BTreeSet::from_iter(changed("entities.").map(table));
        for (name, spec) in &config.channels {
            if spec
                .records
                .iter()
                .any(|entity| tables.contains(&table(entity)))
            {
                channels.insert(name.clone());
            }
        }
    }
    channels
}

fn log(report: &ReloadReport) {
    for problem in &report.problems {
        error!("reload failed, keeping the previous declarations: {problem}");
    }
    if !report.changes.is_empty() {
        let changes = report
            .changes
            .iter()
            .map(|(name, verb)| format!("{verb} {name}"));
        info!(
            "reloaded the configuration: {}",
            Vec::from_iter(changes).join(", ")
        );
    } else if report.problems.is_empty() {
        info!("reloaded the configuration: no declaration has changed");
    }
    for warning in report.warnings().into_iter().chain(report.restart_notice()) {
        warn!("{warning}");
    }
}
