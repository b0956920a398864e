//! Keeps a node's catalog in step with the log.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use documents::replica::{Catalog, FileId};
use futures_util::{StreamExt, stream};
use object_store::UpdateVersion;

use crate::bucket::CONCURRENCY;
use crate::format::{self, Head, Position};
use crate::{Bucket, Config, Error, checkpoint};

/// A checkpoint is due after as many records as this fraction of its own entries. Its cost per
/// commit is therefore constant, however many documents there are.
const CHECKPOINT_RATIO: usize = 4;

/// The head object as it is stored.
#[derive(Debug)]
pub(crate) struct StoredHead {
    pub(crate) head: Head,
    pub(crate) bytes: Bytes,
    pub(crate) version: UpdateVersion,
}

impl StoredHead {
    pub(crate) async fn read(bucket: &Bucket) -> Result<Option<Self>, Error> {
        let object = bucket.get(&format::head_name()).await?;
        object.map(Self::decode).transpose()
    }

    fn decode((bytes, version): (Bytes, UpdateVersion)) -> Result<Self, Error> {
        Ok(Self {
            head: format::decode(&format::head_name(), &bytes)?,
            bytes,
            version,
        })
    }
}

/// What a read of the head found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Synced {
    /// No new commit.
    Unchanged,
    /// New commits, all of which were applied.
    Advanced,
    /// The log could not be followed, so the catalog was rebuilt from a checkpoint.
    Reloaded,
}

/// A commit of this node that the log contains.
#[derive(Debug)]
pub(crate) struct Confirmed {
    /// The files that its retention removed. If a checkpoint is due, those of all commits since the
    /// last one, in case their writers stopped before they had deleted them.
    pub(crate) obsolete: Vec<FileId>,
    pub(crate) is_checkpoint_due: bool,
}

/// A catalog and its position in the log.
#[derive(Debug)]
pub(crate) struct Follower {
    bucket: Bucket,
    config: Config,
    pub(crate) catalog: Arc<Catalog>,
    /// The last head that was applied completely.
    pub(crate) stored: StoredHead,
    /// Beyond `stored` only after a failed catch-up.
    pub(crate) position: Position,
    /// Records applied since a checkpoint was last due.
    backlog: usize,
    /// The files that those records removed.
    pub(crate) obsolete: Vec<FileId>,
    /// The receipt of this node's latest attempt to commit.
    pub(crate) receipt: Option<u64>,
    /// Set when the commit with that receipt is applied.
    pub(crate) confirmed: Option<Confirmed>,
}

impl Follower {
    /// Loads the newest checkpoint and replays the log up to `stored`.
    pub(crate) async fn load(
        bucket: &Bucket,
        config: Config,
        stored: StoredHead,
    ) -> Result<Self, Error> {
        let head = stored.head.clone();
        let format::Checkpoint { position, state } = checkpoint::read(bucket, &head).await?;
        let restore = move || Catalog::restore(state, config.bounds, Instant::now());
        let mut follower = Self {
            bucket: bucket.clone(),
            config,
            catalog: Arc::new(checkpoint::blocking(restore).await?),
            stored,
            position,
            backlog: 0,
            obsolete: Vec::new(),
            receipt: None,
            confirmed: None,
        };
        follower.replay(&head).await?;
        Ok(follower)
    }

    /// Reads the head and applies what is new.
    pub(crate) async fn sync(&mut self) -> Result<Synced, Error> {
        let (bytes, version) = self.bucket.require(&format::head_name()).await?;
        if bytes == self.stored.bytes {
            self.stored.version = version;
            return Ok(Synced::Unchanged);
        }
        let mut stored = StoredHead::decode((bytes, version))?;
        if stored.head.log == self.stored.head.log {
            match self.replay(&stored.head).await {
                Ok(()) => {
                    self.stored = stored;
                    return Ok(Synced::Advanced);
                }
                // The segments were pruned.
                Err(Error::Missing(_)) => {}
                Err(Error::Diverged) => stored = self.begin_world(stored).await?,
                Err(error) => return Err(error),
            }
        }
        let loaded = Self::load(&self.bucket, self.config, stored).await?;
        let catalog = Arc::into_inner(loaded.catalog).expect("a new catalog is not shared");
        self.catalog.replace(catalog);
        self.stored = loaded.stored;
        self.position = loaded.position;
        self.backlog = loaded.backlog;
        self.obsolete = loaded.obsolete;
        Ok(Synced::Reloaded)
    }

    /// Applies a head that this node has written.
    pub(crate) fn adopt(&mut self, stored: StoredHead) -> Result<(), Error> {
        if stored.head.segment > self.position.segment {
            self.next_segment();
        }
        self.apply(&stored.head)?;
        self.stored = stored;
        Ok(())
    }

    /// Gives a bucket that was rolled back a new world id. Otherwise its next commits would reuse
    /// sequence numbers that subscribers have already seen.
    async fn begin_world(&self, stored: StoredHead) -> Result<StoredHead, Error> {
        tracing::warn!("the bucket's head was replaced by an older copy; starting a new epoch");
        replace_epoch(&self.bucket, self.config, stored).await?;
        let stored = StoredHead::read(&self.bucket).await?;
        let stored = stored.filter(|it| it.head.log != self.stored.head.log);
        stored.ok_or(Error::Diverged)
    }

    async fn replay(&mut self, head: &Head) -> Result<(), Error> {
        let (bucket, log) = (self.bucket.clone(), head.log);
        let read = move |segment| {
            let (bucket, name) = (bucket.clone(), format::segment_name(log, segment));
            async move { format::decode::<Head>(&name, &bucket.require(&name).await?.0) }
        };
        let segments = stream::iter(self.position.segment..head.segment).map(read);
        let mut segments = segments.buffered(CONCURRENCY);
        while let Some(segment) = segments.next().await {
            self.apply(&segment?)?;
            self.next_segment();
        }
        self.apply(head)
    }

    fn next_segment(&mut self) {
        self.position = Position {
            segment: self.position.segment + 1,
            ..Position::default()
        };
    }

    /// Applies the rest of the segment that contains the position.
    fn apply(&mut self, segment: &Head) -> Result<(), Error> {
        let split = segment.commits.split_at_checked(self.position.commits);
        let (applied, new) = split.ok_or(Error::Diverged)?;
        let receipt = applied.last().map(|commit| commit.receipt);
        if (segment.segment, receipt) != (self.position.segment, self.position.receipt) {
            return Err(Error::Diverged);
        }
        let now = Instant::now();
        for commit in new {
            let mut obsolete = Vec::new();
            for record in &commit.records {
                obsolete.extend(self.catalog.apply(record, now)?);
            }
            self.backlog += commit.records.len().max(1);
            let interval = self.catalog.entries() / CHECKPOINT_RATIO;
            let is_checkpoint_due = self.backlog >= interval.max(self.config.checkpoint_every);
            self.obsolete.extend_from_slice(&obsolete);
            if is_checkpoint_due {
                self.backlog = 0;
                obsolete = std::mem::take(&mut self.obsolete);
            }
            if self.receipt == Some(commit.receipt) {
                self.confirmed = Some(Confirmed {
                    obsolete,
                    is_checkpoint_due,
                });
            }
        }
        self.position = segment.end();
        Ok(())
    }
}

/// Starts a new epoch, as after a restore that no running node has seen. Returns false if the
/// bucket is empty.
pub async fn start_epoch(bucket: &Bucket) -> Result<bool, Error> {
    let Some(stored) = StoredHead::read(bucket).await? else {
        return Ok(false);
    };
    let is_replaced = replace_epoch(bucket, Config::default(), stored).await?;
    is_replaced.then_some(true).ok_or(Error::Contended)
}

/// Returns false if another node changed the head first.
async fn replace_epoch(bucket: &Bucket, config: Config, stored: StoredHead) -> Result<bool, Error> {
    let loaded = Follower::load(bucket, config, stored).await?;
    let mut state = loaded.catalog.snapshot(Instant::now());
    state.set_epoch(format::random_epoch());
    checkpoint::begin_log(bucket, state, Some(&loaded.stored.version)).await
}
