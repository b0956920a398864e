//! Waits until one resource may have changed.

use std::collections::HashSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Instant;

use feed::Outlet;
use serde::Deserialize;
use source::{
    Batch, Code, Fault, ReadStatus, Reader, Recheck, Since, SubscribeOptions, Subscription,
};
use tokio::task::yield_now;
use tokio::time::sleep_until;
use views::LiveLookup;

use crate::api::Api;
use crate::uri::{Kind, Resource};

/// Paths that one watch remembers. Forgetting them only causes an extra notification.
const PATHS_MAX: usize = 256;

/// What to watch.
#[derive(Clone, Debug)]
pub(crate) enum Subject {
    /// Which documents exist.
    Paths,
    Resource(Resource),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    Changed,
    /// Changes were lost.
    Gap,
}

/// A reader of the subject's scope, which checks the caller's permissions on every read.
pub(crate) struct Watch {
    outlet: Arc<Outlet>,
    subscription: Arc<dyn Subscription>,
    reader: Box<dyn Reader>,
    filter: Filter,
    /// The revision of the permissions at the last read.
    grants: u64,
}

/// Decides which changes in the scope concern the subject.
enum Filter {
    All,
    /// Like `All`, but the content also depends on the permissions.
    Folder,
    /// The documents that are known to exist. A restored one looks like any other publish.
    Paths(HashSet<String>),
    Search(Search),
}

impl Watch {
    /// Every change after this returns is reported.
    pub(crate) async fn open(api: &Api, subject: &Subject) -> Result<Self, Fault> {
        let (scope, filter) = match subject {
            Subject::Paths => ("doc:/", Filter::Paths(HashSet::new())),
            Subject::Resource(it) => match it.kind {
                Kind::Document | Kind::Query => (&*it.scope, Filter::All),
                Kind::Folder => (&*it.scope, Filter::Folder),
                Kind::Search => (&*it.scope, Filter::Search(Search::new(&it.target))),
            },
        };
        let (context, sources) = (&api.server.context, &api.server.sources);
        let grants = context.signal.borrow().grants;
        let (mut client, access) = (context.client(api.principal.clone()), context.access());
        let decision =
            sources.authorize(&[scope], SubscribeOptions::default(), &mut client, &access);
        let (subscription, outlet) = (decision?.await?, Outlet::new());
        let (reader, _head) = subscription.open(&Since::Head, &outlet);
        let mut watch = Self {
            outlet,
            subscription,
            reader,
            filter,
            grants,
        };
        // A query begins with a snapshot, and a search with a run. Neither is a change.
        watch.read(api)?;
        watch.run_search(api).await?;
        Ok(watch)
    }

    /// Waits for the next event. An error ends the watch. Cancel-safe except for a search.
    pub(crate) async fn next(&mut self, api: &Api) -> Result<Event, Fault> {
        let context = &api.server.context;
        let mut signal = context.signal.subscribe();
        loop {
            yield_now().await;
            let (event, has_more) = self.read(api)?;
            if let Some(event) = event {
                return Ok(event);
            }
            if self.run_search(api).await? {
                return Ok(Event::Changed);
            }
            if has_more {
                continue;
            }
            let due = match &self.filter {
                Filter::Search(search) => search.lookup.deadline(),
                _ => None,
            };
            let due = due.unwrap_or_else(|| Instant::now() + context.limits.streams.heartbeat);
            tokio::select! {
                _ = poll_fn(|cx| self.outlet.poll_ready(cx)) => {}
                _ = signal.changed() => {}
                () = sleep_until(due.into()) => {}
            }
        }
    }

    /// Reads one batch. Also returns true if more is available.
    fn read(&mut self, api: &Api) -> Result<(Option<Event>, bool), Fault> {
        let context = &api.server.context;
        let grants = context.signal.borrow().grants;
        let (access, mut batch) = (context.access(), Batch::default());
        if let Recheck::End(code) = self.subscription.reauthorize(&access) {
            return Err(code.into());
        }
        let status = self.reader.read(&access, &mut batch);
        let mut is_changed = self.filter.handle_batch(&batch);
        if std::mem::replace(&mut self.grants, grants) != grants {
            is_changed |= self.filter.reset();
        }
        let event = match status {
            ReadStatus::Idle | ReadStatus::More => is_changed.then_some(Event::Changed),
            ReadStatus::Gap(..) => {
                self.filter.reset();
                Some(Event::Gap)
            }
            ReadStatus::Denied(code) => return Err(code.into()),
            ReadStatus::Closed | ReadStatus::Ended(_) | ReadStatus::Finished => {
                return Err(Code::Draining.into());
            }
        };
        Ok((event, status != ReadStatus::Idle))
    }

    async fn run_search(&mut self, api: &Api) -> Result<bool, Fault> {
        match &mut self.filter {
            Filter::Search(search) => search.run_if_due(api).await,
            _ => Ok(false),
        }
    }
}

#[derive(Deserialize)]
struct Change {
    op: String,
    name: String,
}

impl Filter {
    /// Returns true if the subject may have changed.
    fn handle_batch(&mut self, batch: &Batch) -> bool {
        let parse = |data| serde_json::from_slice::<Change>(data).ok();
        let changes = batch.iter().filter_map(|item| parse(&item.data));
        match self {
            // A query's heartbeat only reports whether it lags.
            Self::All | Self::Folder => batch
                .iter()
                .any(|item| item.kind != source::Kind::Frame("beat")),
            Self::Paths(known) => changes.fold(false, |is_changed, change| {
                if change.op == "archive" || known.len() >= PATHS_MAX {
                    known.clear();
                    return true;
                }
                known.insert(change.name) || is_changed
            }),
            Self::Search(search) => {
                changes.for_each(|change| search.handle_change(change.name));
                false
            }
        }
    }

    /// Forgets what it knows of the scope. Returns true if the subject lists documents, and so has
    /// to be read again.
    fn reset(&mut self) -> bool {
        match self {
            Self::All | Self::Folder => {}
            Self::Paths(known) => known.clear(),
            Self::Search(search) => {
                search.lookup.handle_gap(Instant::now());
                search.may_have_reverted = true;
            }
        }
        matches!(self, Self::Folder | Self::Paths(_))
    }
}

struct Search {
    target: String,
    lookup: LiveLookup<Match>,
    /// `None` while the folder does not exist.
    is_complete: Option<bool>,
    /// The documents that changed since the rows were last current.
    changed: HashSet<String>,
    /// Two runs may agree although the client read other rows between them.
    may_have_reverted: bool,
}

#[derive(Default, Deserialize)]
struct Matches {
    complete: Option<bool>,
    matches: Vec<Match>,
}

#[derive(Clone, PartialEq, Deserialize)]
struct Match {
    importance: String,
    path: String,
    tags: Vec<String>,
    title: String,
}

impl views::Row for Match {
    fn path(&self) -> &str {
        &self.path
    }
}

impl Search {
    fn new(target: &str) -> Self {
        Self {
            target: target.to_owned(),
            lookup: LiveLookup::new(Instant::now()),
            is_complete: None,
            changed: HashSet::new(),
            may_have_reverted: false,
        }
    }

    fn handle_change(&mut self, path: String) {
        self.lookup.handle_change(Instant::now());
        // Ties are ordered by modification time, so a change of a match can undo that of another
        // document.
        let may_undo =
            !self.changed.is_empty() && self.lookup.rows().iter().any(|it| it.path == path);
        if may_undo || !self.changed.insert(path) || self.changed.len() > PATHS_MAX {
            self.may_have_reverted = true;
            self.changed.clear();
        }
    }

    /// Returns true if the result may have changed.
    async fn run_if_due(&mut self, api: &Api) -> Result<bool, Fault> {
        if self.lookup.deadline().is_none() {
            self.changed.clear();
        }
        if !self.lookup.start(Instant::now()) {
            return Ok(false);
        }
        let Matches { complete, matches } = match api.get_json(&self.target).await {
            Err(fault) if fault.code == Code::NotFound => Matches::default(),
            matches => matches?,
        };
        let has_diff = !self.lookup.finish(matches).is_empty();
        let was_complete = std::mem::replace(&mut self.is_complete, complete);
        Ok(std::mem::take(&mut self.may_have_reverted) || has_diff || was_complete != complete)
    }
}
