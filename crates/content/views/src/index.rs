//! The links of a set of documents, by source and by destination.
//!
//! Links are stored unresolved, and resolved in each query. A link therefore follows documents as
//! they appear and vanish, and one index serves callers with different permissions: every query
//! gives the result that it would give if the unreadable documents did not exist.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use wire::DocPath;

use crate::link::{Link, Links, WikiName, path_candidates};

/// Decides whether the caller may read a document.
pub type CanRead<'a> = &'a dyn Fn(&DocPath) -> bool;

/// The outgoing links and backlinks of documents.
#[derive(Debug, Default)]
pub struct LinkIndex {
    documents: HashMap<DocPath, Links>,
    names: BTreeSet<(WikiName, DocPath)>,
    /// The documents that contain each link, by its [key](Link::key), sorted; never empty. Most
    /// lists are short, and a set would take three times their memory. `documents` shares the keys'
    /// strings.
    sources: HashMap<Link, VecDeque<DocPath>>,
}

/// What one call changed in a [`LinkIndex`], for [`LiveGraph`](crate::LiveGraph).
#[derive(Clone, Debug)]
pub struct IndexUpdate {
    pub(crate) path: DocPath,
    /// The links that the document gained or lost.
    pub(crate) edited: BTreeSet<Link>,
    /// The links that may resolve differently because the document appeared or vanished.
    pub(crate) redirected: Vec<Link>,
}

impl IndexUpdate {
    /// Returns true if the index is unchanged.
    pub fn is_empty(&self) -> bool {
        self.edited.is_empty() && self.redirected.is_empty()
    }
}

impl LinkIndex {
    /// Adds a document, or replaces its links.
    pub fn insert(&mut self, path: &DocPath, links: Links) -> IndexUpdate {
        self.replace(path, Some(links))
    }

    /// Removes a document that was archived.
    pub fn remove(&mut self, path: &DocPath) -> IndexUpdate {
        self.replace(path, None)
    }

    /// Returns the unresolved links of a document, or `None` if it is not indexed.
    pub fn links(&self, path: &DocPath) -> Option<&Links> {
        self.documents.get(path)
    }

    /// Returns all indexed documents, in no particular order.
    pub fn paths(&self) -> impl ExactSizeIterator<Item = &DocPath> {
        self.documents.keys()
    }

    /// Returns the document that `link` leads to from `source`.
    ///
    /// If a wiki link matches several documents, the one that shares the most directories with
    /// `source` wins, then the one with the fewest segments, then the first in byte order.
    pub fn resolve(&self, source: &DocPath, link: &Link, can_read: CanRead<'_>) -> Option<DocPath> {
        match link {
            Link::Path(path) => path_candidates(path)
                .find_map(|candidate| self.spellings(&candidate, can_read).into_iter().next()),
            Link::Wiki(name) => {
                let rank = |path: &&DocPath| {
                    let pairs = directories(source).zip(directories(path));
                    let shared = pairs.take_while(|(a, b)| a == b).count();
                    (Reverse(shared), path.segments().count(), (*path).clone())
                };
                self.named(name, can_read).min_by_key(rank).cloned()
            }
        }
    }

    /// Returns the other documents that `path` links to, sorted.
    pub fn outgoing(&self, path: &DocPath, can_read: CanRead<'_>) -> Vec<DocPath> {
        let links = self.links(path).filter(|_| can_read(path));
        let links = links.into_iter().flat_map(Links::as_slice);
        let targets = links.filter_map(|link| self.resolve(path, link, can_read));
        sorted_without(path, targets.collect())
    }

    /// Returns the other documents that link to `path`, sorted.
    pub fn backlinks(&self, path: &DocPath, can_read: CanRead<'_>) -> Vec<DocPath> {
        self.first_backlinks(path, usize::MAX, can_read)
    }

    /// Returns the first `count` [`backlinks`](Self::backlinks), without visiting the rest.
    pub fn first_backlinks(
        &self,
        path: &DocPath,
        count: usize,
        can_read: CanRead<'_>,
    ) -> Vec<DocPath> {
        if !self.is_visible(path, can_read) {
            return Vec::new();
        }
        let has_twin = self.spellings(path, can_read).len() > 1;
        let mut found = Vec::new();
        for link in Link::all_to(path) {
            let Some(sources) = self.sources.get(&link) else {
                continue;
            };
            let sources = sources.iter().filter(|it| *it != path && can_read(it));
            if let Link::Wiki(name) = &link {
                let winners = self.winners(name, can_read);
                let sources = sources.filter(|source| {
                    directories(source).rev().find_map(|it| winners.get(it)) == Some(&path)
                });
                found.extend(sources.take(count).cloned());
            } else if has_twin {
                let leads_here =
                    |own: &Link| self.resolve(path, own, can_read).as_ref() == Some(path);
                let sources = sources.filter(|source| {
                    self.documents[*source]
                        .with_key(&link)
                        .into_iter()
                        .any(leads_here)
                });
                found.extend(sources.take(count).cloned());
            } else if self.resolve(path, &link, can_read).as_ref() == Some(path) {
                found.extend(sources.take(count).cloned());
            }
        }
        let mut found = sorted_without(path, found);
        found.truncate(count);
        found
    }

    /// Returns the documents with a link that could lead to `path`, whether or not that exists.
    pub fn possible_backlinks(&self, path: &DocPath) -> BTreeSet<DocPath> {
        let keys = Link::all_to(path);
        let sources = keys.iter().filter_map(|key| self.sources.get(key));
        sources.flatten().cloned().collect()
    }

    /// Returns the readable documents at `path` in any Unicode form, the exact spelling first.
    fn spellings(&self, path: &DocPath, can_read: CanRead<'_>) -> Vec<DocPath> {
        let mut found = Vec::from_iter(self.is_visible(path, can_read).then(|| path.clone()));
        if !path.as_str().is_ascii() {
            let name = WikiName::of_document(path);
            let others = self.named(&name, can_read).filter(|other| *other != path);
            found.extend(others.filter(|other| other.is_equivalent(path)).cloned());
        }
        found
    }

    pub(crate) fn is_visible(&self, path: &DocPath, can_read: CanRead<'_>) -> bool {
        self.documents.contains_key(path) && can_read(path)
    }

    fn replace(&mut self, path: &DocPath, mut new: Option<Links>) -> IndexUpdate {
        let (path, old) = match self.documents.remove_entry(path) {
            Some((path, links)) => (path, Some(links)),
            None => (path.clone(), None),
        };
        let mut edited = BTreeSet::new();
        let mut kept = HashSet::new();
        for link in new.iter_mut().flat_map(|links| links.0.iter_mut()) {
            let entry = self.sources.entry(link.key());
            let key = entry.key().clone();
            if *link == key {
                link.clone_from(&key);
            }
            let sources = entry.or_default();
            if let Err(position) = sources.binary_search(&path) {
                sources.insert(position, path.clone());
            }
            if !old.as_ref().is_some_and(|links| links.contains(link)) {
                edited.insert(key.clone());
            }
            kept.extend(old.is_some().then_some(key));
        }
        for link in old.iter().flat_map(Links::as_slice) {
            if new.as_ref().is_some_and(|links| links.contains(link)) {
                continue;
            }
            let key = link.key();
            if !kept.contains(&key)
                && let Some(sources) = self.sources.get_mut(&key)
                && let Ok(position) = sources.binary_search(&path)
            {
                sources.remove(position);
                if sources.is_empty() {
                    self.sources.remove(&key);
                }
            }
            edited.insert(key);
        }
        let mut redirected = Vec::new();
        if old.is_some() != new.is_some() {
            redirected = Link::all_to(&path);
            let name = (WikiName::of_document(&path), path.clone());
            if !self.names.remove(&name) {
                self.names.insert(name);
            }
        }
        self.documents
            .extend(new.map(|links| (path.clone(), links)));
        IndexUpdate {
            path,
            edited,
            redirected,
        }
    }

    /// Returns the readable documents that match `name`.
    fn named<'a>(
        &'a self,
        name: &WikiName,
        can_read: CanRead<'_>,
    ) -> impl Iterator<Item = &'a DocPath> {
        self.names
            .range((name.clone(), DocPath::root())..)
            .take_while(move |(document, _)| name.matches(document))
            .map(|(_, path)| path)
            .filter(move |path| can_read(path))
    }

    /// Returns the best match of `name` below each directory that has one. This resolves a name
    /// for many sources in linear time, which matters for names such as `README`.
    fn winners(&self, name: &WikiName, can_read: CanRead<'_>) -> HashMap<&str, &DocPath> {
        let mut matches = Vec::from_iter(self.named(name, can_read));
        matches.sort_by_cached_key(|path| (path.segments().count(), *path));
        let mut winners = HashMap::new();
        for path in matches {
            for directory in directories(path) {
                winners.entry(directory).or_insert(path);
            }
        }
        winners
    }
}

/// Returns the directories that contain `path`, starting with the empty string for the root.
fn directories(path: &DocPath) -> impl DoubleEndedIterator<Item = &str> {
    let text = path.as_str();
    text.match_indices('/').map(|(end, _)| &text[..end])
}

fn sorted_without(excluded: &DocPath, mut paths: Vec<DocPath>) -> Vec<DocPath> {
    paths.retain(|path| path != excluded);
    paths.sort();
    paths.dedup();
    paths
}
