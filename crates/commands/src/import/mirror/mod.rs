//! `tidings import --watch`: keeps a directory on the server equal to a folder.
//!
//! Each pass scans the whole folder and compares it with the server's listing. File system events
//! only start a pass, so atomic saves, renames, lost events and changes made while the command was
//! not running need no cases of their own. Which documents belong to the mirror is recorded on the
//! server ([`marker`]). Others can write to them too, and neither side's text is then lost
//! ([`conflict`], [`stale`]). Only `--write-back` writes to the folder ([`write_back`]).
//!
//! While the server is unavailable, passes are retried indefinitely. The command can be killed at
//! any time; the next run continues from the server's state.

mod conflict;
mod document;
mod events;
mod folder;
mod git;
mod marker;
mod plan;
mod stale;
mod write_back;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Client, Error};
use tokio::task::JoinSet;
use wire::{DocPath, Status};

use self::document::Syncer;
use self::events::Events;
use self::folder::Folder;
use self::plan::{REMOVAL_DELAY, Remote, State};
use super::place::Outcome;
use super::tally::Tally;
use super::{ImportArgs, UNDER_WAY_MAX, list, orphans};
use crate::failure::Failure;
use crate::output::printable;
use crate::stderr::say;
use crate::watch::until_told_to_end;

/// How often the server is listed again and refused files are retried. This also bounds the delay
/// of changes that cause no event, as on a network file system.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// The time between passes while the server, the folder or its events are unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// How to copy a document to its file. `> FILE` would empty the file if the fetch failed.
const FETCH_COMMAND: &str = "tidings fetch PATH > FILE.new && mv FILE.new FILE";

/// Mirrors the folder until a signal or a permanent error ends the command.
pub(super) async fn run(args: &ImportArgs, prefix: DocPath) -> Result<(), Failure> {
    let root = args.dir.canonicalize()?;
    let client = args.connection.client()?;
    let syncer = Syncer::new(client.clone(), &root, &prefix, args)?;
    let mut events = Events::new(root.clone());
    if args.write_back {
        events.watch_server(client.clone(), prefix.clone());
    }
    let mut mirror = Mirror {
        client: client.clone(),
        syncer: Arc::new(syncer),
        folder: Arc::new(Folder::new(root, prefix, args.selection())),
        state: State::default(),
        tally: Tally::new(args),
        listed_at: None,
        reported: BTreeSet::new(),
        has_permission: false,
        has_counted_others: false,
        has_reported_orphans: false,
    };
    let ended = until_told_to_end(mirror.run(events)).await;
    client.close().await;
    ended
}

struct Mirror {
    client: Client,
    syncer: Arc<Syncer>,
    folder: Arc<Folder>,
    state: State,
    tally: Tally,
    /// When the server was last listed; `None` if that listing is known to be outdated.
    listed_at: Option<Instant>,
    /// The problems of the previous scan, which are not reported again.
    reported: BTreeSet<(String, String)>,
    /// The token was found to be able to publish below the prefix.
    has_permission: bool,
    /// The files of other types are counted once, even if the first pass is repeated.
    has_counted_others: bool,
    /// The warning is printed once, because others may keep writing below the prefix.
    has_reported_orphans: bool,
}

/// Why a pass ended early.
enum Interruption {
    Fatal(Failure),
    Retry(Error),
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Self {
        Self::Fatal(failure)
    }
}

impl From<Error> for Interruption {
    fn from(error: Error) -> Self {
        let is_permanent = error.is_untrusted()
            || matches!(error, Error::Request(_))
            || matches!(
                error.status(),
                Some(Status::NotPermitted | Status::Unauthorized)
            );
        match is_permanent {
            true => Self::Fatal(error.into()),
            false => Self::Retry(error),
        }
    }
}

impl Mirror {
    async fn run(&mut self, mut events: Events) -> Result<(), Failure> {
        let (mut is_first, mut is_failing) = (true, false);
        loop {
            let is_due = |at: Instant| at.elapsed() >= REFRESH_INTERVAL;
            let is_refresh = self.listed_at.is_some_and(is_due);
            // Watching starts before the scan, so no change falls between the two.
            events.ensure_watching(is_refresh);
            if events.take_server_change() || is_refresh {
                self.listed_at = None;
            }
            match self.pass(is_first).await {
                Ok(()) => {
                    if std::mem::take(&mut is_first) {
                        self.tally.end();
                        say!("tidings: watching {}", shown(&self.folder.root));
                    } else if is_failing {
                        say!("tidings: the mirror is up to date again");
                    }
                    is_failing = false;
                    self.report_orphans();
                }
                Err(Interruption::Fatal(failure)) => return Err(failure),
                Err(Interruption::Retry(error)) => {
                    self.listed_at = None;
                    if !std::mem::replace(&mut is_failing, true) {
                        say!("tidings: {}; retrying", printable(&error.to_string()));
                    }
                }
            }
            events.wait(self.pause(events.is_watching())).await;
        }
    }

    /// The longest time until the next pass.
    fn pause(&self, is_watching: bool) -> Duration {
        match self.listed_at {
            None => RETRY_INTERVAL,
            Some(_) if self.state.has_pending_removals() => REMOVAL_DELAY,
            // Mounting a file system causes no event.
            Some(_) if !is_watching || self.folder.notes.is_empty() => RETRY_INTERVAL,
            Some(at) => REFRESH_INTERVAL.saturating_sub(at.elapsed()),
        }
    }

    async fn pass(&mut self, is_first: bool) -> Result<(), Interruption> {
        if self.listed_at.is_none() {
            let listing = list_tree(&self.client, &self.folder.prefix).await?;
            self.state.replace_listing(listing);
            self.listed_at = Some(Instant::now());
        }
        let previous = Arc::clone(&self.folder);
        let scan = tokio::task::spawn_blocking(move || previous.rescan()).await;
        let mut folder = scan.map_err(Failure::no)?;
        self.state.match_spellings(&mut folder);
        self.folder = Arc::new(folder);
        self.check_permission().await?;
        self.report_scan()?;
        let mut jobs = self.state.plan(&self.folder, Instant::now()).into_iter();
        let mut running = JoinSet::new();
        loop {
            for job in jobs.by_ref().take(UNDER_WAY_MAX - running.len()) {
                let syncer = Arc::clone(&self.syncer);
                running.spawn(async move { (syncer.sync(&job).await, job) });
            }
            let Some(joined) = running.join_next().await else {
                return Ok(());
            };
            let (synced, job) = joined.map_err(Failure::no)?;
            if let Some(outcome) = self.state.record(&job, synced?)
                && (is_first || outcome != Outcome::Unchanged)
            {
                if !matches!(outcome, Outcome::Refused(_)) {
                    self.tally.check_front_matter(&job.file);
                }
                self.tally.count(job.path.as_str(), &outcome)?;
            }
        }
    }

    /// Fails if the token can publish neither a new note nor any of the folder's files. Waits for
    /// the first file, because a token may cover only a subdirectory.
    async fn check_permission(&mut self) -> Result<(), Interruption> {
        if self.has_permission || self.folder.notes.is_empty() {
            return Ok(());
        }
        let prefix = &self.folder.prefix;
        let new_note = prefix.child("note.md").ok();
        for path in new_note.iter().chain(self.folder.notes.keys()) {
            if self.syncer.may_publish(path).await? {
                self.check_listing().await?;
                self.has_permission = true;
                return Ok(());
            }
        }
        let cause = format!("not-permitted: the token cannot publish below {prefix}");
        let fix = "pass a token whose --publish covers it; `tidings token list` shows the patterns";
        Err(Failure::unauthorised(cause).fix(fix).into())
    }

    /// Fails if the token cannot list the prefix, since deleted files would then stay published.
    async fn check_listing(&self) -> Result<(), Interruption> {
        let prefix = &self.folder.prefix;
        if list(&self.client, prefix).await?.is_some() {
            return Ok(());
        }
        let cause = format!("not-permitted: the token cannot list {prefix}");
        let fix = "pass a token whose --read covers it, or add the path to `documents.public`";
        Err(Failure::unauthorised(cause).fix(fix).into())
    }

    fn report_orphans(&mut self) {
        if self.has_reported_orphans || self.state.has_pending_removals() {
            return;
        }
        let paths = self.state.orphans(&self.folder);
        self.has_reported_orphans = !paths.is_empty();
        let advice = format!(
            "This mirror archives only what it wrote. Archive a document with `tidings archive \
             PATH`, or adopt it by restoring its file with `{FETCH_COMMAND}`. A mirror keeps its \
             documents across a move only with --source NAME."
        );
        orphans::warn(&self.folder.prefix, &paths, &advice);
    }

    fn report_scan(&mut self) -> Result<(), Failure> {
        let folder = &self.folder;
        if !std::mem::replace(&mut self.has_counted_others, true) {
            self.tally.hidden = folder.hidden;
            for file in &folder.others {
                self.tally.count_other(file)?;
            }
        }
        let mut problems: BTreeSet<_> = folder
            .refused
            .iter()
            .map(|(file, reason)| (file.to_string_lossy().into_owned(), reason.to_string()))
            .collect();
        if problems.is_empty() && !folder.is_available() && self.state.has_live_documents() {
            let reason = "the folder has no notes and may be unmounted, so nothing is archived";
            problems.insert((shown(&folder.root), reason.to_owned()));
        }
        for (name, reason) in problems.difference(&self.reported) {
            self.tally
                .count(name, &Outcome::rejected(name, reason.clone()))?;
        }
        self.reported = problems;
        Ok(())
    }
}

/// Lists every document below `prefix`, including the archived ones.
pub(super) async fn list_tree(
    client: &Client,
    prefix: &DocPath,
) -> Result<BTreeMap<DocPath, Remote>, Error> {
    let mut documents = BTreeMap::new();
    let mut pending = vec![prefix.clone()];
    while let Some(dir) = pending.pop() {
        for entry in list(client, &dir).await?.unwrap_or_default().into_values() {
            match (dir.child(&entry.name), entry.version, entry.content_hash) {
                (Ok(path), ..) if entry.is_directory => pending.push(path),
                (Ok(path), Some(version), Some(hash)) => {
                    let remote = Remote {
                        version,
                        hash,
                        is_archived: entry.is_archived,
                    };
                    documents.insert(path, remote);
                }
                _ => {}
            }
        }
    }
    Ok(documents)
}

fn shown(dir: &Path) -> String {
    printable(&dir.to_string_lossy())
}
