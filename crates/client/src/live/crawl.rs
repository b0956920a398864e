//! Reads the links of the documents below a directory.

use std::collections::{BTreeSet, HashMap};

use tokio::task::JoinSet;
use views::Links;
use wire::{ContentHash, DocPath, Status};

use super::{LiveError, OnOutage};
use crate::{Client, Error, ListQuery, WatchError, Which};

/// The number of documents that a graph indexes.
pub(super) const DOCUMENTS_MAX: usize = 200_000;

/// Enough to hide the latency of a request, and well below a connection's request limit.
const CONCURRENT_FETCHES: usize = 8;

/// A document with its hash and links, or with `None` if it is gone or unreadable.
pub(super) type Crawled = (DocPath, Option<(ContentHash, Links)>);

#[derive(Clone, Debug)]
pub(super) struct Crawler {
    pub(super) client: Client,
    pub(super) directory: DocPath,
    pub(super) on_outage: OnOutage,
}

impl Crawler {
    /// Lists the directory tree, and returns the paths that differ from `known`. Cancel-safe.
    pub(super) async fn changed(
        &self,
        mut known: HashMap<DocPath, ContentHash>,
    ) -> Result<BTreeSet<DocPath>, LiveError> {
        let query = ListQuery {
            details: true,
            ..ListQuery::default()
        };
        let (mut changed, mut directories) = (BTreeSet::new(), vec![self.directory.clone()]);
        while let Some(directory) = directories.pop() {
            let list = || self.client.list_all(&directory, &query);
            let entries = match self.on_outage.run(list).await {
                Err(error) if is_absent(&error) => continue,
                result => result?,
            };
            for entry in entries {
                let Ok(path) = directory.child(&entry.name) else {
                    continue;
                };
                if entry.is_directory {
                    directories.push(path);
                } else if known
                    .remove(&path)
                    .is_none_or(|it| Some(it) != entry.content_hash)
                {
                    changed.insert(path);
                }
            }
            self.check_count(changed.len())?;
        }
        changed.extend(known.into_keys());
        Ok(changed)
    }

    /// Fetches and parses documents. Cancel-safe.
    pub(super) async fn read(&self, paths: BTreeSet<DocPath>) -> Result<Vec<Crawled>, LiveError> {
        let (mut paths, mut fetches, mut crawled) = (paths.into_iter(), JoinSet::new(), Vec::new());
        loop {
            for path in paths.by_ref().take(CONCURRENT_FETCHES - fetches.len()) {
                fetches.spawn(self.clone().read_one(path));
            }
            match fetches.join_next().await {
                Some(Ok(result)) => crawled.push(result?),
                Some(Err(error)) if error.is_panic() => {
                    std::panic::resume_unwind(error.into_panic())
                }
                Some(Err(_)) => return Err(WatchError::Stopped.into()),
                None => return Ok(crawled),
            }
        }
    }

    pub(super) fn check_count(&self, documents: usize) -> Result<(), LiveError> {
        if documents <= DOCUMENTS_MAX {
            return Ok(());
        }
        Err(LiveError::TooManyDocuments {
            directory: self.directory.clone(),
            max: DOCUMENTS_MAX,
        })
    }

    async fn read_one(self, path: DocPath) -> Result<Crawled, Error> {
        let fetch = || self.client.fetch(&path, Which::Current);
        let content = match self.on_outage.run(fetch).await {
            Ok(document) => {
                let links = Links::parse(&path, &String::from_utf8_lossy(&document.body));
                Some((document.content_hash, links))
            }
            Err(error) if is_absent(&error) => None,
            Err(error) => return Err(error),
        };
        Ok((path, content))
    }
}

fn is_absent(error: &Error) -> bool {
    use Status::{Archived, NotFound, NotPermitted, Unauthorized};
    matches!(
        error.status(),
        Some(Archived | NotFound | NotPermitted | Unauthorized)
    )
}
