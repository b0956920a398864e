//! What compaction leaves of consecutive records.
//!
//! A record stays whole, loses its unreadable events, or is dropped once all its changes are
//! [obsolete](super::horizon::Horizon::is_obsolete). One [`Skip`] stands for each run of dropped
//! records:
//!
//! ```text
//! before   1 cart, expired   2 cart, expired   3 order   4 order, trimmed          5 cart, expired
//! after                      2 skip of 1 to 2  3 order   4 order, without events   5 skip of 5
//! ```

use source::{Code, Fault};
use wire::Seq;

use super::{Change, Lookup, Marker, Record, Skip};

#[derive(Debug, Default)]
pub(crate) struct Compacted {
    /// Complete after [`Self::finish`].
    pub(crate) records: Vec<(Seq, Vec<u8>)>,
    /// The size of their payloads.
    pub(crate) bytes: usize,
    /// False if they are the records that were pushed.
    pub(crate) is_changed: bool,
    /// Each skip with its time and its place in `records`.
    skips: Vec<(usize, i64, Skip)>,
}

impl Compacted {
    /// Adds the next record, whose sequence number is `last`.
    pub(crate) fn push(
        &mut self,
        last: Seq,
        payload: &[u8],
        state: &dyn Lookup,
    ) -> Result<(), Fault> {
        let mut record = Record::decode(payload).ok_or(Code::LogDamaged)?;
        let mut is_obsolete = match record.marker.as_deref() {
            Some(Marker::Expiry(expiry)) => last.get() < state.horizons().named(&expiry.name).seq,
            Some(Marker::Skip(_)) | None => true,
        };
        let mut is_stripped = false;
        for (seq, entry) in (record.first(last)..).zip(&mut record.entries) {
            let horizon = state.horizon(entry.key);
            let has_events = matches!(
                entry.change,
                Change::Write {
                    events: [_, ..],
                    ..
                }
            );
            if seq > horizon.last_change && !has_events {
                is_obsolete = false;
                continue;
            }
            let aggregate = state.current(entry.key)?;
            is_obsolete &= horizon.is_obsolete(seq, entry, &aggregate);
            if let Change::Write { version, events } = &mut entry.change
                && has_events
                && !aggregate.is_readable(entry.incarnation, *version)
            {
                *events = &[];
                is_stripped = true;
            }
        }
        if is_obsolete {
            self.drop_record(last, &record);
            return Ok(());
        }
        let mut kept = Vec::new();
        match is_stripped {
            true => record.encode_into(&mut kept),
            false => kept.extend_from_slice(payload),
        }
        self.is_changed |= is_stripped;
        self.bytes += kept.len();
        self.records.push((last, kept));
        Ok(())
    }

    /// Encodes the skips. That comes last, because horizons can advance between two records.
    pub(crate) fn finish(mut self, state: &dyn Lookup) -> Self {
        let explained_at = state.horizons().last_seq();
        for (index, at_ms, skip) in std::mem::take(&mut self.skips) {
            let marker = Marker::Skip(Skip {
                explained_at,
                ..skip
            });
            Record::with_marker(at_ms, marker).encode_into(&mut self.records[index].1);
        }
        self
    }

    fn drop_record(&mut self, last: Seq, record: &Record<'_>) {
        let mut skip = Skip {
            first: record.first(last),
            last: last.get(),
            explained_at: 0,
        };
        let is_last_record =
            |(index, ..): &mut (usize, i64, Skip)| *index + 1 == self.records.len();
        match self.skips.pop_if(is_last_record) {
            Some((.., previous)) => {
                skip.first = previous.first;
                self.records.pop();
                self.is_changed = true;
            }
            None => self.is_changed |= record.skip().is_none(),
        }
        self.skips.push((self.records.len(), record.at_ms, skip));
        self.records.push((last, Vec::new()));
    }
}
