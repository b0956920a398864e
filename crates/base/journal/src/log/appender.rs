//! The write side of a log.
//!
//! The active segment is padded with zeros ahead of its records. A sync that overwrites allocated
//! blocks writes no file metadata, and takes about half as long as one that grows the file.

use std::sync::Arc;

use wire::{Epoch, Seq};

use super::Log;
use super::offsets::Offsets;
use crate::commit::{Place, WriteFailure, Writer};
use crate::segment::Segment;
use crate::{JournalError, format, segment};

/// A buffer that one large group has grown beyond this is freed.
const BUFFER_BYTES_KEPT: usize = 4 << 20;

/// Writing this much padding delays one commit by about a millisecond.
const PADDING_BYTES_MAX: u64 = 256 << 10;

/// Padding is written only if it has room for this many groups like the current one, and it is at
/// most this fraction of the log.
const PADDING_RATIO: u64 = 8;

/// Buffers records, and commits them with one write and one sync.
#[derive(Debug)]
pub struct Appender {
    log: Arc<Log>,
    writer: Writer,
    epoch: Epoch,
    segment_bytes_max: u64,
    buffer: Vec<u8>,
    /// The number and payload length of each buffered record.
    records: Vec<(Seq, usize)>,
    /// Where the active segment's padding ends, or 0.
    padded_len: u64,
    /// The first failed sync.
    poison: Option<JournalError>,
}

impl Appender {
    pub(super) fn new(log: Arc<Log>, writer: Writer, epoch: Epoch, segment_bytes_max: u64) -> Self {
        Self {
            log,
            writer,
            epoch,
            segment_bytes_max,
            buffer: Vec::new(),
            records: Vec::new(),
            padded_len: 0,
            poison: None,
        }
    }

    /// Buffers a record. `seq` must be above every committed or buffered one.
    pub fn push(&mut self, seq: Seq, payload: &[u8]) {
        format::push_record(&mut self.buffer, seq, payload, crc32c::crc32c(payload));
        self.records.push((seq, payload.len()));
    }

    /// Writes and syncs the buffered records. On an error they are dropped, and their numbers can
    /// be used again. After a failed sync, every later commit fails.
    pub fn commit(&mut self) -> Result<(), JournalError> {
        let result = match &self.poison {
            Some(poison) => Err(poison.clone()),
            None => self.write(),
        };
        self.records.clear();
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES_KEPT);
        result
    }

    /// Seals the active segment and starts another.
    pub fn roll(&mut self) -> Result<(), JournalError> {
        self.remove_padding();
        self.writer.request_roll();
        self.commit()
    }

    /// Pads the segment if the buffered records outgrow it. The commit's sync covers the padding.
    fn pad(&mut self) {
        let (Segment { file, len, .. }, group) = (self.writer.segment(), self.buffer.len() as u64);
        let (end, max) = (len + group, self.segment_bytes_max);
        let padding = PADDING_BYTES_MAX
            .min(self.log.bytes() / PADDING_RATIO)
            .min(max.saturating_sub(end));
        if end > max {
            self.remove_padding();
        } else if end > self.padded_len && (1..=padding / PADDING_RATIO).contains(&group) {
            self.padded_len = end + padding;
            if file.write_at(end, &vec![0; padding as usize]).is_err() {
                // The records may still fit.
                self.remove_padding();
            }
        }
    }

    /// Padding that stays after a failure or a crash is harmless, so this is not synced.
    fn remove_padding(&mut self) {
        let Segment { file, len, .. } = self.writer.segment();
        if std::mem::take(&mut self.padded_len) > *len && self.poison.is_none() {
            let _ = file.set_len(*len);
        }
    }

    fn write(&mut self) -> Result<(), JournalError> {
        self.pad();
        let log = &*self.log;
        let place = Place {
            storage: &*log.storage,
            dir: &log.dir,
            epoch: &self.epoch,
            segment_bytes_max: self.segment_bytes_max,
        };
        let (before, salt) = (log.last(), self.writer.segment().salt);
        let last = self.records.last().map_or(before, |(seq, _)| *seq);
        let written = self.writer.write(&place, &mut self.buffer, last);
        // A segment may have been started even though the write failed.
        if self.writer.segment().salt != salt {
            self.padded_len = 0;
            self.seal(before.next(), salt);
        }
        match written {
            Ok(_) => {
                let mut segments = log.segments_mut();
                segments.last = last;
                for (seq, len) in &self.records {
                    segments.active.push(*seq, *len);
                }
                Ok(())
            }
            Err(WriteFailure::Refused(cause)) => Err(JournalError::Write {
                cause: cause.into(),
            }),
            Err(WriteFailure::Unsynced(cause)) => {
                let cause = cause.into();
                Err(self.poison.insert(JournalError::Poisoned { cause }).clone())
            }
        }
    }

    /// Records that a segment begins at `first`, after the one with `salt`.
    fn seal(&self, first: Seq, salt: u32) {
        let log = &*self.log;
        let mut segments = log.segments_mut();
        let previous = segments.firsts[segments.firsts.len() - 1];
        let offsets = std::mem::replace(&mut segments.active, Offsets::new());
        log.forget(previous);
        // An empty segment is replaced rather than sealed.
        if previous != first {
            segments.firsts.push(first);
            segments.sealed_bytes += offsets.len;
            drop(segments);
            offsets.store(&*log.storage, &segment::path(&log.dir, previous), salt);
        }
    }
}

impl Drop for Appender {
    fn drop(&mut self) {
        self.remove_padding();
    }
}
