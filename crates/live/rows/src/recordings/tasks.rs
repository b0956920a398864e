//! The background work of recordings.

use std::time::{Duration, Instant};

use mutex::lock;
use tokio::time::{interval, sleep, sleep_until};

use super::page::Delivery;
use super::refetches::{Notice, Step};
use super::replicas;
use crate::shared::Shared;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two questions to Postgres about what is visible. A start is at most this far
/// behind, and a page whose rows were written in that time fetches once more.
const CONFIRM_PAUSE: Duration = Duration::from_millis(10);

/// The same while no page is open.
const IDLE_CONFIRM_PAUSE: Duration = Duration::from_millis(250);

pub(crate) async fn run(shared: &Shared) {
    tokio::join!(
        deliver_signals(shared),
        confirm_commits(shared),
        replicas::track(shared)
    );
}

/// Releases signals as the budget allows.
async fn deliver_signals(shared: &Shared) {
    let recordings = &shared.recordings;
    let mut sweeps = interval(SWEEP_INTERVAL);
    loop {
        let budget = shared.refetch_budget();
        settle(shared, budget);
        let now = Instant::now();
        let next = || lock(&recordings.pacer).pop(budget, now, Delivery::is_wanted);
        let mut cost = Duration::ZERO;
        for turn in std::iter::from_fn(next) {
            cost += turn.cost;
            if let Some(due) = turn.due {
                Delivery::deliver(&due, shared);
            }
        }
        if let Some(peers) = recordings.peers.get().filter(|_| !cost.is_zero()) {
            peers.report_refetches(cost);
        }
        let due_at = lock(&recordings.pacer).next_due(budget);
        tokio::select! {
            () = recordings.has_deliveries.notified() => {}
            () = sleep_until(due_at.unwrap_or(now).into()), if due_at.is_some() => {}
            _ = sweeps.tick() => sweep(shared),
        }
    }
}

/// Corrects the budget for what has become of earlier signals, and counts that.
fn settle(shared: &Shared, budget: f64) {
    let recordings = &shared.recordings;
    let (events, refunded) = lock(&recordings.pacer).settle(budget);
    for (route, event) in &events {
        recordings.stats.record_progress(route, event);
    }
    if let Some(peers) = recordings.peers.get().filter(|_| !refunded.is_zero()) {
        let cost_us = refunded.as_micros() as u64;
        peers.announce(Notice(Step::Refunded { cost_us }));
    }
}

fn sweep(shared: &Shared) {
    let recordings = &shared.recordings;
    let now = Instant::now();
    lock(&recordings.bodies).sweep(now);
    lock(&recordings.permits).sweep(now);
    lock(&recordings.occasional).sweep(now);
    let position = shared.matcher(|matcher| matcher.start_position());
    recordings.replicas.note_position(position, now);
    let (waiting, longest_wait) = lock(&recordings.pacer).sweep(now, Delivery::is_wanted);
    // A subscriber's lock precedes that of the pacer.
    let overdue = Vec::from_iter(lock(&recordings.pacer).overdue_verifications(now).cloned());
    for delivery in &overdue {
        delivery.note_overdue();
    }
    let followed = lock(&recordings.following).len();
    recordings
        .stats
        .sample(followed, waiting, longest_wait, overdue.len());
}

/// Keeps the start position close to the stream's. Reads do that too, but only when a result is
/// stale, and asking for each request would cost the database a statement per view.
async fn confirm_commits(shared: &Shared) {
    let recordings = &shared.recordings;
    loop {
        recordings.has_unconfirmed.notified().await;
        let (stream_number, seq) =
            shared.matcher(|matcher| (matcher.stream_number(), matcher.unconfirmed()));
        let Some(seq) = seq else { continue };
        if shared.recordings_config().is_ok()
            && let Some(_awake) = shared.sleep.if_awake()
            && shared.database.wait_until_visible().await.is_ok()
        {
            shared.matcher(|matcher| {
                if matcher.stream_number() == stream_number {
                    matcher.confirm_visible(seq);
                }
            });
        }
        let is_idle = lock(&recordings.following).is_empty();
        let pause = if is_idle {
            IDLE_CONFIRM_PAUSE
        } else {
            CONFIRM_PAUSE
        };
        sleep(pause).await;
    }
}
