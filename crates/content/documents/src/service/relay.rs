//! Serves the requests of relays.

use std::time::{Duration, Instant};

use auth::{Caller, Snapshot};
use jiff::Timestamp;
use wire::attachment::is_attachment;
use wire::{ContentHash, Cursor, DocPath};

use super::{Result, Service, ServiceError, log_read};
use crate::relay::{
    Availability, Call, INLINE_BODIES_MAX, INLINE_BYTES_MAX, Missing, Permissions, Query, Reply,
    Request, Response, Status, SyncOptions,
};
use crate::{Lookup, ReadError, Resolved, Unavailable, Which};

/// How long reading inline bodies may delay a relay's changes. The remaining bodies are omitted.
const INLINE_TIME_MAX: Duration = Duration::from_millis(100);

impl Service {
    /// Executes a request of the relay that authenticated as `relay`. An attachment is not found
    /// unless the relay `accepts_attachments`.
    pub fn serve_relay(
        &self,
        relay: &Caller,
        request: Request,
        accepts_attachments: bool,
    ) -> Result<Response> {
        let (grants, now) = (self.authority.current(), Timestamp::now());
        grants.snapshot(relay, now)?;
        let caller = match grants.is_relay(relay, now) {
            true => request.principal.into(),
            false => Caller::anonymous(),
        };
        if !matches!(request.call, Call::Sync(_)) {
            self.reach(request.after.as_ref())?;
        }
        let mut known = None;
        let reply = match request.call {
            Call::Content(hash) => self.read_content(&caller, hash),
            Call::List(dir, mut page) => {
                page.page_size = clamp_page_size(page.page_size);
                self.list(&caller, &dir, &page).map(Reply::List)
            }
            Call::Lookup(dir, query) => self.search(&caller, &dir, &query),
            Call::Read(path, _) if !accepts_attachments && self.has_attachment(&caller, &path) => {
                Ok(Reply::NotFound)
            }
            Call::Read(path, version) => self.read_path(&caller, &path, version),
            Call::Sync(options) => {
                known = options.permissions;
                self.status(&caller, &options).map(Reply::Sync)
            }
            Call::Versions(path, mut page) => {
                page.page_size = clamp_page_size(page.page_size);
                let page = self.versions(&caller, &path, &page);
                page.map(|page| Reply::Versions(page.into()))
            }
        };
        let mut reply = match reply {
            Err(ServiceError::Denied(_) | ServiceError::Read(ReadError::NotFound)) => {
                Reply::NotFound
            }
            reply => reply?,
        };
        // Read last, so that the permissions are at least as recent as the content.
        let grants = self.authority.current();
        let (snapshot, hash) = grants.snapshot(relay, Timestamp::now())?;
        if let Reply::Sync(status) = &mut reply
            && known != Some(*hash)
        {
            status.permissions = Some(Permissions(Snapshot::clone(snapshot)));
        }
        Ok(Response {
            permissions: *hash,
            reply,
        })
    }

    /// Ensures that the store has the changes up to `after`, which the relay has announced.
    fn reach(&self, after: Option<&Cursor>) -> Result<()> {
        self.refresh()?;
        let head = self.feed().head();
        if after.is_some_and(|after| after.epoch == head.epoch && after.seq > head.seq) {
            self.synchronize()?;
        }
        Ok(())
    }

    fn synchronize(&self) -> Result<()> {
        let result: std::result::Result<(), Unavailable> = match self.store.as_relay() {
            Some(relayed) => relayed.synchronize(),
            None => self.store.refresh(),
        };
        result.map_err(|error| ServiceError::Read(error.into()))
    }

    fn read_content(&self, caller: &Caller, hash: ContentHash) -> Result<Reply> {
        let fetched = self.fetch_by_hash(caller, &hash)?;
        let resolved = Resolved::ContentAddress(hash);
        Ok(Reply::Read(resolved, Ok(fetched.into())))
    }

    fn has_attachment(&self, caller: &Caller, path: &DocPath) -> bool {
        is_attachment(path.name())
            && !matches!(self.resolve_exact(caller, path), Ok(Resolved::Directory(_)))
    }

    /// Takes `path` byte for byte, because a relay caches and authorises the reply under it.
    fn read_path(&self, caller: &Caller, path: &DocPath, version: Option<u64>) -> Result<Reply> {
        let resolved = self.resolve_exact(caller, path)?;
        if !matches!(resolved, Resolved::Document(_)) {
            return Ok(Reply::Read(resolved, Err(Missing::NotFound)));
        }
        let which = version.map_or(Which::Current, Which::Version);
        let document = match self.fetch_exact(caller, path, which) {
            Ok(fetched) => Ok(fetched.into()),
            Err(ServiceError::Read(ReadError::Archived(_))) => Err(Missing::Archived),
            Err(ServiceError::Read(ReadError::NotFound)) => Err(Missing::NotFound),
            Err(error) => return Err(error),
        };
        Ok(Reply::Read(resolved, document))
    }

    fn search(&self, caller: &Caller, dir: &DocPath, query: &Query) -> Result<Reply> {
        // A relay has validated the query before it forwards it.
        let Ok(lookup) = Lookup::from_query(query) else {
            return Ok(Reply::NotFound);
        };
        self.check_directory(caller, dir)?;
        let matches = self
            .store_for(caller)
            .lookup(&lookup, dir, &self.document_filter(caller));
        log_read(dir, matches).map(Reply::Lookup)
    }

    fn status(&self, caller: &Caller, options: &SyncOptions) -> Result<Status> {
        let relayed = self.store.as_relay();
        if let (Some(relayed), Some(_)) = (relayed, &options.bodies) {
            relayed.enable_inline();
        }
        if options.catch_up && self.store.outage().is_none() {
            self.synchronize()?;
        }
        let bodies = self.inline_bodies(caller, options.bodies.as_deref().unwrap_or_default());
        let (oldest, newest) = self.feed().retained();
        Ok(Status {
            availability: match self.store.outage() {
                None => Availability::Available,
                Some(outage) if outage.ends_subscriptions => Availability::Unavailable,
                Some(_) => Availability::Interrupted,
            },
            chain: relayed.map(|it| it.chain()).unwrap_or_default(),
            origin: relayed.map(|it| it.origin()),
            newest: Cursor::new(oldest.epoch.clone(), newest),
            oldest,
            documents: self.health().documents,
            permissions: None,
            bodies,
        })
    }

    fn inline_bodies(&self, caller: &Caller, hashes: &[ContentHash]) -> Vec<String> {
        let began = Instant::now();
        let read = |hash| match self.store.as_relay() {
            Some(relayed) => relayed.inline_body(hash).map(|body| (*body).to_owned()),
            None => {
                let body = self.fetch_by_hash(caller, hash).ok()?.body;
                (body.len() <= INLINE_BYTES_MAX).then(|| String::from_utf8(body.into()).ok())?
            }
        };
        let mut bodies = Vec::new();
        for hash in hashes.iter().take(INLINE_BODIES_MAX) {
            bodies.extend(read(hash));
            if began.elapsed() > INLINE_TIME_MAX {
                break;
            }
        }
        bodies
    }
}

fn clamp_page_size(size: usize) -> usize {
    size.clamp(1, wire::limits::PAGE_ENTRIES_MAX)
}
