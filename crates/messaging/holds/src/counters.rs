//! What a hub counts, for the metrics of whoever owns it.

/// What a hub has done so far, and what it holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Items that were published.
    pub published: u64,
    /// Items that were published before, by their own ids.
    pub repeated: u64,
    /// Items that waited for another in vain.
    pub orphaned: u64,
    /// Items that were refused because too many waited.
    pub refused_waiting: u64,
    /// Items that could not be written to the disk.
    pub failed: u64,
    /// Kept publications that were forgotten for want of room.
    pub evicted: u64,
    /// Streams that came back and were told everything that they missed.
    pub resumed: u64,
    /// Streams behind the ring that what is kept of their channels brought up to date.
    pub recovered: u64,
    /// Gaps that were told.
    pub gaps: u64,
    /// Bytes of what is kept for those who come back.
    pub kept_bytes: usize,
    /// Streams that are held, each counted on every channel of its.
    pub held: usize,
    /// Items that wait for the one before them.
    pub waiting: usize,
}
