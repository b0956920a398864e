//! `tidings events stats`, `compact` and `reindex`.

use clap::Args;
use events::{OpenError, Recovery};
use serde_json::json;

use super::super::connect::Connection;
use super::super::failure::Failure;
use super::connect;
use crate::config::{FileFlags, Settings};
use crate::stderr::say;
use crate::{event_log, owner};

#[derive(Args, Debug)]
pub(crate) struct ReindexArgs {
    /// Truncate a shard at its first damage. The rest is kept in *.discarded-* files.
    #[arg(long)]
    discard_damaged: bool,
    #[command(flatten)]
    files: FileFlags,
}

pub(super) async fn stats(connection: &Connection) -> Result<(), Failure> {
    const COLUMNS: [&str; 7] = [
        "cursor",
        "aggregates",
        "journal_bytes",
        "index_bytes",
        "reclaimable_bytes",
        "subscribers",
        "problem",
    ];
    let (log, mut output) = connect(connection).await?;
    let stats = log.stats().await?;
    if output.is_json() {
        return output.line(&stats, &[]);
    }
    output.line(
        &(),
        &["routing", stats["routing"].as_str().unwrap_or_default()],
    )?;
    for (number, shard) in stats["shards"].as_array().into_iter().flatten().enumerate() {
        for (name, value) in COLUMNS
            .iter()
            .filter_map(|name| Some((name, shard.get(name)?)))
        {
            let value = value.as_str().map_or_else(|| value.to_string(), Into::into);
            output.line(&(), &[&format!("shard {number}"), name, &value])?;
        }
    }
    Ok(())
}

pub(super) async fn compact(connection: &Connection) -> Result<(), Failure> {
    let (log, mut output) = connect(connection).await?;
    let bytes = log.compact().await?;
    output.line(
        &json!({ "freed_bytes": bytes }),
        &[&format!("freed {bytes} bytes")],
    )
}

pub(super) fn reindex(args: &ReindexArgs) -> Result<(), Failure> {
    let settings = Settings::of_files(&args.files)?;
    let data = &settings.data;
    if !event_log::exists(&settings) {
        let text = format!("{} has no event log", data.display());
        return Err(Failure::no(text).fix("name the server's data directory with --data"));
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
