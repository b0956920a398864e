//! The write side of a log.

use std::sync::Arc;

use wire::{Epoch, Seq};

use super::Log;
use super::offsets::Offsets;
use crate::commit::{Place, WriteFailure, Writer};
use crate::{JournalError, format, segment};

/// A buffer that one large group has grown beyond this is freed.
const BUFFER_BYTES_KEPT: usize = 4 << 20;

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
        self.writer.request_roll();
        self.commit()
    }

    fn write(&mut self) -> Result<(), JournalError> {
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
        if self.poison.is_none() {
            self.writer.remove_padding();
        }
    }
}
