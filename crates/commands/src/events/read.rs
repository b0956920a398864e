//! `tidings events read`, `log` and `list`.

use std::collections::VecDeque;

use clap::Args;
use client::http::events::{
    Batch, Event, EventLog, ListOptions, LogEntry, LogOptions, Omitted, Position, ReadOptions,
};
use serde::Serialize;

use super::super::connect::Connection;
use super::super::failure::Failure;
use super::super::output::{Output, printable};
use super::connect;
use crate::stderr::say;

/// Arguments of `tidings events read`.
#[derive(Args, Debug)]
pub struct ReadArgs {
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

/// Arguments of `tidings events log`.
#[derive(Args, Debug)]
pub struct LogArgs {
    /// Which aggregates, such as acme/orders, 'acme/*/42' or 'acme/orders;part=0/3'.
    #[arg(default_value = "*")]
    scope: String,
    /// Start after this cursor; with several shards, a comma list [default: the beginning].
    #[arg(long, value_name = "CURSOR")]
    since: Option<Position>,
    /// Keep printing new events.
    #[arg(long, short, conflicts_with_all = ["from_time", "to_time", "backwards", "limit"])]
    follow: bool,
    /// Only changes committed at or after this RFC 3339 time, or this date in UTC.
    #[arg(long, value_name = "TIME")]
    from_time: Option<String>,
    /// Only changes committed before this time or date.
    #[arg(long, value_name = "TIME")]
    to_time: Option<String>,
    /// Print the newest change first, from the end or from --since.
    #[arg(long)]
    backwards: bool,
    /// Stop after this many changes.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings events list`.
#[derive(Args, Debug)]
pub struct ListArgs {
    /// An org, or an org and a type such as acme/orders.
    #[arg(value_name = "ORG[/TYPE]")]
    parent: Option<String>,
    /// Include deleted aggregates.
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    connection: Connection,
}

/// A line of `tidings events read --json`.
#[derive(Serialize)]
struct BatchLine<'a> {
    #[serde(flatten)]
    batch: &'a Batch,
    incarnation: u64,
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
            let line = BatchLine {
                batch,
                incarnation: page.incarnation,
            };
            print(
                &mut output,
                &line,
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
    if args.backwards || args.from_time.is_some() || args.to_time.is_some() || args.limit.is_some()
    {
        return log_range(&log, args, &mut output).await;
    }
    let since = args.since.clone().unwrap_or_default();
    let mut projection = log.project(&args.scope, since).warn_omitted(false);
    loop {
        let step = projection.next().await?;
        report_omitted(&step.omitted);
        for entry in &step.entries {
            print_entry(&mut output, entry)?;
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

/// The changes of one shard that are still to be printed.
struct ShardReader {
    scope: String,
    /// The request for the next page, if there is one.
    next: Option<LogOptions>,
    entries: VecDeque<LogEntry>,
}

impl ShardReader {
    /// One reader for each shard that the scope covers.
    async fn open_all(log: &EventLog, args: &LogArgs) -> Result<Vec<Self>, Failure> {
        let mut scope = args.scope.clone();
        if !scope.contains(";op=") {
            scope += ";op=write,trim,delete";
        }
        let probe = LogOptions {
            backwards: true,
            limit: Some(1),
            ..LogOptions::default()
        };
        let scopes = match log.read_log_with(&scope, &probe).await {
            Ok(_) => vec![scope],
            Err(error) => {
                let is_routing = matches!(error.integer("number"), Some(9001 | 9002));
                let count = error.integer("num_shards").filter(|_| is_routing);
                let numbers = 0..count.ok_or(error)?;
                (numbers.map(|shard| format!("{scope};shard={shard}"))).collect()
            }
        };
        let since = args.since.as_ref().map(Position::to_string);
        let cursors: Vec<_> = since.iter().flat_map(|text| text.split(',')).collect();
        if !cursors.is_empty() && cursors.len() != scopes.len() {
            let text = format!("--since needs {} cursor(s), one per shard", scopes.len());
            return Err(Failure::usage(text));
        }
        let readers = scopes.into_iter().enumerate().map(|(shard, scope)| Self {
            scope,
            next: Some(LogOptions {
                since: cursors.get(shard).and_then(|text| text.parse().ok()),
                backwards: args.backwards,
                from_time: args.from_time.clone(),
                to_time: args.to_time.clone(),
                limit: args.limit.map(|limit| limit.min(1_000)),
            }),
            entries: VecDeque::new(),
        });
        Ok(readers.collect())
    }

    /// Reads until there is an entry or the shard has no more.
    async fn fill(&mut self, log: &EventLog) -> Result<(), Failure> {
        while self.entries.is_empty()
            && let Some(options) = self.next.take()
        {
            let page = log.read_log_with(&self.scope, &options).await?;
            report_omitted(&page.omitted);
            self.entries = page.batches.into();
            let since = page.next;
            self.next = since.is_some().then_some(LogOptions { since, ..options });
        }
        Ok(())
    }
}

/// Prints a range of the log, with the shards merged by commit time.
async fn log_range(log: &EventLog, args: &LogArgs, output: &mut Output) -> Result<(), Failure> {
    let mut readers = ShardReader::open_all(log, args).await?;
    for _ in 0..args.limit.unwrap_or(u64::MAX) {
        for reader in &mut readers {
            reader.fill(log).await?;
        }
        readers.retain(|reader| !reader.entries.is_empty());
        readers.sort_by(|left, right| left.entries[0].at.cmp(&right.entries[0].at));
        let reader = if args.backwards {
            readers.last_mut()
        } else {
            readers.first_mut()
        };
        let Some(entry) = reader.and_then(|reader| reader.entries.pop_front()) else {
            break;
        };
        print_entry(output, &entry)?;
    }
    Ok(())
}

/// Writes to stderr, because programs expect each line of stdout to be a change.
fn report_omitted(omitted: &[Omitted]) {
    for range in omitted {
        if range.expired {
            let name = printable(&range.name);
            say!("tidings: omitted earlier changes of {name}, which retention has removed");
            continue;
        }
        say!(
            "tidings: omitted versions {} to {} of {} (incarnation {}), which were trimmed or \
             deleted",
            range.from,
            range.to,
            printable(&range.name),
            range.incarnation
        );
    }
}

fn print_entry(output: &mut Output, entry: &LogEntry) -> Result<(), Failure> {
    let version = entry.version.or(entry.keep_from);
    let fields = [
        &entry.cursor.to_string(),
        entry.op.as_str(),
        &entry.name,
        &version.map(|number| number.to_string()).unwrap_or_default(),
    ];
    print(output, entry, &fields, &entry.events)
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
