//! Counts what the retention rules match and remove, without changing anything.

use std::collections::HashMap;

use source::retention::Survey;
use wire::Seq;

use super::retention::narrowest;
use super::{Aggregate, Change, Record, RetentionRule};

/// Replays a journal, and keeps the state of each aggregate that a rule matches.
pub(crate) struct Surveyor<'r> {
    rules: &'r [RetentionRule],
    now_ms: i64,
    aggregates: HashMap<Box<str>, Replayed>,
}

#[derive(Default)]
struct Replayed {
    aggregate: Aggregate,
    /// For each rule, the last version that has reached its age. Empty if no version has.
    expired: Vec<u64>,
}

impl<'r> Surveyor<'r> {
    pub(crate) fn new(rules: &'r [RetentionRule], now_ms: i64) -> Self {
        Self {
            rules,
            now_ms,
            aggregates: HashMap::new(),
        }
    }

    /// Passes the next `record`.
    pub(crate) fn pass(&mut self, record: &Record<'_>) {
        let age_ms = u128::try_from(self.now_ms.saturating_sub(record.at_ms)).unwrap_or(0);
        for entry in &record.entries {
            if narrowest(self.rules, entry.key).next().is_none() {
                continue;
            }
            let replayed = self.aggregates.entry(entry.key.into()).or_default();
            if entry.incarnation != replayed.aggregate.incarnation {
                replayed.expired.clear();
            }
            replayed.aggregate.apply(entry, Seq::ZERO);
            for (index, rule) in self.rules.iter().enumerate() {
                if let Change::Write { version, .. } = entry.change
                    && rule.max_age.is_some_and(|max| age_ms >= max.as_millis())
                {
                    replayed.expired.resize(self.rules.len(), 0);
                    replayed.expired[index] = version;
                }
            }
        }
    }

    /// Adds the aggregates of the passed records to `survey`.
    pub(crate) fn finish(self, survey: &mut Survey) {
        for (key, replayed) in &self.aggregates {
            count(
                survey,
                self.rules,
                (key, &replayed.aggregate),
                &replayed.expired,
            );
        }
    }
}

/// Adds one aggregate to `survey`. `expired` can have, for each of the `rules`, the last version
/// that has reached its age.
fn count(
    survey: &mut Survey,
    rules: &[RetentionRule],
    (key, aggregate): (&str, &Aggregate),
    expired: &[u64],
) {
    if !aggregate.has_batches() {
        return;
    }
    for (index, rule) in rules.iter().enumerate() {
        if !rule.scope.has_names(key) {
            continue;
        }
        survey.entry(rule.scope.to_string()).or_default().matched += 1;
        if !narrowest(rules, key).any(|applied| applied == rule) {
            continue;
        }
        let mut others = rules.iter();
        let spared = others.find_map(|other| Some((other, other.spares_from(rule, key)?)));
        if let Some((other, scope)) = spared {
            let effect = survey.entry(other.scope.to_string()).or_default();
            effect.spare(|| scope.to_string());
            continue;
        }
        let excess = rule
            .max_versions
            .map(|kept| aggregate.version.saturating_sub(kept.get()));
        let last_removed = excess.max(expired.get(index).copied()).unwrap_or(0);
        let effect = survey.entry(rule.scope.to_string()).or_default();
        effect.removed += u64::from(last_removed == aggregate.version);
        effect.removed_versions += (last_removed + 1).saturating_sub(aggregate.floor);
    }
}
