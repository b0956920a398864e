//! Connects the results of recorded statements to their [watches](crate::recordings).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use database::{Polled, Visibility};

use super::instance::State;
use super::polling::Polling;
use super::{Matcher, get};
use crate::query::Query;
use crate::recordings::{
    Interest, OwnWrites, PollTime, Reason, RecordedResult, RequestWrites, Signal, StartPosition,
    Trigger, WatchEvents,
};
use crate::results::guard::OutputGuard;
use crate::routing::Id;
use crate::scheduling::{Logged, Purpose, Read};

/// A statement is slow once it has taken this long, or `slow_read` if that is longer.
const SLOW_STATEMENT: Duration = Duration::from_secs(1);

/// A slow statement is tried again after this long, because a stall or a lock may have delayed it.
/// If it is still slow, the attempt can cost its pages two needless refetches.
const SLOW_STATEMENT_RETENTION: Duration = Duration::from_mins(10);

/// Beyond this many, the slow statements are forgotten, and found again.
const SLOW_STATEMENTS_MAX: usize = 10_000;

impl Matcher {
    /// Where a recording that begins now starts.
    pub fn start_position(&self) -> StartPosition {
        match self.polls.tables {
            // The position is no point in the stream, which can lag on other nodes or later.
            Polled::All => StartPosition::default(),
            Polled::Tables(_) => self.commit_log.visible,
        }
    }

    /// Moves `start` back, so that its window includes the commits received since `time`.
    pub fn rewind(&self, mut start: StartPosition, time: Instant) -> StartPosition {
        if let Some(first) = self.commit_log.first_since(time) {
            start.seq = start.seq.min(first.saturating_sub(1));
        }
        start
    }

    /// The position of the last commit, unless it is known to be visible.
    pub fn unconfirmed(&self) -> Option<u64> {
        let head = self.position();
        (self.is_running() && self.commit_log.visible.seq < head).then_some(head)
    }

    /// Changes whenever a stream starts or ends.
    pub const fn stream_number(&self) -> u64 {
        self.stream_number
    }

    /// Notes that the running stream's commits up to `seq` are visible to every new snapshot.
    pub fn confirm_visible(&mut self, seq: u64) {
        let visible = &mut self.commit_log.visible;
        visible.seq = visible.seq.max(seq);
        self.release_due_signals();
    }

    pub(super) fn release_due_signals(&mut self) {
        self.watches.release(self.commit_log.visible.seq);
    }

    /// Notes a refetch that may write. `key` identifies it.
    pub fn start_refetch(&mut self, key: u64, start: StartPosition, now: Instant) {
        self.echoes.start(key, start, now);
    }

    /// Takes what a refetch has written.
    pub fn finish_refetch(&mut self, key: u64, writes: RequestWrites, now: Instant) {
        self.echoes.finish(key, writes, now);
        self.find_all_echoes();
    }

    pub(super) fn sweep_recordings(&mut self, now: Instant) {
        self.commit_log.sweep(now);
        self.echoes.sweep(now);
        self.watches.sweep(now);
        self.slow_statements
            .retain(|_, expires_at| now < *expires_at);
        self.find_all_echoes();
    }

    fn find_all_echoes(&mut self) {
        for id in self.watches.undecided_results() {
            self.find_echoes(id);
        }
        self.release_due_signals();
    }

    /// Decides who has made the changes of a result. One that is being read waits until that ends.
    fn find_echoes(&mut self, id: Id) {
        if let Some(instance) = self.instances.get(&id)
            && let Some(contents) = &instance.contents
        {
            self.watches.decide(id, |change, first_view| {
                let log = &self.commit_log;
                self.echoes.judge(
                    change,
                    first_view,
                    &instance.resume_id,
                    &contents.read_set,
                    log,
                )
            });
        }
    }

    /// Follows a recording whose statements have these `results`, which must be kept meanwhile.
    ///
    /// The running stream must have covered their tables, and then delivered every commit that the
    /// application can have seen. Its request began at `started_at`, or later.
    pub fn watch<'a>(
        &mut self,
        start: StartPosition,
        started_at: Instant,
        results: impl IntoIterator<Item = &'a OutputGuard>,
        writes: OwnWrites,
    ) -> WatchEvents {
        self.add_watch(start, started_at, Interest::Staleness, results, writes)
    }

    /// Like [`watch`](Self::watch), but signals only writes that follow `started_at`. The stream
    /// must have delivered every commit before that time.
    pub fn watch_later_writes(
        &mut self,
        started_at: Instant,
        results: &[OutputGuard],
        writes: OwnWrites,
    ) -> WatchEvents {
        let start = StartPosition {
            seq: self.position(),
            ..self.commit_log.visible
        };
        self.add_watch(start, started_at, Interest::LaterWrites, results, writes)
    }

    fn add_watch<'a>(
        &mut self,
        start: StartPosition,
        started_at: Instant,
        interest: Interest,
        results: impl IntoIterator<Item = &'a OutputGuard>,
        writes: OwnWrites,
    ) -> WatchEvents {
        let ids = BTreeSet::from_iter(results.into_iter().map(|output| output.id));
        if let Some(first_view) = &writes.first_view {
            self.echoes.learn_columns(first_view);
        }
        let events = self.watches.add(start, started_at, interest, &ids, writes);
        let head = self.position();
        for id in ids {
            let Some(instance) = self.instances.get(&id) else {
                let signal = Signal::new(Reason::Expired, Trigger::Failure);
                self.watches.expire(id, &signal);
                continue;
            };
            for table in instance.query.plan.streamed_tables() {
                self.commit_log.cover(table, head);
            }
            if instance.state == State::Idle {
                self.set_baseline(id);
            }
        }
        self.release_due_signals();
        events
    }

    /// Returns true if `read` is the check of a recorded statement, and has found a difference. A
    /// check never replaces the fingerprint, since the database can have broken ties differently.
    pub(super) fn judge_check(&self, read: &mut Read) -> bool {
        let Some(recorded) = &self.instances[&read.id].recorded else {
            return false;
        };
        let checked = read.fingerprint.take_if(|_| read.purpose == Purpose::Check);
        if checked.is_some_and(|checked| recorded.has_missed_write(&checked)) {
            read.purpose = Purpose::Repair;
        }
        read.purpose == Purpose::Repair
    }

    /// Has a result that has missed a write read again, which signals its pages.
    pub(super) fn repair_recorded(&mut self, id: Id) {
        if let Some(contents) = &mut get(&mut self.instances, id).contents {
            contents.read_set.clear_filter();
            contents.read_set.invalidate();
        }
        self.mark_stale(id);
    }

    /// If `read` is of a recorded statement, signals the pages that have an earlier one.
    pub(super) fn compare_read(&mut self, read: &mut Read, now: Instant) {
        let Some(mut fingerprint) = read.fingerprint.take() else {
            return;
        };
        let read_at = read.included_to;
        let position = StartPosition {
            seq: read_at,
            ..self.commit_log.visible
        };
        let instance = get(&mut self.instances, read.id);
        instance.is_new = false;
        // A foreign table can change without a write to this database.
        let has_own_tables = instance.query.plan.audit.polled.is_empty();
        let poll_position = read
            .polled_at
            .filter(|_| has_own_tables && self.polls.tables == Polled::All);
        if let Some(seq) = read.data_version.or(poll_position) {
            fingerprint.set_position(seq);
        }
        let query = &instance.query;
        let began_at = read.polled_at.and(read.began_at);
        let poll = began_at.map(|began_at| PollTime {
            began_at,
            ended_at: now,
        });
        if let Some(recorded) = &mut instance.recorded
            && let Some((signal, change)) =
                recorded.load(fingerprint, position, read.was_stale, poll, query)
        {
            self.published_changes += 1;
            let signal = signal.of_query(query);
            self.watches
                .signal_followers(read.id, &signal, change, read_at);
        }
    }

    /// Ends the windows of the watches that wait for this result.
    pub(super) fn set_baseline(&mut self, id: Id) {
        let instance = &self.instances[&id];
        let (Some(recorded), Some(contents)) = (&instance.recorded, &instance.contents) else {
            return;
        };
        let head = self.position();
        let can_judge = |start, started_at, interest| {
            // The next poll could find a write from before the start.
            let needs_poll = interest == Interest::LaterWrites
                && instance.polling.is_some()
                && !recorded.is_polled_since(started_at);
            !needs_poll && recorded.can_judge(start, &self.commit_log)
        };
        let log = &self.commit_log;
        let read_set = &contents.read_set;
        let has_commits = instance.polling != Some(Polling::Stream);
        let judge = |start, started_at, own: &OwnWrites| {
            let by_polls = instance
                .polling
                .and_then(|_| recorded.judge_by_polls(started_at));
            let by_commits = has_commits.then(|| recorded.judge(start, read_set, log));
            let mut signal = by_commits.flatten().or_else(|| by_polls.clone())?;
            let change = match by_polls {
                Some(_) => recorded.columns.since_time(started_at),
                None => Some(recorded.columns.since_position(start, head)),
            };
            // In these windows, the facts are lacking by which an echo is recognised.
            let is_uncounted = |table| own.uncounted.contains(&table);
            let doubt = match by_polls {
                Some(doubt) => Some(doubt).filter(|doubt| doubt.is_unconfirmed),
                None if signal.table_id.is_some_and(is_uncounted) => Some(signal.clone()),
                None => RecordedResult::missing_commits(start, read_set, log),
            };
            if let Some(mut doubt) = doubt
                && !(has_commits && recorded.has_other_writer(start, own, read_set, log))
            {
                doubt.is_unconfirmed = true;
                return Some((doubt.of_query(&instance.query), None));
            }
            signal.is_unconfirmed = false;
            Some((signal.of_query(&instance.query), change))
        };
        self.watches.set_baseline(id, head, can_judge, judge);
        self.find_echoes(id);
    }

    /// Notes how long a recorded statement has taken.
    pub(super) fn note_duration(&mut self, query: &Query, duration: Duration, now: Instant) {
        if query.is_recorded() && duration >= SLOW_STATEMENT.max(self.limits.slow_read) {
            if self.slow_statements.len() >= SLOW_STATEMENTS_MAX {
                self.slow_statements.clear();
            }
            let expires_at = now + SLOW_STATEMENT_RETENTION;
            self.slow_statements.insert(query.name.clone(), expires_at);
        }
    }

    /// Before a read, leaves a statement to its trace for as long as it counts as slow.
    pub(super) fn avoid_slow_statement(&mut self, id: Id) {
        let instance = get(&mut self.instances, id);
        let is_slow = self.slow_statements.contains_key(&instance.query.name);
        if let Some(recorded) = &mut instance.recorded
            && std::mem::replace(&mut recorded.is_slow, is_slow) != is_slow
        {
            instance.unregister(&mut self.index);
        }
    }
}

/// How far a snapshot reaches into `commits`, which follow the position `began`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SnapshotExtent {
    /// It includes every commit up to this position.
    pub(super) complete_to: u64,
    /// It includes nothing of a later commit.
    pub(super) last: u64,
}

impl SnapshotExtent {
    pub(super) fn new(began: u64, commits: &[Logged], visibility: Option<&Visibility>) -> Self {
        let Some(visibility) = visibility else {
            return Self::default();
        };
        let mut extent = Self {
            complete_to: began,
            last: began,
        };
        for Logged { before, commit, .. } in commits {
            let is_included = visibility.includes(commit.seq, commit.xid);
            if is_included && extent.complete_to == *before {
                extent.complete_to = commit.seq;
            }
            if visibility.may_include(*before, commit) {
                extent.last = commit.seq;
            }
        }
        extent
    }
}
