//! Keeps a journal on a disk that was rolled back from reusing sequence numbers.
//!
//! Such a rollback leaves no trace, so every opening skips a random count of numbers:
//!
//! ```text
//! records 1 to 7      the disk's snapshot is taken
//! records 8 and 9     a client receives the cursor 9, and the disk is rolled back
//! record 5,000,123    the first after the restart; 9 is among the skipped numbers, so it is a gap
//! ```
//!
//! Nothing else is stored: the records show which numbers were skipped. The count does not depend
//! on the clock, which the snapshot of a virtual machine can set back too.

use std::io;

use wire::Seq;

/// The fewest numbers that an opening skips. Failed writes leave far shorter ranges unused.
pub const SKIP_MIN: u64 = 1 << 20;

/// Each later record has a chance of one in this many to reuse the number of a given lost one. A
/// wider range would use up the 2^44 numbers of the channels' journal in under 30,000 starts.
const SKIP_RANGE: u64 = 1 << 30;

/// The first number to use in a reopened journal that ends at `last`.
pub(crate) fn first_after(last: Seq) -> io::Result<Seq> {
    let skipped = SKIP_MIN + getrandom::u64().map_err(io::Error::other)? % SKIP_RANGE;
    Ok(Seq::new(last.get().saturating_add(skipped)).next())
}
