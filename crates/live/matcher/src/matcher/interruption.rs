//! Decides which results outlast the end of a stream.
//!
//! After a failure, commits may be missing, so [`Matcher::stop`] makes every result stale. After a
//! migration, the next stream can start where the last one ended:
//!
//! ```text
//! commit 11   adds a note
//!             ALTER TABLE orders ends the stream; the matcher pauses at 11
//! commit 12   adds a note, and an order
//!             it resumes at 11: the results on `orders` become stale, and wait for new plans
//!             commit 12 arrives, and is applied to the results on `notes`
//! ```
//!
//! Every result is valid at the head during a pause, because the head does not move.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::gate::Gates;
use super::instance::State;
use super::{Matcher, get};
use crate::observer::Role;
use crate::query::Query;
use crate::routing::{Id, Index};
use crate::scheduling::Tracing;

/// A longer pause is an outage, which subscribers must learn of.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(10);

impl Matcher {
    /// Makes every result stale, and voids the running rounds.
    pub fn stop(&mut self) {
        self.stream = None;
        self.stream_number += 1;
        self.commit_log.clear();
        self.paused_since = None;
        self.index = Index::default();
        self.gates = Gates::default();
        self.recent.clear();
        self.outdate(|_| true);
        self.end_wait(|_| true);
    }

    /// Notes that the stream has ended, and voids the running rounds. The other results stay as
    /// they are, until the next stream [resumes](Self::resume) or [starts](Self::start).
    pub fn pause(&mut self, now: Instant) {
        if self.stream.take().is_none() {
            return;
        }
        self.paused_since = Some(now);
        self.stream_number += 1;
        self.commit_log.clear();
        self.recent.clear();
        let instances = &self.instances;
        let is_in_round = |id: Id| {
            let instance = instances.get(&id);
            instance.is_none_or(|instance| instance.state == State::Reading)
        };
        self.index.forget_read_sets(is_in_round);
        for id in BTreeSet::from_iter(instances.keys().copied().filter(|id| is_in_round(*id))) {
            get(&mut self.instances, id).unregister(&mut self.index);
            self.enqueue(id);
        }
        // An event that is published now cannot wait for the revocations before it. A stale policy
        // holds it back.
        self.outdate(|query| query.is_channel_policy());
    }

    /// The position from which a stream can [resume](Self::resume).
    pub fn paused_at(&self) -> Option<u64> {
        self.paused_since.map(|_| self.position())
    }

    /// Like [`start`](Self::start), for a stream that lacks no commit since the pause to the tables
    /// of a query that `is_kept`. Only the results of other queries are read again.
    pub fn resume(
        &mut self,
        database: &str,
        is_clustered: bool,
        seq: u64,
        mut is_kept: impl FnMut(&Arc<Query>) -> bool,
    ) {
        if self.paused_at() == Some(seq) {
            self.paused_since = None;
            let mut verdicts = HashMap::new();
            let mut tables = BTreeSet::new();
            self.outdate(|query| {
                !*verdicts.entry(Arc::as_ptr(query)).or_insert_with(|| {
                    let is_kept = is_kept(query);
                    tables.extend(query.plan.tables().filter(|_| is_kept));
                    is_kept
                })
            });
            self.index.retain_tables(&tables);
            self.end_wait(|_| true);
            return self.continue_at(database, is_clustered, seq);
        }
        self.start(database, is_clustered, seq);
    }

    pub(super) fn end_long_pause(&mut self, now: Instant) {
        if self.paused_since.is_some_and(|at| now - at >= PAUSE_MAX) {
            self.stop();
        }
    }

    /// Has the results of some queries read from scratch. No round may be running.
    fn outdate(&mut self, mut is_outdated: impl FnMut(&Arc<Query>) -> bool) {
        let instances = self.instances.iter();
        let outdated = instances.filter(|(_, instance)| is_outdated(&instance.query));
        for id in BTreeSet::from_iter(outdated.map(|(id, _)| *id)) {
            let instance = get(&mut self.instances, id);
            instance.unregister(&mut self.index);
            instance.tracing = Tracing::On;
            instance.outdated_verdicts = 0;
            instance.output.mark_outdated();
            if let Some(recorded) = &mut instance.recorded {
                recorded.interrupt();
            }
            if instance.state == State::Reading {
                instance.state = State::Idle;
            }
            if instance.role == Role::Shared {
                self.remove(id);
            } else {
                self.gates.detach(id);
                self.mark_stale(id);
            }
        }
    }
}
