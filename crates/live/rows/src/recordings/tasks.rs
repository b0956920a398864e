//! The background work of recordings.

use std::time::{Duration, Instant};

use mutex::lock;
use tokio::time::{interval, sleep, sleep_until};

use super::page::Delivery;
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
        let config = shared.recordings_config();
        // A reload that turns recordings off still has to signal the open pages.
        let budget = config.map_or(1.0, |config| config.refetch_budget);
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
        let due_at = lock(&recordings.pacer).next_due();
        tokio::select! {
            () = recordings.has_deliveries.notified() => {}
            () = sleep_until(due_at.unwrap_or(now).into()), if due_at.is_some() => {}
            _ = sweeps.tick() => sweep(shared),
        }
    }
}

fn sweep(shared: &Shared) {
    let recordings = &shared.recordings;
    let now = Instant::now();
    lock(&recordings.bodies).sweep(now);
    lock(&recordings.permits).sweep(now);
    let position = shared.matcher(|matcher| matcher.start_position());
    recordings.replicas.note_position(position, now);
    let (waiting, longest_wait) = lock(&recordings.pacer).sweep(now, Delivery::is_wanted);
    let followed = lock(&recordings.following).len();
    recordings.stats.sample(followed, waiting, longest_wait);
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
