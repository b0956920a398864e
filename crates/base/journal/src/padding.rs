//! Zeros that are written ahead of the records of the active segment.
//!
//! A sync that overwrites allocated blocks writes no file metadata, and takes about half as long as
//! one that grows the file. A segment loses its padding before the next one begins, which
//! frees that space.

use std::io;

use crate::segment::Segment;

/// Writing this much padding delays one commit by about a millisecond.
const PADDING_BYTES_MAX: u64 = 256 << 10;

/// Padding is written only if it has room for this many batches like the current one, and it is at
/// most this fraction of the segment.
const PADDING_RATIO: u64 = 8;

/// The padding of one segment.
#[derive(Debug, Default)]
pub(crate) struct Padding {
    /// Where it may end, or 0.
    end: u64,
}

impl Padding {
    /// Pads `segment` if a batch of `batch_bytes` outgrows it. That batch's sync covers the zeros.
    pub(crate) fn extend(&mut self, segment: &Segment, batch_bytes: u64, segment_bytes_max: u64) {
        let batch_end = segment.len + batch_bytes;
        let bytes = PADDING_BYTES_MAX
            .min(segment.len / PADDING_RATIO)
            .min(segment_bytes_max.saturating_sub(batch_end));
        if batch_end <= self.end || !(1..=bytes / PADDING_RATIO).contains(&batch_bytes) {
            return;
        }
        self.end = batch_end + bytes;
        let zeros = vec![0; bytes as usize];
        if segment.file.write_at(batch_end, &zeros).is_err() {
            // The batch may still fit on a full disk.
            let _ = segment.file.set_len(segment.len);
        }
    }

    /// Cuts the padding off. Returns true if there may have been any, and the file needs a sync.
    pub(crate) fn remove(&self, segment: &Segment) -> io::Result<bool> {
        let is_padded = self.end > segment.len;
        if is_padded {
            segment.file.set_len(segment.len)?;
        }
        Ok(is_padded)
    }
}
