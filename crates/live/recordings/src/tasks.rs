//! The background work of recordings.

use std::time::{Duration, Instant};

use mutex::lock;
use tokio::time::{interval, sleep, sleep_until};

use crate::page::Delivery;
use crate::peers::{Notice, Step};
use crate::state::Shared;
use crate::{refetches, replicas};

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
        replicas::track(&shared.core, &shared.replicas)
    );
}

/// Releases signals as the budget allows.
async fn deliver_signals(shared: &Shared) {
    let mut sweeps = interval(SWEEP_INTERVAL);
    loop {
        let budget = shared.pages.refetch_budget();
        settle(shared, budget);
        let now = Instant::now();
        let next = || lock(&shared.pages.pacer).pop(budget, now, Delivery::is_wanted);
        let mut cost = Duration::ZERO;
        for turn in std::iter::from_fn(next) {
            cost += turn.cost;
            if let Some(due) = turn.due {
                Delivery::deliver(&due, &shared.pages, |key, idle_repeats| {
                    refetches::announce(shared, Step::Signalled { key, idle_repeats });
                });
            }
        }
        if let Some(peers) = shared.peers.get().filter(|_| !cost.is_zero()) {
            peers.report_refetches(cost);
        }
        let due_at = lock(&shared.pages.pacer).next_due(budget);
        tokio::select! {
            () = shared.pages.has_deliveries.notified() => {}
            () = sleep_until(due_at.unwrap_or(now).into()), if due_at.is_some() => {}
            _ = sweeps.tick() => sweep(shared),
        }
    }
}

/// Corrects the budget for what has become of earlier signals, and counts that.
fn settle(shared: &Shared, budget: f64) {
    let (events, refunded) = lock(&shared.pages.pacer).settle(budget);
    for (route, event) in &events {
        shared.pages.stats.record_progress(route, event);
    }
    if let Some(peers) = shared.peers.get().filter(|_| !refunded.is_zero()) {
        let cost_us = refunded.as_micros() as u64;
        peers.announce(Notice(Step::Refunded { cost_us }));
    }
}

fn sweep(shared: &Shared) {
    let now = Instant::now();
    lock(&shared.bodies).sweep(now);
    lock(&shared.permits).sweep(now);
    lock(&shared.resolver.occasional).sweep(now);
    let position = shared.core.matcher(|matcher| matcher.start_position());
    shared.replicas.note_position(position, now);
    let (waiting, longest_wait) = lock(&shared.pages.pacer).sweep(now, Delivery::is_wanted);
    // A subscriber's lock precedes that of the pacer.
    let overdue = Vec::from_iter(
        lock(&shared.pages.pacer)
            .overdue_verifications(now)
            .cloned(),
    );
    for delivery in &overdue {
        delivery.note_overdue();
    }
    let followed = lock(&shared.following).len();
    shared
        .pages
        .stats
        .sample(followed, waiting, longest_wait, overdue.len());
}

/// Keeps the start position close to the stream's. Reads do that too, but only when a result is
/// stale, and asking for each request would cost the database a statement per view.
async fn confirm_commits(shared: &Shared) {
    loop {
        shared.core.wait_for_unconfirmed().await;
        let (stream_number, seq) = shared
            .core
            .matcher(|matcher| (matcher.stream_number(), matcher.unconfirmed()));
        let Some(seq) = seq else { continue };
        if shared.pages.config().is_ok()
            && let Some(_awake) = shared.core.if_awake()
            && shared.core.database().wait_until_visible().await.is_ok()
        {
            shared.core.matcher(|matcher| {
                if matcher.stream_number() == stream_number {
                    matcher.confirm_visible(seq);
                }
            });
        }
        let is_idle = lock(&shared.following).is_empty();
        let pause = if is_idle {
            IDLE_CONFIRM_PAUSE
        } else {
            CONFIRM_PAUSE
        };
        sleep(pause).await;
    }
}
