//! Chooses the positions that a connection receives after a grouped batch. No I/O.
//!
//! A client renders a commit once all of its results have reached it, and takes a result without a
//! patch to have been the same all along. A read can skip states, so that is not always true:
//!
//! ```text
//! commit 11   adds a card to a column; the column is read, and has a patch at 11
//! commit 12   removes another card; the column's count is read, and is the same at 12 as at 10
//!             the count's position is withheld, because its value at 11 is unknown
//!             the column is read again, and has a patch at 12; both positions are sent
//! ```

use std::ops::Range;

use source::Batch;
use wire::Seq;

/// What a cohort has delivered of the commits that affect several results.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The position of its last grouped batch.
    grouped_seq: Seq,
    /// The positions before and after its last read, if that found no change.
    skipped: Range<Seq>,
}

impl Progress {
    /// Notes a batch, after which the cohort is at `position`.
    pub(crate) fn record(&mut self, batch: &Batch, position: Seq) {
        match (batch.span(), batch.stalled_at) {
            (None, Some(stalled_at)) => self.skipped = stalled_at..position,
            (None, None) => {}
            (Some((_, last)), _) => {
                self.skipped = Range::default();
                if batch.is_grouped {
                    self.grouped_seq = last.seq;
                }
            }
        }
    }
}

/// The watches whose positions must be withheld, each with the position that the others must reach.
pub(crate) fn withheld<'a, K: Copy>(
    watches: impl Iterator<Item = (K, &'a Progress)> + Clone,
    position: impl Fn(K) -> Seq,
) -> Vec<(K, Seq)> {
    let ends = watches.clone().map(|(_, progress)| progress.skipped.end);
    let last_end = ends.max().unwrap_or_default();
    let stopped: Vec<(Seq, Seq)> = watches
        .clone()
        .filter(|(_, progress)| Seq::ZERO < progress.grouped_seq && progress.grouped_seq < last_end)
        .map(|(watch, progress)| (progress.grouped_seq, position(watch)))
        .filter(|(_, stopped_at)| *stopped_at < last_end)
        .collect();
    let has_stopped_within = |skipped: &Range<Seq>| {
        stopped.iter().any(|(grouped_seq, stopped_at)| {
            skipped.start < *grouped_seq && *stopped_at < skipped.end
        })
    };
    watches
        .filter(|(_, progress)| has_stopped_within(&progress.skipped))
        .map(|(watch, progress)| (watch, progress.skipped.end))
        .collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use source::{Item, Kind};

    use super::*;

    /// A cohort after a read from `from` to `to`.
    fn after_read(from: u64, to: u64, has_patch: bool) -> Progress {
        let mut batch = Batch::default();
        batch.stalled_at = Some(Seq::new(from));
        if has_patch {
            batch.is_grouped = true;
            batch.push(Item {
                kind: Kind::Frame("patch"),
                cursor: format!("7f3a9c21d0be:{to}").parse().unwrap(),
                data: Bytes::from_static(b"{}"),
                scope: 0,
            });
        }
        let mut progress = Progress::default();
        progress.record(&batch, Seq::new(to));
        progress
    }

    #[test]
    fn an_unchanged_result_is_withheld_while_another_has_stopped_at_a_state_that_it_skipped() {
        let count = after_read(10, 12, false);
        // The position of the column's patch, and where the column is now.
        for (patch, position, is_withheld) in [
            (11, 11, true),
            (11, 12, false),
            (12, 12, false),
            (10, 11, false),
        ] {
            let column = after_read(9, patch, true);
            let watches = [(Seq::new(position), &column), (Seq::new(12), &count)];
            let expected = is_withheld.then_some((Seq::new(12), Seq::new(12)));
            let found = withheld(watches.into_iter(), |position| position);
            assert_eq!(found, Vec::from_iter(expected), "{patch} {position}");
        }
    }
}
