//! `tidings import`: publishes the files of a folder as first versions.
//!
//! A folder is read here and published over the wire: see `upload`. What the server has already
//! with the same content is left alone, so a run that was cut goes on where it was and a second run
//! makes nothing. What it has with other content is refused unless `--update` is given. Each file
//! that is refused is named with its reason on stderr, the rest is imported, and the exit code
//! is 1.
//!
//! Images and PDFs become attachments. Files of other types, empty files and attachments that
//! cannot be imported are skipped without failing. So are drafts: see `unpublished`.
//!
//! Without a prefix, a folder inside a data directory is imported where it is: see `in_place`.
//! With `--watch`, the folder is followed: see `mirror`.

mod in_place;
mod interrupt;
mod mirror;
mod orphans;
mod place;
mod tally;
mod twins;
mod unpublished;
mod upload;
mod walk;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use client::{Client, Entry, ListQuery};
use wire::{DocPath, Status};

use super::connect::Connection;
use super::failure::Failure;
use super::source::{parse_path, read_file};
use in_place::Place;
pub(super) use in_place::data_directory_of;
use place::Outcome;
use tally::Tally;
use unpublished::{Selection, Usage};
use upload::Uploader;
use walk::{Rejection, walk};

/// Files that are under way at once: enough for the server to sync them together, and as many as
/// it serves per connection by default.
const UNDER_WAY_MAX: usize = 16;

/// Arguments of `tidings import`.
#[derive(Args, Debug)]
pub struct ImportArgs {
    /// Local directory to import.
    dir: PathBuf,
    /// Destination directory on the server [default: /]. Without it or --watch, files inside a
    /// data directory are rewritten in place.
    #[arg(value_parser = parse_path)]
    prefix: Option<DocPath>,
    /// Update documents whose content differs.
    #[arg(long)]
    update: bool,
    /// Also import drafts: notes whose front matter has `draft: true`, `publish: false` or
    /// `published: false`, or cannot be read.
    #[arg(long)]
    include_drafts: bool,
    /// Also import the images and PDFs that no imported note names.
    #[arg(long)]
    include_unused: bool,
    /// Skip drafts, which is the default.
    #[arg(long, hide = true)]
    skip_unpublished: bool,
    /// Keep running, and mirror edits, renames and deletions. Writes to the folder only with
    /// --write-back.
    #[arg(long)]
    watch: bool,
    /// With --watch, also write documents that others create or change to the folder. Never deletes
    /// a file.
    #[arg(long, requires = "watch")]
    write_back: bool,
    /// Name by which --watch recognises its own documents in later runs [default: derived from
    /// this machine and the folder's path].
    #[arg(long, value_name = "NAME", requires = "watch")]
    source: Option<String>,
    /// Do not ask before rewriting files that are inside a data directory.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    connection: Connection,
}

impl ImportArgs {
    const fn selection(&self) -> Selection {
        Selection {
            includes_drafts: self.include_drafts && !self.skip_unpublished,
            includes_unused: self.include_unused,
        }
    }
}

/// A file and where it goes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Item {
    path: DocPath,
    file: PathBuf,
}

pub(super) async fn run(args: &ImportArgs) -> Result<(), Failure> {
    if !args.dir.is_dir() {
        return Err(Failure::usage(format!(
            "{} is not a directory",
            args.dir.display()
        )));
    }
    let prefix = args.prefix.clone().unwrap_or_else(DocPath::root);
    let mut place = Place::of(&args.dir)?;
    if let Some(place) = place.take_if(|_| args.watch || args.prefix.is_some()) {
        place.check_unused()?;
    }
    if args.watch {
        return mirror::run(args, prefix).await;
    }
    let mut tally = Tally::new(args);
    let ended = match place {
        Some(place) => {
            place.refuse_drafts(args.selection())?;
            place.confirm(args.yes)?;
            place.import(&mut tally)
        }
        None => import_over_the_wire(args, &prefix, &mut tally).await,
    };
    tally.end();
    ended?;
    match tally.refused {
        0 => Ok(()),
        1 => Err(Failure::no("1 file was not imported")),
        refused => Err(Failure::no(format!("{refused} files were not imported"))),
    }
}

async fn import_over_the_wire(
    args: &ImportArgs,
    prefix: &DocPath,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let found = walk(&args.dir, prefix);
    tally.hidden = found.hidden;
    tally.expect(found.items.len() + found.refused.len() + found.others.len());
    for file in &found.others {
        tally.count_other(file)?;
    }
    for (file, reason) in found.refused {
        let name = file.to_string_lossy();
        tally.count(&name, &Outcome::rejected(&name, reason.to_string()))?;
    }
    let client = args.connection.client()?;
    let paths = found
        .items
        .iter()
        .map(|item| item.path.composed())
        .collect();
    let interrupted = interrupt::listen()?;
    let upload = import(found.items, args, &client, tally);
    let ended = interrupted.run_until_cancelled(upload).await;
    let ended = ended.unwrap_or_else(|| Err(interrupt::failure()));
    // Only a repeated import can have left the documents of deleted files behind.
    if ended.is_ok() && (args.update || tally.unchanged > 0) {
        tally.hide_progress();
        let check = orphans::check(&client, &args.dir, prefix, &paths);
        interrupted.run_until_cancelled(check).await;
    }
    client.close().await;
    ended
}

async fn import(
    mut items: Vec<Item>,
    args: &ImportArgs,
    client: &Client,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let skipped = unused_attachments(&items, args.selection());
    refuse_twins(&mut items, args, client, tally).await?;
    let mut uploader = Uploader::new(client, tally, args, skipped);
    let mut directory = Directory::default();
    for item in items {
        let known = directory.entry(client, &item.path).await?;
        uploader
            .add(item, known, directory.entries.is_some())
            .await?;
    }
    uploader.finish().await
}

async fn refuse_twins(
    items: &mut Vec<Item>,
    args: &ImportArgs,
    client: &Client,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let paths = || items.iter().map(|item| &item.path);
    if twins::find(paths(), |_| false).is_empty() {
        return Ok(());
    }
    let prefix = args.prefix.clone().unwrap_or_else(DocPath::root);
    let listing = mirror::list_tree(client, &prefix).await?;
    let twins = twins::find(paths(), |path| listing.contains_key(path));
    items.retain(|item| !twins.contains_key(&item.path));
    for (path, other) in twins {
        let reason = Rejection::Twin(other).to_string();
        tally.count(path.as_str(), &Outcome::rejected(path.name(), reason))?;
    }
    Ok(())
}

/// Reads every note, unless there is no attachment to decide about.
fn unused_attachments(items: &[Item], selection: Selection) -> BTreeSet<DocPath> {
    if selection.includes_unused || items.iter().all(|item| documents::is_markdown(&item.file)) {
        return BTreeSet::new();
    }
    let read = |item: &Item| match documents::is_markdown(&item.file) {
        true => selection.usage(&item.file, &read_file(&item.file).unwrap_or_default()),
        false => Usage::default(),
    };
    let usages = Vec::from_iter(items.iter().map(read));
    let paths = items.iter().map(|item| &item.path);
    selection.unused_attachments(&Vec::from_iter(paths.zip(&usages)))
}

/// What the server has in the directory that the files go to at the moment. Files come directory
/// by directory, so each is listed once.
#[derive(Default)]
struct Directory {
    path: Option<DocPath>,
    /// `None` if the directory cannot be listed.
    entries: Option<BTreeMap<String, Entry>>,
}

impl Directory {
    async fn entry(&mut self, client: &Client, path: &DocPath) -> Result<Option<Entry>, Failure> {
        let parent = path.parent();
        if self.path != parent
            && let Some(dir) = &parent
        {
            self.entries = list(client, dir).await?;
            self.path = parent;
        }
        Ok(self
            .entries
            .as_ref()
            .and_then(|it| it.get(path.name()))
            .cloned())
    }
}

async fn list(
    client: &Client,
    dir: &DocPath,
) -> Result<Option<BTreeMap<String, Entry>>, client::Error> {
    let query = ListQuery {
        include_archived: true,
        details: true,
        ..ListQuery::default()
    };
    match client.list_with_attachments(dir, &query).await {
        Ok(entries) => Ok(Some(
            entries
                .into_iter()
                .map(|entry| (entry.name.clone(), entry))
                .collect(),
        )),
        Err(error) => match error.status() {
            Some(Status::NotFound) => Ok(Some(BTreeMap::new())),
            // The directory is unreadable, so each file gets its own outcome.
            Some(Status::BadRequest | Status::NotPermitted) => Ok(None),
            _ => Err(error),
        },
    }
}
