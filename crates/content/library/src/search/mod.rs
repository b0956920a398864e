//! Full-text search, on an SQLite FTS5 index that follows the feed.
//!
//! The first search starts the index. It holds nothing that the documents lack, so after any error
//! it is deleted and built again. A search waits briefly for it, and reports if it is still behind.
//! Searches and updates take turns on one connection; parsing and excerpts happen outside its lock.

mod database;
mod english;
mod excerpt;
mod query;
mod ranking;
mod record;
mod source_map;
mod text;
mod words;

use std::io;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use auth::Caller;
use documents::{Fetched, Lookup, Match, ReadError, Service, ServiceError, Store};
use mutex::lock;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tracing::{info, warn};
use views::CanRead;
use wire::{DocPath, Epoch};

use self::database::Database;
use self::excerpt::Source;
use self::ranking::Scratch;
use self::record::Record;
use crate::comments::without_comments;
use crate::indexer::{Freshness, Index, Indexer, Listing, Patience};
use crate::limits::EXCERPT_MATCHES_MAX;

pub use self::excerpt::{Excerpt, Location};
pub use self::query::{QueryTooLong, SearchQuery};

/// The result of a search.
#[derive(Clone, Debug, Default)]
pub struct SearchPage {
    /// The best matches, in order.
    pub hits: Vec<(Match, Excerpt)>,
    /// True if the limit cut off further matches that the caller can read.
    pub is_cut_off: bool,
    /// True if the index lacked documents or changes, so that the search should be repeated.
    pub is_indexing: bool,
}

#[derive(Debug)]
pub(crate) struct Search {
    service: Service,
    indexer: Indexer<SearchIndex>,
}

impl Search {
    pub(crate) fn new(
        service: Service,
        store: &dyn Store,
        directory: Option<PathBuf>,
        registry: &mut Registry,
    ) -> Self {
        let registry = registry.sub_registry_with_prefix("tidings_search");
        let index = SearchIndex {
            directory,
            database: Mutex::default(),
            scratch: Mutex::default(),
            updates: Counter::default(),
            commits: Counter::default(),
            excerpt_cost: Counter::default(),
        };
        let help = "Batches of updates to the search index";
        registry.register("commits", help, index.commits.clone());
        let help = "Bytes of text and positions of words read for excerpts";
        registry.register("excerpt_cost", help, index.excerpt_cost.clone());
        let help = "Versions written to the search index";
        registry.register("updates", help, index.updates.clone());
        let indexer = Indexer::new(index, service.clone(), store, registry);
        Self { service, indexer }
    }

    /// Searches below `folder`. `lookup` supplies the filter and the limit, and must have no terms.
    pub(crate) fn run(
        &self,
        caller: &Caller,
        folder: &DocPath,
        query: &SearchQuery,
        lookup: &Lookup,
    ) -> Result<SearchPage, ServiceError> {
        if query.matches_all {
            return self.list(caller, folder, lookup);
        }
        self.service.check_directory(caller, folder)?;
        let attempt = || {
            let freshness = self.indexer.catch_up(Patience::REQUEST);
            let can_read = self.service.read_filter(caller);
            let is_searched = |path: &DocPath| path.is_below(folder) && can_read(path);
            match self.indexer.index().search(query, lookup, &is_searched) {
                Ok(page) => Ok(SearchPage {
                    is_indexing: freshness != Freshness::Current,
                    ..page
                }),
                // The index is not open yet.
                Err(error) if is_closed(&error) && freshness != Freshness::Current => {
                    Ok(SearchPage {
                        is_indexing: true,
                        ..SearchPage::default()
                    })
                }
                Err(error) => {
                    self.indexer.rescan();
                    Err(ServiceError::Read(ReadError::Storage(error)))
                }
            }
        };
        attempt().or_else(|_| attempt())
    }

    /// A search without words needs no index, and has the order of LOOKUP.
    fn list(
        &self,
        caller: &Caller,
        folder: &DocPath,
        lookup: &Lookup,
    ) -> Result<SearchPage, ServiceError> {
        let page = self.service.lookup(caller, folder, lookup)?;
        let hits = page.matches.rows.into_iter().map(|mut row| {
            row.title = without_comments(&row.title);
            (row, Excerpt::default())
        });
        Ok(SearchPage {
            hits: hits.collect(),
            is_cut_off: !page.complete,
            is_indexing: false,
        })
    }
}

#[derive(Debug)]
struct SearchIndex {
    /// `None` keeps the index in memory.
    directory: Option<PathBuf>,
    /// `None` before the first scan, and between an error and the next scan.
    database: Mutex<Option<Database>>,
    scratch: Mutex<Scratch>,
    updates: Counter,
    commits: Counter,
    excerpt_cost: Counter,
}

impl SearchIndex {
    fn search(
        &self,
        query: &SearchQuery,
        lookup: &Lookup,
        can_read: CanRead<'_>,
    ) -> io::Result<SearchPage> {
        let (ranking, sources) = self.with_database(|database| {
            let scratch = &mut lock(&self.scratch);
            let ranking = ranking::rank(database, scratch, query, lookup, can_read)?;
            let shown = ranking.matches.iter().take(lookup.limit());
            let matches_max = EXCERPT_MATCHES_MAX / (shown.len() * ranking.terms.len()).max(1);
            let sources = shown.map(|(id, _)| Source::read(database, *id, &ranking, matches_max));
            let sources = sources.collect::<Result<Vec<_>, _>>()?;
            Ok((ranking, sources))
        })?;
        let is_cut_off = ranking.matches.len() > sources.len();
        self.excerpt_cost
            .inc_by(sources.iter().map(|source| source.cost as u64).sum());
        let excerpts = sources
            .into_iter()
            .map(|source| source.into_excerpt(&ranking));
        let excerpts = Vec::from_iter(excerpts);
        let rows = ranking.matches.into_iter().map(|(_, row)| row);
        Ok(SearchPage {
            hits: rows.zip(excerpts).collect(),
            is_cut_off,
            is_indexing: false,
        })
    }

    /// Deletes the index if `action` fails.
    fn with_database<T>(
        &self,
        action: impl FnOnce(&mut Database) -> database::Result<T>,
    ) -> io::Result<T> {
        let mut database = lock(&self.database);
        let closed = || io::Error::new(io::ErrorKind::NotConnected, "the index is closed");
        action(database.as_mut().ok_or_else(closed)?).map_err(|error| {
            warn!(%error, "the search index failed, and will be rebuilt");
            *database = None;
            io::Error::other(
                Database::delete(self.directory.as_deref())
                    .err()
                    .unwrap_or(error),
            )
        })
    }
}

fn is_closed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotConnected
}

impl Index for SearchIndex {
    const NAME: &str = "search index";

    /// A commit writes at least 15 pages, on the disk that document writes are waiting for.
    const BATCH_DELAY: Duration = Duration::from_millis(100);

    fn reconcile(&self, epoch: &Epoch, listed: Listing) -> io::Result<Vec<DocPath>> {
        let mut database = lock(&self.database);
        if database.as_ref().is_none_or(|open| open.epoch != *epoch) {
            *database = None;
            let directory = self.directory.as_deref();
            let opened = Database::open(directory, epoch).or_else(|reason| {
                info!(%reason, "rebuilding the search index");
                Database::delete(directory)?;
                Database::open(directory, epoch)
            });
            *database = Some(opened.map_err(io::Error::other)?);
        }
        drop(database);
        self.with_database(|database| database.reconcile(listed))
    }

    fn insert(&self, fetched: &Fetched) -> io::Result<()> {
        let record = Record::of(fetched);
        self.updates.inc();
        self.with_database(|database| database.insert(fetched, &record))
    }

    fn remove(&self, path: &DocPath) -> io::Result<()> {
        self.with_database(|database| database.remove(path))
    }

    fn commit(&self) -> io::Result<usize> {
        self.commits.inc();
        self.with_database(|database| database.commit().map(|()| database.documents.len()))
    }
}
