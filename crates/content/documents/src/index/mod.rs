//! What the store knows of its tree, in memory: the truth for reads while the process runs.
//!
//! **Promises.** A document has at least one version, and the highest is its current one. A name
//! is a directory or a document, never both, and no directory but the root is empty: a document
//! whose files are gone stays as an unlinked one. The hash
//! index holds exactly the versions of the tree. A listing is in byte order of names and is
//! continued after a name, so that a name which is there all the time comes exactly once however
//! the tree changes between two pages.
//!
//! **Cost.** Finding a document costs its depth and a logarithm of each directory's width; a
//! version is added at the cost of the last one however many there are; a page costs the names on
//! it and those passed over because the reader may not see them. Rights are asked by path
//! and can't be summed up beforehand: a directory with nothing readable in it is walked whole.
//!
//! **Leaves to others.** The store reads and writes the disk, decides the order of commits, and
//! holds the lock this sits behind: readers share it, and a change is applied after it is durable.
//! What looks at more than one place does so in parts, each with a look of its own at the index, so
//! that a change waits for one part at most ([`walk`], P2).
//! Nothing here touches the disk or the clock, so a kill loses only what opening reads again.
//!
//! One ordered map of whole paths was rejected: its order differs from that of names where a name
//! goes on with a character below the slash, and a directory would have to be skipped over.

mod document;
mod fold;
mod hashes;
mod metadata_pool;
mod page;
mod removed;
mod reservation;
mod tally;
mod term;
mod tree;
mod walk;

#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use jiff::Timestamp;
use wire::{ContentHash, DocPath};

use self::hashes::{HashIndex, Rank};
use self::reservation::Reserved;
use self::tree::{Directory, Found, Node};
use self::walk::Walk;
use crate::CanRead;
use crate::draft::DraftOptions;

pub(crate) use self::document::{Description, Document, Standing, VersionEntry};
pub use self::fold::{fold, is_invisible};
pub(crate) use self::metadata_pool::MetadataPool;
pub(crate) use self::page::{list, select, visit};
pub(crate) use self::removed::Removed;
pub(crate) use self::reservation::{Collision, Reservation};
pub(crate) use self::term::Term;

/// The directory beside a document's link under which its versions lie. A name that no write may
/// use and that no listing shows.
pub(crate) const VERSIONS: &str = "versions";

/// The tree of documents, the hash index over all their versions, and the writes in flight.
///
/// Its methods are of three kinds: those with `&self` and no effect read; `reserve` claims a path
/// for a write that is about to begin; those with `&mut self` apply what is already durable.
#[derive(Debug, Default)]
pub(crate) struct Index {
    root: Directory,
    hashes: HashIndex,
    metadata: MetadataPool,
    reserved: Arc<Reserved>,
    /// The numbers that removed documents have used.
    pub(crate) removed: Removed,
    len: usize,
}

impl Index {
    /// An empty tree.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Claims `path` for a write, unless a document or a directory is in the way. Hold the
    /// reservation until the new version is in the index, or the write has failed.
    pub(crate) fn reserve(&self, path: &DocPath) -> Result<Reservation, Collision> {
        self.reserved.reserve(&self.root, path, false)
    }

    /// Like [`reserve`](Self::reserve). If `options` ask for it, another spelling of the path or of
    /// one of its directories is in the way too.
    pub(crate) fn reserve_with(
        &self,
        path: &DocPath,
        options: DraftOptions,
    ) -> Result<Reservation, Collision> {
        if options.rejects_twin {
            self.reserved.reserve(&self.root, path, true)
        } else {
            self.reserve(path)
        }
    }

    /// See [`Store::spelling`](crate::Store::spelling).
    pub(crate) fn spelling(&self, path: &DocPath) -> DocPath {
        self.root.spelling(path).0
    }

    /// Adds a document as it was found on disk; gives it back if a document or a directory is in
    /// the way of it.
    pub(crate) fn insert_document(&mut self, mut document: Document) -> Result<(), Arc<Document>> {
        document.share_metadata(&mut self.metadata);
        let document = Arc::new(document);
        let path = document.path().clone();
        self.root.insert(document)?;
        self.len += 1;
        if let Found::Document(document) = self.root.find(&path) {
            for version in document.versions() {
                let rank = rank(document, version.number);
                self.hashes
                    .insert(version.content_hash, rank, &path, version.number);
            }
        }
        Ok(())
    }

    /// Applies a write: `entry` becomes the newest version of the document, which is made if it
    /// isn't there, and the document is live. False, with nothing changed, if a document or a
    /// directory is in the way, or the number isn't above those that are there.
    pub(crate) fn insert_version(
        &mut self,
        path: &DocPath,
        entry: VersionEntry,
        mut description: Description,
    ) -> bool {
        let Some(document) = self.document(path) else {
            let document = Document::new(path.clone(), Standing::Live, description, [entry]);
            return document.is_some_and(|document| self.insert_document(document).is_ok());
        };
        if entry.number <= document.current().number {
            return false;
        }
        description.share_metadata(&mut self.metadata);
        self.change(path, |document| {
            document.put(entry);
            document.describe(description);
            document.set_standing(Standing::Live);
        });
        true
    }

    /// Archives, unarchives or hides a document. False if there is none.
    pub(crate) fn set_standing(&mut self, path: &DocPath, standing: Standing) -> bool {
        self.change(path, |document| document.set_standing(standing))
    }

    /// Archives a document, or dates an archived one. False if there is none.
    pub(crate) fn archive(&mut self, path: &DocPath, time: Option<Timestamp>) -> bool {
        self.change(path, |document| {
            document.set_standing(Standing::Archived);
            document.set_archived_at(time);
        })
    }

    /// Forgets a document, except that its numbers stay used.
    pub(crate) fn remove_document(&mut self, path: &DocPath) -> Option<Arc<Document>> {
        let document = self.root.remove(path)?;
        for version in document.versions() {
            let rank = rank(&document, version.number);
            self.hashes
                .remove(version.content_hash, rank, path, version.number);
        }
        self.len -= 1;
        self.removed.insert(path, document.current().number);
        Some(document)
    }

    /// The next version at `path` follows this number.
    pub(crate) fn last_number(&self, path: &DocPath) -> u64 {
        match self.document(path) {
            Some(document) => document.current().number,
            None => self.removed.last_number(path),
        }
    }

    /// Applies what an edit by hand made of a version that is there: its entry, and for the
    /// current version what it says of itself. False if there is no such version.
    pub(crate) fn replace_version(
        &mut self,
        path: &DocPath,
        entry: VersionEntry,
        description: Option<Description>,
    ) -> bool {
        let Some(document) = self.document(path) else {
            return false;
        };
        let Some(old) = document.version(entry.number).cloned() else {
            return false;
        };
        let (number, hash) = (entry.number, entry.content_hash);
        let rank = rank(document, number);
        let is_current = number == document.current().number;
        self.hashes.remove(old.content_hash, rank, path, number);
        self.hashes.insert(hash, rank, path, number);
        self.root.update(path, |document| {
            document.put(entry);
            if let Some(description) = description.filter(|_| is_current) {
                document.describe(description);
            }
        });
        true
    }

    /// Forgets one version whose file is gone, unless it is the only one. If it was the current
    /// one, the version before it is current then, and `description` must be that one's. False if
    /// nothing was removed.
    pub(crate) fn remove_version(
        &mut self,
        path: &DocPath,
        number: u64,
        description: Option<Description>,
    ) -> bool {
        let mut taken = None;
        self.change(path, |document| {
            taken = document.take(number);
            if let Some(description) = description.filter(|_| taken.is_some()) {
                document.describe(description);
            }
        });
        let Some(version) = taken else {
            return false;
        };
        // Whatever its rank was, `change` left it the place of a former version.
        self.hashes
            .remove(version.content_hash, Rank::Former, path, number);
        true
    }

    /// The document at `path`, whatever its standing.
    pub(crate) fn document(&self, path: &DocPath) -> Option<&Document> {
        match self.root.find(path) {
            Found::Document(document) => Some(document),
            Found::Directory(_) | Found::DocumentAbove(_) | Found::Nothing => None,
        }
    }

    /// True if `path` is the root or holds documents, whatever their standing.
    pub(crate) fn is_directory(&self, path: &DocPath) -> bool {
        matches!(self.root.find(path), Found::Directory(_))
    }

    /// The number of documents, whatever their standing.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Every document, whatever its standing and its name.
    pub(crate) fn documents(&self) -> impl Iterator<Item = &Document> {
        Walk::whole(&self.root)
    }

    /// Returns every document, in no order. Later changes copy a document instead of affecting the
    /// snapshot, so it can be read without a lock.
    pub(crate) fn snapshot(&self) -> Vec<Arc<Document>> {
        let mut documents = Vec::with_capacity(self.len);
        let mut directories = vec![&self.root];
        while let Some(directory) = directories.pop() {
            for node in directory.children.values() {
                match node {
                    Node::Directory(below) => directories.push(below),
                    Node::Document(document) => documents.push(Arc::clone(document)),
                }
            }
        }
        documents
    }

    /// A version whose body has `hash` and that this reader may read: a current one of a live
    /// document if there is any, the smallest path first; else the newest of the others.
    pub(crate) fn find_hash(
        &self,
        hash: ContentHash,
        can_read: CanRead<'_>,
    ) -> Option<(&Document, u64)> {
        self.hashes
            .find(hash)
            .filter_map(|(path, number)| Some((self.document(path)?, number)))
            .find(|(document, _)| {
                document.standing() != Standing::Unlinked && can_read(document.path())
            })
    }

    fn directory(&self, path: &DocPath) -> Option<&Directory> {
        match self.root.find(path) {
            Found::Directory(directory) => Some(directory),
            Found::Document(_) | Found::DocumentAbove(_) | Found::Nothing => None,
        }
    }

    /// Changes a document and moves its current version's place in the hash index along. Versions
    /// that `change` adds have a place afterwards; one that it takes out keeps the place of a
    /// former version.
    fn change(&mut self, path: &DocPath, change: impl FnOnce(&mut Document)) -> bool {
        let Some(before) = self.document(path) else {
            return false;
        };
        let (current, old_rank) = (before.current(), rank(before, before.current().number));
        let (hash, number) = (current.content_hash, current.number);
        self.hashes.remove(hash, old_rank, path, number);
        self.hashes.insert(hash, Rank::Former, path, number);
        self.root.update(path, change);
        if let Found::Document(after) = self.root.find(path) {
            let (hash, number) = (after.current().content_hash, after.current().number);
            self.hashes.remove(hash, Rank::Former, path, number);
            self.hashes.insert(hash, rank(after, number), path, number);
        }
        true
    }
}

/// Where the version `number` of `document` stands in the hash index.
fn rank(document: &Document, number: u64) -> Rank {
    if document.is_live() && document.current().number == number {
        Rank::Current
    } else {
        Rank::Former
    }
}
