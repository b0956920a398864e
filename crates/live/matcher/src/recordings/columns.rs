//! Remembers which columns of a result have changed while it has kept the same rows.

use std::collections::BTreeMap;
use std::time::Instant;

use database::TableId;

use super::commit_log::StartPosition;
use super::echoes::{ResultChange, Span};
use super::fingerprint::Fingerprint;

/// When a result was read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReadTime {
    /// It includes no later commit.
    pub(super) seq: u64,
    pub(super) poll: Option<PollTime>,
}

/// A poll has taken its snapshot between these times.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PollTime {
    pub(crate) began_at: Instant,
    pub(crate) ended_at: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct ColumnHistory {
    pub(super) last_read: ReadTime,
    /// The first of the reads that are known to have the present rows.
    same_rows_since: Option<ReadTime>,
    /// True if their traces have listed those rows, which judging a commit requires.
    has_exact_trace: bool,
    /// The reads before and after each column's last change since then.
    changes: BTreeMap<(TableId, usize), [ReadTime; 2]>,
}

impl ColumnHistory {
    /// Takes a read that differs from the last one only in `columns`.
    pub(super) fn add(&mut self, read: ReadTime, columns: &[(TableId, usize)]) {
        let reads = [std::mem::replace(&mut self.last_read, read), read];
        self.changes
            .extend(columns.iter().map(|column| (*column, reads)));
    }

    /// Takes a read that may have other rows.
    pub(super) fn restart(&mut self, read: ReadTime, fingerprint: &Fingerprint) {
        self.last_read = read;
        self.same_rows_since = fingerprint.covers_columns().then_some(read);
        self.has_exact_trace = fingerprint.has_exact_trace();
        self.changes.clear();
    }

    /// What has changed in the window from `start` to `head`.
    pub(crate) fn since_position(&self, start: StartPosition, head: u64) -> ResultChange {
        let changes = self
            .changes
            .iter()
            .filter(|(_, [_, after])| after.seq > start.seq);
        let is_known = self
            .same_rows_since
            .is_some_and(|read| self.has_exact_trace && read.seq <= start.seq);
        ResultChange {
            span: Span::Commits {
                after: start,
                until: head,
            },
            columns: is_known.then(|| changes.map(|(column, _)| *column).collect()),
        }
    }

    /// What the polls have found that ended after `time`, if those are only changed columns.
    pub(crate) fn since_time(&self, time: Instant) -> Option<ResultChange> {
        if self.same_rows_since?.poll?.ended_at >= time {
            return None;
        }
        let is_recent = |read: &ReadTime| read.poll.is_none_or(|poll| poll.ended_at >= time);
        let changes = self
            .changes
            .iter()
            .filter(|(_, [_, after])| is_recent(after));
        let earliest = changes
            .clone()
            .map(|(_, [before, _])| before.poll.map(|poll| poll.began_at))
            .min()??;
        Some(ResultChange {
            span: Span::SincePoll(earliest),
            columns: Some(changes.map(|(column, _)| *column).collect()),
        })
    }
}
