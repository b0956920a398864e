//! Requests to an object store, with deadlines and retries.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::Error::{AlreadyExists, NotFound, Precondition};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use tokio::time::{sleep, timeout};

use crate::Error;
use crate::format::random;
use crate::pacer::WRITE_INTERVAL;

/// The time allowed for one request and its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The same for transfers whose size grows with the number of documents.
const BULK_TIMEOUT: Duration = Duration::from_mins(10);

/// Attempts of an idempotent request. The pauses between them add up to at most 1.5 s.
const ATTEMPTS_MAX: u32 = 6;

/// Attempts of a request that meets a rate limit. Their pauses fit into [`REQUEST_TIMEOUT`].
const THROTTLED_ATTEMPTS_MAX: u32 = 4;

/// Requests that one operation has in flight.
pub(crate) const CONCURRENCY: usize = 32;

/// The objects below one prefix of a bucket. Cheap to clone.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    timeout: Duration,
}

impl Bucket {
    /// Wraps a client, which should not retry by itself.
    pub fn new(store: Arc<dyn ObjectStore>) -> Self {
        Self {
            store,
            timeout: REQUEST_TIMEOUT,
        }
    }

    /// Returns a handle for large transfers.
    pub(crate) fn bulk(&self) -> Self {
        Self {
            store: self.store.clone(),
            timeout: BULK_TIMEOUT,
        }
    }

    /// Reads an object and its version, if it exists.
    pub(crate) async fn get(&self, name: &Path) -> Result<Option<(Bytes, UpdateVersion)>, Error> {
        let get = || async {
            let response = match self.store.get(name).await {
                Err(NotFound { .. }) => return Ok(None),
                response => response?,
            };
            let version = UpdateVersion {
                e_tag: response.meta.e_tag.clone(),
                version: response.meta.version.clone(),
            };
            Ok(Some((response.bytes().await?, version)))
        };
        self.retry(get).await
    }

    /// Reads an object that must exist.
    pub(crate) async fn require(&self, name: &Path) -> Result<(Bytes, UpdateVersion), Error> {
        let object = self.get(name).await?;
        object.ok_or_else(|| Error::Missing(name.to_string()))
    }

    /// Writes an object unconditionally.
    pub(crate) async fn put(&self, name: &Path, bytes: Bytes) -> Result<UpdateVersion, Error> {
        let put = || self.store.put(name, bytes.clone().into());
        Ok(self.retry(put).await?.into())
    }

    /// Makes one attempt at a conditional write. After any error it may still have been applied.
    pub(crate) async fn put_if(
        &self,
        name: &Path,
        bytes: Bytes,
        condition: PutMode,
    ) -> Result<UpdateVersion, Error> {
        let put = self.store.put_opts(name, bytes.into(), condition.into());
        let result = timeout(self.timeout, put).await;
        Ok(result.map_err(|_| Error::Timeout(self.timeout))??.into())
    }

    /// Writes an object if it is still at version `old`, or absent for `None`. Returns the content
    /// that it has afterwards, which is another node's if that one came first.
    pub(crate) async fn swap(
        &self,
        name: &Path,
        old: Option<&UpdateVersion>,
        bytes: Bytes,
    ) -> Result<Bytes, Error> {
        let condition = old.cloned().map_or(PutMode::Create, PutMode::Update);
        let mut attempt = 0;
        loop {
            let Err(error) = self.put_if(name, bytes.clone(), condition.clone()).await else {
                return Ok(bytes);
            };
            attempt += 1;
            match self.get(name).await? {
                Some((stored, version)) if Some(&version) != old => return Ok(stored),
                _ => sleep(retry_delay(&error, attempt).ok_or(error)?).await,
            }
        }
    }

    /// Lists the objects below `prefix` in order of name.
    pub(crate) async fn list(&self, prefix: &Path) -> Result<Vec<ObjectMeta>, Error> {
        let list = || self.store.list(Some(prefix)).try_collect::<Vec<_>>();
        let mut objects = self.retry(list).await?;
        objects.sort_unstable_by(|a, b| a.location.cmp(&b.location));
        Ok(objects)
    }

    /// Deletes objects that nothing refers to. A failure only wastes space, so it is just logged.
    pub(crate) async fn discard(&self, names: Vec<Path>) {
        let delete = || async {
            let names = stream::iter(names.clone()).map(Ok).boxed();
            let mut results = self.store.delete_stream(names);
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        };
        match self.retry(delete).await {
            Ok(()) | Err(Error::Timeout(_)) => {}
            Err(error) => tracing::warn!(%error, "cannot delete an obsolete object"),
        }
    }

    /// Fails unless the store enforces both kinds of conditional write. It writes and deletes one
    /// object, which stays if the call is cancelled.
    pub async fn probe(&self) -> Result<(), Error> {
        let name = Path::from(format!("probes/{:016x}", random()));
        let update = PutMode::Update(self.put(&name, "probe".into()).await?);
        let result = self.check_conditions(&name, &update).await;
        self.discard(vec![name]).await;
        result
    }

    /// Tries each condition on the object `name`, whose current version `update` expects.
    async fn check_conditions(&self, name: &Path, update: &PutMode) -> Result<(), Error> {
        // A retry is also rejected if the first attempt was applied and its response lost.
        let is_updated =
            self.accepts(name, update).await? || self.require(name).await?.0 != "probe";
        let defect = if !is_updated {
            Some("rejects a valid If-Match")
        } else if self.accepts(name, update).await? {
            Some("ignores If-Match")
        } else if self.accepts(name, &PutMode::Create).await? {
            Some("ignores If-None-Match")
        } else {
            None
        };
        defect.map_or(Ok(()), |defect| Err(Error::Unconditional(defect)))
    }

    /// Writes new content with `condition`. Returns false if the store rejects the condition.
    async fn accepts(&self, name: &Path, condition: &PutMode) -> Result<bool, Error> {
        let content = Bytes::from(random().to_string());
        let put = || async {
            let options = condition.clone().into();
            match self
                .store
                .put_opts(name, content.clone().into(), options)
                .await
            {
                Err(AlreadyExists { .. } | Precondition { .. }) => Ok(false),
                result => result.map(|_| true),
            }
        };
        self.retry(put).await.map_err(|error| match condition {
            _ if !error.is_unimplemented() => error,
            PutMode::Create => Error::Unconditional("does not implement If-None-Match"),
            _ => Error::Unconditional("does not implement If-Match"),
        })
    }

    async fn retry<T, F>(&self, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let attempts = async {
            let mut attempt = 0;
            loop {
                let error = match request().await {
                    Ok(response) => return Ok(response),
                    Err(error) => Error::from(error),
                };
                attempt += 1;
                let Some(delay) = retry_delay(&error, attempt) else {
                    return Err(error);
                };
                sleep(delay).await;
            }
        };
        let result = timeout(self.timeout, Box::pin(attempts)).await;
        result.unwrap_or(Err(Error::Timeout(self.timeout)))
    }
}

/// A client's own `Debug` output may include credentials.
impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({})", self.store)
    }
}

/// The pause after `attempt` has failed with `error`, or `None` if it was the last.
fn retry_delay(error: &Error, attempt: u32) -> Option<Duration> {
    if error.is_throttled() {
        (attempt < THROTTLED_ATTEMPTS_MAX).then(|| WRITE_INTERVAL + back_off(2))
    } else {
        (attempt < ATTEMPTS_MAX && error.is_transient()).then(|| back_off(attempt))
    }
}

/// The pause after a failed attempt: up to 50 ms after the first, doubling to at most 800 ms.
pub(crate) fn back_off(attempt: u32) -> Duration {
    let half = 25 << (attempt.clamp(1, 5) - 1);
    Duration::from_millis(half + random() % half)
}
