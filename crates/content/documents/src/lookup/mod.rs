//! LOOKUP: which documents have these terms as a tag, or in their title or file name.
//!
//! Rights come first: what a reader may not read is in no row and no count, and changes no
//! other row's place. Terms are literal, apart from case, accents and Unicode form. The
//! order is total, so the same question on the same tree has the same answer: terms matched,
//! importance, modification (newer first), path.
//!
//! Every document below the scope is looked at; only tags, titles and names are searched, so a
//! hundred thousand take milliseconds. They are looked at in parts, and a write waits for one part
//! at most. An index of terms was rejected: a term may lie anywhere within a title, so it would not
//! spare the walk.

mod filter;
mod query;
mod table;

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Deref;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use wire::DocPath;

use self::query::Terms;
use crate::importance::Importance;
use crate::index::{self, Description, Document, Index, Term};
use crate::{CanRead, PublisherMetadata};

pub use self::query::{Lookup, LookupError, LookupRequest};
pub use self::table::Table;

/// The documents that match, best first.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Matches {
    /// As many as the limit allows.
    pub rows: Vec<Match>,
}

/// The result of [`Service::lookup`](crate::Service::lookup).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LookupPage {
    /// The best matches.
    pub matches: Matches,
    /// False if the limit cut off further matches that the caller can read.
    pub complete: bool,
}

/// One document that matches.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Match {
    /// Where it lies.
    pub path: DocPath,
    /// The importance with two decimals.
    pub importance: String,
    /// What it is called.
    pub title: String,
    /// Its tags, as the publisher wrote them.
    pub tags: Vec<String>,
}

/// By what matches are ordered, the best first: terms matched, importance, modification, path.
type Rank = (
    Reverse<usize>,
    Reverse<Importance>,
    Reverse<Timestamp>,
    DocPath,
);

impl Lookup {
    /// Applies the filter to a document that another index has found. `tags` has commas between.
    pub fn select(
        &self,
        path: &DocPath,
        title: &str,
        tags: &str,
        metadata: PublisherMetadata,
        modified: Timestamp,
    ) -> Option<Match> {
        let description = Description::from_parts(path, metadata.into(), title, tags);
        let is_selected = self.filter.admits(&description, modified);
        is_selected.then(|| row(path, &description))
    }

    /// Runs `search` for one row more than the limit, to learn whether the result is complete.
    pub(crate) fn page<E>(
        &self,
        search: impl FnOnce(&Self) -> Result<Matches, E>,
    ) -> Result<LookupPage, E> {
        let mut extended = self.clone();
        extended.limit += 1;
        let mut matches = search(&extended)?;
        let complete = matches.rows.len() <= self.limit;
        matches.rows.truncate(self.limit);
        Ok(LookupPage { matches, complete })
    }

    /// Answers what this reader may see below `scope`; `None` if `scope` isn't a directory that
    /// this reader may know of.
    ///
    /// `look` gives the index for one part of the search at a time. What changes meanwhile may be
    /// found or not; what is answered matched at the end.
    pub(crate) fn run<I: Deref<Target = Index>>(
        &self,
        look: impl Fn() -> I,
        scope: &DocPath,
        can_read: CanRead<'_>,
    ) -> Option<Matches> {
        // The worst is on top and gives way.
        let mut best = BinaryHeap::new();
        index::visit(&look, scope, can_read, |document| {
            let Some(rank) = self.rank(document) else {
                return;
            };
            let is_full = best.len() >= self.limit;
            if (!is_full || best.peek().is_some_and(|worst| rank < *worst))
                && can_read(document.path())
            {
                if is_full {
                    best.pop();
                }
                best.push(rank);
            }
        })?;
        let index = look();
        let mut found: Vec<_> = best
            .into_iter()
            .filter_map(|(.., path)| index.document(&path))
            .filter(|document| document.is_live())
            .filter_map(|document| Some((self.rank(document)?, document)))
            .collect();
        found.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Some(Matches {
            rows: found
                .iter()
                .map(|(_, document)| row(document.path(), document.description()))
                .collect(),
        })
    }

    /// Where a document stands among those that match; `None` if it doesn't.
    fn rank(&self, document: &Document) -> Option<Rank> {
        let description = document.description();
        let is_tag = |phrase| description.has_tag(phrase);
        let terms_matched = match &self.terms {
            Terms::Any => 0,
            Terms::Some(terms) if self.phrase.as_ref().is_some_and(is_tag) => terms.len(),
            Terms::Some(terms) => {
                let answers = |term: &&Term| description.answers(term);
                let matched = terms.iter().filter(answers).count();
                (matched > 0).then_some(matched)?
            }
        };
        let modified = document.current().modified;
        self.filter.admits(description, modified).then(|| {
            (
                Reverse(terms_matched),
                Reverse(description.importance()),
                Reverse(modified),
                document.path().clone(),
            )
        })
    }
}

fn row(path: &DocPath, description: &Description) -> Match {
    Match {
        path: path.clone(),
        importance: description.importance().to_string(),
        title: description.title().to_owned(),
        tags: description.tags().map(str::to_owned).collect(),
    }
}
