//! Reads one aggregate by version, and a shard's records.

use std::iter::Peekable;
use std::ops::ControlFlow;

use source::{Code, Fault};
use wire::Seq;
use wire::events::Batch;

use super::list::listed;
use super::shard::{Shard, journal_fault};
use crate::limits::{EVENTS_MAX, PAGE_BYTES_MAX, PAGE_ITEMS_MAX};
use crate::model::{Aggregate, Change, Chunk, Lookup, Record, Scope, fault};
use crate::output::{AggregatePage, decode_events, rfc3339};

/// For a scope of at most this many aggregates, the index shows whether any of them changed.
const LOOKUPS_MAX: usize = 64;

/// Which batches of an aggregate to read.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// The first version. The default is the floor, or the last version if `backwards`.
    pub from: Option<u64>,
    /// The last version, inclusive.
    pub to: Option<u64>,
    /// Newest first.
    pub backwards: bool,
    /// The event types to return. Empty means all.
    pub types: Vec<String>,
    /// The most batches on the page.
    pub limit: usize,
}

/// Versions to read, with their sequence numbers.
type Locations<'a> = Peekable<Box<dyn Iterator<Item = Result<(u64, Seq), Fault>> + 'a>>;

impl Shard {
    pub(crate) fn read(&self, key: &str, options: &ReadOptions) -> Result<AggregatePage, Fault> {
        loop {
            let before = self.head();
            let aggregate = self.index.current(key)?;
            let head = before.max(Seq::new(aggregate.seq));
            match self.read_batches(key, &aggregate, head, options) {
                // Batches were removed and compacted since `aggregate` was read.
                Err(fault)
                    if fault.code == Code::EventsTrimmed
                        && self.index.current(key)?.seq != aggregate.seq => {}
                result => return result,
            }
        }
    }

    fn read_batches(
        &self,
        key: &str,
        aggregate: &Aggregate,
        head: Seq,
        options: &ReadOptions,
    ) -> Result<AggregatePage, Fault> {
        fault::require_live(key, aggregate)?;
        let mut locations = self.locate(key, aggregate, options)?;
        let (mut batches, mut bytes, mut examined, mut count) = (Vec::new(), 0, 0, 0);
        while let Some((_, seq)) = locations.peek().cloned().transpose()?
            && batches.len() < options.limit
            && bytes < PAGE_BYTES_MAX
            && examined < PAGE_ITEMS_MAX
            && count < EVENTS_MAX
        {
            let (last, payload) = self.record_of(seq)?;
            let record = Record::decode(&payload).ok_or_else(|| self.unreadable(seq))?;
            let first = record.first(last);
            let is_here = |it: &Result<(u64, Seq), _>| {
                it.as_ref()
                    .is_ok_and(|it| (first..=last.get()).contains(&it.1.get()))
            };
            let before = examined;
            while batches.len() < options.limit
                && let Some(Ok((version, seq))) = locations.next_if(is_here)
            {
                let entry = record.entries.get((seq.get() - first) as usize);
                let events = match entry.map(|entry| (entry.key, entry.change)) {
                    Some((
                        name,
                        Change::Write {
                            version: own,
                            events: events @ [_, ..],
                        },
                    )) if own == version && name == key => events,
                    _ if self
                        .index
                        .current(key)?
                        .is_readable(aggregate.incarnation, version) =>
                    {
                        return Err(self.unreadable(seq));
                    }
                    _ => return Err(Code::EventsTrimmed.into()),
                };
                let events =
                    decode_events(events, &options.types).ok_or_else(|| self.unreadable(seq))?;
                count += events.len();
                if !events.is_empty() {
                    let (cursor, at) = (self.cursor(seq), rfc3339(record.at_ms));
                    batches.push(Batch {
                        version,
                        cursor,
                        at,
                        events,
                    });
                }
                examined += 1;
            }
            if examined == before {
                return Err(self.unreadable(seq));
            }
            bytes += payload.len();
        }
        Ok(AggregatePage {
            next: locations.next().transpose()?.map(|(version, _)| version),
            aggregate: listed(key.to_owned(), aggregate),
            cursor: self.cursor(head),
            batches,
        })
    }

    /// Passes a page's worth of the records in `after..=until` to `visit`, while that returns true.
    /// It may skip records that are outside `scopes`. Returns the position that it reached.
    pub(crate) fn scan(
        &self,
        scopes: &[Scope],
        after: Seq,
        until: Seq,
        visit: &mut dyn FnMut(Seq, &Record<'_>) -> Result<bool, Fault>,
    ) -> Result<Seq, Fault> {
        let end = self
            .last_change(scopes)?
            .map_or(until, |last| last.min(until));
        let (mut reached, mut bytes) = (Ok(after), 0);
        if after < end {
            let scanned =
                self.journal
                    .scan(after.next(), &mut |journal::Record { seq, payload }| {
                        let record = Record::decode(payload).ok_or_else(|| self.unreadable(seq));
                        let wants_more = record.and_then(|record| visit(seq, &record));
                        bytes += payload.len();
                        let has_more =
                            matches!(wants_more, Ok(true)) && seq < end && bytes < PAGE_BYTES_MAX;
                        reached = wants_more.map(|_| seq);
                        if has_more {
                            ControlFlow::Continue(())
                        } else {
                            ControlFlow::Break(())
                        }
                    });
            // What precedes a damaged record is returned first. The next page reports the damage.
            if let Err(error) = scanned
                && bytes == 0
            {
                return Err(journal_fault(&error));
            }
        }
        reached.map(|reached| if reached >= end { until } else { reached })
    }

    /// The last change in `scopes`, if they name few enough aggregates to look them up.
    pub(super) fn last_change(&self, scopes: &[Scope]) -> Result<Option<Seq>, Fault> {
        let mut last = 0;
        for (count, names) in scopes.iter().flat_map(Scope::patterns).enumerate() {
            let ([Some(org), Some(kind), Some(id)], ..LOOKUPS_MAX) = (names, count) else {
                return Ok(None);
            };
            last = last.max(self.index.aggregate(&[org, kind, id].join("/"))?.seq);
        }
        Ok(Some(Seq::new(last)))
    }

    fn locate<'a>(
        &'a self,
        key: &'a str,
        aggregate: &'a Aggregate,
        options: &ReadOptions,
    ) -> Result<Locations<'a>, Fault> {
        let (floor, from) = (aggregate.floor, options.from.map(|from| from.max(1)));
        let last = options.to.filter(|_| !options.backwards);
        if from.or(last).is_some_and(|version| version.max(1) < floor) {
            return Err(fault::trimmed(key, floor));
        }
        let (low, high) = if options.backwards {
            (options.to, options.from)
        } else {
            (from, options.to)
        };
        let range = low.unwrap_or(0).max(floor)..=high.unwrap_or(u64::MAX).min(aggregate.version);
        let mut chunk = aggregate.chunk;
        let locate = move |version| {
            match Chunk::number_of(version) {
                number if number == chunk.number => {}
                number if number == aggregate.chunk.number => chunk = aggregate.chunk,
                _ => chunk = self.index.chunk(key, aggregate.incarnation, version)?,
            }
            Ok((version, chunk.seq_of(version)))
        };
        let locations: Box<dyn Iterator<Item = _>> = match options.backwards {
            true => Box::new(range.rev().map(locate)),
            false => Box::new(range.map(locate)),
        };
        Ok(locations.peekable())
    }

    /// When the change `seq` was committed, in Unix milliseconds. 0 for the start of the shard.
    pub(crate) fn commit_time(&self, seq: Seq) -> Result<i64, Fault> {
        if seq == Seq::ZERO {
            return Ok(0);
        }
        let (_, payload) = self.record_of(seq)?;
        let record = Record::decode(&payload).ok_or_else(|| self.unreadable(seq))?;
        Ok(record.at_ms)
    }

    /// The record that holds the change `seq`, with the number of its last change.
    pub(super) fn record_of(&self, seq: Seq) -> Result<(Seq, Vec<u8>), Fault> {
        let mut found = None;
        let scanned = self.journal.scan(seq, &mut |record| {
            found = Some((record.seq, record.payload.to_vec()));
            ControlFlow::Break(())
        });
        scanned.map_err(|error| journal_fault(&error))?;
        found.ok_or_else(|| self.unreadable(seq))
    }
}
