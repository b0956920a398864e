//! `tidings lookup`: searches titles and tags.

use clap::Args;
use client::LookupQuery;
use serde::Serialize;
use wire::DocPath;
use wire::limits::LOOKUP_ROWS_MAX;

use super::connect::Connection;
use super::failure::Failure;
use super::output::Output;
use super::source::parse_path;
use crate::stderr::say;

/// Arguments of `tidings lookup`.
#[derive(Args, Debug)]
pub(crate) struct LookupArgs {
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
    #[command(flatten)]
    connection: Connection,
}

#[derive(Serialize)]
struct Record<'a> {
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
    let page = client.lookup_page(&args.scope, &query).await;
    client.close().await;
    let page = page?;
    let mut output = Output::new(args.connection.json);
    for found in &page.matches {
        let record = Record {
            name: &found.path,
            importance: &found.importance,
            title: &found.title,
            tags: &found.tags,
        };
        let tags = found.tags.join(",");
        output.line(
            &record,
            &[&found.path, &found.importance, &found.title, &tags],
        )?;
    }
    if page.matches.is_empty() {
        args.connection.explain_empty_result();
    }
    if !page.is_complete {
        let shown = page.matches.len();
        say!(
            "tidings: results cut off after {shown}; narrow the search or raise --limit (at most \
             {LOOKUP_ROWS_MAX})"
        );
    }
    Ok(())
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
