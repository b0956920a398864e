//! Drives the real matcher through interleavings that a seed chooses, with SQLite as the truth.
//!
//! A *schedule* is a list of steps, which run on one thread and with a simulated clock:
//!
//! ```text
//! Subscribe   user 1 opens `board` for project 2
//! Dispatch    the matcher starts a round
//! Commit      issue 5 moves to project 2; the stream does not have it yet
//! Advance     the round takes its snapshot
//! Commit      issue 5 is deleted
//! Deliver     the stream reports the net effect of both commits
//! Settle      the round ends, and so does all further work
//! ```
//!
//! After every step, each subscriber's rows must equal its SQL at its cursor. In the end, every
//! subscriber must reach the last commit. A repair by the sampling check is a failure too.
//!
//! A rule that only saves work cannot make a result wrong. So the fixed seeds must also cost what
//! `testdata/costs.txt` says, for each query.
//!
//! `schedule` generates the steps, `run` executes them, `database` has the transactions and the
//! stream, `subscriber` applies frames, `workload` has the tables and queries, `posted` writes
//! their values into their SQL, and `recordings` adds pages that refetch.

pub(crate) mod database;
mod posted;
mod recordings;
mod run;
mod schedule;
mod subscriber;
pub(crate) mod workload;

use std::collections::BTreeMap;
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use mutex::lock;

use self::database::Sqlite;
use self::recordings::Outcome;
use self::run::Run;
use self::schedule::Schedule;

/// The seeds that CI runs.
const FIXED_SEEDS: u64 = 10_000;

/// Schedules that have failed, or that seeds reach too seldom.
const STORED: &str = "testdata/schedules";
const COSTS: &str = "testdata/costs.txt";

/// For each query: the statements that the matcher ran, and the rows that they returned.
type Costs = BTreeMap<String, [u64; 2]>;

/// How often the pages have met each outcome.
type Tally = BTreeMap<Outcome, u64>;

/// Turns a seed into a schedule.
type Generate = fn(u64) -> Schedule;

const LARGE_TENANTS: [Generate; 2] = [Schedule::with_large_tenants, recordings::with_large_tenants];

/// A seed that is replayed, or a fresh one, also runs with pages, with large tenants and on MySQL.
#[test]
fn schedules_keep_every_result_equal_to_its_sql() {
    let number = |name| Some(env::var(name).ok()?.parse::<u64>().expect(name));
    let ordinary: [Generate; 3] = [
        Schedule::generate,
        Schedule::reading_ahead,
        recordings::generate,
    ];
    let generators = [&ordinary[..], &LARGE_TENANTS, &recordings::ON_MYSQL].concat();
    if let Some(seed) = number("TIDINGS_SIMULATOR_SEED") {
        for generate in generators {
            simulate(generate, seed..=seed).unwrap_or_else(|seed| report(generate, seed, false));
        }
    } else if let Some(seconds) = number("TIDINGS_SIMULATOR_SECONDS") {
        for &generate in &generators {
            let end = Instant::now() + Duration::from_secs(seconds) / generators.len() as u32;
            let seeds = (fastrand::u64(..1 << 53)..).take_while(|_| Instant::now() < end);
            simulate(generate, seeds).unwrap_or_else(|seed| report(generate, seed, true));
        }
    } else {
        let simulated = simulate(Schedule::generate, 0..FIXED_SEEDS);
        let (costs, _) = simulated.unwrap_or_else(|seed| report(Schedule::generate, seed, false));
        check_costs(&costs);
    }
}

#[test]
fn rows_that_are_read_ahead_count_only_after_a_right_guess() {
    let generate = Schedule::reading_ahead;
    let simulated = simulate(generate, 0..FIXED_SEEDS / 10);
    let (_, tally) = simulated.unwrap_or_else(|seed| report(generate, seed, false));
    let wrong = tally[&Outcome::WrongGuess];
    assert!(wrong >= FIXED_SEEDS / 250, "{tally:?}");
    assert!(tally[&Outcome::RightGuess] >= 10 * wrong, "{tally:?}");
}

#[test]
fn stored_schedules_pass() {
    let mut sqlite = Sqlite::new();
    for file in fs::read_dir(STORED).unwrap() {
        let path = file.unwrap().path();
        let schedule = Schedule::parse(&fs::read_to_string(&path).unwrap());
        if let Err(failure) = run(&schedule, &mut sqlite, &mut Costs::new()) {
            panic!("{}: {failure}", path.display());
        }
    }
}

#[test]
fn results_that_outlast_a_migration_stay_equal_to_their_sql() {
    let mut sqlite = Sqlite::new();
    let mut failure = |schedule: &Schedule| run(schedule, &mut sqlite, &mut Costs::new()).err();
    for schedule in (0..FIXED_SEEDS / 10).map(Schedule::with_migrations) {
        if let Some(message) = failure(&schedule) {
            let shortest = schedule.shrink(|shorter| failure(shorter).is_some());
            panic!("{message}\n{shortest}");
        }
    }
}

#[test]
fn results_and_pages_stay_right_across_switches_between_streaming_and_polling() {
    let with_subscribers: Generate = |seed| Schedule::generate(seed).with_polling(seed);
    let with_pages: Generate = |seed| recordings::generate(seed).with_polling(seed);
    let run_seeds = |generate| {
        let simulated = simulate(generate, 0..FIXED_SEEDS / 10);
        simulated.unwrap_or_else(|seed| report(generate, seed, false))
    };
    run_seeds(with_subscribers);
    let (_, tally) = run_seeds(with_pages);
    let signalled = tally[&Outcome::Signalled(crate::Trigger::Poll)];
    assert!(signalled >= FIXED_SEEDS / 100, "{tally:?}");
}

#[test]
fn results_and_pages_of_large_tenants_stay_right() {
    for generate in LARGE_TENANTS {
        let simulated = simulate(generate, 0..FIXED_SEEDS / 50);
        let (_, tally) = simulated.unwrap_or_else(|seed| report(generate, seed, false));
        assert!(
            tally[&Outcome::ContinuedListing] >= FIXED_SEEDS / 250,
            "{tally:?}"
        );
    }
}

#[test]
fn a_seed_replays_exactly() {
    let forwards = simulate(Schedule::generate, 0..200);
    assert_eq!(forwards, simulate(Schedule::generate, (0..200).rev()));
}

/// Shares the schedules of `seeds` among the cores. Stops at a seed that fails, and returns it.
fn simulate(
    generate: Generate,
    seeds: impl Iterator<Item = u64> + Send,
) -> Result<(Costs, Tally), u64> {
    let began = Instant::now();
    let seeds = Mutex::new(seeds);
    let next_seed = || lock(&seeds).next();
    let has_failed = AtomicBool::new(false);
    let tally = Mutex::new(Tally::new());
    let work = || {
        let mut sqlite = Sqlite::new();
        let mut costs = Costs::new();
        let mut count = 0;
        while let Some(seed) = next_seed().filter(|_| !has_failed.load(Ordering::Relaxed)) {
            let Ok(outcomes) = run(&generate(seed), &mut sqlite, &mut costs) else {
                has_failed.store(true, Ordering::Relaxed);
                return Err(seed);
            };
            for (outcome, times) in outcomes {
                *lock(&tally).entry(outcome).or_default() += times;
            }
            count += 1;
        }
        Ok((count, costs))
    };
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let outcomes = thread::scope(|scope| {
        let threads = Vec::from_iter((0..cores).map(|_| scope.spawn(work)));
        Vec::from_iter(threads.into_iter().map(|thread| thread.join().unwrap()))
    });
    let mut all = Costs::new();
    let mut total_count = 0;
    for outcome in outcomes {
        let (count, costs) = outcome?;
        total_count += count;
        for (query, [statements, rows]) in costs {
            let sums = all.entry(query).or_default();
            *sums = [sums[0] + statements, sums[1] + rows];
        }
    }
    println!("{total_count} schedules passed in {:.1?}", began.elapsed());
    Ok((all, tally.into_inner().unwrap()))
}

fn run(schedule: &Schedule, sqlite: &mut Sqlite, costs: &mut Costs) -> Result<Tally, String> {
    let attempt = AssertUnwindSafe(|| Run::new(schedule, sqlite, costs).execute());
    catch_unwind(attempt).unwrap_or_else(|_| Err("the matcher panicked".to_owned()))
}

/// Fails the test with the shortest form of the schedule of `seed`.
fn report(generate: Generate, seed: u64, is_stored: bool) -> ! {
    let mut sqlite = Sqlite::new();
    let mut failure = |schedule: &Schedule| run(schedule, &mut sqlite, &mut Costs::new()).err();
    let schedule = generate(seed).shrink(|shorter| failure(shorter).is_some());
    let message = failure(&schedule).expect("a seed fails in the same way each time");
    if is_stored {
        let path = Path::new(STORED).join(format!("{seed}.jsonl"));
        fs::write(&path, schedule.to_string()).unwrap();
        println!("stored as {}; name it after its cause", path.display());
    }
    panic!("{message}\nreplay it with `cargo xtask simulate --seed {seed}`\n{schedule}");
}

fn check_costs(costs: &Costs) {
    let line =
        |(query, [statements, rows]): (_, &[u64; 2])| format!("{query} {statements} {rows}\n");
    let measured = String::from_iter(costs.iter().map(line));
    if env::var_os("TIDINGS_SIMULATOR_RECORD").is_some() {
        fs::write(COSTS, &measured).unwrap();
    }
    assert_eq!(costs.len(), workload::QUERIES.len());
    let recorded = fs::read_to_string(COSTS).unwrap();
    let pairs = recorded.lines().zip(measured.lines());
    let differing = pairs.filter(|(old, new)| old != new);
    let differing = String::from_iter(differing.map(|(old, new)| format!("{old} became {new}\n")));
    assert!(
        recorded == measured,
        "the statements or rows that queries read have changed:\n{differing}\
         if that is intended, run this test with TIDINGS_SIMULATOR_RECORD=1"
    );
}
