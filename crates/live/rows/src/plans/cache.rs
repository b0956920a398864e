//! The plans of posted and recorded statements, by name.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use matcher::Query;

use super::statement::Statement;

/// A recording acquires its results only when all its statements are planned. Until then, those
/// that it has must not be evicted for the others.
const RECORDED_GRACE: Duration = Duration::from_secs(30);

/// A posted statement and its plan.
#[derive(Clone, Debug)]
pub(crate) struct Planned {
    pub(crate) statement: Arc<dyn Statement>,
    pub(crate) query: Arc<Query>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The running stream covers its tables.
    Current,
    /// It was current when the stream ended, and the next one may continue that stream.
    Paused,
    /// It was planned for an earlier stream.
    Outdated,
    /// It is outdated, and a result is waiting for the new plan.
    Requested,
    /// That planning has failed, which its results do not know yet.
    Failed,
}

#[derive(Debug)]
struct Entry {
    planned: Planned,
    quota_key: String,
    state: State,
    last_use: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct PlanCache {
    entries: HashMap<String, Entry>,
    recorded_len: usize,
    /// The statements to plan again.
    pub(crate) requests: Vec<Planned>,
}

impl PlanCache {
    /// The number of plans that are recorded, or of the others. Each kind has a quota of its own.
    pub(crate) fn len(&self, is_recorded: bool) -> usize {
        if is_recorded {
            self.recorded_len
        } else {
            self.entries.len() - self.recorded_len
        }
    }

    /// The [quota keys](super::StatementQuota::key) of the plans of one kind.
    pub(crate) fn quota_keys(&self, is_recorded: bool) -> HashSet<&str> {
        let entries = self.entries.values();
        let entries = entries.filter(|entry| entry.planned.query.is_recorded() == is_recorded);
        entries.map(|entry| entry.quota_key.as_str()).collect()
    }

    /// A plan that the running stream can use.
    pub(crate) fn current(&mut self, name: &str) -> Option<&Planned> {
        let entry = self.entries.get_mut(name)?;
        entry.last_use = Instant::now();
        (entry.state == State::Current).then_some(&entry.planned)
    }

    /// A plan, even if it is outdated.
    pub(crate) fn last(&self, name: &str) -> Option<&Planned> {
        self.entries.get(name).map(|entry| &entry.planned)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Planned> {
        self.entries.values().map(|entry| &entry.planned)
    }

    pub(crate) fn queries(&self) -> impl Iterator<Item = &Arc<Query>> {
        self.all().map(|planned| &planned.query)
    }

    /// Adds a plan, which is outdated unless the stream `is_running`.
    pub(crate) fn insert(&mut self, planned: Planned, is_running: bool) {
        let name = planned.query.name.clone();
        let is_new = !self.entries.contains_key(&name);
        self.recorded_len += usize::from(is_new && planned.query.is_recorded());
        self.entries.insert(
            name,
            Entry {
                quota_key: planned.statement.quota().key,
                planned,
                state: if is_running {
                    State::Current
                } else {
                    State::Outdated
                },
                last_use: Instant::now(),
            },
        );
    }

    pub(crate) fn remove_if(&mut self, is_removed: impl Fn(&Query) -> bool) {
        self.entries
            .retain(|_, entry| !is_removed(&entry.planned.query));
        self.recorded_len = self.queries().filter(|query| query.is_recorded()).count();
    }

    /// Notes that the stream has ended.
    pub(crate) fn pause(&mut self) {
        for entry in self.entries.values_mut() {
            if entry.state == State::Current {
                entry.state = State::Paused;
            }
        }
    }

    /// Makes the paused plans current again if the new stream continues them. The others are
    /// outdated.
    pub(crate) fn resume(&mut self, is_continued: impl Fn(&Query) -> bool) {
        for entry in self.entries.values_mut() {
            entry.state = match entry.state {
                State::Paused if is_continued(&entry.planned.query) => State::Current,
                _ => State::Outdated,
            };
        }
    }

    /// Adds an outdated statement to `requests`, once. After a failed request, it returns false
    /// instead, also once.
    pub(crate) fn request(&mut self, name: &str) -> bool {
        let Some(entry) = self.entries.get_mut(name) else {
            return false;
        };
        if entry.state == State::Failed {
            entry.state = State::Outdated;
        } else if entry.state == State::Outdated {
            entry.state = State::Requested;
            self.requests.push(entry.planned.clone());
        }
        entry.state == State::Requested
    }

    /// Allows a further request after one that has failed.
    pub(crate) fn end_request(&mut self, name: &str) {
        if let Some(entry) = self
            .entries
            .get_mut(name)
            .filter(|entry| entry.state == State::Requested)
        {
            entry.state = State::Failed;
        }
    }

    /// The less recently used half of the statements of one kind that are not `in_use`.
    pub(crate) fn evictable(&self, is_recorded: bool, in_use: &HashSet<&str>) -> HashSet<String> {
        let mut unused = Vec::from_iter(self.entries.iter().filter(|(name, entry)| {
            entry.planned.query.is_recorded() == is_recorded
                && !in_use.contains(name.as_str())
                && (!is_recorded || entry.last_use.elapsed() > RECORDED_GRACE)
        }));
        unused.sort_unstable_by_key(|(_, entry)| entry.last_use);
        unused.truncate(unused.len().div_ceil(2));
        unused.into_iter().map(|(name, _)| name.clone()).collect()
    }
}
