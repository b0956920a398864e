//! Reads a page of a shard in commit order, or in its reverse.

use source::{Code, Fault};
use wire::events::{LogEntry, LogPage};
use wire::{Cursor, GapReason, Seq};

use super::omissions::Omissions;
use super::shard::Shard;
use crate::limits::{EVENTS_MAX, PAGE_BYTES_MAX, PAGE_ITEMS_MAX};
use crate::model::{Change, Entry, Lookup, Op, Record, Scope, TimeRange};
use crate::output::{decode_events, rfc3339};

/// Backwards, each record is looked up on its own, which costs as much as scanning this many bytes.
const LOOKUP_BYTES: usize = 512;

/// Which part of a shard to read.
#[derive(Clone, Debug, Default)]
pub struct LogOptions {
    /// The position to read from. The default is the start, or the head if `backwards`.
    pub since: Option<Cursor>,
    /// Newest first: return the changes up to `since` instead of those after it.
    pub backwards: bool,
    /// The commit times to return.
    pub times: TimeRange,
    /// The event types to return. Empty means all.
    pub types: Vec<String>,
    /// The page ends with the command that brings it to this many entries.
    pub limit: usize,
    /// End the page at `limit`, even within a command.
    pub split: bool,
}

/// A page that is being filled.
struct Page<'a> {
    shard: &'a Shard,
    scope: &'a Scope,
    options: &'a LogOptions,
    batches: Vec<LogEntry>,
    omitted: Omissions,
    events: usize,
    /// The last change that was added, if `split` has ended the page there.
    split_at: Option<Seq>,
    /// The size of the encoded events.
    bytes: usize,
}

impl Shard {
    pub(crate) fn read_log(&self, scope: &Scope, options: &LogOptions) -> Result<LogPage, Fault> {
        let since = options.since.as_ref().map(|cursor| self.position(cursor));
        let since = since.transpose()?;
        if options.times.is_bounded() {
            self.summarize_times();
        }
        let head = self.head();
        let mut page = Page {
            shard: self,
            scope,
            options,
            batches: Vec::new(),
            omitted: Omissions::default(),
            events: 0,
            split_at: None,
            bytes: 0,
        };
        let (reached, end) = if options.backwards {
            (page.fill_backward(since.unwrap_or(head))?, Seq::ZERO)
        } else {
            (page.fill_forward(since.unwrap_or(Seq::ZERO), head)?, head)
        };
        // After the scan, because compaction may have passed it.
        page.add_expired(since.unwrap_or(Seq::ZERO), reached)?;
        Ok(LogPage {
            batches: page.batches,
            omitted: page.omitted.ranges,
            cursor: self.cursor(reached),
            head: self.cursor(head),
            next: (reached != end).then(|| self.cursor(reached)),
        })
    }

    fn position(&self, cursor: &Cursor) -> Result<Seq, Fault> {
        self.resolve(cursor).map_err(|reason| {
            let cause = match reason {
                GapReason::Ahead => "it is beyond the end",
                _ => "it is from another shard or log, or was lost in a restore",
            };
            let head = self.cursor(self.head());
            Fault::detailed(Code::CursorInvalid, format!("{cause}; the head is {head}"))
                .member("reason", reason)
                .member("head", head)
        })
    }

    /// True if the batch `version`, which `entry` wrote at `seq`, was trimmed or deleted since.
    fn is_removed(&self, seq: Seq, entry: &Entry<'_>, version: u64) -> Result<bool, Fault> {
        if seq.get() > self.index.totals().last_removal {
            return Ok(false);
        }
        let aggregate = self.index.current(entry.key)?;
        Ok(!aggregate.is_readable(entry.incarnation, version))
    }

    /// `None` for a write that has none of `types`.
    fn log_entry(
        &self,
        seq: Seq,
        entry: &Entry<'_>,
        at_ms: i64,
        types: &[String],
    ) -> Result<Option<LogEntry>, Fault> {
        let (mut version, mut keep_from, mut events) = (None, None, Vec::new());
        match entry.change {
            Change::Write {
                version: own,
                events: encoded,
            } => {
                events = decode_events(encoded, types).ok_or_else(|| self.unreadable(seq))?;
                if events.is_empty() {
                    return Ok(None);
                }
                version = Some(own);
            }
            Change::Trim { keep_from: floor } => keep_from = Some(floor),
            Change::Create { .. } | Change::Delete { .. } => {}
        }
        Ok(Some(LogEntry {
            op: entry.change.op(),
            name: entry.key.to_owned(),
            incarnation: entry.incarnation,
            version,
            keep_from,
            cursor: self.cursor(seq),
            at: rfc3339(at_ms),
            events,
        }))
    }
}

impl Page<'_> {
    /// Adds the changes in `after..=head`. Returns the position after the page.
    fn fill_forward(&mut self, mut after: Seq, head: Seq) -> Result<Seq, Fault> {
        let (shard, times) = (self.shard, self.options.times);
        let scopes = std::slice::from_ref(self.scope);
        loop {
            let from = shard.skip_forward(after, times).min(head);
            let mut can_skip = false;
            after = shard.scan(scopes, from, head, &mut |last, record| {
                let entries = record.numbered(last).filter(|(seq, _)| *seq > from);
                self.add(entries, record.at_ms)?;
                can_skip = shard.is_outside(last.next(), times);
                Ok(self.has_room() && !can_skip)
            })?;
            if !(can_skip && self.has_room()) {
                return Ok(self.split_at.unwrap_or(after));
            }
        }
    }

    /// Adds the changes up to `until`, newest first. Returns the position before the page.
    fn fill_backward(&mut self, until: Seq) -> Result<Seq, Fault> {
        let (shard, times) = (self.shard, self.options.times);
        let newest = shard.last_change(std::slice::from_ref(self.scope))?;
        let mut position = shard.skip_backward(newest.unwrap_or(until).min(until), times);
        let mut read_bytes = 0;
        while position > Seq::ZERO {
            let (last, payload) = match shard.record_of(position) {
                // What follows a damaged record is returned first. The next page reports it.
                Err(_) if read_bytes > 0 => break,
                found => found?,
            };
            let record = Record::decode(&payload).ok_or_else(|| shard.unreadable(position))?;
            let entries = record.numbered(last).filter(|(seq, _)| *seq <= position);
            self.add(Vec::from_iter(entries).into_iter().rev(), record.at_ms)?;
            if let Some(seq) = self.split_at {
                return Ok(Seq::new(seq.get() - 1));
            }
            let before = record.first(last).saturating_sub(1);
            position = shard.skip_backward(Seq::new(before), times);
            read_bytes += payload.len().max(LOOKUP_BYTES);
            if !self.has_room() || read_bytes >= PAGE_BYTES_MAX {
                break;
            }
        }
        Ok(position)
    }

    /// Adds those `entries` of one record that the request selects.
    fn add<'e>(
        &mut self,
        entries: impl Iterator<Item = (Seq, &'e Entry<'e>)>,
        at_ms: i64,
    ) -> Result<(), Fault> {
        let (scope, options) = (self.scope, self.options);
        if !options.times.overlaps(at_ms, at_ms) {
            return Ok(());
        }
        for (seq, entry) in entries {
            if !(self.has_op(entry.change.op()) && scope.has_key(entry.key)) {
                continue;
            }
            if let Change::Write { version, events } = entry.change {
                self.bytes += events.len();
                // Whatever `types` asks for: compaction erases the types of a removed batch.
                if self.shard.is_removed(seq, entry, version)? {
                    self.omitted.add(entry.key, entry.incarnation, version);
                    continue;
                }
            }
            if let Some(batch) = self.shard.log_entry(seq, entry, at_ms, &options.types)? {
                self.events += batch.events.len();
                self.batches.push(batch);
            }
            if options.split && self.batches.len() >= options.limit {
                self.split_at = Some(seq);
                break;
            }
        }
        Ok(())
    }

    fn has_op(&self, op: Op) -> bool {
        match &self.scope.ops[..] {
            [] => op == Op::Write,
            ops => ops.contains(&op),
        }
    }

    /// Reports the horizons that reach into the page, which went from `since` to `reached`.
    fn add_expired(&mut self, since: Seq, reached: Seq) -> Result<(), Fault> {
        let oldest = if self.options.backwards {
            reached
        } else {
            since
        };
        let head = self.shard.head().get();
        let horizons = self.shard.index.horizons();
        let concerned = horizons.for_reader(self.scope, |op| self.has_op(op), head);
        let passed = concerned.filter(|(_, horizon, last)| {
            *last > oldest.get() && self.options.times.overlaps(i64::MIN, horizon.latest_ms)
        });
        let names = Vec::from_iter(
            passed
                .take(PAGE_ITEMS_MAX)
                .map(|(name, ..)| name.to_owned()),
        );
        for name in &names {
            self.shard.check_reportable(name)?;
        }
        self.omitted.add_expired(names);
        Ok(())
    }

    const fn has_room(&self) -> bool {
        self.batches.len() < self.options.limit
            && self.omitted.ranges.len() < PAGE_ITEMS_MAX
            && self.events < EVENTS_MAX
            && self.bytes < PAGE_BYTES_MAX
    }
}
