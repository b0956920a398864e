//! Joins the cluster's event log: agrees on the manifest, opens the cache and catches up.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bus::{AppendError, Bus, Log};
use journal::log::LogError;
use storage::{Disk, Storage};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;
use wire::{Cursor, Seq};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::follower::{Cache, follow};
use super::forward::{self, Inbox};
use super::manifest::{Manifest, Manifests, Origin, ShardManifest, open_shards};
use super::proposer::Proposer;
use super::replica::{Cause, Replica, State};
use super::{loss, snapshot};
use crate::config::Config;
use crate::log::{EventLog, Location};
use crate::model::Layout;
use crate::store::{Epochs, OpenError, Progress, Recovery, random_epoch};

/// How often the progress of catching up is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// How long a stream's new leader may report an old head while it applies its backlog.
const STALE_HEAD_MAX: Duration = Duration::from_secs(3);

/// Requests for a snapshot that may wait for the one in progress.
const SNAPSHOT_REQUESTS_MAX: usize = 4;

impl EventLog {
    /// The directory of a clustered log's caches within a data directory.
    pub const CACHE_DIR: &str = ".tidings/events-cache";

    /// Fails if a node with `config` must not join the log on `bus`. `embedded` is the result of
    /// [`inspect`](Self::inspect) for its data directory. Changes nothing. Cancel-safe.
    pub async fn inspect_cluster(
        config: &Config,
        bus: &Bus,
        embedded: &[(usize, Cursor)],
    ) -> Result<(), OpenError> {
        let stream = bus.jetstream().get_stream(format!("{}_events", bus.name()));
        match stream.await {
            // With a manifest in the stream, this only reads.
            Ok(stream) if stream.cached_info().state.messages > 0 => {
                agree(bus, config, embedded).await.map(drop)
            }
            _ if embedded.is_empty() => Ok(()),
            _ => Err(OpenError::NotMigrated),
        }
    }

    /// Opens or creates the log on `bus`, and brings its cache in the data directory `root` up to
    /// date. `progress` counts stream messages. A shard whose stream is damaged opens as stopped.
    ///
    /// The log needs the current Tokio runtime for as long as it is open. Cancel-safe.
    pub async fn join(
        root: &Path,
        config: &Config,
        bus: &Bus,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<Self, OpenError> {
        let embedded = root.to_owned();
        let embedded = unblock(move || embedded_heads(&embedded)).await?;
        let data_dir = root.to_owned();
        let previous = unblock(move || loss::last_served(&data_dir)).await?;
        'open: loop {
            let manifest = agree(bus, config, &embedded).await?;
            let streams = open_shards(bus, manifest.shards.len()).await?;
            let heads: Vec<_> = streams.iter().map(|(_, head)| head.clone()).collect();
            let (data_dir, config) = (root.to_owned(), config.clone());
            let (mut log, caches, dir) =
                unblock(move || open_cache(&data_dir, config, &manifest, &heads)).await?;
            let mut started = Vec::new();
            for (number, ((stream, head), cache)) in streams.into_iter().zip(caches).enumerate() {
                let cached = cache.tail.seq;
                let replica = start(&mut log, root, number, bus, (stream, &head), cache).await?;
                started.push((replica, cached));
            }
            for (shard, (replica, cached)) in started.iter().enumerate() {
                let mut report = |done, total| progress(Progress { shard, done, total });
                if synchronize(replica, *cached, &mut report).await.is_none() {
                    continue 'open;
                }
            }
            let replicas: Vec<_> = started.into_iter().map(|(replica, _)| replica).collect();
            adopt_cache(root, dir, previous, &log, &replicas).await?;
            return Ok(log);
        }
    }
}

/// Makes `dir` the cache that the node serves, or stops every shard if that would hide events that
/// only the `previous` one has.
async fn adopt_cache(
    root: &Path,
    dir: PathBuf,
    previous: Option<PathBuf>,
    log: &EventLog,
    replicas: &[Arc<Replica>],
) -> Result<(), OpenError> {
    if previous.as_ref() == Some(&dir) {
        return Ok(());
    }
    let data_dir = root.to_owned();
    if let Some(previous) = previous {
        let kept = root.join(&previous);
        let (data_dir, current) = (data_dir.clone(), log.clone());
        let lost = match unblock(move || loss::count(&data_dir, &previous, &current)).await {
            Ok(0) => None,
            Ok(count) => Some(format!(
                "the cluster lacks {count} changes of the event log"
            )),
            Err(error) => Some(format!("the cluster may lack events ({error})")),
        };
        let mut is_accepted = true;
        for replica in replicas {
            is_accepted &= replica.log.head().await?.is_accepted;
        }
        match lost.map(|lost| format!("{lost}, and {} may be their only copy", kept.display())) {
            None => {}
            Some(lost) if is_accepted => warn!("{lost}"),
            Some(lost) => {
                let reason = format!(
                    "{lost}; recover them (docs/operations/cluster.md), or accept the loss \
                     with `tidings new-epoch`"
                );
                replicas.iter().for_each(|replica| replica.stop(&reason));
                return Ok(());
            }
        }
    }
    unblock(move || loss::record(&data_dir, &dir)).await
}

/// Waits until `replica` has stopped or is suspended, or has applied its stream and found the
/// change `cached` in it. Returns `None` if the stream has a new epoch instead, which needs another
/// cache.
async fn synchronize(
    replica: &Replica,
    cached: u64,
    report: &mut (impl FnMut(u64, u64) + Send),
) -> Option<()> {
    let mut is_suspect = false;
    loop {
        let total = replica.stream_end().await?;
        // A new cache waits for its disk, because it must be recorded as the one that is served.
        let is_stuck = |state: &State| {
            let cause = state.suspension.as_ref().map(|suspension| suspension.cause);
            let is_hole = matches!(cause, Some(Cause::Hole(_)));
            state.has_ended || is_hole || cause.is_some() && cached > 0
        };
        let is_done = |state: &State| is_stuck(state) || state.applied.offset >= total;
        while (timeout(PROGRESS_INTERVAL, replica.wait_for(is_done)).await).is_err() {
            report(replica.applied().offset, total);
        }
        if is_stuck(&replica.state.borrow()) {
            return replica.stream_end().await.map(drop);
        }
        if replica.applied().tail.seq >= cached {
            return Some(());
        }
        if std::mem::replace(&mut is_suspect, true) {
            replica.abandon_epoch().await;
            return None;
        }
        sleep(STALE_HEAD_MAX).await;
    }
}

/// The last change of each shard of the embedded log in `root`, if it has any.
fn embedded_heads(root: &Path) -> Result<Vec<(usize, Cursor)>, OpenError> {
    if !root.join(EventLog::DIR).is_dir() {
        return Ok(Vec::new());
    }
    let log = EventLog::open(root, &Config::default(), Recovery::Normal, &mut |_| {})?;
    log.close();
    let shards = log.shards().iter().enumerate();
    let heads = shards.filter_map(|(number, it)| Some((number, it.epochs.origin(it.head())?)));
    Ok(heads.collect())
}

/// Reads the manifest, or creates it. Fails if this node must not use it.
async fn agree(
    bus: &Bus,
    config: &Config,
    embedded: &[(usize, Cursor)],
) -> Result<Manifest, OpenError> {
    let mut has_orphans = false;
    loop {
        let mut manifests = Manifests::read(bus).await?;
        let is_migrated = |(number, head): &(usize, Cursor)| {
            let mut epochs = manifests.shards(*number).map(ShardManifest::epochs);
            epochs.any(|epochs| epochs.resolve(head, head.seq).is_ok())
        };
        if !embedded.iter().all(is_migrated) {
            return Err(OpenError::NotMigrated);
        }
        if let Some(manifest) = manifests.current() {
            return check(manifest.clone(), config);
        }
        if has_orphans {
            let name = bus.name();
            return Err(OpenError::Other(format!(
                "the NATS stream {name}_events is empty although its shards are not; restore it, \
                 or finish `tidings migrate`"
            )));
        }
        let mut shards = Vec::new();
        for (_, head) in open_shards(bus, config.shards.unwrap_or(1)).await? {
            // Another node may have created the manifest, and written, since it was read.
            has_orphans |= head.seq > Seq::ZERO;
            let (stream, epochs) = (head, vec![Cursor::new(random_epoch()?, Seq::ZERO)]);
            shards.push(ShardManifest { stream, epochs });
        }
        let manifest = Manifest {
            origin: Origin::Created,
            routing: config.routing.unwrap_or_default(),
            shards,
        };
        if !has_orphans {
            match manifests.write(&manifest).await {
                Err(AppendError::Conflict) => {}
                written => return Ok(written.map(|()| manifest)?),
            }
        }
    }
}

fn check(manifest: Manifest, config: &Config) -> Result<Manifest, OpenError> {
    let stored = manifest.layout();
    let wanted = Layout {
        shards: config.shards.unwrap_or(stored.shards),
        routing: config.routing.unwrap_or(stored.routing),
    };
    match manifest.origin {
        Origin::Migrating => Err(OpenError::Other(
            "the migration of the event log is incomplete; run `tidings migrate` again".into(),
        )),
        _ if wanted != stored => Err(OpenError::Layout(stored.to_string())),
        _ => Ok(manifest),
    }
}

/// Each history has a cache directory of its own, so the cache of a lost stream is never touched.
fn open_cache(
    root: &Path,
    mut config: Config,
    manifest: &Manifest,
    heads: &[Cursor],
) -> Result<(EventLog, Vec<Arc<Cache>>, PathBuf), OpenError> {
    let shards = manifest.shards.iter().zip(heads);
    let epochs = shards.map(|(shard, head)| match shard.stream.epoch == head.epoch {
        true => shard.epochs(),
        // The stream has lost changes, so no earlier cursor can be trusted.
        false => Epochs(vec![(head.epoch.clone(), Seq::ZERO)]),
    });
    let epochs: Vec<Epochs> = epochs.collect();
    let current = epochs.iter().filter_map(Epochs::current);
    let history = current.fold(0, |seed, it| {
        xxh3_64_with_seed(it.as_str().as_bytes(), seed)
    });
    let dir = Path::new(EventLog::CACHE_DIR).join(format!("{history:016x}"));
    (config.shards, config.routing) = (Some(heads.len()), Some(manifest.routing));
    let storage: Arc<dyn Storage> = Arc::new(Disk::open(root).map_err(LogError::at(root))?);
    let open = || {
        let location = Location {
            root,
            dir: &dir,
            epochs: Some(&epochs),
        };
        EventLog::open_at(
            storage.clone(),
            location,
            &config,
            Recovery::Normal,
            &mut |_| {},
        )
    };
    let log = match open() {
        Err(OpenError::Damaged(damage)) => {
            let kept = dir.with_extension(format!("damaged-{}", random_epoch()?));
            warn!(
                "{damage}; rebuilding the cache, and keeping it as {}",
                kept.display()
            );
            storage.rename(&dir, &kept).map_err(LogError::at(&dir))?;
            open()?
        }
        opened => opened?,
    };
    let caches = log.shards().iter().enumerate().map(|(number, shard)| {
        let dir = dir.join(number.to_string());
        Cache::open(shard, storage.clone(), dir, manifest.origin).map(Arc::new)
    });
    let caches = caches.collect::<Result<_, _>>()?;
    Ok((log, caches, dir))
}

/// Attaches a replica to the shard `number`, and spawns its task.
async fn start(
    log: &mut EventLog,
    root: &Path,
    number: usize,
    bus: &Bus,
    (stream, head): (Log, &Cursor),
    cache: Arc<Cache>,
) -> Result<Arc<Replica>, OpenError> {
    let node = getrandom::u64().map_err(|it| OpenError::Other(format!("no random bytes: {it}")))?;
    let (shard, epoch) = (log.shards()[number].clone(), head.epoch.clone());
    let (snapshots, requests) = mpsc::channel(SNAPSHOT_REQUESTS_MAX);
    let root = root.to_owned();
    let replica = Replica::new(shard, root, bus.clone(), stream, epoch, node, snapshots);
    let replica = Arc::new(replica);
    replica
        .state
        .send_modify(|it| it.applied = cache.checkpoint);
    let subscribed = bus.client().subscribe(forward::subject(&replica, node));
    let messages = subscribed.await.map_err(bus::Error::unavailable)?;
    log.attach(replica.clone());
    let (started, end) = (replica.clone(), head.seq.get());
    tokio::spawn(async move {
        let inbox = Inbox::default();
        let monitor = async {
            replica.wait_for_offset(end).await;
            replica.monitor().await;
        };
        tokio::select! {
            () = replica.wait_for(|it| it.has_ended) => {}
            reason = follow(&replica, cache) => replica.stop(&reason),
            () = forward::receive(&replica, messages, &inbox) => replica.close(),
            () = Proposer::new(&replica, &inbox).run() => {}
            () = snapshot::run(&replica, requests) => {}
            () = monitor => {}
        }
    });
    Ok(started)
}

/// Runs `job` off the runtime.
pub(super) async fn unblock<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    let joined = spawn_blocking(job).await;
    joined.map_err(|error| OpenError::Other(error.to_string()))?
}
