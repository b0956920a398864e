//! What one stream or socket was told, for the metrics of whoever writes it.

use wire::GapReason;

/// What was told since it was asked last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Publications that had something to say.
    pub changes: u64,
    /// Positions and signs of life.
    pub beats: u64,
    /// Why something was missed, each time.
    pub gaps: Vec<GapReason>,
}
