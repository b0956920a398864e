//! The relay as a document [`Store`].

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};

use auth::{Authority, Caller};
use documents::relay::{Call, Missing, Principal, RelayStore, Reply, Request};
use documents::{
    CanRead, Change, Current, Fetched, Health, ListPage, ListRequest, Lookup, Matches, OpenError,
    Outage, ReadError, Resolved, StillAllowed, Store, Unavailable, VersionsPage, VersionsRequest,
    Which, WriteError, WriteOp, Written,
};
use feed::Feed;
use mutex::lock;
use source::BoxFuture;
use wire::{ContentHash, DocPath};

use crate::reader::{Target, Value};
use crate::state::State;
use crate::upstream::Error;
use crate::{Config, Stats};

/// A read-only copy of another server's documents. Clones share it.
///
/// It follows the upstream server until [`Store::close`] is called. Reads block, and must not run
/// on a thread that the runtime needs.
#[derive(Clone, Debug)]
pub struct Relay {
    state: Arc<State>,
    /// On whose behalf the reads that are not cached are made.
    principal: Principal,
}

impl Relay {
    /// Connects, installs the origin's permissions in `authority`, and loads the recent changes.
    /// Cancel-safe.
    pub async fn connect(config: Config, authority: Authority) -> Result<Self, Error> {
        let state = Arc::new(State::new(config, authority));
        state.backfill().await?;
        let task = state.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = task.stop.cancelled() => {}
                () = task.follow() => {}
                () = task.monitor() => {}
            }
        });
        Ok(Self {
            state,
            principal: Principal::Anonymous,
        })
    }

    /// Returns the counters.
    pub fn stats(&self) -> Stats {
        let (state, counters) = (&self.state, &self.state.counters);
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Stats {
            cache_bytes: state.reader.cache_bytes() as u64,
            cache_hits: read(&state.reader.hits),
            upstream_reads: read(&counters.reads),
            upstream_read_errors: read(&counters.read_errors),
            upstream_interruptions: read(&counters.interruptions),
            upstream_gaps: read(&counters.gaps),
            depth: self.chain().len() as u64,
        }
    }

    /// Runs a future on the relay's runtime and waits for its result.
    fn block_on<T: Send + 'static>(
        &self,
        future: impl Future<Output = Result<T, Unavailable>> + Send + 'static,
    ) -> Result<T, Unavailable> {
        let (sender, receiver) = mpsc::sync_channel(1);
        self.state
            .runtime
            .spawn(async move { sender.send(future.await).is_ok() });
        let stopped = |_| Unavailable::Unreachable("the relay is shutting down".to_owned());
        receiver.recv().map_err(stopped)?
    }

    /// Sends a read upstream. Returns only when the permissions are as recent as the reply.
    fn call(&self, principal: Principal, call: Call) -> Result<Reply, Unavailable> {
        let state = self.state.clone();
        state.check_available()?;
        state.counters.reads.fetch_add(1, Ordering::Relaxed);
        let mut after = state.feed.head();
        after.seq = after.seq.max(lock(&state.info).invalidated);
        let request = Request {
            after: Some(after),
            principal,
            call,
        };
        self.block_on(async move {
            let response = state.upstream.read(&request).await.map_err(|error| {
                state.counters.read_errors.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(%error, "upstream read failed");
                Unavailable::Unreachable(error.to_string())
            })?;
            if lock(&state.info).permissions != Some(response.permissions) {
                state.catch_up().await?;
            }
            Ok(response.reply)
        })
    }

    fn load(&self, principal: Principal, target: &Target) -> Result<Value, Unavailable> {
        let (call, missing) = match target {
            Target::Content(hash) => (Call::Content(*hash), Resolved::ContentAddress(*hash)),
            Target::Path((path, version)) => (
                Call::Read(path.clone(), *version),
                Resolved::Nothing(path.clone()),
            ),
        };
        let (resolved, document) = match self.call(principal, call)? {
            Reply::Read(resolved, document) => (resolved, document.map(Fetched::from)),
            _ => (missing, Err(Missing::NotFound)),
        };
        Ok(Value { resolved, document })
    }

    /// Reads through the cache, with the relay's own permissions.
    fn read(&self, target: &Target, filter: CanRead) -> Result<Value, Unavailable> {
        let load = || self.load(Principal::Relay, target);
        self.state.reader.read(target, filter, load)
    }

    fn read_path(&self, path: &DocPath, version: Option<u64>) -> Result<Value, Unavailable> {
        self.read(&Target::Path((path.clone(), version)), &|_| true)
    }
}

impl Store for Relay {
    fn feed(&self) -> &Feed<Change> {
        &self.state.feed
    }

    fn health(&self) -> Health {
        Health {
            poisoned: None,
            documents: lock(&self.state.info).documents,
        }
    }

    fn resolve(&self, path: &DocPath) -> Resolved {
        let resolved = self.try_resolve(path);
        resolved.unwrap_or_else(|_| Resolved::Nothing(path.clone()))
    }

    fn current(&self, path: &DocPath) -> Result<Current, ReadError> {
        let newest = VersionsRequest {
            page_size: 1,
            before: None,
        };
        let page = self.versions(path, &newest)?;
        let &(version, _, hash) = page.versions.first().ok_or(ReadError::NotFound)?;
        Ok(Current {
            version,
            hash,
            archived: page.archived,
        })
    }

    fn current_number(&self, path: &DocPath) -> Option<u64> {
        lock(&self.state.recent).version(path)
    }

    fn fetch(&self, path: &DocPath, which: Which) -> Result<Fetched, ReadError> {
        let version = match which {
            Which::Current => None,
            Which::Version(version) => Some(version),
        };
        // The current version is usually cached, because the service has just resolved the path.
        let document = match self.read_path(path, None)?.document {
            Ok(current) if version == Some(current.info.version) => Ok(current),
            _ if version.is_some() => self.read_path(path, version)?.document,
            current => current,
        };
        document.map_err(|missing| match missing {
            Missing::Archived => ReadError::Archived(path.clone()),
            Missing::NotFound => ReadError::NotFound,
        })
    }

    fn fetch_by_hash(&self, hash: &ContentHash, filter: CanRead) -> Result<Fetched, ReadError> {
        let target = Target::Content(*hash);
        let document = match self.read(&target, filter)?.document {
            // The caller may be able to read another document with the same content.
            Ok(found) if !filter(&found.path) => self.load(self.principal, &target)?.document,
            document => document,
        };
        document.map_err(|_| ReadError::NotFound)
    }

    fn list(&self, dir: &DocPath, page: &ListRequest, _: CanRead) -> Result<ListPage, ReadError> {
        match self.call(self.principal, Call::List(dir.clone(), page.clone()))? {
            Reply::List(page) => Ok(page),
            _ => Err(ReadError::NotFound),
        }
    }

    fn versions(&self, path: &DocPath, page: &VersionsRequest) -> Result<VersionsPage, ReadError> {
        match self.call(self.principal, Call::Versions(path.clone(), *page))? {
            Reply::Versions(page) => Ok(page.into()),
            _ => Err(ReadError::NotFound),
        }
    }

    fn lookup(&self, query: &Lookup, dir: &DocPath, _: CanRead) -> Result<Matches, ReadError> {
        match self.call(self.principal, Call::Lookup(dir.clone(), query.to_query()))? {
            Reply::Lookup(matches) => Ok(matches),
            _ => Err(ReadError::NotFound),
        }
    }

    fn write(&self, _: WriteOp, _: StillAllowed) -> Result<Written, WriteError> {
        Err(WriteError::NotPermitted)
    }

    /// Reads do not wait for the origin, but fail once the permissions may be too old.
    fn refresh(&self) -> Result<(), Unavailable> {
        match self.outage() {
            Some(outage) if outage.ends_subscriptions => {
                Err(Unavailable::Unreachable(outage.reason.to_string()))
            }
            _ => Ok(()),
        }
    }

    fn catch_up(&self) -> Option<BoxFuture<Result<(), Unavailable>>> {
        let state = self.state.clone();
        Some(Box::pin(async move { state.catch_up().await }))
    }

    fn outage(&self) -> Option<Outage> {
        self.state.outage.load().as_deref().cloned()
    }

    fn as_relay(&self) -> Option<&dyn RelayStore> {
        Some(self)
    }

    /// Blocks until the upstream connections are closed.
    fn close(&self) -> Result<(), OpenError> {
        self.state.feed.close();
        self.state.stop.cancel();
        let upstream = self.state.upstream.clone();
        // It fails only without a runtime, and then there are no connections.
        let _ = self.block_on(async move {
            upstream.close().await;
            Ok(())
        });
        Ok(())
    }
}

impl RelayStore for Relay {
    fn origin(&self) -> String {
        let origin = lock(&self.state.info).origin.clone();
        origin.unwrap_or_else(|| format!("mark://{}", self.state.config.upstream))
    }

    fn chain(&self) -> Vec<String> {
        let mut chain = lock(&self.state.info).chain.clone();
        chain.insert(0, self.state.id.clone());
        chain
    }

    fn for_caller(&self, caller: &Caller) -> Arc<dyn Store> {
        Arc::new(Self {
            state: self.state.clone(),
            principal: caller.into(),
        })
    }

    fn try_resolve(&self, path: &DocPath) -> Result<Resolved, ReadError> {
        match path.content_address() {
            Some(hash) => Ok(Resolved::ContentAddress(hash)),
            None => Ok(self.read_path(path, None)?.resolved),
        }
    }

    fn synchronize(&self) -> Result<(), Unavailable> {
        let state = self.state.clone();
        self.block_on(async move { state.catch_up().await })
    }

    fn enable_inline(&self) {
        self.state.wants_bodies.store(true, Ordering::SeqCst);
    }

    fn inline_body(&self, hash: &ContentHash) -> Option<Arc<str>> {
        lock(&self.state.recent).body(hash)
    }
}
