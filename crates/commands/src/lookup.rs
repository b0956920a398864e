//! `tidings lookup`: searches titles, file names and tags.

use clap::Args;
use client::live::RowChange;
use client::{Client, LookupQuery, Match};
use serde::Serialize;
use wire::DocPath;
use wire::limits::LOOKUP_ROWS_MAX;

use super::connect::Connection;
use super::failure::Failure;
use super::output::Output;
use super::source::parse_path;
use super::watch::until_told_to_end;
use crate::stderr::say;

/// Arguments of `tidings lookup`.
#[derive(Args, Debug)]
pub struct LookupArgs {
    /// Title words or whole tags, regardless of case and accents. One match is enough; `*` matches
    /// all documents.
    #[arg(default_value = "*")]
    text: Vec<String>,
    /// Only documents with this tag; repeat it or use commas to require several.
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// Only documents of this type.
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_value)]
    kind: Option<String>,
    /// Only documents with this metadata; may be repeated.
    #[arg(long = "filter", value_name = "KEY=VALUE", value_parser = parse_filter)]
    filters: Vec<(String, String)>,
    /// Only documents below this directory.
    #[arg(long = "in", value_name = "PREFIX", default_value = "/", value_parser = parse_path)]
    scope: DocPath,
    /// Maximum number of results [default: 10].
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Keep running, and print the rows that are added, changed or removed.
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Serialize)]
struct Record<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    op: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<usize>,
    name: &'a str,
    importance: &'a str,
    title: &'a str,
    tags: &'a [String],
}

pub(super) async fn run(args: &LookupArgs) -> Result<(), Failure> {
    let tags = args
        .tags
        .iter()
        .flat_map(|list| list.trim_matches([',', ' ']).split(','));
    let tags = tags.map(|tag| ("tag".to_owned(), tag.to_owned()));
    let kind = args
        .kind
        .iter()
        .map(|kind| ("type".to_owned(), kind.clone()));
    let query = LookupQuery {
        text: args.text.join(" "),
        filters: tags.chain(kind).chain(args.filters.clone()).collect(),
        limit: args.limit,
    };
    let client = args.connection.client()?;
    let result = match args.watch {
        true => until_told_to_end(follow(args, &query, &client)).await,
        false => search(args, &query, &client).await,
    };
    client.close().await;
    result
}

async fn search(args: &LookupArgs, query: &LookupQuery, client: &Client) -> Result<(), Failure> {
    let page = client.lookup_page(&args.scope, query).await?;
    let mut output = Output::new(args.connection.json);
    for found in &page.matches {
        print(&mut output, None, None, found)?;
    }
    if !page.is_complete {
        warn_cut_off(page.matches.len());
    }
    Ok(())
}

async fn follow(args: &LookupArgs, query: &LookupQuery, client: &Client) -> Result<(), Failure> {
    let mut lookup = client.live_lookup(&args.scope, query).await?;
    let mut output = Output::new(args.connection.json);
    let (mut changes, mut was_complete) = (lookup.next().await?, true);
    say!(
        "tidings: watching the search in {}",
        args.scope.with_slash()
    );
    loop {
        for change in &changes {
            let (op, index, found) = match change {
                RowChange::Added { index, row } => ("added", Some(*index), row),
                RowChange::Changed { index, row } => ("changed", Some(*index), row),
                RowChange::Removed(row) => ("removed", None, row),
            };
            print(&mut output, Some(op), index, found)?;
        }
        if std::mem::replace(&mut was_complete, lookup.is_complete()) && !was_complete {
            warn_cut_off(lookup.rows().len());
        }
        changes = lookup.next().await?;
    }
}

fn print(
    output: &mut Output,
    op: Option<&str>,
    index: Option<usize>,
    found: &Match,
) -> Result<(), Failure> {
    let record = Record {
        op,
        index,
        name: &found.path,
        importance: &found.importance,
        title: &found.title,
        tags: &found.tags,
    };
    let (index, tags) = (index.map(|it| it.to_string()), found.tags.join(","));
    let change = op.map(|op| [op, index.as_deref().unwrap_or_default()]);
    let row = [record.name, record.importance, record.title, &tags];
    output.line(
        &record,
        &Vec::from_iter(change.into_iter().flatten().chain(row)),
    )
}

pub(super) fn warn_cut_off(shown: usize) {
    say!(
        "tidings: results cut off after {shown}; narrow the search or raise --limit (at most \
         {LOOKUP_ROWS_MAX})"
    );
}

fn parse_filter(text: &str) -> Result<(String, String), String> {
    let (key, value) = text
        .split_once('=')
        .ok_or("expected key=value, such as modified-after=2026-11-01")?;
    Ok((key.to_owned(), parse_value(value)?))
}

fn parse_value(value: &str) -> Result<String, String> {
    if value.contains(',') {
        return Err("a filter cannot contain a comma".to_owned());
    }
    Ok(value.to_owned())
}
