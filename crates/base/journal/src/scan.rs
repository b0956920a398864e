//! Tells records, a torn tail and damage apart in the bytes of one segment.
//!
//! A batch is written only after the batch before it was synced, and each record says where its
//! batch began. So a record whose batch began *after* a bad spot proves that the bad spot was once
//! whole on disk and was damaged later. A record of the same batch proves nothing: a power cut may
//! keep the later blocks of an unsynced write and lose the earlier ones.
//!
//! What can't be told apart is a last batch that was acknowledged and then damaged from one that
//! was never synced. It is taken for torn. The owner's checkpoint, which names the sequence number
//! it reaches, narrows that down.

use std::ops::Range;

use wire::Seq;

use crate::format::{HEADER_LEN, RECORD_HEADER_LEN, RecordHeader};
use crate::open::Record;
use crate::window::Contents;

const ZEROS_PER_READ: usize = 4 << 10;

/// What the records of a segment came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Scan {
    /// The end of the last whole record.
    pub(crate) end: u64,
    /// The last whole record, or what was given as last before it.
    pub(crate) last: Seq,
    /// Where the batch of the last whole record begins, or `end` if there is no record.
    pub(crate) last_batch: u64,
    pub(crate) tail: Tail,
}

/// What lies behind the last whole record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// Bytes that were once whole, or records out of order.
    Damaged,
    /// Nothing.
    None,
    /// Only zeros: padding, or a write of which nothing arrived.
    Zeros,
    /// Bytes that nothing proves to have ever been whole.
    Torn,
}

/// Visits the whole records of a segment; `last` is the record before the segment.
///
/// Also returns the last batch. Its bytes are those that were verified, because a second read
/// after a failed sync could return others.
pub(crate) fn scan<C: Contents>(
    segment: &mut C,
    salt: u32,
    mut last: Seq,
    visit: &mut dyn FnMut(Record<'_>),
) -> Result<(Scan, Vec<u8>), C::Error> {
    let mut at = HEADER_LEN.min(segment.len());
    let mut last_batch = at;
    let mut ordered = true;
    while let Some((record, header)) = record_after(segment, last_batch..at, salt)? {
        if record.seq <= last || header.batch_start > at as u64 {
            ordered = false;
            break;
        }
        last = record.seq;
        last_batch = header.batch_start as usize;
        visit(record);
        at += RECORD_HEADER_LEN + header.payload_len;
    }
    let batch = segment.read(last_batch..at)?.to_vec();
    let tail = if at == segment.len() {
        Tail::None
    } else if is_zeros(segment, at)? {
        Tail::Zeros
    } else if ordered && !later_batch_follows(segment, at, salt)? {
        Tail::Torn
    } else {
        Tail::Damaged
    };
    let scan = Scan {
        end: at as u64,
        last,
        last_batch: last_batch as u64,
        tail,
    };
    Ok((scan, batch))
}

/// The record that follows `batch`. Every read includes `batch`, which keeps it in memory.
fn record_after<C: Contents>(
    segment: &mut C,
    batch: Range<usize>,
    salt: u32,
) -> Result<Option<(Record<'_>, RecordHeader)>, C::Error> {
    let header_end = batch.end + RECORD_HEADER_LEN;
    let bytes = segment.read(batch.start..header_end)?.get(batch.len()..);
    let Some(header) = bytes.and_then(|bytes| RecordHeader::decode(bytes, salt)) else {
        return Ok(None);
    };
    let bytes = segment.read(batch.start..header_end + header.payload_len)?;
    let bytes = bytes.get(batch.len()..).unwrap_or_default();
    let seq = header.seq;
    let record = header.payload(bytes).map(|payload| Record { seq, payload });
    Ok(record.map(|record| (record, header)))
}

fn is_zeros<C: Contents>(segment: &mut C, from: usize) -> Result<bool, C::Error> {
    for at in (from..segment.len()).step_by(ZEROS_PER_READ) {
        let bytes = segment.read(at..at + ZEROS_PER_READ)?;
        if bytes.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether any record behind the bad spot belongs to a batch that began behind it.
fn later_batch_follows<C: Contents>(
    segment: &mut C,
    bad: usize,
    salt: u32,
) -> Result<bool, C::Error> {
    for at in bad + 1..segment.len() {
        let header = RecordHeader::decode(segment.read(at..at + RECORD_HEADER_LEN)?, salt);
        let later = bad as u64 + 1..=at as u64;
        if header.is_some_and(|header| later.contains(&header.batch_start)) {
            return Ok(true);
        }
    }
    Ok(false)
}
