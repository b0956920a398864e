//! The tree of directories: names in byte order, each a directory or a document and never both.

use std::collections::BTreeMap;
use std::iter::once;
use std::sync::Arc;

use unicode_normalization::{UnicodeNormalization, is_nfc};
use wire::DocPath;

use super::document::Document;
use super::tally::Tally;
use crate::spelling::respell;

/// A directory that holds at least one document at some depth; only the root may be empty.
#[derive(Debug, Default)]
pub(super) struct Directory {
    pub(super) children: BTreeMap<Box<str>, Node>,
    pub(super) tally: Tally,
    /// The names in `children` that are not in Unicode NFC, by their NFC.
    variants: BTreeMap<String, Vec<Box<str>>>,
}

/// What a name stands for. Boxed, so that a wide directory's map stays small.
#[derive(Debug)]
pub(super) enum Node {
    Directory(Box<Directory>),
    /// Shared only with the snapshot of a checkpoint.
    Document(Arc<Document>),
}

/// True for names that are fetched by those who know them and never listed.
pub(super) fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || name == super::VERSIONS
}

/// What stands on the way to a path, or at it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Found<'a> {
    /// The directory at the path.
    Directory(&'a Directory),
    /// The document at the path.
    Document(&'a Document),
    /// A document above the path, where a directory would have to be.
    DocumentAbove(&'a Document),
    /// Nothing, and nothing is in the way.
    Nothing,
}

impl Directory {
    pub(super) fn find(&self, path: &DocPath) -> Found<'_> {
        let mut directory = self;
        let mut names = path.segments();
        while let Some(name) = names.next() {
            match directory.children.get(name) {
                Some(Node::Directory(next)) => directory = next,
                Some(Node::Document(document)) if names.next().is_none() => {
                    return Found::Document(document);
                }
                Some(Node::Document(document)) => return Found::DocumentAbove(document),
                None => return Found::Nothing,
            }
        }
        Found::Directory(directory)
    }

    /// Returns `path` with its names spelled as they are stored, and how many of them are stored.
    /// Among twins, the one that has more of the path wins, and then the exact spelling.
    pub(super) fn spelling(&self, path: &DocPath) -> (DocPath, usize) {
        // Each branch has the stored names so far, and the directory that they lead to.
        let mut branches = vec![(Vec::new(), Some(self))];
        for name in path.segments() {
            let mut longer = Vec::new();
            for (names, directory) in &branches {
                for (stored, node) in directory.iter().flat_map(|parent| parent.equivalents(name)) {
                    let below = match node {
                        Node::Directory(below) => Some(&**below),
                        Node::Document(_) => None,
                    };
                    longer.push(([names.as_slice(), &[stored]].concat(), below));
                }
            }
            if longer.is_empty() {
                break;
            }
            branches = longer;
        }
        let (names, _) = branches.swap_remove(0);
        let depth = names.len();
        (respell(path, names), depth)
    }

    /// Returns the children that are called `name` in some Unicode form, the exact one first.
    fn equivalents(&self, name: &str) -> Vec<(&str, &Node)> {
        let composed = String::from_iter(name.nfc());
        let variants = self.variants.get(&composed).into_iter().flatten();
        let others = once(&*composed).chain(variants.map(|variant| &**variant));
        once(name)
            .chain(others.filter(|other| *other != name))
            .filter_map(|spelling| self.children.get_key_value(spelling))
            .map(|(stored, node)| (&**stored, node))
            .collect()
    }

    /// Puts `document` at its path; gives it back if a document or a directory is in the way.
    pub(super) fn insert(&mut self, document: Arc<Document>) -> Result<(), Arc<Document>> {
        if document.path().is_root() || !matches!(self.find(document.path()), Found::Nothing) {
            return Err(document);
        }
        let path = document.path().clone();
        let tally = document.tally();
        let mut directory = &mut *self;
        let mut names = path.segments().peekable();
        while let Some(name) = names.next() {
            if !name.is_ascii() && !directory.children.contains_key(name) && !is_nfc(name) {
                let variants = directory.variants.entry(name.nfc().collect()).or_default();
                variants.push(name.into());
                // Every node of a cluster must choose the same twin.
                variants.sort_unstable();
            }
            if names.peek().is_none() {
                directory
                    .children
                    .insert(name.into(), Node::Document(document));
                break;
            }
            let node = directory
                .children
                .entry(name.into())
                .or_insert_with(|| Node::Directory(Box::default()));
            let Node::Directory(next) = node else {
                unreachable!("no document lies above a path where nothing was found");
            };
            directory = next;
        }
        self.count(&path, Tally::default(), tally);
        Ok(())
    }

    /// Removes the document at `path`, and the directories that hold nothing else.
    pub(super) fn remove(&mut self, path: &DocPath) -> Option<Arc<Document>> {
        // The depth of the last directory on the way that stays.
        let mut kept_depth = 0;
        let mut directory = &*self;
        let mut names = path.segments().enumerate();
        let document = loop {
            let (depth, name) = names.next()?;
            if directory.children.len() > 1 {
                kept_depth = depth;
            }
            match directory.children.get(name)? {
                Node::Directory(next) => directory = next,
                Node::Document(document) => {
                    break names.next().is_none().then(|| document.clone())?;
                }
            }
        };
        self.count(path, document.tally(), Tally::default());
        let mut kept = self;
        let mut names = path.segments();
        for name in names.by_ref().take(kept_depth) {
            let Some(Node::Directory(next)) = kept.children.get_mut(name) else {
                unreachable!("only directories lie above a document");
            };
            kept = next;
        }
        let name = names.next()?;
        kept.children.remove(name);
        let composed = String::from_iter(name.nfc());
        if let Some(variants) = kept.variants.get_mut(&composed) {
            variants.retain(|variant| **variant != *name);
            if variants.is_empty() {
                kept.variants.remove(&composed);
            }
        }
        Some(document)
    }

    /// Changes the document at `path` in place.
    pub(super) fn update<R>(
        &mut self,
        path: &DocPath,
        change: impl FnOnce(&mut Document) -> R,
    ) -> Option<R> {
        let document = self.document_mut(path)?;
        let before = document.tally();
        let result = change(document);
        let after = document.tally();
        if before != after {
            self.count(path, before, after);
        }
        Some(result)
    }

    fn document_mut(&mut self, path: &DocPath) -> Option<&mut Document> {
        let mut directory = self;
        let mut names = path.segments();
        loop {
            match directory.children.get_mut(names.next()?)? {
                Node::Directory(next) => directory = next,
                Node::Document(document) => {
                    return names.next().is_none().then(|| Arc::make_mut(document));
                }
            }
        }
    }

    /// Replaces what the document at `path` counts for in the directories that can show it:
    /// those below the last hidden name of the path.
    fn count(&mut self, path: &DocPath, before: Tally, after: Tally) {
        let mut hidden = path.segments().filter(|name| is_hidden(name)).count();
        let mut directory = self;
        for name in path.segments() {
            if hidden == 0 {
                directory.tally.replace(before, after);
            }
            hidden -= usize::from(is_hidden(name));
            match directory.children.get_mut(name) {
                Some(Node::Directory(next)) => directory = next,
                Some(Node::Document(_)) | None => return,
            }
        }
    }
}
