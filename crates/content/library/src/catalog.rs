//! The links and titles of all listed documents, and the names of attachments, in memory.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use documents::Fetched;
use views::{CanRead, LinkIndex, Links};
use wire::attachment::is_attachment;
use wire::{ContentHash, DocPath, Epoch};

use crate::attachment::Attachments;
use crate::comments::visible_summary;
use crate::indexer::{Index, Listing};

/// The indexed documents.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    pub(crate) attachments: Attachments,
    pub(crate) links: LinkIndex,
    /// Boxed, because the nodes of a map that is filled in order stay half empty.
    documents: BTreeMap<Key, Box<Entry>>,
}

/// A path that can be compared with a prefix such as `/notes/`, which is not a path itself.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key(DocPath);

impl Borrow<str> for Key {
    fn borrow(&self) -> &str {
        self.0.as_str()
    }
}

#[derive(Debug)]
struct Entry {
    title: Box<str>,
    /// `None` until the document has been read.
    version: Option<(u64, ContentHash)>,
}

impl Catalog {
    pub(crate) fn title<'a>(&'a self, path: &'a DocPath) -> &'a str {
        let entry = self.documents.get(path.as_str());
        entry.map_or_else(|| path.name(), |entry| &entry.title)
    }

    /// Returns true if there is a readable document below `path`, or one of its normal forms.
    pub(crate) fn is_folder(&self, path: &DocPath, can_read: CanRead<'_>) -> bool {
        let mut forms = vec![path.clone(), path.composed(), path.decomposed()];
        forms.dedup();
        forms
            .iter()
            .any(|form| self.is_exact_folder(form, can_read))
    }

    fn is_exact_folder(&self, path: &DocPath, can_read: CanRead<'_>) -> bool {
        let prefix = path.with_slash();
        let range = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let below = self.documents.range::<str, _>(range);
        let mut below =
            below.take_while(|(Key(document), _)| document.as_str().starts_with(&prefix));
        can_read(path) && below.any(|(Key(document), _)| can_read(document))
    }

    fn insert(&mut self, path: &DocPath, entry: Entry, links: Links) {
        self.links.insert(path, links);
        self.documents.insert(Key(path.clone()), Box::new(entry));
    }

    fn remove(&mut self, path: &DocPath) {
        self.links.remove(path);
        self.documents.remove(path.as_str());
    }
}

impl Entry {
    fn unread(path: &DocPath) -> Self {
        Self {
            title: path.name().into(),
            version: None,
        }
    }
}

/// A catalog that an indexer updates while requests read it.
#[derive(Debug, Default)]
pub(crate) struct SharedCatalog(RwLock<Catalog>);

impl SharedCatalog {
    /// Locks the catalog. The caller must not do I/O while it holds the lock.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Catalog> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Catalog> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index for SharedCatalog {
    const NAME: &str = "link index";
    const HAS_ATTACHMENTS: bool = true;

    /// Adds new paths at once, so that links to them resolve before they are read.
    fn reconcile(&self, _: &Epoch, listed: Listing) -> io::Result<Vec<DocPath>> {
        let mut gone = Vec::from_iter(self.read().links.paths().cloned());
        gone.retain(|path| !listed.contains_key(path));
        gone.iter().try_for_each(|path| self.remove(path))?;
        let mut stale = Vec::new();
        let mut attachments = Attachments::default();
        for (path, version) in listed {
            if is_attachment(path.name()) {
                attachments.set(&path, Some(version.0));
                continue;
            }
            let known = self
                .read()
                .documents
                .get(path.as_str())
                .map(|entry| entry.version);
            if known.is_none() {
                self.mark_unread(&path)?;
            }
            if known.flatten() != Some(version) {
                stale.push(path);
            }
        }
        self.write().attachments = attachments;
        Ok(stale)
    }

    fn set_attachment(&self, path: &DocPath, version: Option<u64>) -> io::Result<()> {
        self.write().attachments.set(path, version);
        Ok(())
    }

    fn insert(&self, fetched: &Fetched) -> io::Result<()> {
        let summary = visible_summary(fetched);
        let links = Links::parse(&fetched.path, &summary.text);
        let entry = Entry {
            title: summary.title.into(),
            version: Some((fetched.info.version, fetched.info.content_hash)),
        };
        self.write().insert(&fetched.path, entry, links);
        Ok(())
    }

    fn mark_unread(&self, path: &DocPath) -> io::Result<()> {
        self.write()
            .insert(path, Entry::unread(path), Links::default());
        Ok(())
    }

    fn remove(&self, path: &DocPath) -> io::Result<()> {
        self.write().remove(path);
        Ok(())
    }

    fn commit(&self) -> io::Result<usize> {
        Ok(self.read().documents.len())
    }
}
