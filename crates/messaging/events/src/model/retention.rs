//! Finds what the retention rules remove.
//!
//! A *sweep* follows a shard's journal at a distance, and issues ordinary commands. With a maximum
//! age of a day:
//!
//! ```text
//! Monday      changes 1 and 2 write version 1 of the carts a and b
//! Tuesday     change 3 writes version 2 of a
//!             the sweep passes 1 and 2. It trims a (4), deletes b (5), and moves the horizon to 2
//!             compaction may now drop the records 1 and 2, and an older cursor gets a gap
//! Wednesday   the sweep passes 3 to 5. It deletes a (7), and moves the horizon to 5
//!             b is forgotten, and its name is free
//! ```
//!
//! Each command is conditional, and changes nothing if it is repeated. So a sweep stores no
//! position, and every node of a cluster can run one.

use std::collections::{BTreeSet, HashMap};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use source::Fault;
use wire::Seq;

use super::horizon::{Expiry, type_name};
use super::{Aggregate, Change, Command, Effect, Entry, Expect, Lookup, Record, Scope, Write};

/// How long `max_versions` leaves the records and keys of trimmed versions to retries and readers.
const TRIMMED_RECORD_AGE: Duration = Duration::from_secs(60 * 60);

/// A sweep by age advances in steps of this fraction of the age. Otherwise it would add one trim
/// for almost every append.
const STEPS_PER_AGE: i64 = 100;

/// About what a change takes in the journal, besides its name and its events.
const RECORD_BYTES: usize = 50;

/// Limits for each aggregate in a scope. A rule replaces those with a wider scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionRule {
    /// The aggregates. Only its orgs, types and ids count.
    pub scope: Scope,
    /// A batch is removed this long after its commit.
    pub max_age: Option<Duration>,
    /// The number of newest batches that are kept.
    pub max_versions: Option<NonZeroU64>,
}

impl RetentionRule {
    /// The limit of `other` that would remove events which this rule keeps. A rule for single
    /// aggregates cannot exempt them from one for their type, because they share its horizon.
    pub fn limit_overridden_by(&self, other: &Self) -> Option<&'static str> {
        fn exceeds<T: Ord>(own: Option<T>, other: Option<T>) -> bool {
            other.is_some_and(|other| own.is_none_or(|own| own > other))
        }
        if !other.scope.includes(&self.scope) || self.replaces(other) {
            None
        } else if exceeds(self.max_age, other.max_age) {
            Some("max_age_ms")
        } else if exceeds(self.max_versions, other.max_versions) {
            Some("max_versions")
        } else {
            None
        }
    }

    /// True if this rule applies to its aggregates in place of the wider rule `other`.
    fn replaces(&self, other: &Self) -> bool {
        other.scope.includes(&self.scope)
            && !self.scope.includes(&other.scope)
            && self.names_ids() == other.names_ids()
    }

    /// If this rule matches `key` only [loosely](source::retention), and would otherwise replace
    /// `wider`, returns the scope that it would need. Like a replacement, that holds for all
    /// aggregates that share a horizon.
    pub(super) fn spares_from(&self, wider: &Self, key: &str) -> Option<Scope> {
        // A sweep calls this for every rule and change, so it first compares only lengths.
        let mut lists = self.scope.names.iter().zip(&wider.scope.names);
        let may_be_narrower =
            lists.any(|(own, other)| !own.is_empty() && !(1..=own.len()).contains(&other.len()));
        if !may_be_narrower || self.names_ids() != wider.names_ids() {
            return None;
        }
        let scope = self.scope.respelled(key)?;
        let respelled = Self { scope, ..*self };
        respelled.replaces(wider).then_some(respelled.scope)
    }

    const fn names_ids(&self) -> bool {
        !self.scope.names[2].is_empty()
    }

    fn targets(&self) -> impl Iterator<Item = Target> {
        let by_count =
            (self.max_versions).map(|_| [Target::ExcessVersions, Target::TrimmedRecords]);
        let by_age = self.max_age.map(Target::Older);
        by_count.into_iter().flatten().chain(by_age)
    }
}

/// The `rules` that match the aggregate `key`, and that no other one replaces.
pub(super) fn narrowest<'r>(
    rules: &'r [RetentionRule],
    key: &str,
) -> impl Iterator<Item = &'r RetentionRule> {
    let matching = rules.iter().filter(move |rule| rule.scope.has_names(key));
    let all = matching.clone();
    all.filter(move |rule| !matching.clone().any(|narrower| narrower.replaces(rule)))
}

/// What a sweep removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    /// The batches beyond `max_versions`.
    ExcessVersions,
    /// Everything of this age.
    Older(Duration),
    /// The records of trimmed and deleted batches, after [`TRIMMED_RECORD_AGE`].
    TrimmedRecords,
}

/// One reader of a shard's journal, for the rules that have the same target.
#[derive(Debug)]
pub(crate) struct Sweep {
    target: Target,
    /// All of the log's.
    rules: Arc<[RetentionRule]>,
    position: Seq,
    /// The incarnation and version of each aggregate's last write since [`Self::settle`].
    written: HashMap<Box<str>, (u64, u64)>,
    /// By the name of the horizon.
    progress: HashMap<Box<str>, Progress>,
}

/// What a sweep has passed of the aggregates that share a horizon.
#[derive(Debug, Default)]
struct Progress {
    expiry: Expiry,
    /// One of the aggregates, if the horizon is to be advanced.
    due: Option<Box<str>>,
}

impl Sweep {
    /// The sweeps that enforce `rules`.
    pub(crate) fn all(rules: &[RetentionRule]) -> Vec<Self> {
        let targets: BTreeSet<_> = rules.iter().flat_map(RetentionRule::targets).collect();
        let rules: Arc<[RetentionRule]> = rules.into();
        let sweep = |target| Self {
            target,
            rules: rules.clone(),
            position: Seq::ZERO,
            written: HashMap::new(),
            progress: HashMap::new(),
        };
        targets.into_iter().map(sweep).collect()
    }

    /// The last change that it has passed.
    pub(crate) const fn position(&self) -> Seq {
        self.position
    }

    /// The latest commit time that it may pass at `now_ms`. Unless `is_exact`, that rises in steps.
    pub(crate) fn cutoff_ms(&self, now_ms: i64, is_exact: bool) -> i64 {
        let age = match self.target {
            Target::ExcessVersions => return i64::MAX,
            Target::Older(age) => age,
            Target::TrimmedRecords => TRIMMED_RECORD_AGE,
        };
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        let cutoff_ms = now_ms.saturating_sub(age_ms).max(0);
        match is_exact {
            true => cutoff_ms,
            false => cutoff_ms - cutoff_ms % (age_ms / STEPS_PER_AGE).max(1),
        }
    }

    /// Passes the next `record`, whose last change is `last`.
    pub(crate) fn pass(&mut self, last: Seq, record: &Record<'_>, state: &dyn Lookup) {
        self.position = last;
        for (seq, entry) in record.numbered(last) {
            let Some(name) = self.horizon_name(entry.key) else {
                continue;
            };
            if let Change::Write { version, .. } = entry.change
                && self.target != Target::TrimmedRecords
            {
                let written = (entry.incarnation, version);
                self.written.insert(entry.key.into(), written);
            }
            if self.target != Target::ExcessVersions {
                let progress = self.progress.entry(name.into()).or_default();
                progress.pass(self.target, seq.get(), entry, record.at_ms);
                if seq.get() > state.horizon(entry.key).last_change {
                    progress.expiry.garbage_bytes += (entry.key.len() + RECORD_BYTES) as u64;
                }
            }
        }
    }

    /// The trims and deletes that the passed records still need.
    pub(crate) fn removals(&self, state: &dyn Lookup) -> Result<Vec<Command>, Fault> {
        let mut commands = Vec::new();
        for (key, (incarnation, version)) in &self.written {
            let aggregate = state.current(key)?;
            if aggregate.is_live()
                && aggregate.incarnation == *incarnation
                && let Some(effect) = self.removal(key, &aggregate, *version)
            {
                let is_delete = matches!(effect, Effect::Delete { .. });
                let expect = Expect {
                    version: is_delete.then_some(aggregate.version),
                    incarnation: Some(*incarnation),
                };
                let key = key.parse()?;
                commands.push(Command::from(Write {
                    key,
                    expect,
                    effect,
                }));
            }
        }
        Ok(commands)
    }

    /// The commands that advance the horizons. They are valid once there are no more `removals`.
    pub(crate) fn expiries(&self) -> Result<Vec<Command>, Fault> {
        let mut commands = Vec::new();
        for (name, progress) in &self.progress {
            if let Some(key) = &progress.due {
                let expiry = Expiry {
                    name: name.to_string(),
                    ..progress.expiry
                };
                let effect = Effect::Expire(Box::new(expiry));
                commands.push(Write::new(key.parse()?, None, effect).into());
            }
        }
        Ok(commands)
    }

    /// Records that the `removals` and `expiries` were committed.
    pub(crate) fn settle(&mut self) {
        self.written = HashMap::new();
        self.progress.retain(|_, progress| progress.due.is_none());
    }

    /// The horizon of the aggregate `key`, if a rule names it.
    fn horizon_name<'k>(&self, key: &'k str) -> Option<&'k str> {
        let name = |rule: &RetentionRule| match rule.names_ids() {
            true => key,
            false => type_name(key),
        };
        self.rules_of(key).map(name).min()
    }

    /// The rules that apply to the aggregate `key`, and have this sweep's target.
    fn rules_of(&self, key: &str) -> impl Iterator<Item = &RetentionRule> {
        narrowest(&self.rules, key).filter(move |rule| {
            let is_spared = |other: &RetentionRule| other.spares_from(rule, key).is_some();
            rule.targets().any(|target| target == self.target) && !self.rules.iter().any(is_spared)
        })
    }

    /// What `aggregate` needs now that the sweep has passed its write of `version`.
    fn removal(&self, key: &str, aggregate: &Aggregate, version: u64) -> Option<Effect> {
        let keep_from = match self.target {
            Target::ExcessVersions => {
                let kept = self
                    .rules_of(key)
                    .filter_map(|rule| rule.max_versions)
                    .min()?;
                (aggregate.version + 1).saturating_sub(kept.get())
            }
            Target::Older(_) => version + 1,
            Target::TrimmedRecords => return None,
        };
        if keep_from > aggregate.version {
            // A writer that expects the last version can go on.
            return Some(Effect::Delete {
                recreate: true,
                continues: true,
            });
        }
        (keep_from > aggregate.floor).then_some(Effect::Trim { keep_from })
    }
}

impl Progress {
    fn pass(&mut self, target: Target, seq: u64, entry: &Entry<'_>, at_ms: i64) {
        let horizon = &mut self.expiry.horizon;
        horizon.last_change = seq;
        horizon.latest_ms = horizon.latest_ms.max(at_ms);
        let is_removal = matches!(entry.change, Change::Trim { .. } | Change::Delete { .. });
        if !is_removal {
            horizon.last_write = seq;
        }
        let forgets = matches!(target, Target::Older(_));
        if forgets {
            horizon.forgotten_until = seq;
            if matches!(entry.change, Change::Delete { .. }) {
                horizon.incarnation = horizon.incarnation.max(entry.incarnation);
            }
        }
        if (forgets || is_removal) && self.due.is_none() {
            self.due = Some(entry.key.into());
        }
    }
}
