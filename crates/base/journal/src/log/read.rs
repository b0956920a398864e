//! Reading records from a sequence number on.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, OnceLock, PoisonError};

use storage::File;
use wire::Seq;

use super::offsets::Offsets;
use super::{Log, LogError};
use crate::format::{
    BYTES_CEILING, HEADER_LEN, Header, HeaderError, RECORD_HEADER_LEN, RecordHeader,
};
use crate::open::Read;
use crate::{Record, segment};

/// Segments whose file and offsets stay open: a few MiB, and a small share of the descriptors.
const OPEN_SEGMENTS_MAX: usize = 64;

/// A read starts small, since most want one record, and doubles up to the maximum.
const READ_BYTES_MIN: usize = 8 << 10;
const READ_BYTES_MAX: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct OpenSegment {
    file: Box<dyn File>,
    header: Header,
    salt: u32,
    /// Loaded on first use after the segment is sealed.
    offsets: OnceLock<Offsets>,
}

/// The part of one segment that a scan covers.
struct Span {
    segment: Arc<OpenSegment>,
    start: u64,
    end: u64,
    /// The record that must end it. A [replaced](Log::replace) segment can pass that.
    last: Seq,
}

impl Log {
    /// Passes each record numbered `from` or higher to `visit`, until that breaks or the log ends.
    pub fn scan(
        &self,
        mut from: Seq,
        visit: &mut dyn FnMut(Record<'_>) -> ControlFlow<()>,
    ) -> Result<(), LogError> {
        while let Some(span) = self.locate(from)? {
            match span.scan(&self.dir, from, visit)? {
                ControlFlow::Break(()) => break,
                ControlFlow::Continue(last) => from = last.next(),
            }
        }
        Ok(())
    }

    pub(super) fn header(&self, first: Seq) -> Result<Header, LogError> {
        Ok(self.open_segment(first)?.header.clone())
    }

    /// Closes a segment whose file was replaced or sealed.
    pub(super) fn forget(&self, first: Seq) {
        let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        files.remove(&first);
    }

    fn locate(&self, seq: Seq) -> Result<Option<Span>, LogError> {
        let segments = self.segments();
        if seq > segments.last {
            return Ok(None);
        }
        let index = segments.index_of(seq);
        // Under the lock, so that the file cannot be rewritten between finding and opening it.
        let segment = self.open_segment(segments.firsts[index])?;
        let span = |offsets: &Offsets, last| Span {
            segment: segment.clone(),
            start: offsets.before(seq),
            end: offsets.len,
            last,
        };
        let Some(next) = segments.firsts.get(index + 1).copied() else {
            return Ok(Some(span(&segments.active, segments.last)));
        };
        drop(segments);
        let last = Seq::new(next.get() - 1);
        let offsets = match segment.offsets.get() {
            Some(offsets) => offsets,
            None => {
                let offsets = self.load_offsets(&segment, last)?;
                segment.offsets.get_or_init(|| offsets)
            }
        };
        Ok(Some(span(offsets, last)))
    }

    fn open_segment(&self, first: Seq) -> Result<Arc<OpenSegment>, LogError> {
        let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(segment) = files.get(&first) {
            return Ok(segment.clone());
        }
        let (path, mut bytes) = (segment::path(&self.dir, first), [0; HEADER_LEN]);
        let file = self.storage.open(&path).map_err(LogError::at(&path))?;
        let len = read_up_to(&*file, 0, &mut bytes).map_err(LogError::at(&path))?;
        let header = decode_header(&self.dir, first, &bytes[..len])?;
        if files.len() >= OPEN_SEGMENTS_MAX {
            // The map's order is random, and so is the eviction.
            files.extract_if(|_, _| true).next();
        }
        let segment = OpenSegment {
            file,
            salt: header.salt(),
            header,
            offsets: OnceLock::new(),
        };
        Ok(files.entry(first).or_insert_with(|| segment.into()).clone())
    }

    fn load_offsets(&self, segment: &OpenSegment, last: Seq) -> Result<Offsets, LogError> {
        let (storage, file) = (&*self.storage, &segment.file);
        let path = segment::path(&self.dir, segment.header.first_seq);
        let len = file.stat().map_err(LogError::at(&path))?.len;
        if let Some(offsets) = Offsets::load(storage, &path, segment.salt, len) {
            return Ok(offsets);
        }
        let bytes = file.read_all(BYTES_CEILING as u64);
        let (bytes, mut offsets) = (bytes.map_err(LogError::at(&path))?, Offsets::new());
        let read = Read::scan(segment.header.clone(), &bytes, &mut |record| {
            offsets.push(record.seq, record.payload.len())
        });
        offsets.len = len;
        // Otherwise the segment is damaged, which the read that gets there reports.
        if read.scan.last >= last {
            offsets.store(storage, &path, segment.salt);
        }
        Ok(offsets)
    }
}

impl Span {
    /// Returns the last record that it has visited, unless `visit` breaks.
    fn scan(
        &self,
        dir: &Path,
        from: Seq,
        visit: &mut dyn FnMut(Record<'_>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<(), Seq>, LogError> {
        let (segment, mut at) = (&*self.segment, self.start);
        let damaged = |at| LogError::damaged(dir, segment.header.first_seq, at);
        let (mut buffer, mut wanted, mut needed) = (Vec::new(), READ_BYTES_MIN, RECORD_HEADER_LEN);
        loop {
            buffer.resize(
                wanted.max(needed).min(self.end.saturating_sub(at) as usize),
                0,
            );
            let len = read_up_to(&*segment.file, at, &mut buffer)
                .map_err(|it| LogError::at(&segment::path(dir, segment.header.first_seq))(it))?;
            if len < needed {
                return Err(damaged(at).at_end(len == 0));
            }
            let mut rest = &buffer[..len];
            loop {
                needed = RECORD_HEADER_LEN;
                if rest.len() < needed {
                    break;
                }
                let header = RecordHeader::decode(rest, segment.salt).ok_or_else(|| damaged(at))?;
                let record_len = RECORD_HEADER_LEN + header.payload_len;
                if header.seq >= from {
                    needed = record_len;
                    if rest.len() < needed {
                        break;
                    }
                    let (seq, payload) = (header.seq, header.payload(rest));
                    let payload = payload.ok_or_else(|| damaged(at))?;
                    let flow = visit(Record { seq, payload });
                    if flow.is_break() || seq >= self.last {
                        return Ok(flow.map_continue(|()| seq));
                    }
                }
                at += record_len as u64;
                rest = rest.get(record_len..).unwrap_or_default();
            }
            wanted = READ_BYTES_MAX.min(wanted * 2);
        }
    }
}

/// Decodes the header of the segment that should begin at `first`.
pub(super) fn decode_header(dir: &Path, first: Seq, bytes: &[u8]) -> Result<Header, LogError> {
    match Header::decode(bytes) {
        Ok(header) if header.first_seq == first => Ok(header),
        Ok(_) | Err(HeaderError::Damaged) => Err(LogError::damaged(dir, first, 0)),
        Err(HeaderError::Format(format)) => Err(LogError::Format {
            path: segment::path(dir, first),
            format,
        }),
    }
}

/// Fills `buffer`, or as much of it as the file has.
fn read_up_to(file: &dyn File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let mut len = 0;
    while len < buffer.len() {
        match file.read_at(offset + len as u64, &mut buffer[len..]) {
            Ok(0) => break,
            Ok(count) => len += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(len)
}
