//! The operator's limits on versions and archived documents. All stores share these decisions.
//!
//! | | In files | In a shared store |
//! |---|---|---|
//! | A write adds a version | It deletes the oldest, as with its own `retention` | Likewise |
//! | A document has too many already | Opening deletes them | [`Store::expire`] does |
//! | An archived document is too old | [`Store::expire`] removes it | Likewise |
//!
//! A removal is delivered as another `archive` change, so that caches drop the document's versions.
//! Its version numbers stay used. No rule applies to a document that a narrower one matches only
//! [loosely](source::retention).
//!
//! [`Store::expire`]: crate::Store::expire

use std::cell::RefCell;
use std::cmp::Reverse;
use std::num::NonZeroU64;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use source::retention::{Survey, loose_form};
use wire::DocPath;

use crate::index::{self, Document, Index};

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
    /// The [`loose_form`] of each rule's path.
    loose_paths: Arc<[String]>,
}

/// What the rules need to know about a document.
pub(crate) struct Stored<'a> {
    pub(crate) path: &'a DocPath,
    /// Those of its versions.
    pub(crate) numbers: Vec<u64>,
    /// `None` unless it is archived.
    pub(crate) archived_at: Option<Timestamp>,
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
        // A space after the last slash of a directory would otherwise be a name of its own.
        let loose = |rule: &RetentionRule| {
            let loose = loose_form(rule.path.as_str());
            loose.trim_end_matches('/').to_owned()
        };
        Self {
            loose_paths: rules.iter().map(loose).collect(),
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
            if has_reached(max_age, archived_at, now) {
                return Some(Due::Remove);
            }
        }
        let first = kept_from(document.current().number, Some(rule.max_versions?.get()));
        (document.versions().next()?.number < first).then_some(Due::Trim(first))
    }

    /// What the rules do at `now` to the documents of the index that `look` returns.
    pub(crate) fn survey<I: Deref<Target = Index>>(
        &self,
        look: impl Fn() -> I,
        now: Timestamp,
    ) -> Survey {
        let survey = RefCell::new(Survey::new());
        index::select(look, |document| {
            let stored = Stored {
                path: document.path(),
                numbers: document.versions().map(|entry| entry.number).collect(),
                archived_at: document.archived_at(),
            };
            self.count(&mut survey.borrow_mut(), &stored, now);
            false
        });
        survey.into_inner()
    }

    /// Adds what the rules do to one `document` at `now`.
    pub(crate) fn count(&self, survey: &mut Survey, document: &Stored<'_>, now: Timestamp) {
        let path = document.path.composed();
        for rule in self.matching(&path) {
            survey.entry(rule.path.to_string()).or_default().matched += 1;
        }
        let Some(rule) = self.matching(&path).next() else {
            return;
        };
        if let Some((narrower, spelled)) = self.loosely_narrower(rule, &path) {
            let effect = survey.entry(narrower.path.to_string()).or_default();
            effect.spare(|| spelled.to_owned());
            return;
        }
        let ages = rule.archived_max_age.zip(document.archived_at);
        let is_removed = ages.is_some_and(|(max_age, since)| has_reached(max_age, since, now));
        let current = document.numbers.iter().copied().max().unwrap_or(0);
        let first = kept_from(current, rule.max_versions.map(NonZeroU64::get));
        let numbers = document.numbers.iter();
        let removed_versions = numbers.filter(|number| is_removed || **number < first);
        let effect = survey.entry(rule.path.to_string()).or_default();
        effect.removed += u64::from(is_removed);
        effect.removed_versions += removed_versions.count() as u64;
    }

    fn rule(&self, path: &DocPath) -> Option<&RetentionRule> {
        if self.rules.is_empty() {
            return None;
        }
        let path = path.composed();
        let rule = self.matching(&path).next()?;
        self.loosely_narrower(rule, &path).is_none().then_some(rule)
    }

    /// The rules for the composed `path`, the narrowest first.
    fn matching(&self, path: &DocPath) -> impl Iterator<Item = &RetentionRule> {
        let rules = self.rules.iter();
        rules.filter(move |rule| *path == rule.path || path.is_below(&rule.path))
    }

    /// A rule that would replace `applied` for the composed `path`, and the spelling that it needs.
    fn loosely_narrower<'p>(
        &self,
        applied: &RetentionRule,
        path: &'p DocPath,
    ) -> Option<(&RetentionRule, &'p str)> {
        let path = path.as_str();
        let ends = path.match_indices('/').map(|(offset, _)| offset);
        let mut ends = ends.chain([path.len()]);
        let others = self.rules.iter().zip(&*self.loose_paths);
        let others = others.filter(|(rule, _)| rule.path != applied.path);
        ends.find_map(|end| {
            if self.rules.len() == 1 || end <= applied.path.as_str().len() {
                return None;
            }
            let prefix = loose_form(&path[..end]);
            let (rule, _) = others.clone().find(|(_, loose)| **loose == prefix)?;
            Some((rule, &path[..end]))
        })
    }
}

fn has_reached(age: Duration, since: Timestamp, now: Timestamp) -> bool {
    Duration::try_from(now.duration_since(since)).is_ok_and(|elapsed| elapsed >= age)
}

/// The oldest of the `kept` versions up to `current`. It is at most 1 if all are kept.
pub(crate) fn kept_from(current: u64, kept: Option<u64>) -> u64 {
    kept.map_or(0, |kept| (current + 1).saturating_sub(kept))
}
