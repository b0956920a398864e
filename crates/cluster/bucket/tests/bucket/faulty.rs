//! An object store that counts requests and injects faults.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

use crate::support::Objects;

/// What happens to one write of the head. The number is the HTTP status that the node sees.
pub(crate) enum Fault {
    /// It is not applied.
    Reject(u16),
    /// It is applied, the function runs, and then the response is replaced.
    LoseResponse(u16, Box<dyn FnOnce() + Send>),
    /// It fails, but is applied just before the next write.
    ArriveLate,
    /// The function runs first.
    Race(Box<dyn FnOnce() + Send>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) gets: usize,
    pub(crate) puts: usize,
    pub(crate) others: usize,
    pub(crate) put_bytes: usize,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) counts: Counts,
    pub(crate) head_faults: VecDeque<Fault>,
    /// The next so many reads and writes fail with 503.
    pub(crate) failures: usize,
    /// Conditions for which this returns true are ignored.
    pub(crate) ignores: Option<fn(&PutMode) -> bool>,
    late: Option<(PutPayload, PutOptions)>,
}

pub(crate) struct Faulty {
    inner: Objects,
    state: Mutex<State>,
}

impl Faulty {
    /// Returns the controls, and the same wrapper as a store.
    pub(crate) fn wrap(inner: &Objects) -> (Arc<Self>, Objects) {
        let faulty = Arc::new(Self {
            inner: inner.clone(),
            state: Mutex::default(),
        });
        (faulty.clone(), faulty)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn take_counts(&self) -> Counts {
        std::mem::take(&mut self.state().counts)
    }

    fn admit(&self, count: impl FnOnce(&mut Counts)) -> Result<()> {
        let mut state = self.state();
        count(&mut state.counts);
        let Some(remaining) = state.failures.checked_sub(1) else {
            return Ok(());
        };
        state.failures = remaining;
        Err(error(503))
    }
}

/// The error to which the S3 client maps `status`.
fn error(status: u16) -> Error {
    let (path, source) = (String::new(), format!("injected {status}").into());
    match status {
        403 => Error::PermissionDenied { path, source },
        409 => Error::AlreadyExists { path, source },
        412 => Error::Precondition { path, source },
        429 => Error::Generic {
            store: "faulty",
            source: "status code: 429 Too Many Requests".into(),
        },
        _ => Error::Generic {
            store: "faulty",
            source,
        },
    }
}

#[async_trait::async_trait]
impl ObjectStore for Faulty {
    async fn put_opts(
        &self,
        name: &Path,
        data: PutPayload,
        mut options: PutOptions,
    ) -> Result<PutResult> {
        self.admit(|counts| {
            counts.puts += 1;
            counts.put_bytes += data.content_length();
        })?;
        if self.state().ignores.is_some_and(|it| it(&options.mode)) {
            options.mode = PutMode::Overwrite;
        }
        if name.as_ref() != "head" {
            return self.inner.put_opts(name, data, options).await;
        }
        let late = self.state().late.take();
        if let Some((data, options)) = late {
            self.inner.put_opts(name, data, options).await.unwrap();
        }
        let fault = self.state().head_faults.pop_front();
        match fault {
            None => {}
            Some(Fault::Reject(status)) => return Err(error(status)),
            Some(Fault::LoseResponse(status, meanwhile)) => {
                self.inner.put_opts(name, data, options).await?;
                tokio::task::spawn_blocking(meanwhile).await.unwrap();
                return Err(error(status));
            }
            Some(Fault::ArriveLate) => {
                self.state().late = Some((data, options));
                return Err(error(504));
            }
            Some(Fault::Race(rival)) => tokio::task::spawn_blocking(rival).await.unwrap(),
        }
        self.inner.put_opts(name, data, options).await
    }

    async fn put_multipart_opts(
        &self,
        name: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.admit(|counts| counts.others += 1)?;
        self.inner.put_multipart_opts(name, options).await
    }

    async fn get_opts(&self, name: &Path, options: GetOptions) -> Result<GetResult> {
        self.admit(|counts| counts.gets += 1)?;
        self.inner.get_opts(name, options).await
    }

    fn delete_stream(
        &self,
        names: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.state().counts.others += 1;
        self.inner.delete_stream(names)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.state().counts.others += 1;
        self.inner.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.admit(|counts| counts.others += 1)?;
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.admit(|counts| counts.others += 1)?;
        self.inner.copy_opts(from, to, options).await
    }
}

impl fmt::Debug for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Faulty")
    }
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Faulty")
    }
}
