//! `tidings events read`, `log` and `list`.

use clap::Args;
use client::http::events::{Event, ListOptions, Position, ReadOptions};
use serde::Serialize;

use super::super::connect::Connection;
use super::super::failure::Failure;
use super::super::output::Output;
use super::connect;
use crate::stderr::say;

#[derive(Args, Debug)]
pub(crate) struct ReadArgs {
    #[arg(
        value_name = "ORG/TYPE/ID",
        help = "The aggregate, such as acme/orders/42"
    )]
    name: String,
    /// The first version [default: the oldest, or the newest with --backwards].
    #[arg(long, value_name = "VERSION")]
    from: Option<u64>,
    /// The last version.
    #[arg(long, value_name = "VERSION")]
    to: Option<u64>,
    /// Print the newest batch first.
    #[arg(long)]
    backwards: bool,
    /// Only events of this type; may be repeated.
    #[arg(long = "type", value_name = "TYPE")]
    types: Vec<String>,
    /// Stop after this many batches.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
pub(crate) struct LogArgs {
    /// Which aggregates, such as acme/orders or 'acme/*/42'.
    #[arg(default_value = "*")]
    scope: String,
    /// Start after this cursor; with several shards, a comma list [default: the beginning].
    #[arg(long, value_name = "CURSOR")]
    since: Option<Position>,
    /// Keep printing new events.
    #[arg(long, short)]
    follow: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// An org, or an org and a type such as acme/orders.
    #[arg(value_name = "ORG[/TYPE]")]
    parent: Option<String>,
    /// Include deleted aggregates.
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn read(args: &ReadArgs) -> Result<(), Failure> {
    let (log, mut output) = connect(&args.connection).await?;
    let mut options = ReadOptions {
        from: args.from,
        to: args.to,
        backwards: args.backwards,
        types: args.types.clone(),
        limit: None,
    };
    let (mut left, mut incarnation) = (args.limit.unwrap_or(u64::MAX), None);
    loop {
        options.limit = Some(left.min(1_000));
        let page = log.read(&args.name, &options).await?;
        if *incarnation.get_or_insert(page.incarnation) != page.incarnation {
            return Err(Failure::no(
                "the aggregate was deleted and recreated during the read",
            ));
        }
        for batch in &page.batches {
            print(
                &mut output,
                batch,
                &[&batch.version.to_string()],
                &batch.events,
            )?;
        }
        left = left.saturating_sub(page.batches.len() as u64);
        options.from = page.next;
        if page.next.is_none() || left == 0 {
            return Ok(());
        }
    }
}

pub(super) async fn log(args: &LogArgs) -> Result<(), Failure> {
    let (log, mut output) = connect(&args.connection).await?;
    let mut projection = log.project(&args.scope, args.since.clone().unwrap_or_default());
    loop {
        let step = projection.next().await?;
        for entry in &step.entries {
            let version = entry.version.or(entry.keep_from).map(|it| it.to_string());
            let fields = [
                &entry.cursor.to_string(),
                entry.op.as_str(),
                &entry.name,
                &version.unwrap_or_default(),
            ];
            print(&mut output, entry, &fields, &entry.events)?;
        }
        if step.is_caught_up && !args.follow {
            say!(
                "tidings: to continue from here, add --since {}",
                step.checkpoint
            );
            return Ok(());
        }
    }
}

pub(super) async fn list(args: &ListArgs) -> Result<(), Failure> {
    let (log, mut output) = connect(&args.connection).await?;
    let mut options = ListOptions {
        after: None,
        deleted: args.deleted,
    };
    loop {
        let page = log
            .list(args.parent.as_deref().unwrap_or_default(), &options)
            .await?;
        for item in &page.items {
            let version = item.version.map(|it| it.to_string());
            let fields = [
                Some(&*item.name),
                version.as_deref(),
                item.deleted.then_some("deleted"),
            ];
            output.line(item, &fields.into_iter().flatten().collect::<Vec<_>>())?;
        }
        options.after = page.next;
        if options.after.is_none() {
            return Ok(());
        }
    }
}

/// Prints `batch` as one JSON object, or a line for each event that starts with `fields`.
fn print(
    output: &mut Output,
    batch: &impl Serialize,
    fields: &[&str],
    events: &[Event],
) -> Result<(), Failure> {
    if output.is_json() || events.is_empty() {
        return output.line(batch, fields);
    }
    events.iter().try_for_each(|event| {
        let data = match (&event.data_base64, &event.data) {
            (Some(base64), _) => format!("base64:{base64}"),
            (None, json) => json
                .as_ref()
                .map_or("null", |it| it.get())
                .replace(['\n', '\r', '\t'], ""),
        };
        output.line(&(), &[fields, &[&event.kind, &data]].concat())
    })
}
