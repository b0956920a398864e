//! A live search on a simulated clock.

use std::time::{Duration, Instant};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::subsequence;
use views::{DEBOUNCE, LiveLookup, Row, RowChange};

use crate::seeded;

#[derive(Clone, Copy, Debug, PartialEq)]
struct Match(&'static str, bool);

impl Row for Match {
    fn path(&self) -> &str {
        self.0
    }
}

fn result() -> impl Strategy<Value = Vec<Match>> {
    let paths = subsequence(vec!["a", "b", "c", "d", "e", "f"], 0..=6).prop_shuffle();
    (paths, vec(proptest::bool::weighted(0.2), 6)).prop_map(|(paths, flags)| {
        let rows = paths.into_iter().zip(flags);
        rows.map(|(path, flag)| Match(path, flag)).collect()
    })
}

fn apply(rows: &mut Vec<Match>, changes: &[RowChange<Match>]) {
    for change in changes {
        match *change {
            RowChange::Added { index, row } => rows.insert(index, row),
            RowChange::Changed { index, row } => {
                let old = std::mem::replace(&mut rows[index], row);
                assert!(old.0 == row.0 && old != row);
            }
            RowChange::Removed(row) => {
                rows.remove(rows.iter().position(|it| *it == row).unwrap());
            }
        }
    }
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn every_write_is_shown_within_the_debounce_and_two_runs(
        run_ms in 1..80_u64,
        writes in vec((1..70_u64, result(), proptest::bool::weighted(0.1)), 1..30),
    ) {
        let start = Instant::now();
        let (mut live, mut shown) = (LiveLookup::new(start), Vec::new());
        let (mut stored, mut run) = (Vec::new(), None);
        // The times of the first write that no run has read, and of the last start.
        let (mut unread, mut started) = (None, None);
        let mut now = start;
        let writes = writes.into_iter().map(|(ms, rows, is_gap)| (ms, Some((rows, is_gap))));
        for (pause_ms, write) in writes.chain([(300, None)]) {
            for _ in 0..pause_ms {
                now += Duration::from_millis(1);
                if let Some((_, rows)) = run.take_if(|(end, _)| *end <= now) {
                    apply(&mut shown, &live.finish(rows));
                    prop_assert_eq!(&shown, live.rows());
                }
                if live.start(now) {
                    prop_assert!(run.is_none() && started.is_none_or(|at| now >= at + DEBOUNCE));
                    run = Some((now + Duration::from_millis(run_ms), stored.clone()));
                    (unread, started) = (None, Some(now));
                }
                let wait_max = DEBOUNCE.max(Duration::from_millis(run_ms));
                prop_assert!(unread.is_none_or(|at| now <= at + wait_max));
            }
            if let Some((rows, is_gap)) = write {
                stored = rows;
                unread.get_or_insert(now);
                if is_gap {
                    live.handle_gap(now);
                    started = None;
                } else {
                    live.handle_change(now);
                }
                prop_assert!(run.is_some() || live.deadline().is_some());
            }
        }
        prop_assert_eq!(shown, stored);
        prop_assert_eq!(live.deadline(), None);
    }
}

#[test]
fn only_the_row_that_moves_is_reported() {
    let [a, b, c] = ["a", "b", "c"].map(|path| Match(path, false));
    let mut live = LiveLookup::new(Instant::now());
    live.finish(vec![a, b, c]);
    let moved = |index| [RowChange::Removed(a), RowChange::Added { index, row: a }];
    assert_eq!(live.finish(vec![b, c, a]), moved(2));
    assert_eq!(live.finish(vec![a, b, c]), moved(0));
    assert_eq!(live.finish(vec![a, b, c]), []);
}

#[test]
fn a_failed_run_is_repeated() {
    let now = Instant::now();
    let later = now + Duration::from_secs(1);
    let mut live = LiveLookup::<Match>::new(now);
    assert!(live.start(now));
    live.retry_at(later);
    live.handle_change(now);
    assert!(!live.start(now + DEBOUNCE) && live.start(later));
}
