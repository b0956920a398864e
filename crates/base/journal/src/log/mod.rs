//! A journal that is kept indefinitely and read by sequence number.
//!
//! It has the segment format of [`Journal`](crate::Journal), with these differences:
//! - Opening reads only the newest segment. Older ones are checked when they are read, and damage
//!   there fails that read alone.
//! - A copy of the files can be opened. [`Opened::is_copy`] reports it.
//! - Sealed segments can be [replaced](Log::replace) with a smaller one. That reaches the same
//!   sequence number, so a segment that ends early is always damaged.
//!
//! One thread writes through the [`Appender`], and any number read through the [`Log`]. Readers see
//! only synced records. Every method may block on the disk.

mod appender;
mod copy;
mod error;
mod offsets;
mod read;
mod recovery;
mod rewrite;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use storage::Storage;
use wire::Seq;

pub use appender::Appender;
pub use copy::copy;
pub use error::LogError;
use offsets::Offsets;
use read::OpenSegment;
pub use recovery::{Opened, discard_from, open, require, verify};

use crate::segment;

/// The read side of a log.
#[derive(Debug)]
pub struct Log {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    /// Locked before `files`.
    segments: RwLock<Segments>,
    files: Mutex<HashMap<Seq, Arc<OpenSegment>>>,
}

#[derive(Debug)]
struct Segments {
    /// The first sequence number of each segment, ascending. The last is the active segment.
    firsts: Vec<Seq>,
    /// The synced records of the active segment.
    active: Offsets,
    last: Seq,
    sealed_bytes: u64,
}

/// A segment that no longer grows.
#[derive(Clone, Copy, Debug)]
pub struct SealedSegment {
    /// The sequence number at which it begins.
    pub first: Seq,
    /// The one before the next segment.
    pub last: Seq,
    /// The size of its file.
    pub bytes: u64,
}

impl Log {
    /// The last synced record.
    pub fn last(&self) -> Seq {
        self.segments().last
    }

    /// The size of all segments.
    pub fn bytes(&self) -> u64 {
        let segments = self.segments();
        segments.sealed_bytes + segments.active.len
    }

    /// All segments but the active one, oldest first. The size of an unreadable one is 0.
    pub fn sealed(&self) -> Vec<SealedSegment> {
        let firsts = self.segments().firsts.clone();
        let describe = |pair: &[Seq]| {
            let stat = self.storage.stat(&segment::path(&self.dir, pair[0]));
            SealedSegment {
                first: pair[0],
                last: Seq::new(pair[1].get() - 1),
                bytes: stat.map_or(0, |stat| stat.len),
            }
        };
        firsts.windows(2).map(describe).collect()
    }

    /// The space that is left on the log's disk, if that is known.
    pub fn free_bytes(&self) -> Option<u64> {
        self.storage.free_bytes()
    }

    /// The segment file that holds `seq`.
    pub fn path_of(&self, seq: Seq) -> PathBuf {
        let segments = self.segments();
        segment::path(&self.dir, segments.firsts[segments.index_of(seq)])
    }

    fn segments(&self) -> RwLockReadGuard<'_, Segments> {
        self.segments.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn segments_mut(&self) -> RwLockWriteGuard<'_, Segments> {
        let segments = self.segments.write();
        segments.unwrap_or_else(PoisonError::into_inner)
    }
}

impl Segments {
    fn index_of(&self, seq: Seq) -> usize {
        let after = self.firsts.partition_point(|first| *first <= seq);
        after.saturating_sub(1)
    }
}
