//! Chooses a subset's rows when the log may lack the state that the database has read. No I/O.
//!
//! ```text
//! commit 11   the log has rows 1 and 2, which both match the subset
//! commit 12   hides row 2
//!             the database finds only row 1
//! commit 13   restores row 2
//!             the log goes from 11 to 13 in one step, and so has no message about row 2
//! ```
//!
//! The client would never receive row 2. The database therefore returns the whole shape, and its
//! verdict counts only for rows that are the same in the log. The log's other rows are all sent.
//! That errs towards rows outside the subset, which a client receives anyway when they change.

use std::collections::BTreeMap;

use database::{Row, Value};

/// Takes the subset's rows from `logged`, where they are listed by their values.
///
/// `snapshot` is the whole shape in the subset's order. Each row has `width` values, and then 1 if
/// it matches the subset's filter.
pub(crate) fn reconcile<T>(
    mut logged: BTreeMap<&[Value], T>,
    snapshot: &[Row],
    width: usize,
    limit: Option<u64>,
    offset: u64,
) -> Vec<T> {
    let mut page = Vec::new();
    let mut matches = 0;
    for row in snapshot {
        let unchanged = logged.remove(&row[..width]);
        if row[width] == Value::Int(1) {
            matches += 1;
            if matches > offset && limit.is_none_or(|limit| (page.len() as u64) < limit) {
                page.extend(unchanged);
            }
        }
    }
    page.extend(logged.into_values());
    page
}
