//! Creates the epochs of results, and decides which cursors resume.
//!
//! An epoch is `DATABASE.RESULT`. The nodes of a cluster can read different rows at one position,
//! for example in another order of ties, so most results have a different epoch on each. The rows
//! that a page is rendered with therefore also get a *portable* cursor, which adds their digest:
//!
//! ```text
//! node A responds with rows x y       d.aa.5f:10
//! node B has x y at 12                resumes at d.bb:12
//! node C has x z at 12                a gap, and a snapshot
//! node A has x z at 12                resumes at d.aa:10, by its history, and sends a patch
//! ```
//!
//! It is a member of its own, because some clients take a change of epoch for a gap.
//!
//! The digest includes the result's identity, so equal rows of another caller do not match it.
//! Clients do not know that identity, and so cannot test a guess of the rows against a cursor.

use database::identity::Digest;
use wire::{Cursor, Epoch, GapReason};

use crate::results::output::State;

/// The epoch of a new history. It is random, unless nodes derive it from the digest `shared`.
pub(super) fn new_epoch(database: &str, shared: Option<u64>) -> Epoch {
    let random = || getrandom::u64().expect("the system provides random numbers");
    let result = shared.unwrap_or_else(random) >> 16;
    Epoch::new(&format!("{database}.{result:012x}")).expect("hex digits and a dot are valid")
}

/// The portable cursor of the current rows. `None` outside a cluster.
pub(super) fn portable(state: &State) -> Option<Cursor> {
    let mut cursor = state.cursor(state.position());
    let epoch = format!("{}.{}", cursor.epoch, rows_digest(state)?);
    cursor.epoch = Epoch::new(&epoch).expect("hex digits and dots are valid");
    Some(cursor)
}

/// A position at which the result had the rows of `cursor`, and from which its history continues.
pub(super) fn resume(state: &State, cursor: &Cursor) -> Result<u64, GapReason> {
    let (epoch, digest) = split(&cursor.epoch);
    let seq = cursor.seq.get();
    let position = state.position();
    let gap = if epoch != state.history.epoch.as_str() {
        GapReason::Epoch
    } else if seq > position {
        GapReason::Ahead
    } else if !state.history.covers(seq) {
        GapReason::TooOld
    } else {
        return Ok(seq);
    };
    let has_same_rows = digest.is_some() && digest == rows_digest(state).as_deref();
    has_same_rows.then_some(position).ok_or(gap)
}

/// Separates a history's epoch from the digest that a portable cursor adds to it.
fn split(epoch: &Epoch) -> (&str, Option<&str>) {
    match epoch.as_str().rsplit_once('.') {
        Some((own, digest)) if own.contains('.') => (own, Some(digest)),
        _ => (epoch.as_str(), None),
    }
}

/// `None` outside a cluster.
fn rows_digest(state: &State) -> Option<String> {
    let mut digest = Digest::new();
    digest.integer(state.identity?.get());
    digest.integer(state.query.definition);
    for entry in &state.history.rows {
        let record = &entry.record;
        digest.string(&record.key).integer(record.digest);
    }
    Some(format!("{:016x}", digest.finish()))
}
