//! Runs the matcher's rounds on the database, and its periodic work.

use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Error, ReadAhead, Visibility};
use futures_channel::oneshot;
use matcher::{Round, Work};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep_until, timeout};

use crate::fault::interrupted;
use crate::lag;
use crate::planning::replan;
use crate::plans::Planned;
use crate::resume::restore;
use crate::state::Core;

/// A read also returns traces and the values of subqueries. They get this much room however low the
/// limit for results is.
const READ_BYTES_MIN: usize = 4 << 20;

/// A round with several results gives up at these limits, and they are then read one by one.
const BATCHED_BYTES_MAX: usize = 1 << 20;
const BATCH_TIMEOUT: Duration = Duration::from_secs(2);

const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// Starts work whenever a connection is free.
pub(crate) async fn run_work(core: &Arc<Core>) {
    let mut tasks = JoinSet::new();
    let mut sweeps = interval(SWEEP_INTERVAL);
    // A burst of sweeps would make stale results seem to be behind.
    sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut polling_cause = None;
    loop {
        let now = Instant::now();
        let (all, unplanned, timer) = core.plans(|plans, matcher| {
            let next = || matcher.next_work(now, |query| plans.current(query));
            let all = Vec::from_iter(std::iter::from_fn(next));
            let unplanned = std::mem::take(&mut plans.posted.requests);
            let timers = [matcher.start_check(now), matcher.next_timer(now)];
            (all, unplanned, timers.into_iter().flatten().min())
        });
        for (lane, work) in all {
            tasks.spawn(run(
                Slot {
                    core: core.clone(),
                    lane,
                },
                work,
            ));
        }
        for planned in unplanned {
            tasks.spawn(plan_again(core.clone(), planned));
        }
        while tasks.try_join_next().is_some() {}
        tokio::select! {
            () = core.has_work.notified() => {}
            () = sleep_until(timer.unwrap_or(now).into()), if timer.is_some() => {}
            _ = sweeps.tick() => sweep(core, &mut polling_cause),
        }
    }
}

/// Plans an outdated statement, and then queues the results that wait for the outcome.
async fn plan_again(core: Arc<Core>, outdated: Planned) {
    replan(core.clone(), outdated.statement).await;
    core.matcher(|matcher| matcher.end_wait(|name| name == outdated.query.name));
}

/// Forgets what is no longer used, and samples the gauges.
fn sweep(core: &Core, polling_cause: &mut Option<String>) {
    let now = Instant::now();
    let (stale, check_bound) = core.matcher(|matcher| {
        matcher.sweep(now);
        // Under the matcher's lock, so that no result takes a recorder as it expires.
        core.stats.expire(now);
        (matcher.stale_count(), matcher.check_bound(now))
    });
    core.stats.advance(now);
    core.metrics.stale.set(stale as i64);
    core.metrics.check_bound.set(check_bound.as_secs_f64());
    let health = core.database.health();
    core.metrics
        .retained_wal
        .set(health.retained_wal_bytes.cast_signed());
    let logins = &core.metrics.logins;
    logins.inc_by(health.logins - logins.get());
    core.metrics.leader.set(health.is_leader.into());
    lag::report(core, &health, polling_cause);
}

/// A connection that a lane holds.
struct Slot {
    core: Arc<Core>,
    lane: Arc<str>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.core.matcher(|matcher| matcher.release(&self.lane));
        if std::thread::panicking() {
            // The round's results would stay stale. A new stream reads them all again.
            self.core.restart.notify_one();
        }
    }
}

async fn run(slot: Slot, work: Work) {
    let core = &slot.core;
    match work {
        Work::Request(reply) => {
            let (grant, dropped) = oneshot::channel();
            drop(reply.send(grant));
            let _ = dropped.await;
        }
        Work::Round(mut round) => {
            round.restored = restore(core, &round.to_restore).await;
            let began = Some(Instant::now());
            let outcome = read(core, &mut round).await;
            // Only a transaction that has run a statement checks the schema.
            let has_synced = outcome.is_ok() && !round.elapsed.is_zero();
            if let Err(error) = &outcome {
                core.locks.suspect(error);
            }
            core.matcher(|matcher| matcher.finish_round(round, &outcome, Instant::now()));
            if has_synced {
                let advance = |latest: &mut Option<Instant>| *latest = began.max(*latest);
                core.synced_by_round.send_modify(advance);
            }
        }
    }
}

/// Returns the snapshot, and how long the statements took.
async fn read(core: &Core, round: &mut Round) -> Result<(Visibility, Duration), Error> {
    let (bytes_max, time_max) = match round.only_query() {
        Some(query) => (
            READ_BYTES_MIN.max(query.limits(&core.limits).database.result_bytes),
            Duration::MAX,
        ),
        None => (BATCHED_BYTES_MAX, BATCH_TIMEOUT),
    };
    let mut ahead = ReadAhead {
        statements: round.guess(&core.limits),
        bytes_max,
        time_max,
        ..ReadAhead::default()
    };
    let begun = core.database.begin_read_ahead(&mut ahead).await;
    let mut transaction = begun.inspect_err(|_| round.elapsed = ahead.elapsed)?;
    let visibility = transaction.visibility().clone();
    let commits = core.matcher(|matcher| matcher.commits_since(round));
    round.start(&commits.ok_or_else(interrupted)?, &visibility);
    round.set_data_version(transaction.data_version());
    let began = Instant::now();
    let mut earlier = Duration::ZERO;
    if let Some(results) = ahead.results {
        earlier = ahead.elapsed;
        round.elapsed = earlier;
        round.adopt(&ahead.statements, results, &core.limits);
    }
    let elapsed = || earlier + began.elapsed();
    loop {
        let statements = round.statements(&core.limits);
        if statements.is_empty() {
            let duration = elapsed();
            return transaction.finish().await.map(|()| (visibility, duration));
        }
        let results = timeout(
            time_max.saturating_sub(elapsed()),
            transaction.run_as(statements, bytes_max),
        )
        .await;
        round.elapsed = elapsed();
        round.advance(results.map_err(|_| Error::Timeout)??, &core.limits);
    }
}
