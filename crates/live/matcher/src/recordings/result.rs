//! The result of one recorded statement: when it was touched, and whether a window affects it.

use std::time::Instant;

use database::{Change, TableId};
use sql::Reach;

use super::columns::{ColumnHistory, PollTime, ReadTime};
use super::commit_log::{CommitLog, StartPosition, Write};
use super::echoes::{ResultChange, Span};
use super::fingerprint::{Comparison, Fingerprint};
use super::signal::{Reason, Signal, Trigger};
use super::watches::OwnWrites;
use crate::query::Query;
use crate::routing::ReadSet;

#[derive(Debug, Default)]
pub(crate) struct RecordedResult {
    /// True once the statement has failed, so that only its trace is read.
    pub(crate) has_failed: bool,
    /// True if the last read has left the statement to its trace for being slow.
    pub(crate) is_slow: bool,
    /// That of the last read.
    fingerprint: Option<Fingerprint>,
    /// The last read includes no later commit. Each of those has been routed to the read set.
    read_at: u64,
    /// The last commit that has made it stale, and the table of that change.
    touch: Option<(u64, TableId)>,
    /// True if the last read has found that touch to be a change.
    has_changed: bool,
    /// The columns of that change, as in [`Signal::columns`].
    changed_columns: Box<[usize]>,
    /// True if no read has followed that touch yet.
    is_touch_pending: bool,
    /// If it is polled, when the first poll ended that found the present fingerprint.
    unchanged_since: Option<Instant>,
    /// True once a read may have differed from the one before it.
    has_differed: bool,
    pub(crate) columns: ColumnHistory,
}

impl RecordedResult {
    /// Notes that a change of `table` in the commit `seq` has made it stale.
    pub(crate) const fn touch(&mut self, seq: u64, table: TableId) {
        self.touch = Some((seq, table));
        self.has_changed = false;
        self.is_touch_pending = true;
    }

    /// True if the sampling check could find a difference.
    pub(crate) fn is_exact(&self) -> bool {
        self.fingerprint.as_ref().is_some_and(Fingerprint::is_exact)
    }

    /// True if `checked` shows a write, although no commit has touched the last read.
    pub(crate) fn has_missed_write(&self, checked: &Fingerprint) -> bool {
        let known = self.fingerprint.as_ref();
        known.is_some_and(|known| checked.proves_write_since(known))
    }

    /// Forgets its positions, which the next stream need not continue. A migration can also have
    /// changed a view, function or policy, which no trace shows, or have made the statement fail.
    pub(crate) fn interrupt(&mut self) {
        self.touch = None;
        self.is_touch_pending = false;
        self.has_failed = false;
        if let Some(fingerprint) = &mut self.fingerprint {
            fingerprint.distrust_trace();
        }
    }

    /// Takes a read that includes no commit after `position`. It `was_stale` unless only the time
    /// has caused it. Returns the signal for the pages whose baseline is an earlier read, and the
    /// change if that can be an echo.
    pub(crate) fn load(
        &mut self,
        fingerprint: Fingerprint,
        position: StartPosition,
        was_stale: bool,
        poll: Option<PollTime>,
        query: &Query,
    ) -> Option<(Signal, Option<ResultChange>)> {
        self.read_at = position.seq;
        let polled_at = poll.map(|poll| poll.ended_at);
        let last_poll = self.columns.last_read.poll.map(|poll| poll.began_at);
        let columns = self.note_changed_columns(&fingerprint, poll, query);
        let is_touched = std::mem::take(&mut self.is_touch_pending);
        let unchanged_since = std::mem::replace(&mut self.unchanged_since, polled_at);
        let previous = self.fingerprint.replace(fingerprint)?;
        let current = self.fingerprint.as_ref()?;
        let plan = query.plan.recorded.as_ref();
        let is_timeless = plan.is_some_and(|plan| !plan.reads_clock);
        let comparison = if is_timeless && poll.is_some() && current.has_same_data(&previous) {
            Comparison::Equal
        } else {
            current.compare(&previous)
        };
        if comparison == Comparison::Equal && polled_at.is_some() {
            self.unchanged_since = unchanged_since.or(polled_at);
        }
        self.has_differed |= comparison != Comparison::Equal;
        let is_poll = polled_at.is_some() && !is_touched;
        let shows_write = is_touched || current.shows_write_since(&previous, is_timeless, is_poll);
        let new_signal = |reason, trigger| Signal::new(reason, trigger).showing_write(shows_write);
        let trigger = match (comparison, was_stale) {
            (Comparison::Equal, _) | (Comparison::Unknown, false) => return None,
            // Each poll could repeat it, and pages delay an `unsure` that repeats.
            (Comparison::Unknown, _) if is_poll => {
                let span = last_poll.filter(|_| columns.is_some()).map(Span::SincePoll);
                let change = span.map(|span| ResultChange { span, columns });
                return Some((new_signal(Reason::Unsure, Trigger::Poll), change));
            }
            (Comparison::Different, _) if is_poll => Trigger::Poll,
            (Comparison::Different, false) => Trigger::Clock,
            (_, true) if !is_touched => Trigger::Interruption,
            (Comparison::Different, true) => Trigger::Write,
            (Comparison::Unknown, true) => Trigger::CoarseWrite,
        };
        let mut signal = new_signal(Reason::Changed, trigger);
        let mut span = polled_at.and(last_poll).map(Span::SincePoll);
        if let Some((seq, table)) = self.touch.filter(|_| is_touched) {
            self.has_changed = true;
            let mut changed = current.changed_columns(&previous);
            changed.retain(|(owner, _)| *owner == table);
            signal.table_id = Some(table);
            if !has_key_column(&changed, query) {
                signal.columns = changed.into_iter().map(|(_, column)| column).collect();
            }
            self.changed_columns = signal.columns.as_slice().into();
            if polled_at.or(last_poll).is_none() {
                let after = StartPosition {
                    seq: seq - 1,
                    ..position
                };
                span = Some(Span::Commits {
                    after,
                    until: position.seq,
                });
            }
        }
        let span = span.filter(|_| !current.has_lost_session(&previous));
        Some((signal, span.map(|span| ResultChange { span, columns })))
    }

    /// Returns the columns in which `current` differs, if it is known to have the same rows.
    fn note_changed_columns(
        &mut self,
        current: &Fingerprint,
        poll: Option<PollTime>,
        query: &Query,
    ) -> Option<Vec<(TableId, usize)>> {
        let previous = self.fingerprint.as_ref();
        let columns = previous
            .and_then(|previous| current.all_changed_columns(previous))
            .filter(|columns| !has_key_column(columns, query));
        let read = ReadTime {
            seq: self.read_at,
            poll,
        };
        match &columns {
            Some(columns) => self.columns.add(read, columns),
            None => self.columns.restart(read, current),
        }
        columns
    }

    /// False if a commit up to `start` has outdated the last read. The application has seen that
    /// commit, so only the next read can be its baseline.
    pub(crate) fn can_judge(&self, start: StartPosition, log: &CommitLog) -> bool {
        let is_before_start = |(seq, _): (u64, TableId)| seq <= start.seq;
        let is_outdated = self.is_touch_pending && self.touch.is_some_and(is_before_start);
        !is_outdated || start.history != log.visible.history
    }

    /// True if the last read was a poll that includes every write before `time`.
    pub(crate) fn is_polled_since(&self, time: Instant) -> bool {
        let poll = self.columns.last_read.poll;
        poll.is_some_and(|poll| poll.began_at >= time)
    }

    /// Returns a signal unless all polls since one before `started_at` agree. A value that has
    /// changed back between two of them goes unnoticed.
    pub(crate) fn judge_by_polls(&self, started_at: Instant) -> Option<Signal> {
        let is_current = self.unchanged_since.is_some_and(|since| since < started_at);
        (!is_current).then(|| Signal {
            is_unconfirmed: !self.has_differed,
            ..Signal::new(Reason::Unsure, Trigger::Poll)
        })
    }

    /// Returns a signal unless the result has been the same ever since `start`. `read_set` is that
    /// of the last read, and every later commit has been applied to it.
    pub(crate) fn judge(
        &self,
        start: StartPosition,
        read_set: &ReadSet,
        log: &CommitLog,
    ) -> Option<Signal> {
        if start.history != log.visible.history {
            return Some(Signal::new(Reason::Unsure, Trigger::Interruption));
        }
        if let Some((_, table)) = self.touch.filter(|(seq, _)| *seq > start.seq) {
            let mut signal = Signal::new(Reason::Unsure, Trigger::WriteDuringRequest);
            if self.has_changed {
                signal.reason = Reason::Changed;
                signal.columns = self.changed_columns.to_vec();
            }
            return Some(signal.on_table(Some(table)));
        }
        let signals = streamed(read_set).filter_map(|(index, reach)| {
            let (reason, trigger) = self.judge_reach(start.seq, read_set, index, log)?;
            Some(Signal::new(reason, trigger).on_table(Some(reach.id)))
        });
        signals.max_by_key(|signal| signal.reason)
    }

    /// The `unsure` for a window of which the commits are not all known, as after a start.
    pub(crate) fn missing_commits(
        start: StartPosition,
        read_set: &ReadSet,
        log: &CommitLog,
    ) -> Option<Signal> {
        if start.history != log.visible.history {
            return Some(Signal::new(Reason::Unsure, Trigger::Interruption));
        }
        let (_, reach) = streamed(read_set).find(|(_, reach)| !log.covers(reach.id, start.seq))?;
        Some(Signal::new(Reason::Unsure, Trigger::FirstUse).on_table(Some(reach.id)))
    }

    /// True unless the `own` writes account for all that were seen since `start`, in each table
    /// through which the result may have changed.
    pub(crate) fn has_other_writer(
        &self,
        start: StartPosition,
        own: &OwnWrites,
        read_set: &ReadSet,
        log: &CommitLog,
    ) -> bool {
        let start = match start.history {
            // The request has preceded the stream, so its window has all commits.
            0 => 0,
            history if history == log.visible.history => start.seq,
            _ => return true,
        };
        let is_touched = self.touch.is_some_and(|(seq, _)| seq > start);
        streamed(read_set)
            .filter(|(index, _)| {
                is_touched || self.judge_reach(start, read_set, *index, log).is_some()
            })
            .any(|(_, reach)| {
                let writes = log.writes_after(start, reach);
                writes.is_none_or(|writes| !own.accounts_for(reach.id, &writes))
            })
    }

    /// Looks for what routing has not seen: the commits before the last read, and hidden values.
    ///
    /// An inverse that does not touch a read set leaves it as it is. So all commits can be undone
    /// against the same one, in any order.
    fn judge_reach(
        &self,
        start: u64,
        read_set: &ReadSet,
        index: usize,
        log: &CommitLog,
    ) -> Option<(Reason, Trigger)> {
        let table = read_set.plan.reaches[index].id;
        let Some(log) = log.table(table).filter(|log| log.covered_since <= start) else {
            return Some((Reason::Unsure, Trigger::FirstUse));
        };
        if self.read_at <= start && log.rewritten_at <= start {
            return None;
        }
        let Some(entries) = log.after(start) else {
            return Some((Reason::Unsure, Trigger::LongWindow));
        };
        let findings = entries.filter_map(|entry| match &entry.write {
            Write::Rewrite(key) => {
                let removal = Change {
                    table,
                    old_key: Some(key.clone()),
                    old_row: None,
                    row: None,
                };
                let is_touched = read_set.is_touched_by_inverse(index, &removal);
                is_touched.then_some((Reason::Unsure, Trigger::RewrittenRow))
            }
            _ if entry.seq > self.read_at => None,
            Write::Invalidation(patterns) if read_set.rules_out(table, patterns) => None,
            Write::Invalidation(_) => Some((Reason::Changed, Trigger::WriteDuringRequest)),
            Write::Change(change) if !read_set.is_touched_by_inverse(index, change) => None,
            Write::Change(change) if change.old_key.is_some() && change.old_row.is_none() => {
                Some((Reason::Unsure, Trigger::NoOldValues))
            }
            Write::Change(_) => Some((Reason::Changed, Trigger::WriteDuringRequest)),
        });
        findings.max()
    }
}

/// The reaches whose commits count, each with its index.
fn streamed(read_set: &ReadSet) -> impl Iterator<Item = (usize, &Reach)> {
    let reaches = read_set.plan.reaches.iter().enumerate();
    reaches.filter(|(_, reach)| !reach.is_ignored && !reach.is_polled)
}

/// True if the change of these columns means that rows have come or gone.
fn has_key_column(columns: &[(TableId, usize)], query: &Query) -> bool {
    columns.iter().any(|(table, column)| {
        let table = query.catalog.tables.get(*table);
        table.is_none_or(|table| table.key.is_empty() || table.key.contains(column))
    })
}
