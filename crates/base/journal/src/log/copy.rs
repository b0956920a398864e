//! Copying a log that another process is appending to and compacting.

use std::io;
use std::path::Path;

use storage::Storage;
use wire::Seq;

use super::LogError;
use super::read::decode_header;
use super::rewrite::encode_segment;
use crate::open::{Read, load_and_scan, segments};
use crate::scan::{Scan, Tail};
use crate::{VisitSegment, segment};

/// Verifies the segments in `dir` and passes them to `visit`, oldest first, up to the last complete
/// record. The copy holds every record that was committed before the call.
///
/// The active segment is read last. If a [replacement](super::Log::replace) is in the copy, then so
/// is every record that was committed before that replacement.
pub fn copy(storage: &dyn Storage, dir: &Path, visit: VisitSegment<'_>) -> Result<(), LogError> {
    let mut first = Seq::new(1);
    let mut firsts = segments(storage, dir)?.0;
    while !firsts.is_empty() {
        let path = segment::path(dir, first);
        let (bytes, scan) = match read_intact(storage, dir, first) {
            Err(error) if is_not_found(&error) => {
                firsts = segments(storage, dir)?.0;
                let Some(previous) = firsts.iter().rfind(|other| **other < first) else {
                    return Err(LogError::Missing(path));
                };
                match read_merged(storage, dir, *previous, first) {
                    // That one was merged too.
                    Err(error) if is_not_found(&error) => continue,
                    read => read?,
                }
            }
            read => read?,
        };
        let is_active = firsts.last() == Some(&first);
        if firsts.last() <= Some(&first) {
            let listed = std::mem::replace(&mut firsts, segments(storage, dir)?.0);
            if listed.last() != firsts.last() {
                // It may have been sealed during the read, which then missed its last records.
                continue;
            }
        }
        if is_active {
            // Otherwise a power cut could reuse the numbers of records that the copy has.
            let synced = storage.open(&path).and_then(|file| file.sync_data());
            synced.map_err(LogError::at(&path))?;
        } else if scan.last < first {
            return Err(ends_early(dir, first, scan));
        }
        visit(&path, &bytes[..scan.end as usize]).map_err(LogError::at(&path))?;
        if is_active {
            break;
        }
        first = scan.last.next();
    }
    Ok(())
}

/// Recreates the segment `first`, which was merged into the segment `previous` during the copy.
fn read_merged(
    storage: &dyn Storage,
    dir: &Path,
    previous: Seq,
    first: Seq,
) -> Result<(Vec<u8>, Scan), LogError> {
    let (bytes, scan) = read_intact(storage, dir, previous)?;
    if scan.last < first {
        return Err(ends_early(dir, previous, scan));
    }
    let mut header = decode_header(dir, previous, &bytes)?;
    let mut records = Vec::new();
    Read::scan(header.clone(), &bytes, &mut |record| {
        if record.seq >= first {
            records.push((record.seq, record.payload.to_vec()));
        }
    });
    header.first_seq = first;
    let bytes = encode_segment(&header, &records);
    let end = bytes.len() as u64;
    Ok((bytes, Scan { end, ..scan }))
}

fn ends_early(dir: &Path, first: Seq, scan: Scan) -> LogError {
    LogError::damaged(dir, first, scan.end).at_end(scan.tail == Tail::None)
}

fn is_not_found(error: &LogError) -> bool {
    matches!(error, LogError::Io { cause, .. } if cause.kind() == io::ErrorKind::NotFound)
}

fn read_intact(storage: &dyn Storage, dir: &Path, first: Seq) -> Result<(Vec<u8>, Scan), LogError> {
    let path = segment::path(dir, first);
    let (bytes, scan) = load_and_scan(storage, &path).map_err(LogError::at(&path))?;
    decode_header(dir, first, &bytes)?;
    match scan {
        Some(scan) if scan.tail != Tail::Damaged => Ok((bytes, scan)),
        _ => Err(LogError::damaged(
            dir,
            first,
            scan.map_or(0, |scan| scan.end),
        )),
    }
}
