//! Local storage for what subscribers need in order to resume. Losing it only costs snapshots.

use std::fmt::Debug;

use crate::error::Error;

/// Identifies a query together with its inputs.
pub type ResumeId = [u8; 16];

/// The history of one result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saved {
    /// The encoded history.
    pub data: Vec<u8>,
    /// It is complete up to this position.
    pub until: u64,
    /// True if it will be saved again when it changes, so that later watermarks apply to it.
    pub is_open: bool,
}

/// A bounded map that evicts the entries that were closed first. Its methods block.
///
/// Opening a store closes its open entries, and raises their `until` to the last watermark.
pub trait ResumeStore: Debug + Send + Sync {
    /// Atomically stores `entries`, and records that all open entries are complete up to
    /// `watermark`. `None` deletes an entry. A crash may lose the most recent calls.
    fn save(&self, entries: &[(ResumeId, Option<Saved>)], watermark: u64) -> Result<(), Error>;

    /// Returns an entry.
    fn load(&self, id: &ResumeId) -> Result<Option<Saved>, Error>;
}
