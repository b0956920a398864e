//! Recognises an *echo*: a change that a refetch has made. It must not wake a page that writes, or
//! two such pages would wake each other for ever.
//!
//! The stream does not say who wrote, and recorders send no values of a write. So we count:
//!
//! ```text
//! position 10   a refetch starts
//! commit 11     changes `views` of topic 7       pending, since the refetch is running
//!               it reports one row of `views`    an echo: one change, and one reported row
//! commit 12     changes `views` of topic 7       another writer's, since no refetch was running
//! position 12   a refetch starts
//! commit 13     changes `title` of topic 7       another writer's, since no refetch sets `title`
//! commits 14, 15   change `views` of topic 7     ambiguous: two changes, and one reported row
//! ```
//!
//! Requests that overlap are counted together. If they have read the result, set only some columns,
//! and it has changed in no other, only the changes to its own rows count, so that pages of a busy
//! table rest too. Otherwise every change to the table must have been reported.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use database::{ResumeId, Table, TableId};
use serde::{Deserialize, Serialize};

use super::commit_log::{AGE_MAX, CommitLog, Entry, StartPosition, Write};
use crate::routing::ReadSet;

/// How long a change waits for the report of a refetch. One that fails sends none.
pub(super) const REPORT_WAIT: Duration = Duration::from_secs(10);

/// The refetches that are kept, running and finished. The writes of further ones wake pages.
const REFETCHES_MAX: usize = 5_000;

/// What one request has written.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RequestWrites {
    /// Its commits follow this position.
    pub start: StartPosition,
    /// None of them follows this one.
    pub end: u64,
    /// Its writes.
    pub statements: Vec<StatementWrite>,
    /// The results that it has read, if they are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub results: Option<BTreeSet<ResumeId>>,
}

/// What one statement has written. It has names, because the nodes of a cluster share no IDs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StatementWrite {
    /// As in [`Table::sql_name`].
    pub table: String,
    /// The columns that it has set, or `None` for whole rows.
    pub columns: Option<BTreeSet<String>>,
    /// How many rows it has written.
    pub rows: u32,
}

/// What is known of a change to one result.
#[derive(Clone, Debug)]
pub(crate) struct ResultChange {
    pub(crate) span: Span,
    /// The columns that differ, if they are known and no row has come or gone.
    pub(crate) columns: Option<Vec<(TableId, usize)>>,
}

/// When a change was made.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Span {
    Commits {
        after: StartPosition,
        until: u64,
    },
    /// After the poll that began at this time.
    SincePoll(Instant),
}

/// Who has made a change. Of several tables, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Echo,
    /// A refetch that may have made it is still running.
    Pending,
    /// It falls within refetches, but exceeds what they have reported.
    Ambiguous,
    OtherWriter,
}

/// The recent refetches, by the keys of their recordings.
#[derive(Debug, Default)]
pub(crate) struct Echoes {
    running: BTreeMap<u64, (Instant, StartPosition)>,
    finished: BTreeMap<u64, (Instant, RequestWrites)>,
    /// The columns of each table that requests have set, or `None` for whole rows.
    written: BTreeMap<String, Option<BTreeSet<String>>>,
}

/// The writes to one table by requests that overlap.
struct Group<'a> {
    start: u64,
    end: u64,
    writes: Vec<&'a StatementWrite>,
    /// The rows that were written by those which have read the result that is judged.
    readers_rows: usize,
}

/// The part of a [`ResultChange`] that concerns one table.
struct TableChange<'a> {
    id: TableId,
    name: String,
    columns: Option<Vec<&'a String>>,
    result: &'a ResumeId,
    read_set: &'a ReadSet,
}

impl Echoes {
    pub(crate) fn start(&mut self, key: u64, start: StartPosition, now: Instant) {
        if self.running.len() < REFETCHES_MAX && !self.finished.contains_key(&key) {
            self.running.insert(key, (now, start));
        }
    }

    /// Only the first report of a refetch counts.
    pub(crate) fn finish(&mut self, key: u64, writes: RequestWrites, now: Instant) {
        self.running.remove(&key);
        self.learn_columns(&writes);
        if self.finished.len() < REFETCHES_MAX && !writes.statements.is_empty() {
            self.finished.entry(key).or_insert((now, writes));
        }
    }

    /// Notes that a change to these columns is worth waiting for a running refetch.
    pub(crate) fn learn_columns(&mut self, writes: &RequestWrites) {
        for write in &writes.statements {
            let known = self.written.entry(write.table.clone());
            match (known.or_insert(Some(BTreeSet::new())), &write.columns) {
                (Some(known), Some(columns)) => known.extend(columns.iter().cloned()),
                (known, _) => *known = None,
            }
        }
    }

    pub(crate) fn sweep(&mut self, now: Instant) {
        self.running
            .retain(|_, (started_at, _)| now - *started_at < REPORT_WAIT);
        self.finished
            .retain(|_, (ended_at, _)| now - *ended_at < AGE_MAX);
    }

    /// Judges a change of `result`, which has `read_set`. The writes of a `first_view` count as
    /// those of a refetch.
    pub(crate) fn judge(
        &self,
        change: &ResultChange,
        first_view: Option<&RequestWrites>,
        result: &ResumeId,
        read_set: &ReadSet,
        log: &CommitLog,
    ) -> Verdict {
        let reaches = read_set
            .plan
            .reaches
            .iter()
            .filter(|reach| !reach.is_ignored);
        let tables = BTreeMap::from_iter(reaches.map(|reach| (reach.id, reach)));
        let verdicts = tables.into_iter().filter_map(|(id, reach)| {
            let table = TableChange::new(change, id, &reach.table, result, read_set);
            match change.span {
                Span::Commits { .. } if reach.is_polled => None,
                Span::Commits { after, until } => {
                    self.judge_commits(&table, after, until, first_view, log)
                }
                Span::SincePoll(polled_at) => self.judge_poll(&table, polled_at),
            }
        });
        verdicts.max().unwrap_or(Verdict::OtherWriter)
    }

    /// Returns `None` if no commit to the table concerns the result.
    fn judge_commits(
        &self,
        table: &TableChange<'_>,
        after: StartPosition,
        until: u64,
        first_view: Option<&RequestWrites>,
        log: &CommitLog,
    ) -> Option<Verdict> {
        let table_log = log
            .table(table.id)
            .filter(|_| after.history == log.visible.history);
        let entries = |start: u64, end: u64| {
            let entries = table_log
                .filter(|log| log.covered_since <= start)?
                .after(start)?;
            Some(entries.take_while(move |entry| entry.seq <= end))
        };
        let Some(candidates) = entries(after.seq, until) else {
            return Some(Verdict::OtherWriter);
        };
        let causes = candidates.filter(|entry| table.is_touched_by(entry));
        let mut causes = Vec::from_iter(causes.map(|entry| entry.seq));
        if causes.is_empty() {
            return table.has_changed_columns().then_some(Verdict::OtherWriter);
        } else if !self.may_write(table) {
            return Some(Verdict::OtherWriter);
        }
        let unless_running = |seq: u64, verdict| {
            let is_running = self.running.values().any(|(_, start)| start.seq < seq);
            if is_running {
                Verdict::Pending
            } else {
                verdict
            }
        };
        let mut verdict = Verdict::Echo;
        for group in self.groups(table, after.history, first_view) {
            let within = causes.extract_if(.., |seq| group.start < *seq && *seq <= group.end);
            let is_reported = |entries| group.accounts_for(entries, table);
            if within.count() > 0 && !entries(group.start, group.end).is_some_and(is_reported) {
                verdict = verdict.max(unless_running(group.end, Verdict::Ambiguous));
            }
        }
        let unreported = causes
            .first()
            .map(|seq| unless_running(*seq, Verdict::OtherWriter));
        unreported.max(Some(verdict))
    }

    /// A poll has no changes to count, so only the columns decide.
    fn judge_poll(&self, table: &TableChange<'_>, polled_at: Instant) -> Option<Verdict> {
        if table.columns.as_ref().is_some_and(Vec::is_empty) {
            return None;
        }
        let reports = self.finished.values();
        let recent = reports.filter(|(ended_at, _)| *ended_at >= polled_at);
        let writes = recent.flat_map(|(_, writes)| &writes.statements);
        let writes = Vec::from_iter(writes.filter(|write| write.table == table.name));
        if table.columns.is_none() {
            return (!writes.is_empty()).then_some(Verdict::Ambiguous);
        }
        Some(if !self.may_write(table) {
            Verdict::OtherWriter
        } else if table.is_within_columns_of(&writes) {
            Verdict::Echo
        } else if !self.running.is_empty() {
            Verdict::Pending
        } else if writes.is_empty() {
            Verdict::OtherWriter
        } else {
            Verdict::Ambiguous
        })
    }

    /// False if no request has ever written the table, or any of its changed columns.
    fn may_write(&self, table: &TableChange<'_>) -> bool {
        match (self.written.get(&table.name), &table.columns) {
            (Some(Some(written)), Some(changed)) if !changed.is_empty() => {
                changed.iter().any(|column| written.contains(*column))
            }
            (written, _) => written.is_some(),
        }
    }

    fn groups<'a>(
        &'a self,
        table: &TableChange<'_>,
        history: u64,
        first_view: Option<&'a RequestWrites>,
    ) -> Vec<Group<'a>> {
        let requests = self
            .finished
            .values()
            .map(|(_, writes)| writes)
            .chain(first_view);
        let mut requests =
            Vec::from_iter(requests.filter(|request| request.start.history == history));
        requests.sort_unstable_by_key(|request| request.start.seq);
        let mut groups = Vec::<Group<'_>>::new();
        for request in requests {
            let results = request.results.as_ref();
            let has_read = results.is_none_or(|results| results.contains(table.result));
            for write in request
                .statements
                .iter()
                .filter(|write| write.table == table.name)
            {
                let readers_rows = if has_read { write.rows as usize } else { 0 };
                match groups
                    .last_mut()
                    .filter(|last| request.start.seq < last.end)
                {
                    Some(last) => {
                        last.end = last.end.max(request.end);
                        last.writes.push(write);
                        last.readers_rows += readers_rows;
                    }
                    None => groups.push(Group {
                        start: request.start.seq,
                        end: request.end,
                        writes: vec![write],
                        readers_rows,
                    }),
                }
            }
        }
        groups
    }
}

impl Group<'_> {
    /// True if its writes suffice for `entries`, which are all changes to the table in its time.
    fn accounts_for<'a>(
        &self,
        entries: impl Iterator<Item = &'a Entry>,
        table: &TableChange<'_>,
    ) -> bool {
        let rows: usize = self.writes.iter().map(|write| write.rows as usize).sum();
        if table.is_within_columns_of(&self.writes) {
            let (own, others): (Vec<_>, Vec<_>) =
                entries.partition(|entry| table.is_touched_by(entry));
            return own.len() <= self.readers_rows || own.len() + others.len() <= rows;
        }
        let writes_whole_rows = self.writes.iter().any(|write| write.columns.is_none());
        (writes_whole_rows || table.columns.is_none()) && entries.count() <= rows
    }
}

impl<'a> TableChange<'a> {
    fn new(
        change: &ResultChange,
        id: TableId,
        table: &'a Table,
        result: &'a ResumeId,
        read_set: &'a ReadSet,
    ) -> Self {
        let names = |columns: &Vec<(TableId, usize)>| {
            let own = columns.iter().filter(|(owner, _)| *owner == id);
            own.map(|(_, column)| Some(&table.columns.get(*column)?.name))
                .collect()
        };
        Self {
            id,
            name: table.sql_name(),
            columns: change.columns.as_ref().and_then(names),
            result,
            read_set,
        }
    }

    fn has_changed_columns(&self) -> bool {
        self.columns
            .as_ref()
            .is_some_and(|columns| !columns.is_empty())
    }

    /// True if its columns are known, and `writes` set each of them by name.
    fn is_within_columns_of(&self, writes: &[&StatementWrite]) -> bool {
        let is_set = |column: &&String| {
            let mut lists = writes.iter().flat_map(|write| &write.columns);
            lists.any(|list| list.contains(*column))
        };
        self.columns
            .as_ref()
            .is_some_and(|columns| columns.iter().all(is_set))
    }

    fn is_touched_by(&self, entry: &Entry) -> bool {
        let read_set = self.read_set;
        // If the result has kept its rows, no change needs its old values.
        let has_same_rows = self.columns.is_some();
        let reaches = read_set.plan.reaches.iter().enumerate();
        let mut own = reaches.filter(|(_, reach)| reach.id == self.id);
        own.any(|(index, _)| match &entry.write {
            Write::Change(change) if has_same_rows => {
                let row = change.row.as_deref();
                row.is_some_and(|row| read_set.may_include(index, row))
            }
            Write::Change(change) => read_set.is_touched_by_inverse(index, change),
            Write::Rewrite(key) => !has_same_rows || read_set.lists_key(index, key),
            Write::Invalidation(patterns) => !read_set.rules_out(self.id, patterns),
        })
    }
}
