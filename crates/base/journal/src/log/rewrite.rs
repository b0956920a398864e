//! Replacing sealed segments with a smaller one.
//!
//! The new file takes the name of the first segment, and the others are then removed, oldest first.
//! A crash can leave some of them:
//!
//! ```text
//! before          1.seg: 1-40    41.seg: 41-60   61.seg: 61-90
//! after a crash   1.seg: 1-90                    61.seg: 61-90
//! ```
//!
//! That needs no repair. A read leaves `1.seg` where the next segment begins, and both files have
//! valid versions of the records 61 to 90.

use std::io;
use std::path::Path;

use storage::Mode;
use wire::Seq;

use super::offsets::Offsets;
use super::{Log, LogError, SealedSegment};
use crate::format::{self, HEADER_LEN, Header, Identity};
use crate::segment;

impl Log {
    /// Replaces the consecutive [sealed](Self::sealed) `segments` with one that has `records`.
    /// Returns the bytes saved. One caller at a time.
    ///
    /// `records` must reach the end of the segments. To drop a record, let a later one stand for
    /// it. Appends and reads wait only for the rename, and a scan that is in progress finishes the
    /// old file.
    pub fn replace(
        &self,
        segments: &[SealedSegment],
        records: &[(Seq, Vec<u8>)],
    ) -> Result<u64, LogError> {
        let (first, merged) = segments
            .split_first()
            .expect("there is a segment to replace");
        let path = segment::path(&self.dir, first.first);
        let header = self.header(first.first)?;
        let replaced = self.replace_file(header, records, first.bytes);
        if replaced.is_err() {
            // Frees its space. Otherwise the next attempt or the next start removes it.
            let temporary = segment::unborn_path(&self.dir, first.first);
            let _ = self.storage.remove_file(&temporary);
        }
        let new_bytes = replaced.map_err(LogError::at(&path))?;
        for segment in merged {
            let path = segment::path(&self.dir, segment.first);
            self.remove(segment, &path).map_err(LogError::at(&path))?;
        }
        let old_bytes: u64 = segments.iter().map(|segment| segment.bytes).sum();
        Ok(old_bytes.saturating_sub(new_bytes))
    }

    /// Returns the size of the new file.
    fn replace_file(
        &self,
        mut header: Header,
        records: &[(Seq, Vec<u8>)],
        old_bytes: u64,
    ) -> io::Result<u64> {
        let storage = &*self.storage;
        let first = header.first_seq;
        let path = segment::path(&self.dir, first);
        let temporary = segment::unborn_path(&self.dir, first);
        segment::remove_if_there(storage, &temporary)?;
        let file = storage.create_new(&temporary, Mode::Private)?;
        header.identity = Identity::of(&file.stat()?);
        let mut offsets = Offsets::new();
        for (seq, payload) in records {
            offsets.push(*seq, payload.len());
        }
        file.write_at(0, &encode_segment(&header, records))?;
        file.sync_all()?;
        // Keeps the old file's blocks from being freed under the lock.
        let _old = storage.open(&path)?;
        let mut segments = self.segments_mut();
        storage.rename(&temporary, &path)?;
        segments.sealed_bytes = (segments.sealed_bytes + offsets.len).saturating_sub(old_bytes);
        self.forget(first);
        drop(segments);
        offsets.store(storage, &path, header.salt());
        storage.sync_dir(&self.dir)?;
        Ok(offsets.len)
    }

    /// Removes a segment whose records the one before it has too.
    fn remove(&self, segment: &SealedSegment, path: &Path) -> io::Result<()> {
        let storage = &*self.storage;
        segment::remove_if_there(storage, &path.with_extension("idx"))?;
        let _old = storage.open(path)?;
        let mut segments = self.segments_mut();
        storage.remove_file(path)?;
        segments.firsts.retain(|first| *first != segment.first);
        segments.sealed_bytes = segments.sealed_bytes.saturating_sub(segment.bytes);
        self.forget(segment.first);
        drop(segments);
        storage.sync_dir(&self.dir)
    }
}

/// The bytes of a sealed segment.
pub(super) fn encode_segment(header: &Header, records: &[(Seq, Vec<u8>)]) -> Vec<u8> {
    let mut bytes = header.encode().to_vec();
    for (seq, payload) in records {
        format::push_record(&mut bytes, *seq, payload, crc32c::crc32c(payload));
    }
    format::seal(&mut bytes[HEADER_LEN..], HEADER_LEN as u64, header.salt());
    bytes
}
