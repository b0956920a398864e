//! Replacing the payloads of a sealed segment.

use std::io;

use storage::Mode;
use wire::Seq;

use super::offsets::Offsets;
use super::read::decode_header;
use super::{Log, LogError};
use crate::format::{self, HEADER_LEN, Header, Identity};
use crate::open::{Read, load};
use crate::{Record, segment};

impl Log {
    /// Rewrites the [sealed](Self::sealed) segment that begins at `first`, if `replace` returns a
    /// new payload for any of its records. Returns the bytes saved. One caller at a time.
    ///
    /// The file is replaced atomically. Appends and reads wait only for the rename, and a scan
    /// that is in progress finishes the old file.
    pub fn rewrite(
        &self,
        first: Seq,
        replace: &mut dyn FnMut(Record<'_>) -> Option<Vec<u8>>,
    ) -> Result<u64, LogError> {
        let path = segment::path(&self.dir, first);
        let (old, _) = load(&*self.storage, &path).map_err(LogError::at(&path))?;
        let (mut records, mut offsets, mut is_changed) = (Vec::new(), Offsets::new(), false);
        let header = decode_header(&self.dir, first, &old)?;
        let read = Read::scan(header, &old, &mut |record| {
            let replaced = replace(record);
            is_changed |= replaced.is_some();
            let payload = replaced.as_deref().unwrap_or(record.payload);
            format::push_record(&mut records, record.seq, payload, crc32c::crc32c(payload));
            offsets.push(record.seq, payload.len());
        });
        // What follows the last record is padding or a failed write.
        if self
            .segments()
            .firsts
            .binary_search(&read.scan.last.next())
            .is_err()
            || read.scan.last < first
        {
            return Err(LogError::damaged(&self.dir, first, read.scan.end));
        }
        if !is_changed {
            return Ok(0);
        }
        let replaced = self.replace_file(read.header, records, &offsets, read.len);
        if replaced.is_err() {
            // Frees its space. Otherwise the next attempt or the next start removes it.
            let temporary = segment::unborn_path(&self.dir, first);
            let _ = self.storage.remove_file(&temporary);
        }
        replaced.map_err(LogError::at(&path))?;
        Ok(read.len.saturating_sub(offsets.len))
    }

    fn replace_file(
        &self,
        mut header: Header,
        mut records: Vec<u8>,
        offsets: &Offsets,
        old_len: u64,
    ) -> io::Result<()> {
        let (storage, first) = (&*self.storage, header.first_seq);
        let path = segment::path(&self.dir, first);
        let temporary = segment::unborn_path(&self.dir, first);
        segment::remove_if_there(storage, &temporary)?;
        let file = storage.create_new(&temporary, Mode::Private)?;
        header.identity = Identity::of(&file.stat()?);
        format::seal(&mut records, HEADER_LEN as u64, header.salt());
        file.write_at(0, &header.encode())?;
        file.write_at(HEADER_LEN as u64, &records)?;
        file.sync_all()?;
        // Keeps the old file's blocks from being freed under the lock.
        let _old = storage.open(&path)?;
        let mut segments = self.segments_mut();
        storage.rename(&temporary, &path)?;
        segments.sealed_bytes = (segments.sealed_bytes + offsets.len).saturating_sub(old_len);
        self.forget(first);
        drop(segments);
        offsets.store(storage, &path, header.salt());
        storage.sync_dir(&self.dir)
    }
}
