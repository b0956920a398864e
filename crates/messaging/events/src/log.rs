//! The handle on a whole log: it routes each call to a shard, and owns the threads.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, JoinHandle};

use jiff::Timestamp;
use mutex::lock;
use source::{Code, Fault};
use storage::{Disk, Lock, Storage};
use tokio::sync::oneshot;
use tracing::warn;
use wire::Seq;
use wire::events::{ListPage, LogPage};

use crate::cluster::Replica;
use crate::config::Config;
use crate::limits::Limits;
use crate::model::{Command, IdempotencyKey, Key, Layout, Scope, Sweep, fault, segment};
use crate::output::{AggregatePage, Committed, LogStats};
use crate::permission::Policies;
use crate::store::{
    Epochs, ListOptions, LogOptions, OpenError, Opener, Progress, ReadOptions, Recovery, Reply,
    Shard, SharedCaches, Workers, Writer, merge_pages, read_layout, write_layout,
};
use crate::sweeper::Sweeper;
use crate::worker::Worker;

/// An open event log. Clones share it.
///
/// Its methods do not check permissions; see [`policies`](Self::policies). Those that are not
/// async block on the disk. Dropping the last clone stops it like a crash, without a checkpoint.
#[derive(Clone, Debug)]
pub struct EventLog(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    layout: Layout,
    shards: Vec<Arc<Shard>>,
    /// One for each shard in a cluster, and otherwise none.
    replicas: Vec<Arc<Replica>>,
    policies: Arc<Policies>,
    limits: Limits,
    /// Those of each shard.
    sweeps: Vec<Mutex<Vec<Sweep>>>,
    running: Mutex<Option<Running>>,
}

/// Where a log's files are.
#[derive(Clone, Copy)]
pub(crate) struct Location<'a> {
    /// The data directory.
    pub(crate) root: &'a Path,
    /// The log's directory within it.
    pub(crate) dir: &'a Path,
    /// The epochs of each shard, if the log is the cache of a cluster's.
    pub(crate) epochs: Option<&'a [Epochs]>,
}

/// The threads and the lock of an open log. Dropping it ends the threads and then unlocks.
#[derive(Debug)]
struct Running {
    writers: Vec<(Arc<Shard>, JoinHandle<()>)>,
    workers: Vec<(Worker, JoinHandle<()>)>,
    _lock: Box<dyn Lock>,
}

impl EventLog {
    /// The log's directory within a data directory.
    pub const DIR: &str = ".tidings/events";

    /// Opens or creates the log in the data directory `root`.
    pub fn open(
        root: &Path,
        config: &Config,
        recovery: Recovery,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Self, OpenError> {
        let disk = Disk::open(root).map_err(journal::log::LogError::at(root))?;
        Self::open_on(Arc::new(disk), root, config, recovery, progress)
    }

    /// Like [`open`](Self::open), with the journal in `storage` and only the index below `root`.
    pub fn open_on(
        storage: Arc<dyn Storage>,
        root: &Path,
        config: &Config,
        recovery: Recovery,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Self, OpenError> {
        let location = Location {
            root,
            dir: Path::new(Self::DIR),
            epochs: None,
        };
        Self::open_at(storage, location, config, recovery, progress)
    }

    pub(crate) fn open_at(
        storage: Arc<dyn Storage>,
        Location { root, dir, epochs }: Location<'_>,
        config: &Config,
        recovery: Recovery,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Self, OpenError> {
        let mut parent = PathBuf::new();
        for name in dir {
            parent.push(name);
            Opener::ensure_dir(&*storage, &parent)?;
        }
        let mut running = Running {
            _lock: storage.lock(&dir.join("lock")).map_err(OpenError::Locked)?,
            writers: Vec::new(),
            workers: Vec::new(),
        };
        let mut opener = Opener {
            storage,
            dir,
            index_dir: &root.join(dir),
            epochs,
            caches: SharedCaches::default(),
            recovery,
            workers: running.spawn_workers().map_err(spawn_failed)?,
            progress,
        };
        let (layout, writers) = open_shards(&mut opener, config)?;
        for writer in writers {
            let (shard, builder) = (
                writer.shard.clone(),
                thread::Builder::new().name("events-write".into()),
            );
            running.writers.push((
                shard,
                builder.spawn(move || writer.run()).map_err(spawn_failed)?,
            ));
        }
        Ok(Self(Arc::new(Inner {
            layout,
            shards: running
                .writers
                .iter()
                .map(|(shard, _)| shard.clone())
                .collect(),
            replicas: Vec::new(),
            policies: Arc::new(config.policies.clone()),
            limits: config.limits.clone(),
            sweeps: Vec::from_iter(
                (0..layout.shards).map(|_| Sweep::all(&config.retention).into()),
            ),
            running: Mutex::new(Some(running)),
        })))
    }

    /// Executes `command`, and returns once it is durable.
    ///
    /// If the future is dropped after its first poll, the command is still executed.
    pub async fn execute(&self, command: Command) -> Result<Committed, Fault> {
        let (sender, result) = oneshot::channel();
        self.submit(command, Box::new(move |result| drop(sender.send(result))))?;
        result.await.map_err(|_| Code::Internal)?
    }

    /// Returns the result of an earlier command with the same changes and `key`. Writes nothing.
    pub async fn find_result(
        &self,
        command: &Command,
        key: IdempotencyKey,
    ) -> Result<Option<Committed>, Fault> {
        let mut command = command.clone();
        command.idempotency = Some(key);
        // The writer looks up the key before it checks the versions, and no aggregate has this one.
        for write in &mut command.writes {
            write.expect.version = Some(u64::MAX);
        }
        match self.execute(command).await {
            Ok(committed) => Ok(Some(committed).filter(|committed| committed.is_replayed)),
            Err(fault) if fault.is_temporary() => Err(fault),
            Err(_) => Ok(None),
        }
    }

    /// Like [`execute`](Self::execute), but blocks.
    pub fn execute_blocking(&self, command: Command) -> Result<Committed, Fault> {
        let (sender, result) = mpsc::sync_channel(1);
        self.submit(command, Box::new(move |result| drop(sender.send(result))))?;
        result.recv().map_err(|_| Code::Internal)?
    }

    /// Waits until this node can read every change in `scope` that any node has acknowledged. In a
    /// cluster, call it before a read. Cancel-safe.
    pub async fn catch_up(&self, scope: &Scope) -> Result<(), Fault> {
        let replicas = match &self.0.replicas[..] {
            [] => return Ok(()),
            all => (self.0.layout.route_scope(scope)).map_or(all, |it| &all[it..=it]),
        };
        let caught_up = replicas.iter().map(|replica| replica.catch_up());
        futures_util::future::try_join_all(caught_up)
            .await
            .map(drop)
    }

    /// Reads a page of one aggregate.
    pub fn read(&self, key: &Key, options: &ReadOptions) -> Result<AggregatePage, Fault> {
        let shard = self.0.layout.route_keys([key.as_str()].into_iter())?;
        self.0.shards[shard].read(key.as_str(), options)
    }

    /// Reads a page of the changes in `scope`, in commit order.
    pub fn read_log(&self, scope: &Scope, options: &LogOptions) -> Result<LogPage, Fault> {
        self.0.shards[self.0.layout.route_scope(scope)?].read_log(scope, options)
    }

    /// The scope of everything below `parent`: nothing, an org, or an org and a type.
    pub fn list_scope(parent: &[&str]) -> Result<Scope, Fault> {
        let mut scope = Scope::default();
        for (names, name) in scope.names[..2].iter_mut().zip(parent) {
            names.push(
                segment(name)
                    .map_err(|it| Fault::detailed(Code::BadParameter, it))?
                    .into(),
            );
        }
        Ok(scope)
    }

    /// Lists what is directly below a [`list_scope`](Self::list_scope).
    pub fn list(&self, scope: &Scope, options: &ListOptions) -> Result<ListPage, Fault> {
        let parent: Vec<&str> = scope.names[..2]
            .iter()
            .map_while(|it| Some(&**it.first()?))
            .collect();
        let shards = match self.0.layout.route_scope(scope) {
            Ok(shard) => &self.0.shards[shard..=shard],
            Err(_) => &self.0.shards,
        };
        let pages = shards.iter().map(|shard| shard.list(&parent, options));
        Ok(merge_pages(pages.collect::<Result<_, _>>()?, options.limit))
    }

    /// Removes what the retention rules no longer keep at `now`. Compaction frees it.
    pub fn expire(&self, now: Timestamp) -> Result<(), Fault> {
        self.sweep(now, true)
    }

    /// Like [`expire`](Self::expire), but keeps a batch up to a hundredth of its age longer, so
    /// that frequent calls do not add a trim for every append. The server calls this regularly.
    pub fn expire_in_steps(&self, now: Timestamp) -> Result<(), Fault> {
        self.sweep(now, false)
    }

    /// True if `scope` names an aggregate, also one that was deleted or has expired.
    pub fn has_matched(&self, scope: &Scope) -> Result<bool, Fault> {
        for shard in &self.0.shards {
            if shard.has_matched(scope)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Frees everything that was trimmed or deleted or has expired, also in a cluster's streams.
    /// Returns the bytes saved.
    pub fn compact(&self) -> Result<u64, Fault> {
        let swept = self.expire(Timestamp::now());
        let replicas = self.0.replicas.iter();
        let snapshots: Vec<_> = replicas.map(|replica| replica.compact()).collect();
        // A shard that fails must not keep the others from being compacted.
        let mut results: Vec<_> = snapshots.into_iter().map(|wait| wait()).collect();
        results.extend(self.0.shards.iter().map(|shard| shard.compact()));
        results.push(swept.map(|()| 0));
        results.into_iter().sum()
    }

    /// The layout and the statistics of each shard. Does not block.
    pub fn stats(&self) -> LogStats {
        let mut shards: Vec<_> = self.0.shards.iter().map(|shard| shard.stats()).collect();
        for (shard, replica) in shards.iter_mut().zip(&self.0.replicas) {
            shard.problem = shard.problem.take().or_else(|| replica.failure()?.detail);
        }
        LogStats {
            routing: self.0.layout.routing.to_string(),
            shards,
        }
    }

    /// Decides who may call the other methods.
    pub fn policies(&self) -> &Arc<Policies> {
        &self.0.policies
    }

    /// Finishes the queued commands, ends the watches, checkpoints the index and unlocks. In a
    /// cluster, queued commands fail instead.
    pub fn close(&self) {
        self.0.replicas.iter().for_each(|replica| replica.close());
        let Some(mut running) = lock(&self.0.running).take() else {
            return;
        };
        running.stop();
        for error in self
            .0
            .shards
            .iter()
            .filter_map(|shard| shard.checkpoint().err())
        {
            warn!(%error, "cannot checkpoint the event index; the next start replays the journal");
        }
    }

    /// Makes the next shard the cache of `replica`. The log must have no clones yet.
    pub(crate) fn attach(&mut self, replica: Arc<Replica>) {
        let inner = Arc::get_mut(&mut self.0).expect("a log is not shared while it opens");
        inner.replicas.push(replica);
    }

    pub(crate) fn shards(&self) -> &[Arc<Shard>] {
        &self.0.shards
    }

    pub(crate) fn layout(&self) -> Layout {
        self.0.layout
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// The one shard that all `scopes` read.
    pub(crate) fn shard_of_scopes(&self, scopes: &[Scope]) -> Result<&Arc<Shard>, Fault> {
        let layout = self.0.layout;
        let shards = scopes
            .iter()
            .map(|it| layout.route_scope(it))
            .collect::<Result<Vec<_>, _>>()?;
        match shards.iter().all(|shard| *shard == shards[0]) {
            true => Ok(&self.0.shards[shards[0]]),
            false => Err(fault::multiple_shards(layout)),
        }
    }

    fn sweep(&self, now: Timestamp, is_exact: bool) -> Result<(), Fault> {
        let submit = &|command, reply| self.submit(command, reply);
        // A shard that fails must not hold up the others.
        let mut result = Ok(());
        for (shard, sweeps) in self.0.shards.iter().zip(&self.0.sweeps) {
            let sweeper = Sweeper { shard, submit };
            for sweep in lock(sweeps).iter_mut() {
                let cutoff_ms = sweep.cutoff_ms(now.as_millisecond(), is_exact);
                let swept = sweeper.run(sweep, cutoff_ms);
                if swept.is_err() {
                    let failures = &shard.counters.retention_failures;
                    failures.fetch_add(1, Ordering::Relaxed);
                }
                result = result.and(swept);
            }
        }
        result
    }

    fn submit(&self, command: Command, reply: Reply) -> Result<(), Fault> {
        let shard = self.0.layout.route_keys(command.keys())?;
        match self.0.replicas.get(shard) {
            Some(replica) => replica.submit(command, reply),
            None => self.0.shards[shard].queue.submit(command, reply),
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.replicas.iter().for_each(|replica| replica.close());
    }
}

/// Opens the stored shards. While they are all empty, the configuration can replace their layout.
fn open_shards(
    opener: &mut Opener<'_>,
    config: &Config,
) -> Result<(Layout, Vec<Writer>), OpenError> {
    let file = read_layout(&*opener.storage, opener.dir)?;
    let stored = file.map(|it| it.layout);
    let wanted = Layout {
        shards: config.shards.or_else(|| Some(stored?.shards)).unwrap_or(1),
        routing: config
            .routing
            .or_else(|| Some(stored?.routing))
            .unwrap_or_default(),
    };
    let open = |opener: &mut Opener<'_>, layout: Layout| {
        let mut tuning = config.tuning.clone();
        tuning.index_buffer_bytes /= layout.shards as u64;
        (0..layout.shards)
            .map(|number| opener.open(number, &tuning))
            .collect::<Result<Vec<_>, _>>()
    };
    if let Some(stored) = file.filter(|it| !it.creating).map(|it| it.layout) {
        opener.require_shards(stored.shards)?;
        let writers = open(opener, stored)?;
        if stored == wanted {
            return Ok((stored, writers));
        }
        if writers.iter().any(|writer| writer.shard.head() > Seq::ZERO) {
            return Err(OpenError::Layout(stored.to_string()));
        }
    }
    write_layout(&*opener.storage, opener.dir, wanted, true)?;
    let writers = open(opener, wanted)?;
    write_layout(&*opener.storage, opener.dir, wanted, false)?;
    Ok((wanted, writers))
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn spawn_failed(error: std::io::Error) -> OpenError {
    OpenError::Other(format!("cannot start a thread: {error}"))
}

impl Running {
    fn spawn_workers(&mut self) -> std::io::Result<Workers> {
        let mut spawn = |name| {
            let (worker, thread) = Worker::spawn(name)?;
            self.workers.push((worker.clone(), thread));
            std::io::Result::Ok(worker)
        };
        Ok(Workers {
            flush: spawn("events-flush")?,
            merge: spawn("events-merge")?,
            compact: spawn("events-compact")?,
            replay: spawn("events-replay")?,
            prefetch: spawn("events-prefetch")?,
        })
    }

    /// A thread that panicked has reported that itself.
    fn stop(&mut self) {
        self.writers
            .iter()
            .for_each(|(shard, _)| shard.queue.close());
        for (_, thread) in self.writers.drain(..) {
            let _ = thread.join();
        }
        for (worker, thread) in self.workers.drain(..) {
            worker.stop();
            let _ = thread.join();
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop();
    }
}
