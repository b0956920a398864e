//! Walks through the documents below a directory, in parts.
//!
//! Whoever walks holds the index, and a writer waits for them. So a walk stops after some names and
//! says where it goes on: between two parts the index is free, and may be another one afterwards.
//! A document that is there all the time is met once; others may be met or not.

use std::collections::btree_map;
use std::ops::{Bound, ControlFlow, Deref};
use std::thread;

use wire::DocPath;

use super::Index;
use super::document::Document;
use super::tree::{Directory, Node, is_hidden};

/// How many names one part meets: some tenths of a millisecond of work. In the tests of this crate
/// it is a few, so that they go on from everywhere.
pub(super) const PART_NAMES: usize = if cfg!(test) { 3 } else { 1024 };

/// What a walk leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// Nothing.
    All,
    /// What no listing shows: hidden names, documents whose link is gone, and archived ones unless
    /// they are wanted.
    Listed {
        /// Archived documents are wanted.
        archived: bool,
    },
}

impl Reach {
    fn passes(self, name: &str, node: &Node) -> bool {
        match (self, node) {
            (Self::All, _) => true,
            (Self::Listed { archived }, Node::Document(document)) => {
                !document.is_hidden() && (document.is_live() || archived && document.is_archived())
            }
            (Self::Listed { archived }, Node::Directory(directory)) => {
                !directory.tally.is_empty(archived) && !is_hidden(name)
            }
        }
    }
}

/// Where a walk goes on: behind the last name that was met in each open directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bookmark(Vec<Box<str>>);

impl Bookmark {
    /// Behind `name` in the directory that is walked.
    pub(super) fn after(name: &str) -> Self {
        Self(vec![name.into()])
    }

    /// Before the first name.
    pub(super) fn start() -> Self {
        Self::after("")
    }
}

/// Walks below the directory `path` and hands each part to `read`, until that breaks off. `look`
/// gives the index for one part at a time. `None` if there is no such directory.
pub(super) fn in_parts<I: Deref<Target = Index>, T>(
    look: &impl Fn() -> I,
    path: &DocPath,
    start: Bookmark,
    reach: Reach,
    mut read: impl FnMut(&mut Walk<'_>) -> ControlFlow<T>,
) -> Option<ControlFlow<T>> {
    let mut next = Some(start);
    while let Some(from) = next {
        let index = look();
        let mut part = Walk::part(index.directory(path)?, &from, reach);
        let flow = read(&mut part);
        if flow.is_break() {
            return Some(flow);
        }
        next = part.rest();
        drop(index);
        // A writer that waited was woken by that; it comes too late if the next part begins first.
        thread::yield_now();
    }
    Some(ControlFlow::Continue(()))
}

/// Every document below a directory, in byte order of names at each level.
#[derive(Debug)]
pub(super) struct Walk<'a> {
    /// The directories that are open, the deepest last. A stack, because a path may be two
    /// thousand names deep.
    open: Vec<Open<'a>>,
    reach: Reach,
    /// Names that this part may still meet.
    left: usize,
}

#[derive(Debug)]
struct Open<'a> {
    rest: btree_map::Range<'a, Box<str>, Node>,
    /// The last name that was met.
    at: &'a str,
}

impl<'a> Open<'a> {
    fn after(directory: &'a Directory, at: &'a str) -> Self {
        let behind = (Bound::Excluded(at), Bound::Unbounded);
        Self {
            rest: directory.children.range::<str, _>(behind),
            at,
        }
    }
}

impl<'a> Walk<'a> {
    /// Everything, in one part.
    pub(super) fn whole(directory: &'a Directory) -> Self {
        Self {
            open: vec![Open::after(directory, "")],
            reach: Reach::All,
            left: usize::MAX,
        }
    }

    /// The part behind `from`.
    fn part(directory: &'a Directory, from: &'a Bookmark, reach: Reach) -> Self {
        let mut open = Vec::with_capacity(from.0.len());
        let mut next = Some(directory);
        for name in &from.0 {
            let Some(directory) = next else {
                break;
            };
            open.push(Open::after(directory, name));
            next = match directory.children.get(name) {
                Some(Node::Directory(next)) => Some(next),
                Some(Node::Document(_)) | None => None,
            };
        }
        Self {
            open,
            reach,
            left: PART_NAMES,
        }
    }

    /// The name in the walked directory under which the last document was met, and whether it is
    /// the document's own.
    pub(super) fn top(&self) -> Option<(&'a str, bool)> {
        let top = self.open.first()?;
        Some((top.at, self.open.len() == 1))
    }

    /// Passes over the rest of what lies under that name.
    pub(super) fn leave_top(&mut self) {
        self.open.truncate(1);
    }

    /// Where the next part goes on; `None` if everything was met.
    fn rest(self) -> Option<Bookmark> {
        let met = |open: &Open<'_>| open.at.into();
        (!self.open.is_empty()).then(|| Bookmark(self.open.iter().map(met).collect()))
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = &'a Document;

    fn next(&mut self) -> Option<&'a Document> {
        while self.left > 0 {
            let open = self.open.last_mut()?;
            let Some((name, node)) = open.rest.next() else {
                self.open.pop();
                continue;
            };
            self.left -= 1;
            open.at = name;
            if !self.reach.passes(name, node) {
                continue;
            }
            match node {
                Node::Document(document) => return Some(document),
                Node::Directory(directory) => self.open.push(Open::after(directory, "")),
            }
        }
        None
    }
}
