//! Checks the stores in the data directory other than the documents, as a start would.

use std::fs;
use std::path::{Path, PathBuf};

use events::{EventLog, OpenError};
use journal::Inspected;
use rustix::fs::{Access, access};
use sqlite::ResumeFile;
use storage::Disk;

use super::finding::Finding;
use crate::backup::{HISTORY_DIRS, IDEMPOTENCY_DIR};
use crate::config::Settings;
use crate::migrate::marker;
use crate::{engine, event_log, rollback};

const RETRY: &str = "tidings doctor   # after correcting this";

/// A running server may delete or extend a segment while it is being read.
const TRIES: usize = 3;

pub(super) fn examine(settings: &Settings, found: &mut Vec<Finding>) {
    found.extend(unwritable_file(settings));
    if let Err(error) = marker::read(settings) {
        found.push(Finding::bad("directory", format!("{error:#}"), RETRY));
    }
    if settings.is_clustered() || settings.upstream().is_some() {
        return;
    }
    if rollback::has_moved(&settings.data) {
        let text = "it was restored or copied, so the next start begins new epochs";
        let fix = "tidings serve   # subscribers will receive a gap";
        found.push(Finding::warn("directory", text, fix));
    }
    // The check of the documents reports a directory that cannot be opened.
    let Ok(disk) = Disk::open(&settings.data) else {
        return;
    };
    let [holds, channels, streams, pusher] = HISTORY_DIRS;
    let gap = "tidings serve   # discards this history; subscribers will receive a gap";
    let keys = settings.data.join(IDEMPOTENCY_DIR);
    let forget_keys = format!(
        "mv '{0}' '{0}.damaged'   # forgets these keys; a retry may write again",
        keys.display()
    );
    for (subject, dir, fix) in [
        ("channels", channels, gap),
        ("holds", holds, gap),
        (
            "pusher",
            pusher,
            "tidings serve   # discards the cached events and those for webhooks",
        ),
        (
            "streams",
            streams,
            "tidings serve   # discards these finite streams",
        ),
        ("idempotency", IDEMPOTENCY_DIR, forget_keys.as_str()),
    ] {
        found.extend(journal(&disk, subject, dir, fix));
    }
}

/// Checks the embedded event log, and whether this node can join the cluster's.
pub(super) fn events(settings: &Settings, can_ask_bus: bool) -> Option<Finding> {
    const SUBJECT: &str = "events";

    let is_served = settings.http.is_some() && settings.upstream().is_none();
    let inspect = async {
        let config = settings.events.config()?;
        let mut heads = Vec::new();
        if event_log::exists(settings) {
            // A node only compares its embedded log with the cluster's.
            let unconfigured = settings.bus.is_enabled().then(events::Config::default);
            let scratch = tempfile::tempdir()?;
            let config = unconfigured.as_ref().unwrap_or(&config);
            heads = EventLog::inspect(&settings.data, config, scratch.path())?;
        }
        if is_served
            && can_ask_bus
            && let Some(bus) = settings.bus.connect().await?
        {
            EventLog::inspect_cluster(&config, &bus, &heads).await?;
        }
        Ok(heads.iter().map(|(_, head)| head.seq.get()).sum::<u64>())
    };
    Some(match engine::block_on(inspect) {
        Ok(_) if !event_log::exists(settings) => return None,
        Ok(changes) => Finding::ok(
            SUBJECT,
            format!("the log is intact, with {changes} changes"),
        ),
        Err(error) => match error.downcast_ref() {
            Some(OpenError::Damaged(damage)) => {
                let fix = "tidings restore FILE --force   # or, to drop every later change: \
                           tidings events reindex --discard-damaged";
                Finding::bad(SUBJECT, damage.to_string(), fix)
            }
            _ => Finding::bad(SUBJECT, error.to_string(), RETRY),
        },
    })
}

/// `fix` is the command to run if the journal is damaged.
fn journal(disk: &Disk, subject: &'static str, dir: &str, fix: &str) -> Option<Finding> {
    let read = || journal::read(disk, Path::new(dir), &mut |_| {});
    let is_sound = |read: &Result<_, _>| matches!(read, Ok(Inspected::Sound { .. }));
    let mut attempts = std::iter::repeat_with(read).take(TRIES - 1);
    Some(match attempts.find(is_sound).unwrap_or_else(read) {
        Ok(Inspected::Absent) => return None,
        Ok(Inspected::Sound { bytes, .. }) => {
            Finding::ok(subject, format!("{dir} is intact, with {bytes} bytes"))
        }
        Ok(Inspected::Unusable(reason)) => Finding::bad(subject, format!("{dir}: {reason}"), fix),
        Err(error) => Finding::bad(subject, format!("{error}: {}", error.source), RETRY),
    })
}

/// Finds a store's file that this user cannot write, as after a command that was run with `sudo`.
fn unwritable_file(settings: &Settings) -> Option<Finding> {
    let private = settings.private_dir();
    let dirs = [EventLog::DIR, EventLog::CACHE_DIR, IDEMPOTENCY_DIR].into_iter();
    let mut paths: Vec<PathBuf> = dirs
        .chain(HISTORY_DIRS)
        .map(|dir| settings.data.join(dir))
        .chain([private.join("journal"), private.join(ResumeFile::NAME)])
        .collect();
    while let Some(path) = paths.pop() {
        if access(&path, Access::READ_OK | Access::WRITE_OK) == Err(rustix::io::Errno::ACCESS) {
            let text = format!("this user cannot read and write {}", path.display());
            let private = private.display();
            let fix = format!("chown -R \"$USER\" '{private}' && chmod -R u+rwX '{private}'");
            return Some(Finding::bad("directory", text, fix));
        }
        if !path.is_symlink() {
            let entries = fs::read_dir(&path).into_iter().flatten().flatten();
            paths.extend(entries.map(|entry| entry.path()));
        }
    }
    None
}
