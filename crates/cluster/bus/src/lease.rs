//! Leader election on a stream that keeps one expiring message for each lease.
//!
//! A lease only chooses who does a job. A paused node can still act after its lease has expired,
//! so writes need a fence of their own, such as the expected cursor of [`Log::append`].
//!
//! [`Log::append`]: crate::Log::append

use std::time::Duration;

use async_nats::header::NATS_EXPECTED_LAST_SUBJECT_SEQUENCE;
use async_nats::jetstream::ErrorCode;
use async_nats::jetstream::stream::{self, StorageType};
use async_nats::{HeaderMap, Request};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::api::{ApiResult, call, open_stream, stream_info};
use crate::connection::{Bus, JetStream};
use crate::error::{Error, is_too_large};
use crate::full::lack_of_room;
use crate::log::{Stored, publish};

/// How long a lease lasts without renewal.
pub const LEASE_TTL: Duration = Duration::from_secs(4);

/// How often the holder renews, and how often other nodes try to take over.
const INTERVAL: Duration = Duration::from_millis(500);

/// Without a size, a NATS cluster creates a memory stream even on servers that have no memory.
const STREAM_BYTES: i64 = 1 << 20;

/// The right to do one job for the cluster. Dropping it releases it.
#[derive(Debug)]
pub struct Lease {
    ended: CancellationToken,
    _release: DropGuard,
}

impl Lease {
    /// Resolves when the lease has expired or the bus is closing. Cancel-safe.
    pub async fn lost(&self) {
        self.ended.cancelled().await;
    }

    /// False once [`lost`](Self::lost) resolves.
    pub fn is_held(&self) -> bool {
        !self.ended.is_cancelled()
    }
}

/// Opens the lease stream. A new one is in memory, or on disk if NATS has no memory for it.
pub(crate) async fn open(
    jetstream: &JetStream,
    cluster: &str,
    replicas: usize,
) -> Result<stream::Config, Error> {
    let mut config = stream(cluster, replicas, StorageType::Memory);
    let mut opened = open_stream(jetstream, &config).await?;
    if opened.as_ref().is_err_and(is_too_large) {
        config.storage = StorageType::File;
        opened = open_stream(jetstream, &config).await?;
    }
    let info = opened.map_err(|error| Error::of_stream(&config, error))?;
    if info.config.max_bytes <= 0 && !reserve_memory(jetstream, info.config.clone()).await {
        return move_to_disk(jetstream, cluster, info.config.num_replicas).await;
    }
    Ok(info.config)
}

/// Gives a size to the stream of an earlier release. Returns false if NATS has no memory for it.
///
/// Trying a write instead would disturb all of JetStream: a server that refuses one gives up its
/// leadership of the cluster. After any other failure, the first refused write moves the stream.
async fn reserve_memory(jetstream: &JetStream, mut config: stream::Config) -> bool {
    config.max_bytes = STREAM_BYTES;
    let update = format!("STREAM.UPDATE.{}", config.name);
    match call::<stream::Info>(jetstream, update, &config).await {
        Ok(Err(error)) => error.error_code() != ErrorCode::MEMORY_RESOURCES_EXCEEDED,
        _ => true,
    }
}

/// Replaces the lease stream with one on disk. That ends every lease, as a restart of NATS does.
async fn move_to_disk(
    jetstream: &JetStream,
    cluster: &str,
    replicas: usize,
) -> Result<stream::Config, Error> {
    let config = stream(cluster, replicas, StorageType::File);
    tracing::warn!(
        stream = config.name,
        "NATS has no memory for leases; moving them to disk"
    );
    let delete = format!("STREAM.DELETE.{}", config.name);
    call::<serde_json::Value>(jetstream, delete, &json!({})).await??;
    let created = open_stream(jetstream, &config).await?;
    let info = created.map_err(|error| Error::of_stream(&config, error))?;
    Ok(info.config)
}

fn stream(cluster: &str, replicas: usize, storage: StorageType) -> stream::Config {
    stream::Config {
        name: format!("{cluster}_leases"),
        subjects: vec![format!("{cluster}.lease.*")],
        max_age: LEASE_TTL,
        max_bytes: STREAM_BYTES,
        max_messages_per_subject: 1,
        num_replicas: replicas,
        storage,
        ..stream::Config::default()
    }
}

impl Bus {
    /// Waits until this node holds the lease `name`. Never resolves once the bus is closing.
    pub async fn elect(&self, name: &str) -> Lease {
        let subject = self.subject(&["lease", name]);
        loop {
            if self.0.closing.is_cancelled() {
                return std::future::pending().await;
            }
            let requested = Instant::now();
            match self.claim(&subject, 0).await {
                Ok(Ok(revision)) => {
                    let ended = self.0.closing.child_token();
                    let holding = self
                        .clone()
                        .hold(subject, revision, requested, ended.clone());
                    tokio::spawn(holding);
                    let _release = ended.clone().drop_guard();
                    return Lease { ended, _release };
                }
                Ok(Err(_held)) => {}
                // NATS may have lost the stream.
                Err(_) => drop(open(self.jetstream(), self.name(), self.replicas()).await),
            }
            sleep(INTERVAL).await;
        }
    }

    /// The [node](Self::node) that holds the lease `name`.
    pub async fn leader(&self, name: &str) -> Result<Option<String>, Error> {
        let query = json!({ "last_by_subj": self.subject(&["lease", name]) });
        let stream = format!("{}_leases", self.name());
        let stored = Stored::get(self, &stream, &query).await?;
        Ok(stored.map(|it| String::from_utf8_lossy(&it.payload).into_owned()))
    }

    /// Stores a message that expires, which succeeds only if a majority of its replicas is up.
    pub async fn probe(&self) -> Result<(), Error> {
        let subject = self.subject(&["lease", "probe"]);
        self.write_lease(&subject, Request::new()).await??;
        Ok(())
    }

    /// Writes this node's id if the lease is at `revision`, or is free and that is 0.
    async fn claim(&self, subject: &str, revision: u64) -> ApiResult<u64> {
        let mut headers = HeaderMap::new();
        headers.insert(NATS_EXPECTED_LAST_SUBJECT_SEQUENCE, revision.to_string());
        let node = self.node().to_owned().into();
        let request = Request::new().headers(headers).payload(node);
        self.write_lease(subject, request).await
    }

    /// Publishes to the lease stream, or fails and moves it to disk if NATS has no memory left.
    async fn write_lease(&self, subject: &str, request: Request) -> ApiResult<u64> {
        let error = match publish(self, subject, request).await? {
            Err(error) if lack_of_room(&error, StorageType::Memory).is_some() => error,
            response => return Ok(response),
        };
        let name = &format!("{}_leases", self.name());
        if stream_info(self.jetstream(), name).await??.config.storage == StorageType::File {
            return Err(self.write_error(name, StorageType::File, error).await);
        }
        move_to_disk(self.jetstream(), self.name(), self.replicas()).await?;
        Err(Error::unavailable("the leases have moved to disk"))
    }

    async fn hold(self, subject: String, mut last: u64, since: Instant, ended: CancellationToken) {
        let _until_released = self.0.leases.clone().read_owned().await;
        let mut expiry = since + LEASE_TTL;
        // A renewal is never cancelled, since releasing needs the revision that it returns.
        while ended.run_until_cancelled(sleep(INTERVAL)).await.is_some() {
            let requested = Instant::now();
            match timeout_at(expiry, self.claim(&subject, last)).await {
                Ok(Ok(Ok(revision))) => (last, expiry) = (revision, requested + LEASE_TTL),
                Ok(Err(_)) if Instant::now() < expiry => {}
                _ => ended.cancel(),
            }
        }
        // Deleting by sequence number cannot remove a successor's entry.
        let delete = format!("STREAM.MSG.DELETE.{}_leases", self.name());
        let body = json!({ "seq": last, "no_erase": true });
        let _: ApiResult<serde_json::Value> = call(self.jetstream(), delete, &body).await;
    }
}
