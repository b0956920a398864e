//! The version numbers of removed documents, in bounded space.
//!
//! A document that is created at the path of a removed one continues its numbers. Otherwise a
//! writer that expects version 2 of the old document could overwrite the new one. When there are
//! too many paths, the deepest are merged into their directories:
//!
//! ```text
//! before             after           next version
//! /inbox/a.md   3    /inbox     5    /inbox/a.md    6
//! /inbox/b.md   5    /tea.md    2    /inbox/new.md  6
//! /tea.md       2                    /tea.md        3
//!                                    /new.md        1
//! ```
//!
//! So a merge can make a new document skip numbers, but never repeat one.

use std::collections::{BTreeMap, HashSet};

use serde::{Deserialize, Serialize};
use wire::DocPath;

/// About 2 MB of memory, and less in a checkpoint.
const REMOVED_PATHS_MAX: usize = 20_000;

/// The highest number that was used at or below each path. Paths are in Unicode NFC, and the root
/// is the empty string.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Removed(BTreeMap<String, u64>);

impl Removed {
    /// Returns a number that no removed document at `path` has exceeded, or 0.
    pub(crate) fn last_number(&self, path: &DocPath) -> u64 {
        if self.is_empty() {
            return 0;
        }
        let path = path.composed();
        let numbers = prefixes(path.as_str()).filter_map(|prefix| self.0.get(prefix));
        numbers.max().copied().unwrap_or(0)
    }

    /// Records that the document at `path` was removed at version `number`.
    pub(crate) fn insert(&mut self, path: &DocPath, number: u64) {
        if number > self.last_number(path) {
            self.raise(path.composed().as_str(), number);
        }
        if self.0.len() > REMOVED_PATHS_MAX {
            self.merge(REMOVED_PATHS_MAX / 2);
        }
    }

    /// Adds one of the [`entries`](Self::entries).
    pub(crate) fn raise(&mut self, prefix: &str, number: u64) {
        let last = self.0.entry(prefix.to_owned()).or_default();
        *last = number.max(*last);
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&str, u64)> {
        (self.0.iter()).map(|(prefix, number)| (prefix.as_str(), *number))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Cuts all paths at the greatest depth that leaves at most `len_max`.
    fn merge(&mut self, len_max: usize) {
        let deepest = self.0.keys().map(|path| path.matches('/').count()).max();
        let depths = Vec::from_iter(1..=deepest.unwrap_or(0));
        let depth = depths.partition_point(|depth| {
            let merged: HashSet<_> = self.0.keys().map(|path| cut(path, *depth)).collect();
            merged.len() <= len_max
        });
        for (path, number) in std::mem::take(&mut self.0) {
            self.raise(cut(&path, depth), number);
        }
    }
}

/// The root, each directory above `path`, and `path`.
fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    let directories = path.match_indices('/').map(|(end, _)| &path[..end]);
    directories.chain([path])
}

/// The first `depth` names of `path`.
fn cut(path: &str, depth: usize) -> &str {
    prefixes(path).nth(depth).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> DocPath {
        DocPath::parse(text).unwrap()
    }

    #[test]
    fn merging_bounds_the_paths_and_forgets_no_number() {
        let task = |index: usize| (path(&format!("/inbox/{index}.md")), index as u64 % 7 + 1);
        let mut removed = Removed::default();
        removed.insert(&path("/tea.md"), 2);
        for (path, number) in (0..=REMOVED_PATHS_MAX).map(task) {
            removed.insert(&path, number);
        }
        let entries = Vec::from_iter(removed.entries());
        assert_eq!(entries, [("/inbox", 7), ("/tea.md", 2)]);
        assert_eq!(removed.last_number(&task(0).0), 7);
        assert_eq!(removed.last_number(&path("/inbox.md")), 0);

        removed.merge(1);
        assert_eq!(removed.last_number(&path("/tea.md")), 7);
    }

    #[test]
    fn both_unicode_forms_of_a_path_share_its_numbers() {
        let mut removed = Removed::default();
        removed.insert(&path("/cafe\u{301}.md"), 4);
        assert_eq!(removed.last_number(&path("/caf\u{e9}.md")), 4);
    }
}
