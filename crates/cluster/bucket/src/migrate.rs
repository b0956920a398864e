//! Copies a file store into a bucket.

use std::collections::HashSet;

use documents::{FileStore, Progress};
use futures_util::{StreamExt, stream};
use wire::{Cursor, Epoch, Seq};

use crate::bucket::CONCURRENCY;
use crate::follower::{Follower, StoredHead};
use crate::{Bucket, Config, Error, checkpoint, format};

/// The result of [`migrate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migrated {
    /// The documents of the source, including archived ones.
    pub documents: usize,
    /// Their versions.
    pub versions: usize,
    /// The versions that this run uploaded; the others were already in the bucket.
    pub uploaded: usize,
}

/// Copies every version of every document, and the recent changes, so that cursors stay valid.
/// `progress` counts versions. Nothing may write to `source` meanwhile.
///
/// The documents appear in the bucket atomically, at the end. Cancel-safe: another run skips what
/// was uploaded. It also adds later writes of `source`, provided that the bucket has had none.
/// A bucket that holds other documents is refused before anything is uploaded. `previous` is the
/// epoch that `source` had at an earlier migration, if it has another now.
pub async fn migrate(
    source: &FileStore,
    previous: Option<&Epoch>,
    bucket: &Bucket,
    mut progress: impl FnMut(Progress),
) -> Result<Migrated, Error> {
    bucket.probe().await?;
    let state = source.snapshot();
    let mut files: Vec<_> = state.files().collect();
    let total = files.len();
    let mut migrated = Migrated {
        documents: source.health().documents,
        versions: total,
        uploaded: 0,
    };
    let old = match StoredHead::read(bucket).await? {
        Some(stored) => {
            let version = stored.version.clone();
            if is_complete(bucket, stored, &state.head(), previous).await? {
                progress(Progress { done: total, total });
                return Ok(migrated);
            }
            Some(version)
        }
        None => None,
    };
    let present = bucket.bulk().list(&format::files_prefix()).await?;
    let present: HashSet<_> = present.into_iter().map(|it| it.location).collect();
    files.retain(|file| !present.contains(&format::file_name(file)));
    let skipped = total - files.len();
    let uploads = stream::iter(files).map(|file| {
        let (source, name) = (source.clone(), format::file_name(&file));
        let read = move || {
            let bytes = source.read_file(&file);
            bytes.map_err(|error| Error::Source(file.path, file.number, error))
        };
        async move {
            bucket
                .bulk()
                .put(&name, checkpoint::blocking(read).await?)
                .await
        }
    });
    let mut uploads = uploads.buffer_unordered(CONCURRENCY);
    loop {
        let done = skipped + migrated.uploaded;
        progress(Progress { done, total });
        match uploads.next().await.transpose()? {
            Some(_) => migrated.uploaded += 1,
            None => break,
        }
    }
    match checkpoint::begin_log(bucket, state, old.as_ref()).await? {
        true => Ok(migrated),
        false => Err(Error::Contended),
    }
}

/// Returns true if the bucket already contains `source`, and false if its head may be replaced.
async fn is_complete(
    bucket: &Bucket,
    stored: StoredHead,
    source: &Cursor,
    previous: Option<&Epoch>,
) -> Result<bool, Error> {
    let (base, is_unwritten) = (stored.head.base_seq, stored.head.commits.is_empty());
    if Epoch::new(&stored.head.world).is_ok_and(|world| world == source.epoch) {
        return match source.seq.get() {
            seq if seq == base => Ok(true),
            seq if seq > base && is_unwritten => Ok(false),
            _ => Err(Error::MigratedBefore(base)),
        };
    }
    if previous.is_some_and(|it| it.as_str() == stored.head.world) {
        return is_unwritten
            .then_some(false)
            .ok_or(Error::MigratedBefore(base));
    }
    // A node that started before the migration has created an empty world.
    let catalog = Follower::load(bucket, Config::default(), stored)
        .await?
        .catalog;
    match catalog.head() {
        head if head.seq == Seq::ZERO && catalog.documents() == 0 => Ok(false),
        head => Err(Error::AnotherWorld(head)),
    }
}
