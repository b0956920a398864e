//! Copying a log that another process is appending to and rewriting.

use std::path::Path;

use storage::Storage;
use wire::Seq;

use super::LogError;
use super::read::decode_header;
use crate::open::{Read, load, segments};
use crate::scan::{Scan, Tail};
use crate::{VisitSegment, segment};

/// Verifies the segments in `dir` and passes them to `visit`, oldest first, up to the last complete
/// record. The copy holds every record that was committed before the call.
///
/// The active segment is read last. If a [rewrite](super::Log::rewrite) is in the copy, then so is
/// every record that was committed before that rewrite.
pub fn copy(storage: &dyn Storage, dir: &Path, visit: VisitSegment<'_>) -> Result<(), LogError> {
    let mut first = Seq::new(1);
    let mut firsts = segments(storage, dir)?.0;
    while !firsts.is_empty() {
        let path = segment::path(dir, first);
        if firsts.binary_search(&first).is_err() {
            return Err(LogError::Missing(path));
        }
        let is_active = firsts.last() == Some(&first);
        let (bytes, scan) = read_intact(storage, dir, first)?;
        if is_active {
            firsts = segments(storage, dir)?.0;
            if firsts.last() != Some(&first) {
                // It was sealed during the read, which may have missed its last records.
                continue;
            }
            // Otherwise a power cut could reuse the numbers of records that the copy has.
            let synced = storage.open(&path).and_then(|file| file.sync_data());
            synced.map_err(LogError::at(&path))?;
        } else if scan.last < first || firsts.binary_search(&scan.last.next()).is_err() {
            let is_at_end = scan.tail == Tail::None;
            return Err(LogError::damaged(dir, first, scan.end).at_end(is_at_end));
        }
        visit(&path, &bytes[..scan.end as usize]).map_err(LogError::at(&path))?;
        if is_active {
            break;
        }
        first = scan.last.next();
    }
    Ok(())
}

/// Reads one segment. Records overwrite its padding, so a read can find zeros in front of newer
/// records. Only damage that two reads find at the same offset is real.
fn read_intact(storage: &dyn Storage, dir: &Path, first: Seq) -> Result<(Vec<u8>, Scan), LogError> {
    let path = segment::path(dir, first);
    let read = || {
        let (bytes, _) = load(storage, &path).map_err(LogError::at(&path))?;
        let scan = Read::scan(decode_header(dir, first, &bytes)?, &bytes, &mut |_| {}).scan;
        Ok::<_, LogError>((bytes, scan))
    };
    let (bytes, scan) = read()?;
    if scan.tail != Tail::Damaged {
        return Ok((bytes, scan));
    }
    match read()? {
        (_, again) if again.tail == Tail::Damaged && again.end == scan.end => {
            Err(LogError::damaged(dir, first, scan.end))
        }
        reread => Ok(reread),
    }
}
