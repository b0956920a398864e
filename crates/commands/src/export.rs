//! `tidings export`: writes the current version of each document and attachment as a file.
//!
//! A file with the same content is left alone, so an interrupted export can be repeated. One with
//! other content is replaced only with `--update`. Each file appears whole or not at all.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use client::{Client, Error, ListQuery, Which};
use serde_json::json;
use wire::{ContentHash, DocPath, Status};

use super::connect::Connection;
use super::failure::Failure;
use super::import::data_directory_of;
use super::output::{Output, printable};
use super::source::parse_path;
use crate::stderr::say;

/// Arguments of `tidings export`.
#[derive(Args, Debug)]
pub struct ExportArgs {
    /// Local directory to write to; created if it does not exist.
    dir: PathBuf,
    /// Server directory to export.
    #[arg(default_value = "/", value_parser = parse_path)]
    prefix: DocPath,
    /// Overwrite files whose content differs.
    #[arg(long)]
    update: bool,
    #[command(flatten)]
    connection: Connection,
}

/// A document and the file that it is written to.
struct Item {
    path: DocPath,
    hash: Option<ContentHash>,
    file: PathBuf,
}

enum Outcome {
    /// The document was archived after it was listed.
    Archived,
    Exported,
    Refused(String),
    Unchanged,
}

pub(super) async fn run(args: &ExportArgs) -> Result<(), Failure> {
    let dir = std::path::absolute(&args.dir)?;
    let existing = dir.ancestors().find_map(|dir| dir.canonicalize().ok());
    if let Some(root) = existing.as_deref().and_then(data_directory_of) {
        let message = format!("cannot export into the data directory {}", root.display());
        return Err(Failure::usage(message).fix("choose a directory outside it"));
    }
    let client = args.connection.client()?;
    let result = export_all(&client, args).await;
    client.close().await;
    result
}

async fn export_all(client: &Client, args: &ExportArgs) -> Result<(), Failure> {
    let mut output = Output::new(args.connection.json);
    let (mut exported, mut unchanged, mut refused) = (0, 0, 0);
    let items = list(client, args).await?;
    for item in items {
        let mut record = json!({ "name": item.path.as_str() });
        let (outcome, count) = match export(client, &item, args.update).await? {
            Outcome::Archived => continue,
            Outcome::Exported => ("exported", &mut exported),
            Outcome::Unchanged => ("unchanged", &mut unchanged),
            Outcome::Refused(reason) => {
                say!(
                    "tidings: {}",
                    printable(&format!("{}: {reason}", item.file.display()))
                );
                record["reason"] = reason.into();
                ("refused", &mut refused)
            }
        };
        *count += 1;
        if output.is_json() {
            record["outcome"] = outcome.into();
            output.line(&record, &[])?;
        }
    }
    say!("tidings: {exported} exported, {unchanged} unchanged, {refused} refused");
    say!("  not included: archived documents, dot files, and paths that need another --token");
    match refused {
        0 => Ok(()),
        _ => Err(Failure::no("the export is incomplete")),
    }
}

/// Lists the documents below the prefix.
async fn list(client: &Client, args: &ExportArgs) -> Result<Vec<Item>, Failure> {
    let query = ListQuery {
        details: true,
        ..ListQuery::default()
    };
    let mut items = Vec::new();
    let mut pending = vec![(args.prefix.clone(), args.dir.clone())];
    while let Some((directory, folder)) = pending.pop() {
        for entry in client.list_with_attachments(&directory, &query).await? {
            let path = directory.child(&entry.name).map_err(Failure::no)?;
            // A segment of a valid path cannot lead out of the folder.
            let file = folder.join(path.name());
            if entry.is_directory {
                pending.push((path, file));
            } else {
                items.push(Item {
                    path,
                    hash: entry.content_hash,
                    file,
                });
            }
        }
    }
    Ok(items)
}

/// Exports one document. An error that would affect every document ends the export.
async fn export(client: &Client, item: &Item, update: bool) -> Result<Outcome, Failure> {
    let is_current = |bytes: Vec<u8>| item.hash == Some(ContentHash::of(&bytes));
    if item.file.is_file() && fs::read(&item.file).is_ok_and(is_current) {
        return Ok(Outcome::Unchanged);
    }
    if !update && item.file.symlink_metadata().is_ok() {
        let reason = "the file exists with different content; --update replaces it";
        return Ok(Outcome::Refused(reason.to_owned()));
    }
    let written = match client.fetch(&item.path, Which::Current).await {
        Ok(document) => write(&item.file, &document.body).map_err(|error| error.to_string()),
        Err(error) if error.status() == Some(Status::Archived) => return Ok(Outcome::Archived),
        Err(Error::Refused(refusal)) => Err(refusal.to_string()),
        Err(error) => return Err(error.into()),
    };
    Ok(written.map_or_else(Outcome::Refused, |()| Outcome::Exported))
}

/// Writes `file` atomically. A replaced file keeps its permissions.
fn write(file: &Path, body: &[u8]) -> io::Result<()> {
    let folder = file.parent().expect("the file is inside the export folder");
    fs::create_dir_all(folder)?;
    let mode = file
        .metadata()
        .map_or(0o666, |old| old.permissions().mode());
    let mut temporary = tempfile::Builder::new()
        .permissions(fs::Permissions::from_mode(mode))
        .tempfile_in(folder)?;
    temporary.write_all(body)?;
    temporary.persist(file)?;
    Ok(())
}
