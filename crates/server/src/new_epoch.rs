//! `tidings new-epoch`: invalidates the cursors of a cluster whose services were restored.

use anyhow::{Context, ensure};
use clap::Args;
use commands::stderr::say;

use crate::config::{FileFlags, Settings};
use crate::engine;

/// Arguments of `tidings new-epoch`.
#[derive(Args, Debug)]
pub(crate) struct NewEpochArgs {
    /// Also invalidate the event log's cursors that the restored backup of NATS contains. Use it
    /// if a node has accepted events since the restore.
    #[arg(long)]
    all_cursors: bool,
    #[command(flatten)]
    files: FileFlags,
}

pub(crate) fn run(args: &NewEpochArgs) -> anyhow::Result<()> {
    let settings = Settings::of_files(&args.files)?;
    let url = settings.bucket.url()?;
    ensure!(
        url.is_some() || settings.bus.is_enabled(),
        "neither `bus.url` nor `documents.store` is set; pass the cluster's configuration with \
         `--config`. On a single server, run `tidings doctor --new-epoch`"
    );
    engine::block_on(async {
        if let Some(bus) = settings.bus.connect().await? {
            let started = if args.all_cursors {
                bus.start_epochs().await.map_err(Into::into)
            } else {
                Box::pin(events::start_epochs(&bus)).await
            };
            let streams = started.context("update the streams")?;
            let name = bus.name();
            ensure!(
                !streams.is_empty(),
                "NATS has no streams of the cluster `{name}`; restore them, or correct `bus.name`"
            );
            say!("Started new epochs in the streams {}.", streams.join(", "));
        }
        if let Some(url) = url {
            let started = Box::pin(bucket::start_epoch(&url.connect()?)).await;
            match started.with_context(|| format!("update {url}"))? {
                true => say!("Started a new epoch in {url}."),
                false => say!("warning: {url} has no documents"),
            }
        }
        Ok(())
    })?;
    say!("Start the nodes. Subscribers that resume receive a gap.");
    if settings.bus.is_enabled() && !args.all_cursors {
        say!("Cursors of the event log stay valid up to its current end.");
    }
    Ok(())
}
