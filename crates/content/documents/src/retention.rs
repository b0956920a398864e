//! The operator's limits on versions and archived documents. All stores share these decisions.
//!
//! | | In files | In a shared store |
//! |---|---|---|
//! | A write adds a version | It deletes the oldest, as with its own `retention` | Likewise |
//! | A document has too many already | Opening deletes them | [`Store::expire`] does |
//! | An archived document is too old | [`Store::expire`] removes it | Likewise |
//!
//! A removal is delivered as another `archive` change, so that caches drop the document's versions.
//! Its version numbers stay used.
//!
//! [`Store::expire`]: crate::Store::expire

use std::cmp::Reverse;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use wire::DocPath;

use crate::index::Document;

/// The bounds of [`Retention::interval`]. Each pass visits every document in memory.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_mins(1);

/// Limits for the documents at or below a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionRule {
    /// A directory or a document, in any Unicode form.
    pub path: DocPath,
    /// The number of newest versions that each document keeps.
    pub max_versions: Option<NonZeroU64>,
    /// A document is removed once it has been archived for this long.
    pub archived_max_age: Option<Duration>,
}

/// The rules of a store. The default keeps everything. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Retention {
    /// With composed paths, the longest first.
    rules: Arc<[RetentionRule]>,
}

/// What the rules require for one document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// It was archived by a release that did not store the time, so its age must start now.
    Date,
    /// Remove it.
    Remove,
    /// Remove the versions below this one.
    Trim(u64),
}

impl Retention {
    /// Of the `rules` that match a document, the one with the longest path applies.
    pub fn new(rules: &[RetentionRule]) -> Self {
        let mut rules = rules.to_vec();
        for rule in &mut rules {
            rule.path = rule.path.composed();
        }
        rules.sort_by_key(|rule| Reverse(rule.path.as_str().len()));
        Self {
            rules: rules.into(),
        }
    }

    /// How often to call [`Store::expire`](crate::Store::expire): ten times in the shortest age.
    /// Returns `None` without rules.
    pub fn interval(&self) -> Option<Duration> {
        let ages = self.rules.iter().map(|rule| rule.archived_max_age);
        let shortest = ages.map(|age| age.unwrap_or(Duration::MAX)).min()?;
        Some((shortest / 10).clamp(INTERVAL_MIN, INTERVAL_MAX))
    }

    /// The number of versions that remain after a write that asks to keep `requested`. Returns
    /// `None` only if neither the write nor any rule can remove something.
    pub(crate) fn versions_kept(&self, path: &DocPath, requested: Option<u64>) -> Option<u64> {
        let rule = self.rule(path);
        let allowed = rule.map(|rule| rule.max_versions.map_or(u64::MAX, NonZeroU64::get));
        allowed.into_iter().chain(requested).min()
    }

    /// True if archived documents at `path` are removed.
    pub(crate) fn has_age(&self, path: &DocPath) -> bool {
        let rule = self.rule(path);
        rule.is_some_and(|rule| rule.archived_max_age.is_some())
    }

    pub(crate) fn due(&self, document: &Document, now: Timestamp) -> Option<Due> {
        if !document.is_archived() && document.versions().len() == 1 {
            return None;
        }
        let rule = self.rule(document.path())?;
        if let Some(max_age) = rule.archived_max_age.filter(|_| document.is_archived()) {
            let Some(archived_at) = document.archived_at() else {
                return Some(Due::Date);
            };
            let age = Duration::try_from(now.duration_since(archived_at));
            if age.is_ok_and(|age| age >= max_age) {
                return Some(Due::Remove);
            }
        }
        let first = kept_from(document.current().number, Some(rule.max_versions?.get()));
        (document.versions().next()?.number < first).then_some(Due::Trim(first))
    }

    fn rule(&self, path: &DocPath) -> Option<&RetentionRule> {
        if self.rules.is_empty() {
            return None;
        }
        let path = path.composed();
        let mut rules = self.rules.iter();
        rules.find(|rule| path == rule.path || path.is_below(&rule.path))
    }
}

/// The oldest of the `kept` versions up to `current`. It is at most 1 if all are kept.
pub(crate) fn kept_from(current: u64, kept: Option<u64>) -> u64 {
    kept.map_or(0, |kept| (current + 1).saturating_sub(kept))
}
