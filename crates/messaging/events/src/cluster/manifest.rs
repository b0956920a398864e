//! What all nodes must agree on: the layout and the epochs. It is the last record of a stream of
//! its own, and changes only in a migration or after a restore.

use bus::{AppendError, Bus, Event, Log, LogConfig, Reset};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use wire::{Cursor, Seq};

use super::format::{pack, unpack, unreadable};
use super::replica::{RETRY_DELAY, WRITE_TIMEOUT};
use crate::limits::SHARDS_MAX;
use crate::model::{Layout, Routing};
use crate::store::{Epochs, OpenError};

/// The size of the stream of manifests, if streams have sizes.
const MANIFESTS_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) origin: Origin,
    pub(super) routing: Routing,
    pub(super) shards: Vec<ShardManifest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Origin {
    Created,
    Migrating,
    Migrated,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ShardManifest {
    /// The end of the shard's stream when the manifest was written. Only its epoch is used.
    pub(super) stream: Cursor,
    /// The epochs of the shard's cursors, each with the last change before it.
    pub(super) epochs: Vec<Cursor>,
}

/// The stream of manifests, as it was last read or written.
pub(super) struct Manifests {
    log: Log,
    head: Cursor,
    /// Oldest first.
    all: Vec<Manifest>,
}

impl Manifest {
    pub(super) const fn layout(&self) -> Layout {
        Layout {
            shards: self.shards.len(),
            routing: self.routing,
        }
    }
}

impl ShardManifest {
    pub(super) fn epochs(&self) -> Epochs {
        let epochs = self.epochs.iter().cloned();
        Epochs(epochs.map(|it| (it.epoch, it.seq)).collect())
    }
}

impl Manifests {
    pub(super) async fn read(bus: &Bus) -> Result<Self, OpenError> {
        let (log, head) = open_stream(bus, "events".into(), Some(MANIFESTS_BYTES)).await?;
        let mut all = Vec::new();
        read_stream(&log, &head, |offset, bytes| {
            let is_valid = |it: &Manifest| {
                (1..=SHARDS_MAX).contains(&it.shards.len())
                    && it.shards.iter().all(|shard| !shard.epochs.is_empty())
            };
            let manifest = unpack(bytes).filter(is_valid);
            all.push(manifest.ok_or_else(|| unreadable(offset))?);
            Ok(())
        })
        .await?;
        Ok(Self { log, head, all })
    }

    pub(super) fn current(&self) -> Option<&Manifest> {
        self.all.last()
    }

    /// What each manifest has said about the shard `number`, oldest first.
    pub(super) fn shards(&self, number: usize) -> impl DoubleEndedIterator<Item = &ShardManifest> {
        let manifests = self.all.iter();
        manifests.filter_map(move |manifest| manifest.shards.get(number))
    }

    /// Replaces the manifest, unless another node has done so.
    pub(super) async fn write(&mut self, manifest: &Manifest) -> Result<(), AppendError> {
        let appended = self.log.append(pack(manifest).into(), Some(&self.head));
        self.head = appended.await?;
        self.all.push(manifest.clone());
        Ok(())
    }
}

/// Opens or creates the streams of `count` shards. Returns each with its head.
pub(super) async fn open_shards(bus: &Bus, count: usize) -> Result<Vec<(Log, Cursor)>, OpenError> {
    let streams = (0..count).map(|shard| open_stream(bus, format!("events-{shard}"), None));
    futures_util::future::try_join_all(streams).await
}

/// Passes every record up to `head` to `visit`, with its stream sequence.
pub(super) async fn read_stream(
    log: &Log,
    head: &Cursor,
    mut visit: impl FnMut(u64, &[u8]) -> Result<(), String>,
) -> Result<(), OpenError> {
    let failed = |reason| OpenError::Other(format!("NATS stream {}: {reason}", log.stream()));
    let mut reached = Seq::ZERO;
    let mut follower = log.follow(Some(Cursor::new(head.epoch.clone(), reached)));
    while reached < head.seq {
        match timeout(WRITE_TIMEOUT, follower.next()).await {
            Ok(Event::Record(record)) => {
                reached = record.cursor.seq;
                visit(reached.get(), &record.payload).map_err(failed)?;
            }
            Ok(Event::Reset(cursor, reason)) => return Err(failed(loss(&cursor, reason))),
            Err(_) => return Err(failed("reading timed out; check NATS".into())),
        }
    }
    Ok(())
}

/// Explains a reset of a stream that must have every record.
pub(super) fn loss(cursor: &Cursor, reason: Reset) -> String {
    match reason {
        Reset::Epoch => "it was recreated or has lost its end; restart every node to compare \
                         it with their caches"
            .into(),
        Reset::Hole | Reset::Start => format!(
            "messages up to {} are missing on every NATS server that is up; start the others, or \
             else restore the stream from a backup",
            cursor.seq
        ),
    }
}

/// Without `bytes_max` or `age_max`, so that NATS never drops a record.
async fn open_stream(
    bus: &Bus,
    name: String,
    bytes_expected: Option<u64>,
) -> Result<(Log, Cursor), OpenError> {
    let config = LogConfig {
        name,
        bytes_expected,
        ..LogConfig::default()
    };
    let log = bus.log(config).await?;
    let deadline = Instant::now() + WRITE_TIMEOUT;
    loop {
        match log.head().await {
            Ok(head) => return Ok((log, head.cursor)),
            Err(error) if Instant::now() > deadline => return Err(error.into()),
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

impl From<bus::Error> for OpenError {
    fn from(error: bus::Error) -> Self {
        Self::Other(error.to_string())
    }
}

impl From<AppendError> for OpenError {
    fn from(error: AppendError) -> Self {
        Self::Other(error.to_string())
    }
}
