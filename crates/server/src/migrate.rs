//! `tidings migrate`: copies a stopped server's documents and event log to a cluster's engines.
//!
//! The engines record how far a copy has come, so a repeated run continues it. The source is opened
//! as a server would open it, and no document or event in it changes.

pub(crate) mod marker;

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use auth::Keyring;
use bucket::BucketUrl;
use bus::Bus;
use clap::Args;
use commands::stderr::{self, say};
use documents::{FileStore, OpenError};
use events::{EventLog, Recovery};

use crate::config::{FileFlags, Settings};
use crate::{backup, engine, event_log};

/// The variables that start with these apply to the cluster only.
const CLUSTER_VARIABLES: [&str; 3] = ["TIDINGS_BUS_", "TIDINGS_DOCUMENTS_STORE", "TIDINGS_PEERS_"];

/// Arguments of `tidings migrate`.
#[derive(Args, Debug)]
pub(crate) struct MigrateArgs {
    /// The configuration of the cluster's nodes. The other flags select the server to copy from.
    #[arg(long, value_name = "FILE")]
    to_config: PathBuf,
    #[command(flatten)]
    source: FileFlags,
}

pub(crate) fn run(args: &MigrateArgs) -> anyhow::Result<()> {
    let is_shared = |(name, _): &(OsString, OsString)| {
        let name = name.to_string_lossy();
        !CLUSTER_VARIABLES.iter().any(|it| name.starts_with(it))
    };
    let source = Settings::load(&args.source, &[], std::env::vars_os().filter(is_shared))?;
    let target = Settings::of_files(&FileFlags {
        config: Some(args.to_config.clone()),
        ..FileFlags::default()
    })?;
    let url = target.bucket.url()?;
    ensure!(
        url.is_some() || target.bus.is_enabled(),
        "{} describes no cluster; set `bus.url`, `documents.store` or both",
        args.to_config.display()
    );
    backup::check_data_exists(&source)?;
    // Its lock keeps servers out until the end.
    let store = open_documents(&source)?;
    commands::owner::warn_if_different(&source.data);
    let log = open_events(&source, &target)?;
    if url.is_some() {
        check_protected(&source, &target)?;
    }
    let copied = engine::block_on(async {
        let bus = target.bus.connect().await?;
        copy_documents(&store, &source, url.as_ref()).await?;
        copy_events(log.as_ref(), bus.as_ref()).await
    });
    if let Some(log) = log {
        log.close();
    }
    let closed = store.close();
    copied.context("the migration is incomplete; correct the cause and run it again")?;
    closed?;
    report_remainder(&source, &target);
    say!("The migration is complete. Start or restart the nodes, and retire the old server.");
    Ok(())
}

fn open_documents(source: &Settings) -> anyhow::Result<FileStore> {
    let config = documents::Config {
        ring_len: source.ring_len,
        ..documents::Config::default()
    };
    let mut report = stderr::reporter("Opening documents");
    let opened = FileStore::open(&source.data, config, &mut |progress| {
        report(progress.done as u64, progress.total as u64);
    });
    opened.map_err(|error| {
        let fix = match error {
            OpenError::InUse { .. } => " (stop the server first: later writes would be lost)",
            _ => "",
        };
        anyhow::Error::new(error).context(format!("open {}{fix}", source.data.display()))
    })
}

/// Returns the log if it has any changes. Fails if the nodes would refuse its layout.
fn open_events(source: &Settings, target: &Settings) -> anyhow::Result<Option<EventLog>> {
    if !event_log::exists(source) {
        return Ok(None);
    }
    let log = event_log::open(&source.data, &events::Config::default(), Recovery::Normal)
        .with_context(|| format!("open {}", source.data.display()))?;
    if changes(&log) == 0 {
        return Ok(None);
    }
    let (wanted, stats) = (target.events.config()?, log.stats());
    let (shards, routing) = (stats.shards.len(), stats.routing);
    ensure!(
        wanted.shards.is_none_or(|it| it == shards)
            && wanted.routing.is_none_or(|it| routing.parse() == Ok(it)),
        "the event log has {shards} shards and the routing {routing}, which cannot change; remove \
         `events.shards` and `events.routing` from the cluster's configuration"
    );
    Ok(Some(log))
}

fn changes(log: &EventLog) -> u64 {
    let shards = log.stats().shards;
    shards.iter().map(|shard| shard.cursor.seq.get()).sum()
}

async fn copy_documents(
    store: &FileStore,
    source: &Settings,
    url: Option<&BucketUrl>,
) -> anyhow::Result<()> {
    let count = store.health().documents;
    if count == 0 {
        say!("There are no documents to copy.");
        return Ok(());
    }
    let Some(url) = url else {
        say!("warning: documents are not copied, and nodes serve none without `documents.store`");
        return Ok(());
    };
    let mut report = stderr::reporter("Copying document versions");
    let progress = move |it: documents::Progress| report(it.done as u64, it.total as u64);
    let (previous, bucket) = (marker::read(source)?, url.connect()?);
    let copied = Box::pin(bucket::migrate(store, previous.as_ref(), &bucket, progress)).await;
    let copied = copied.with_context(|| format!("copy the documents to {url}"))?;
    marker::write(source, &store.feed().head().epoch)?;
    say!(
        "Copied {count} documents with {} versions to {url}; {} were already there.",
        copied.versions,
        copied.versions - copied.uploaded
    );
    Ok(())
}

async fn copy_events(log: Option<&EventLog>, bus: Option<&Bus>) -> anyhow::Result<()> {
    match (log, bus) {
        (Some(log), Some(bus)) => {
            let (shards, total) = (log.stats().shards, changes(log));
            let mut report = stderr::reporter("Copying event log changes");
            let mut progress = move |it: events::Progress| {
                let earlier = shards[..it.shard].iter().map(|it| it.cursor.seq.get());
                report(earlier.sum::<u64>() + it.done, total);
            };
            let copied = Box::pin(events::migrate(log, bus, &mut progress)).await;
            drop(progress);
            copied.context("copy the event log to NATS")?;
            let name = bus.name();
            say!("Copied {total} changes of the event log to the cluster `{name}` on NATS.");
        }
        (Some(_), None) => say!("warning: the event log is not copied, because `bus.url` is unset"),
        (None, _) => say!("There are no events to copy."),
    }
    Ok(())
}

/// Lists what the operator has to move, or will lose.
fn report_remainder(source: &Settings, target: &Settings) {
    if target.bus.is_enabled() {
        say!(
            "The history of channels and held streams is not copied; their subscribers receive \
             one gap."
        );
        if let Some(path) = [source, target].into_iter().find_map(backup::sqlite_path) {
            say!(
                "warning: the SQLite database {} is not copied, and a cluster cannot use it; move \
                 its tables to Postgres",
                path.display()
            );
        }
    }
    if source.tokens_path().exists() && target.tokens.is_none() {
        let path = source.tokens_path();
        say!(
            "warning: copy {} to every node, and name it in `auth.tokens`",
            path.display()
        );
    }
}

/// Fails if the nodes would serve a document to anyone that the old server protects.
fn check_protected(source: &Settings, target: &Settings) -> anyhow::Result<()> {
    let protected = |settings: &Settings| -> anyhow::Result<Vec<_>> {
        let (tokens, closed) = (settings.tokens_path(), settings.closed_path());
        let paths = Keyring { tokens, closed }.list()?.places;
        Ok(paths.into_iter().map(|it| it.pattern).collect())
    };
    let shared = target.protected.as_ref().map(|_| protected(target));
    let shared = shared.transpose()?.unwrap_or_default();
    if let Some(path) = protected(source)?.iter().find(|it| !shared.contains(it)) {
        bail!(
            "{path} would be public in the cluster; copy {} to every node, and name the copy in \
             the cluster's `auth.protected`",
            source.closed_path().display()
        );
    }
    Ok(())
}
