//! `tidings events`, of which `reindex` opens the data directory.

use anyhow::bail;
use clap::{Args, Subcommand};
use commands::stderr::say;
use commands::{Failure, Run, owner};
use events::{OpenError, Recovery};

use crate::config::{FileFlags, Settings};
use crate::event_log;

/// A command of the event log.
#[derive(Debug, Subcommand)]
pub(crate) enum EventsCommand {
    #[command(flatten)]
    Remote(commands::events::EventsCommand),
    /// Check the journal and rebuild its index. The server must be stopped.
    Reindex(ReindexArgs),
}

#[derive(Args, Debug)]
pub(crate) struct ReindexArgs {
    /// Truncate a shard at its first damage. The rest is kept in *.discarded-* files.
    #[arg(long)]
    discard_damaged: bool,
    #[command(flatten)]
    files: FileFlags,
}

pub(super) async fn run(command: &EventsCommand) -> Result<(), Failure> {
    match command {
        EventsCommand::Remote(command) => command.run().await,
        EventsCommand::Reindex(args) => reindex(args).map_err(super::classify),
    }
}

fn reindex(args: &ReindexArgs) -> anyhow::Result<()> {
    let settings = Settings::of_files(&args.files)?;
    let data = &settings.data;
    if !event_log::exists(&settings) {
        let text = format!("{} has no event log", data.display());
        bail!(Failure::no(text).fix("name the server's data directory with --data"));
    }
    owner::warn_if_different(data);
    let recovery = if args.discard_damaged {
        Recovery::DiscardDamaged
    } else {
        Recovery::Reindex
    };
    say!("Checking the journal in {}", data.display());
    let log =
        event_log::open(data, &settings.events.config()?, recovery).map_err(
            |error| match error {
                OpenError::Locked(_) => Failure::no(error).fix("stop the server first"),
                _ => Failure::no(error),
            },
        )?;
    log.close();
    for (number, shard) in log.stats().shards.iter().enumerate() {
        say!(
            "Indexed shard {number}: {} aggregates, up to {}",
            shard.aggregates,
            shard.cursor
        );
    }
    Ok(())
}
