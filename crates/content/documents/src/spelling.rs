//! Names that differ only in their Unicode form.
//!
//! A keyboard types `é` as one character, and macOS can store it as `e` and a combining accent.
//! A document keeps the spelling that created it, and the other one leads to it. Earlier releases
//! could store both, as *twins*. Each twin is still reached by its exact spelling.

use std::borrow::Cow;

use unicode_normalization::UnicodeNormalization;
use wire::{DocPath, DocumentScope};

use crate::{Change, Store};

/// Returns how many leading names of the two paths are the same in some Unicode form.
pub(crate) fn shared_depth(path: &DocPath, other: &DocPath) -> usize {
    let pairs = path.segments().zip(other.segments());
    pairs
        .take_while(|(left, right)| left == right || left.nfd().eq(right.nfd()))
        .count()
}

/// Replaces the first names of `path` with `names`. Returns it unchanged if it would be too long.
pub(crate) fn respell<'a>(path: &DocPath, names: impl IntoIterator<Item = &'a str>) -> DocPath {
    let mut names = names.into_iter().fuse();
    let mut text = String::new();
    for own in path.segments() {
        text.extend(["/", names.next().unwrap_or(own)]);
    }
    DocPath::parse(&text).unwrap_or_else(|_| path.clone())
}

impl Change {
    /// Returns the change as a watch of `scope` receives it, or `None` if it is outside the scope.
    ///
    /// The path starts with the scope's own spelling, because clients reject any other. If that
    /// spelling belongs to a twin, the watch is about the twin.
    pub fn seen_in(&self, scope: &DocumentScope, store: &dyn Store) -> Option<Cow<'_, Self>> {
        if scope.contains(&self.path) {
            return Some(Cow::Borrowed(self));
        }
        if shared_depth(&self.path, &scope.path) < scope.path.segments().count() {
            return None;
        }
        let path = respell(&self.path, scope.path.segments());
        let is_seen = scope.contains(&path) && store.current_number(&path).is_none();
        is_seen.then(|| {
            Cow::Owned(Self {
                path,
                ..self.clone()
            })
        })
    }
}
