//! Finds the columns whose changes refetch a route's pages without changing them.
//!
//! | Columns that a write changed | Refetches | Changed nothing | Conclusion |
//! |---|---|---|---|
//! | `updated` | 9 | 9 | needless |
//! | `updated`, `title` | 4 | 0 | `title` explains these, so `updated` stays needless |
//! | `views`, `viewed_at` | 5 | 5 | both needless, but for the next line |
//! | `views` | 43 | 29 | nothing else explains the other 14, so a page shows `views` |
//!
//! Ignoring a column that is shown would hide changes, so a refetch without a report counts as one
//! that has changed its page.

use std::collections::BTreeMap;

use super::route::CauseReport;

/// Fewer refetches than this say little about a column.
const REFETCHES_MIN: u64 = 3;

/// A refetch has one cause, but also shows the writes that follow it closely. So other causes may
/// explain the changes in one of this many refetches.
const REFETCHES_PER_COINCIDENCE: u64 = 20;

#[derive(Clone, Copy, Debug, Default)]
struct Outcomes {
    changed: u64,
    unchanged: u64,
}

/// Each needless column as `TABLE.COLUMN`, with its refetches that have changed nothing.
pub(super) fn columns(causes: &[CauseReport]) -> BTreeMap<String, u64> {
    let mut writes = BTreeMap::<Vec<String>, Outcomes>::new();
    for report in causes {
        let Some(table) = &report.cause.table else {
            continue;
        };
        let columns = report.cause.columns.iter();
        let names = columns.map(|column| format!("{table}.{column}"));
        let unchanged = report.unchanged.total;
        let outcomes = writes.entry(names.collect()).or_default();
        outcomes.changed += report.refetches.total.saturating_sub(unchanged);
        outcomes.unchanged += unchanged;
    }
    infer(writes)
}

/// `writes` has the outcomes for each set of columns that have changed together.
fn infer(writes: BTreeMap<Vec<String>, Outcomes>) -> BTreeMap<String, u64> {
    let all_changed: u64 = writes.values().map(|outcomes| outcomes.changed).sum();
    let mut needless = BTreeMap::<String, u64>::new();
    let mut visible = Vec::new();
    for (columns, Outcomes { changed, unchanged }) in writes {
        let coincidences_max = (changed + unchanged) / REFETCHES_PER_COINCIDENCE;
        if changed > coincidences_max.min(all_changed - changed) {
            visible.push(columns);
            continue;
        }
        for column in columns {
            *needless.entry(column).or_default() += unchanged;
        }
    }
    needless.retain(|_, unchanged| *unchanged >= REFETCHES_MIN);
    // A column that is found to be shown explains the larger sets that have it.
    visible.sort_by_key(Vec::len);
    for columns in visible {
        if columns.iter().all(|column| needless.contains_key(column)) {
            needless.retain(|column, _| !columns.contains(column));
        }
    }
    needless
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the columns of each write, its refetches, and those that have changed nothing.
    fn needless(writes: &[(&str, u64, u64)]) -> Vec<String> {
        let writes = writes.iter().map(|&(columns, refetches, unchanged)| {
            let columns = Vec::from_iter(columns.split(' ').map(str::to_owned));
            let changed = refetches - unchanged;
            (columns, Outcomes { changed, unchanged })
        });
        infer(writes.collect()).into_keys().collect()
    }

    #[test]
    fn every_column_with_enough_needless_refetches_is_named() {
        let writes = [("a", 9, 9), ("b", 2, 2), ("b c", 1, 1), ("d", 5, 0)];
        assert_eq!(needless(&writes), ["a", "b"]);
    }

    #[test]
    fn a_visible_change_rules_out_its_columns_unless_another_explains_it() {
        assert_eq!(needless(&[("a", 9, 9), ("a b", 4, 0)]), ["a"]);
        assert!(needless(&[("a", 9, 9), ("b", 9, 9), ("a b", 1, 0)]).is_empty());
        let writes = [("a b c", 5, 5), ("a b", 1, 0), ("b", 43, 29)];
        assert_eq!(needless(&writes), ["a", "c"]);
    }

    #[test]
    fn a_rare_change_is_a_coincidence_only_beside_another_cause() {
        assert!(needless(&[("a", 31, 30)]).is_empty());
        assert_eq!(needless(&[("a", 31, 30), ("b", 1, 0)]), ["a"]);
    }
}
