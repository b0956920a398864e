//! Stores, and short forms of requests.

use std::sync::{Arc, LazyLock};

use auth::{Authority, Caller};
use bucket::{Bucket, BucketStore, Config};
use documents::{
    Action, Change, FileStore, Precondition, Service, ServiceError, Store, Which, WriteRequest,
    Written,
};
use feed::{Next, Outlet, Scope};
use futures_util::TryStreamExt;
use idempotency::Keys;
use object_store::aws::AmazonS3Builder;
use object_store::memory::InMemory;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};
use storage::Storage;
use tempfile::TempDir;
use testkit::disk::CrashingDisk;
use testkit::minio::{BUCKET, Minio};
use tokio::runtime::Runtime;
use wire::{Cursor, DocPath, Epoch, GapReason, Seq};

pub(crate) static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

pub(crate) type Objects = Arc<dyn ObjectStore>;

pub(crate) fn memory() -> Objects {
    Arc::new(InMemory::new())
}

pub(crate) fn on_minio(minio: &Minio, prefix: &str) -> Objects {
    on_s3(minio.address(), prefix)
}

/// A client of MinIO, or of a proxy in front of it.
pub(crate) fn on_s3(address: std::net::SocketAddr, prefix: &str) -> Objects {
    let mut builder = AmazonS3Builder::new().with_bucket_name(BUCKET);
    for (name, value) in Minio::environment_at(address) {
        if let Ok(key) = name.to_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    let retry = RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    };
    let store = builder.with_retry(retry).build().unwrap();
    Arc::new(PrefixStore::new(store, prefix))
}

/// The names of the objects below `prefix`.
pub(crate) fn names(objects: &Objects, prefix: &str) -> Vec<String> {
    let listing = objects.list(Some(&prefix.into()));
    let names = listing.map_ok(|object| object.location.to_string());
    RUNTIME.block_on(names.try_collect()).unwrap()
}

pub(crate) fn node(objects: &Objects) -> BucketStore {
    node_with(objects, Config::default())
}

pub(crate) fn node_with(objects: &Objects, config: Config) -> BucketStore {
    let opening = BucketStore::open(Bucket::new(objects.clone()), config);
    RUNTIME.block_on(opening).unwrap()
}

pub(crate) fn file_store() -> (FileStore, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), documents::Config::default(), &mut |_| {});
    (store.unwrap(), directory)
}

/// A node's own idempotency keys, which a bucket store does not use.
pub(crate) fn local_keys() -> Keys {
    let (disk, epoch) = (CrashingDisk::new(), Epoch::from_random([0; 6]));
    disk.create_dir(".tidings".as_ref()).unwrap();
    Keys::open(
        Arc::new(disk),
        100,
        epoch,
        jiff::Timestamp::now(),
        &mut |_| None,
    )
    .unwrap()
}

pub(crate) fn path(text: &str) -> DocPath {
    DocPath::parse(text).unwrap()
}

pub(crate) fn request(action: Action, target: &str, body: &str) -> WriteRequest {
    WriteRequest {
        action,
        path: path(target),
        body: body.to_owned().into(),
        metadata: Vec::new(),
        precondition: Precondition::default(),
    }
}

/// Uses a store through a [`Service`], as the transports do.
pub(crate) trait Client: Store + Clone + 'static {
    fn service(&self) -> Service {
        Service::new(Arc::new(self.clone()), Authority::dev())
    }

    fn send(&self, request: &WriteRequest) -> Result<Written, ServiceError> {
        self.service().write(&Caller::anonymous(), request)
    }

    fn put(&self, target: &str, body: &str) -> Written {
        self.send(&request(Action::Publish, target, body)).unwrap()
    }

    fn body(&self, target: &str) -> String {
        self.refresh().unwrap();
        let fetched = self.fetch(&path(target), Which::Current).unwrap();
        String::from_utf8(fetched.body.into()).unwrap()
    }

    /// The cursor before the first change.
    fn start(&self) -> Cursor {
        Cursor::new(self.feed().head().epoch, Seq::ZERO)
    }

    /// What a subscriber receives that resumes after `since`.
    fn changes(&self, since: &Cursor) -> Result<Vec<(u64, Change)>, GapReason> {
        self.refresh().unwrap();
        let scope = Scope::Prefix("/".into());
        let subscribed = self.feed().subscribe(scope, Some(since), &Outlet::new());
        let mut subscription = subscribed.map_err(|refused| refused.reason)?;
        let mut changes = Vec::new();
        while let Next::Change(slot) = subscription.next() {
            changes.push((slot.seq().get(), slot.change().clone()));
        }
        Ok(changes)
    }
}

impl<S: Store + Clone + 'static> Client for S {}

/// Runs `work` on `count` threads, and returns the results in order.
pub(crate) fn concurrently<T: Send>(count: usize, work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    let (work, barrier) = (&work, &std::sync::Barrier::new(count));
    std::thread::scope(|scope| {
        let spawn = |index| {
            scope.spawn(move || {
                barrier.wait();
                work(index)
            })
        };
        let threads: Vec<_> = (0..count).map(spawn).collect();
        threads.into_iter().map(|it| it.join().unwrap()).collect()
    })
}
