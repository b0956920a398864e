//! `tidings events append`, `trim` and `delete`.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use client::http::events::{Appended, Recreate, WriteOptions};
use wire::events::APPEND_BYTES_MAX;

use super::super::connect::Connection;
use super::super::failure::Failure;
use super::super::output::Output;
use super::connect;
use crate::stderr::say;

/// The aggregate that a write is about.
#[derive(Args, Debug)]
struct Target {
    #[arg(
        value_name = "ORG/TYPE/ID",
        help = "The aggregate, such as acme/orders/42"
    )]
    name: String,
    /// Fail unless the aggregate is at this version. For an append, 0 requires a new aggregate.
    #[arg(long, value_name = "VERSION")]
    expect: Option<u64>,
    /// Fail unless the aggregate is in this incarnation, as `events read --json` prints it.
    #[arg(long, value_name = "N")]
    incarnation: Option<u64>,
    /// Repeating the command with the same key does not write again. A key that ends in a colon
    /// and a number is read as CLIENT:SEQUENCE, unless it is quoted: '"payment:1001"'.
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings events append`.
#[derive(Args, Debug)]
pub struct AppendArgs {
    #[command(flatten)]
    target: Target,
    /// A JSON array of {"type", "data"} objects, or one per line [default: - for stdin].
    file: Option<PathBuf>,
}

/// Arguments of `tidings events trim`.
#[derive(Args, Debug)]
pub struct TrimArgs {
    #[command(flatten)]
    target: Target,
    /// The oldest version to keep.
    keep_from: u64,
}

/// Arguments of `tidings events delete`.
#[derive(Args, Debug)]
pub struct DeleteArgs {
    #[command(flatten)]
    target: Target,
    /// Let a later append create it again, from version 1. Otherwise the name stays unusable.
    #[arg(long)]
    recreate: bool,
    /// Like --recreate, but continue the version numbers.
    #[arg(long = "continue")]
    continues: bool,
}

impl Target {
    fn options(&self) -> WriteOptions {
        let mut options = WriteOptions::default();
        options.idempotency_key.clone_from(&self.idempotency_key);
        options.expect(self.expect).incarnation(self.incarnation)
    }
}

pub(super) async fn append(args: &AppendArgs) -> Result<(), Failure> {
    let (log, mut output) = connect(&args.target.connection).await?;
    let options = args.target.options();
    let body = read_batch(args.file.as_deref())?;
    let appended = log.append_json_with(&args.target.name, body, &options);
    print(
        &mut output,
        &appended.await?,
        "this batch was already appended",
    )
}

pub(super) async fn trim(TrimArgs { target, keep_from }: &TrimArgs) -> Result<(), Failure> {
    let (log, mut output) = connect(&target.connection).await?;
    let options = target.options();
    let trimmed = log.trim_with(&target.name, *keep_from, &options).await?;
    print(&mut output, &trimmed, "this trim was already applied")
}

pub(super) async fn delete(args: &DeleteArgs) -> Result<(), Failure> {
    let (log, mut output) = connect(&args.target.connection).await?;
    let recreate = match (args.recreate, args.continues) {
        (_, true) => Recreate::ContinueVersions,
        (true, false) => Recreate::RestartVersions,
        (false, false) => Recreate::Never,
    };
    let options = args.target.options();
    let deleted = log.delete_with(&args.target.name, recreate, &options);
    print(
        &mut output,
        &deleted.await?,
        "this delete was already applied",
    )
}

fn print(output: &mut Output, appended: &Appended, if_replayed: &str) -> Result<(), Failure> {
    if appended.replayed {
        say!("tidings: {if_replayed}");
    }
    output.line(
        appended,
        &[&appended.version.to_string(), &appended.cursor.to_string()],
    )
}

fn read_batch(file: Option<&Path>) -> Result<Vec<u8>, Failure> {
    let (mut body, limit) = (Vec::new(), APPEND_BYTES_MAX as u64 + 1);
    match file.filter(|file| file.as_os_str() != "-") {
        Some(file) => File::open(file)
            .and_then(|opened| opened.take(limit).read_to_end(&mut body))
            .map_err(|error| Failure::usage(format!("{}: {error}", file.display())))?,
        None => {
            if io::stdin().is_terminal() {
                say!("tidings: reading events from the terminal; press Ctrl-D to finish");
            }
            io::stdin().take(limit).read_to_end(&mut body)?
        }
    };
    if body.len() > APPEND_BYTES_MAX {
        let text = format!("the batch exceeds the limit of {APPEND_BYTES_MAX} bytes");
        return Err(Failure::no(text).fix("split it into several appends"));
    }
    Ok(body)
}
