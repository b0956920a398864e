//! Adds an application to the schedules, whose pages record their statements and refetch.
//!
//! ```text
//! Open      a request for `board` takes its start position
//! Commit    issue 5 enters the board
//! Serve     the application reads the board, with issue 5
//! Undo      issue 5 leaves again
//! Serve     the page subscribes
//! Settle    the matcher reads the board, which is as it was at the start
//! ```
//!
//! At rest, a page without a signal must equal a fresh load, so this one must have refetched. A
//! signal must wait until its write is visible, and pages must stop refetching when the writes do.
//!
//! `page` is the application and its page, `schedule` aims steps at the windows, and `statements`
//! plans the workload as it would be recorded.

mod page;
mod schedule;
mod statements;

pub(super) use self::page::{Outcome, Page};
pub(super) use self::schedule::{generate, with_large_tenants};
use super::database::{Bounds, Sqlite, Stream};
use super::{Costs, Generate, report, run, simulate};
use crate::Trigger;

/// The seeds that CI runs.
const FIXED_SEEDS: u64 = 3_000;

pub(super) const ON_MYSQL: [Generate; 5] = [
    |seed| generate(seed).on_mysql(Bounds::Both),
    |seed| generate(seed).with_polling(seed).on_mysql(Bounds::Both),
    |seed| with_large_tenants(seed).on_mysql(Bounds::Both),
    |seed| generate(seed).with_cascades(seed),
    |seed| with_large_tenants(seed).with_cascades(seed),
];

#[test]
fn a_page_without_a_signal_equals_a_fresh_load() {
    let simulated = simulate(generate, 0..FIXED_SEEDS);
    let (_, tally) = simulated.unwrap_or_else(|seed| report(generate, seed, false));
    let triggers = [
        Trigger::Write,
        Trigger::CoarseWrite,
        Trigger::Interruption,
        Trigger::WriteDuringRequest,
        Trigger::NoOldValues,
        Trigger::RewrittenRow,
        Trigger::FirstUse,
        Trigger::LongWindow,
    ];
    let others = [Outcome::Compared, Outcome::ComparedAfterWindow];
    for outcome in triggers.map(Outcome::Signalled).into_iter().chain(others) {
        let count = tally.get(&outcome).copied().unwrap_or(0);
        assert!(count >= FIXED_SEEDS / 100, "{outcome:?} is rare: {tally:?}");
    }
}

#[test]
fn a_result_that_is_read_only_once_misses_no_change() {
    let generate = schedule::with_single_reads;
    simulate(generate, 0..FIXED_SEEDS).unwrap_or_else(|seed| report(generate, seed, false));
}

#[test]
fn totals_that_share_a_trace_miss_no_change() {
    let generate = schedule::with_loops;
    let simulated = simulate(generate, 0..FIXED_SEEDS / 6);
    let (_, tally) = simulated.unwrap_or_else(|seed| report(generate, seed, false));
    assert!(
        tally[&Outcome::JointTrace] >= FIXED_SEEDS / 100,
        "{tally:?}"
    );
}

#[test]
fn writes_to_other_rows_cost_at_most_one_refetch_and_none_with_old_values() {
    let mut sqlite = Sqlite::new();
    for (stream, refetches_max) in [
        (Stream::PostgresWithOldRows, 0),
        (Stream::Mysql(Bounds::Both), 0),
        (Stream::Postgres, 1),
        (Stream::Sqlite, 1),
    ] {
        let mut has_reached_max = false;
        for seed in 0..FIXED_SEEDS / 20 {
            let schedule = schedule::with_other_rows(stream, seed);
            let tally = run(&schedule, &mut sqlite, &mut Costs::new());
            let tally = tally.unwrap_or_else(|failure| panic!("{failure}\n{schedule}"));
            let refetches = tally.get(&Outcome::Refetched).copied().unwrap_or(0);
            assert!(refetches <= refetches_max, "{tally:?}\n{schedule}");
            has_reached_max |= refetches == refetches_max;
        }
        assert!(has_reached_max, "{stream:?}");
    }
}

#[test]
fn pages_stay_right_although_a_snapshot_may_or_may_not_include_a_commit() {
    for (generate, divisor) in ON_MYSQL.into_iter().zip([3, 15, 30, 3, 30]) {
        let simulated = simulate(generate, 0..FIXED_SEEDS / divisor);
        let (_, tally) = simulated.unwrap_or_else(|seed| report(generate, seed, false));
        assert!(tally[&Outcome::ComparedAfterWindow] > 0, "{tally:?}");
    }
}

#[test]
fn an_uncertain_commit_must_count_as_both_missing_and_included() {
    let mut sqlite = Sqlite::new();
    for bounds in [Bounds::Lower, Bounds::Upper] {
        let mut schedules = (0..FIXED_SEEDS / 3).map(|seed| generate(seed).on_mysql(bounds));
        let misses_change = schedules.any(|schedule| {
            let outcome = run(&schedule, &mut sqlite, &mut Costs::new());
            outcome.is_err_and(|failure| failure.contains("has no signal"))
        });
        assert!(misses_change, "{bounds:?}");
    }
}

#[test]
fn a_seed_with_pages_replays_exactly() {
    let forwards = simulate(generate, 0..100);
    assert_eq!(forwards, simulate(generate, (0..100).rev()));
}
