//! Copying a journal that another process is writing, and giving the copy an epoch of its own.

use std::io;
use std::path::Path;

use storage::Storage;
use wire::Epoch;

use crate::format::{self, Header};
use crate::open::{Read, load, load_and_scan, segments};
use crate::scan::Tail;
use crate::{Inspected, OpenError, segment};

/// Receives the path and the contents of one segment.
pub type VisitSegment<'a> = &'a mut dyn FnMut(&Path, &[u8]) -> io::Result<()>;

/// Passes the segments in `dir` to `visit`, newest first. They are contiguous, and hold every
/// record that was durable before the call, unless the owner deletes it meanwhile.
pub fn copy(storage: &dyn Storage, dir: &Path, visit: VisitSegment<'_>) -> Result<(), OpenError> {
    let (firsts, _) = segments(storage, dir)?;
    let newest = firsts.last().copied();
    for first in firsts.into_iter().rev() {
        let path = segment::path(dir, first);
        let loaded = match Some(first) == newest {
            true => load_without_tail(storage, &path),
            false => load(storage, &path).map(|(bytes, _)| bytes),
        };
        match loaded {
            // Segments are deleted oldest first, so the remaining ones are gone too.
            Err(error) if error.kind() == io::ErrorKind::NotFound => break,
            loaded => loaded.and_then(|bytes| visit(&path, &bytes)),
        }
        .map_err(OpenError::at(&path))?;
    }
    Ok(())
}

/// Omits padding and a batch that is being written. A damaged segment is returned whole.
fn load_without_tail(storage: &dyn Storage, path: &Path) -> io::Result<Vec<u8>> {
    let (mut bytes, scan) = load_and_scan(storage, path)?;
    if let Some(scan) = scan.filter(|scan| scan.tail != Tail::Damaged) {
        bytes.truncate(scan.end as usize);
    }
    Ok(bytes)
}

/// Rewrites a copied journal so that it continues in `epoch`, with the same records.
///
/// Returns the journal's previous state; an unusable one is left unchanged. This is not atomic, so
/// the caller must discard the directory after a failure or a crash.
pub fn relabel(storage: &dyn Storage, dir: &Path, epoch: &Epoch) -> Result<Inspected, OpenError> {
    let state = crate::read(storage, dir, &mut |_| {})?;
    if !matches!(state, Inspected::Sound { .. }) {
        return Ok(state);
    }
    for first in segments(storage, dir)?.0 {
        let path = segment::path(dir, first);
        let rewrite = || {
            let (bytes, _) = load(storage, &path)?;
            let header = Header::decode(&bytes).map_err(|_| io::ErrorKind::InvalidData)?;
            let mut records = Vec::new();
            Read::scan(header, &bytes, &mut |record| {
                let checksum = crc32c::crc32c(record.payload);
                format::push_record(&mut records, record.seq, record.payload, checksum);
            });
            let segment = segment::create(storage, dir, epoch, first)?;
            format::seal(&mut records, segment.len, segment.salt);
            segment.file.write_at(segment.len, &records)?;
            segment.file.sync_data()
        };
        rewrite().map_err(OpenError::at(&path))?;
    }
    Ok(state)
}
