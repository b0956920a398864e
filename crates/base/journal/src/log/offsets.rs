//! A sparse map from sequence numbers to offsets in one segment.
//!
//! A sealed segment's map is cached in a `.idx` file beside it. That file is never synced: it is
//! bound to the segment by its checksum, and rebuilt from the segment if it does not match.

use std::io;
use std::path::Path;

use storage::{Mode, Storage};
use wire::Seq;

use crate::format::{HEADER_LEN, RECORD_HEADER_LEN};
use crate::segment;

/// One page, so that a lookup reads little besides its record.
const INTERVAL_BYTES: u64 = 4 << 10;

/// A sequence number and an offset.
const ENTRY_LEN: usize = 12;

/// The entries of the largest possible segment fit.
const FILE_BYTES_MAX: u64 = 8 << 20;

#[derive(Clone, Debug)]
pub(super) struct Offsets {
    entries: Vec<(Seq, u32)>,
    /// The end of the last record.
    pub(super) len: u64,
}

impl Offsets {
    pub(super) const fn new() -> Self {
        Self {
            entries: Vec::new(),
            len: HEADER_LEN as u64,
        }
    }

    /// Adds the record that follows the last one.
    pub(super) fn push(&mut self, seq: Seq, payload_len: usize) {
        let is_due = |(_, at): &(Seq, u32)| self.len >= u64::from(*at) + INTERVAL_BYTES;
        if self.entries.last().is_none_or(is_due) {
            self.entries.push((seq, self.len as u32));
        }
        self.len += (RECORD_HEADER_LEN + payload_len) as u64;
    }

    /// The offset of a record at or before the first one that is numbered `seq` or higher.
    pub(super) fn before(&self, seq: Seq) -> u64 {
        let after = self.entries.partition_point(|(own, _)| *own <= seq);
        let entry = self.entries[..after].last();
        entry.map_or(HEADER_LEN as u64, |(_, at)| u64::from(*at))
    }

    /// Reads the map of the segment `path`, which has this `salt` and `len`.
    pub(super) fn load(storage: &dyn Storage, path: &Path, salt: u32, len: u64) -> Option<Self> {
        let file = storage.open(&path.with_extension("idx")).ok()?;
        let bytes = file.read_all(FILE_BYTES_MAX).ok()?;
        let (body, stored) = bytes.split_last_chunk()?;
        let entry = |entry: &[u8; ENTRY_LEN]| {
            let (seq, at) = (entry.first_chunk()?, entry.last_chunk()?);
            Some((Seq::new(u64::from_le_bytes(*seq)), u32::from_le_bytes(*at)))
        };
        let (encoded, _) = body.as_chunks::<ENTRY_LEN>();
        let entries = encoded.iter().filter_map(entry).collect();
        (*stored == checksum(body, salt, len)).then_some(Self { entries, len })
    }

    /// Caches the map of the segment `path`. After a failure it is rebuilt when it is needed.
    pub(super) fn store(&self, storage: &dyn Storage, path: &Path, salt: u32) {
        let mut bytes = Vec::with_capacity(self.entries.len() * ENTRY_LEN + 4);
        for (seq, at) in &self.entries {
            bytes.extend(seq.get().to_le_bytes());
            bytes.extend(at.to_le_bytes());
        }
        bytes.extend(checksum(&bytes, salt, self.len));
        let path = path.with_extension("idx");
        let write = || -> io::Result<()> {
            segment::remove_if_there(storage, &path)?;
            storage
                .create_new(&path, Mode::Private)?
                .write_at(0, &bytes)
        };
        let _ = write();
    }
}

fn checksum(body: &[u8], salt: u32, len: u64) -> [u8; 4] {
    let seed = crc32c::crc32c_append(salt, &len.to_le_bytes());
    crc32c::crc32c_append(seed, body).to_le_bytes()
}
