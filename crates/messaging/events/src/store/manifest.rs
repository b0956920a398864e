//! The small JSON files: the log's layout, and each shard's epochs.

use std::fmt::Display;
use std::io;
use std::path::Path;

use journal::log::LogError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::{Mode, Storage};
use wire::{Cursor, Epoch, GapReason, Seq};

use crate::limits::SHARDS_MAX;
use crate::model::Layout;

const FORMAT: u32 = 1;
const FILE_BYTES_MAX: u64 = 1 << 20;
const LAYOUT_FILE: &str = "layout.json";
const EPOCHS_FILE: &str = "epochs.json";

/// Separates the two parts of a run's epoch, `BASE_RANDOM`.
const RUN_SEPARATOR: char = '_';

/// Beyond this many epochs, the oldest run is forgotten. They take half of [`FILE_BYTES_MAX`].
const EPOCHS_MAX: usize = 10_000;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    #[serde(flatten)]
    content: T,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LayoutFile {
    #[serde(flatten)]
    pub(crate) layout: Layout,
    /// Not all shards exist yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) creating: bool,
}

#[derive(Serialize, Deserialize)]
struct EpochsFile {
    /// Each epoch and the last sequence number before it, oldest first.
    epochs: Vec<(String, u64)>,
}

/// The history of a shard's epochs.
///
/// A restored backup gives out sequence numbers for the second time, so it starts an epoch. Cursors
/// of earlier epochs stay valid up to the point where the two histories diverge.
///
/// A disk that was rolled back looks like any restart, so each later *run* that writes has an epoch
/// too. It names only that run's changes, so a restart changes no cursor:
///
/// ```text
/// a:1 to a:7          the first run; the disk's snapshot is taken
/// a_x:8 and a_x:9     the second run; the disk is rolled back
/// a_y:8 and a_y:9     the third run, which accepts a:7, but not a:8 or a_x:9
/// ```
#[derive(Clone, Debug, Default)]
pub(crate) struct Epochs(pub(crate) Vec<(Epoch, Seq)>);

impl Epochs {
    pub(super) fn read(storage: &dyn Storage, dir: &Path) -> Result<Self, LogError> {
        let path = dir.join(EPOCHS_FILE);
        let epochs = read::<EpochsFile>(storage, &path)?.map_or_else(Vec::new, |it| it.epochs);
        let parse = |(epoch, after): (String, u64)| match Epoch::new(&epoch) {
            Ok(epoch) => Ok((epoch, Seq::new(after))),
            Err(error) => Err(invalid(&path, error)),
        };
        epochs
            .into_iter()
            .map(parse)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Durably starts `epoch` after the change `last`.
    pub(super) fn begin(
        &mut self,
        storage: &dyn Storage,
        dir: &Path,
        epoch: Epoch,
        last: Seq,
    ) -> Result<(), LogError> {
        self.0.push((epoch, last));
        self.write(storage, dir)
    }

    /// Starts a run after the change `last`. Call [`write`](Self::write) before its first change.
    pub(super) fn begin_run(&mut self, random: &Epoch, last: Seq) {
        self.0.truncate(self.used(last).len());
        if self.0.len() >= EPOCHS_MAX
            && let Some(oldest) = self.0.iter().position(|(epoch, _)| is_run(epoch))
        {
            self.0.remove(oldest);
        }
        let run = self
            .current()
            .map(|base| format!("{base}{RUN_SEPARATOR}{random}"));
        // Only a base that was edited by hand can be too long.
        let run = run.and_then(|run| Epoch::new(&run).ok());
        self.0.extend(run.map(|run| (run, last)));
    }

    /// The epochs without the last runs that have no change up to `head`.
    pub(crate) fn used(&self, head: Seq) -> &[(Epoch, Seq)] {
        let is_used = |(epoch, after): &(Epoch, Seq)| *after < head || !is_run(epoch);
        let last = self.0.iter().rposition(is_used);
        &self.0[..last.map_or(0, |index| index + 1)]
    }

    /// The run that has committed the change `seq`, if it is a run of the epoch `base`.
    pub(super) fn run_of(&self, base: &Epoch, seq: Seq) -> Option<&Epoch> {
        let is_own = |epoch: &Epoch| {
            let rest = epoch.as_str().strip_prefix(base.as_str());
            rest.is_some_and(|rest| rest.starts_with(RUN_SEPARATOR))
        };
        let begun = (self.0).partition_point(|(epoch, after)| *after < seq || !is_own(epoch));
        let (epoch, _) = self.0[..begun].last()?;
        is_own(epoch).then_some(epoch)
    }

    pub(super) fn write(&self, storage: &dyn Storage, dir: &Path) -> Result<(), LogError> {
        let epochs = self
            .0
            .iter()
            .map(|(epoch, after)| (epoch.to_string(), after.get()))
            .collect();
        write(storage, dir, EPOCHS_FILE, EpochsFile { epochs })
    }

    /// The last epoch that is not that of a run.
    pub(crate) fn current(&self) -> Option<&Epoch> {
        let mut epochs = self.0.iter().map(|(epoch, _)| epoch);
        epochs.rfind(|epoch| !is_run(epoch))
    }

    /// The cursor of the change `seq` in the epoch in which it was committed.
    pub(crate) fn origin(&self, seq: Seq) -> Option<Cursor> {
        let (epoch, _) = self.0.iter().rfind(|(_, after)| *after < seq)?;
        Some(Cursor::new(epoch.clone(), seq))
    }

    /// The position of `cursor` in the current history, which ends at `head`.
    pub(crate) fn resolve(&self, cursor: &Cursor, head: Seq) -> Result<Seq, GapReason> {
        let epochs = self.used(head);
        let index = epochs.iter().position(|(epoch, _)| *epoch == cursor.epoch);
        let later = &epochs[index.ok_or(GapReason::Epoch)? + 1..];
        match later.iter().all(|(_, after)| cursor.seq <= *after) {
            true if cursor.seq <= head => Ok(cursor.seq),
            true => Err(GapReason::Ahead),
            false => Err(GapReason::Epoch),
        }
    }
}

fn is_run(epoch: &Epoch) -> bool {
    epoch.as_str().contains(RUN_SEPARATOR)
}

pub(crate) fn read_layout(
    storage: &dyn Storage,
    dir: &Path,
) -> Result<Option<LayoutFile>, LogError> {
    let path = dir.join(LAYOUT_FILE);
    match read::<LayoutFile>(storage, &path)? {
        Some(file) if !(1..=SHARDS_MAX).contains(&file.layout.shards) => {
            Err(invalid(&path, "invalid number of shards"))
        }
        // A guess could route aggregates to the wrong shard.
        None if storage.stat(&dir.join("0")).is_ok() => Err(invalid(
            &path,
            "the file is missing; restore it from a backup",
        )),
        layout => Ok(layout),
    }
}

pub(crate) fn write_layout(
    storage: &dyn Storage,
    dir: &Path,
    layout: Layout,
    creating: bool,
) -> Result<(), LogError> {
    write(storage, dir, LAYOUT_FILE, LayoutFile { layout, creating })
}

pub(crate) fn read<T: DeserializeOwned>(
    storage: &dyn Storage,
    path: &Path,
) -> Result<Option<T>, LogError> {
    let bytes = match storage
        .open(path)
        .and_then(|file| file.read_all(FILE_BYTES_MAX))
    {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(LogError::at(path))?,
    };
    let file: Versioned<serde_json::Value> =
        serde_json::from_slice(&bytes).map_err(|it| invalid(path, it))?;
    if file.format != FORMAT {
        return Err(invalid(
            path,
            format!("unsupported format version {}", file.format),
        ));
    }
    serde_json::from_value(file.content).map_err(|it| invalid(path, it))
}

/// Replaces a file atomically and durably.
pub(crate) fn write(
    storage: &dyn Storage,
    dir: &Path,
    name: &str,
    content: impl Serialize,
) -> Result<(), LogError> {
    let (path, temporary) = (dir.join(name), dir.join(format!("{name}.new")));
    let write = || -> io::Result<()> {
        let mut bytes = serde_json::to_vec(&Versioned {
            format: FORMAT,
            content,
        })?;
        bytes.push(b'\n');
        // If a leftover cannot be removed, creating the file fails.
        let _ = storage.remove_file(&temporary);
        let file = storage.create_new(&temporary, Mode::Private)?;
        file.write_at(0, &bytes)?;
        file.sync_all()?;
        storage.rename(&temporary, &path)?;
        storage.sync_dir(dir)
    };
    write().map_err(LogError::at(&path))
}

fn invalid(path: &Path, cause: impl Display) -> LogError {
    LogError::at(path)(io::Error::new(
        io::ErrorKind::InvalidData,
        cause.to_string(),
    ))
}
