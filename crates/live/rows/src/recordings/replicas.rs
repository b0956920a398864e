//! Keeps a page current although its request reads a replica, which can be behind in two ways:
//!
//! ```text
//! commit 11     adds a row; the replica is at 10
//! a first view  lacks the row, so its recording must start at 10, although we are at 11
//! its refetch   would lack it too, so the signal waits until the replica is at 11
//! ```
//!
//! If its position is unknown, a replica is assumed to be up to [`ASSUMED_LAG`] behind. A page is
//! then `unsure` for as long as its results have a commit that recent.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use matcher::StartPosition;
use mutex::lock;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::shared::Shared;

pub(super) const ASSUMED_LAG: Duration = Duration::from_secs(30);

/// The matcher keeps no older commits.
const HISTORY_AGE_MAX: Duration = Duration::from_secs(90);

/// The pause between two questions to replicas that are behind. It adds to a signal's delay.
const BEHIND_PAUSE: Duration = Duration::from_millis(20);

/// The same after a failure, or while they are current. A restart can set a replica back.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Replicas {
    /// The least position of `database.replicas`, while all of them report one.
    replayed: watch::Sender<Option<u64>>,
    /// Our own recent positions, oldest first.
    history: Mutex<VecDeque<(Instant, StartPosition)>>,
}

impl Replicas {
    pub(super) fn replayed(&self) -> Option<u64> {
        *self.replayed.borrow()
    }

    /// Completes once all have replayed `seq`, or their position is unknown. Cancel-safe.
    pub(super) async fn wait_for(&self, seq: u64) {
        let has_passed = |replayed: &Option<u64>| replayed.is_none_or(|replayed| replayed >= seq);
        drop(self.replayed.subscribe().wait_for(has_passed).await);
    }

    pub(super) fn note_position(&self, position: StartPosition, now: Instant) {
        let mut history = lock(&self.history);
        history.retain(|(noted_at, _)| now - *noted_at < HISTORY_AGE_MAX);
        history.push_back((now, position));
    }

    /// Our position at `time` or earlier. If that is unknown, it compares with no other.
    pub(super) fn position_at(&self, time: Instant) -> StartPosition {
        let history = lock(&self.history);
        let earlier = history.iter().rfind(|(noted_at, _)| *noted_at <= time);
        earlier.map(|(_, position)| *position).unwrap_or_default()
    }
}

/// Keeps the position of the replicas current. Returns if none is listed.
pub(super) async fn track(shared: &Shared) {
    let replicas = &shared.recordings.replicas;
    let mut has_failed = false;
    loop {
        let outcome = match shared.sleep.if_awake() {
            Some(_awake) => shared.database.replayed_position().await,
            None => {
                sleep(IDLE_PAUSE).await;
                continue;
            }
        };
        match &outcome {
            Ok(None) => return,
            Ok(_) if has_failed => info!("the replicas report their positions again"),
            Err(error) if !has_failed => warn!(
                %error,
                fix = "start it, or correct `database.replicas`",
                "a replica does not report its position, so pages refetch repeatedly after a write"
            ),
            _ => {}
        }
        has_failed = outcome.is_err();
        let replayed = outcome.ok().flatten();
        replicas.replayed.send_replace(replayed);
        let asked_at = Instant::now();
        let is_behind = |seq| seq < shared.matcher(|matcher| matcher.start_position().seq);
        sleep(BEHIND_PAUSE).await;
        while asked_at.elapsed() < IDLE_PAUSE && !replayed.is_some_and(is_behind) {
            sleep(BEHIND_PAUSE).await;
        }
    }
}
