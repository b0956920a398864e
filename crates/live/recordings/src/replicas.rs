//! Keeps a page current although its request reads a replica, which can be behind in two ways:
//!
//! ```text
//! commit 11     adds a row; the replica is at 10
//! a first view  lacks the row, so its recording must start at 10, although we are at 11
//! its refetch   would lack it too, so the signal waits until the replica is at 11
//! ```
//!
//! If its position is unknown, a replica is assumed to be up to [`ASSUMED_LAG`] behind. A page is
//! then `unsure` for as long as its results have a commit that recent. Polls have no positions, so
//! a polled page is `unsure` likewise, for as long as the replica has been behind.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use database::Replayed;
use matcher::StartPosition;
use mutex::lock;
use rows::Core;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

pub(crate) const ASSUMED_LAG: Duration = Duration::from_secs(30);

/// An asynchronous commit is visible before it is flushed, by up to three times `wal_writer_delay`.
const FLUSH_DELAY: Duration = Duration::from_secs(1);

/// The matcher keeps no older commits.
const HISTORY_AGE_MAX: Duration = Duration::from_secs(90);

/// The pause between two questions to replicas that are behind. It adds to a signal's delay.
const BEHIND_PAUSE: Duration = Duration::from_millis(20);

/// The same after a failure, or while they are current. A restart can set a replica back.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Replicas {
    /// The slowest of `database.replicas`, while all of them report a position.
    replayed: watch::Sender<Option<Replayed>>,
    /// Oldest first.
    history: Mutex<VecDeque<Sample>>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    taken_at: Instant,
    own_position: StartPosition,
    replayed: Option<Replayed>,
}

impl Replicas {
    pub(crate) fn replayed(&self) -> Option<u64> {
        self.replayed.borrow().map(|replayed| replayed.position)
    }

    pub(crate) fn lag(&self) -> Option<Duration> {
        self.replayed.borrow().map(|replayed| replayed.lag)
    }

    /// Completes once all have replayed `seq`, or their position is unknown. Cancel-safe.
    pub(crate) async fn wait_for(&self, seq: u64) {
        let has_passed =
            |replayed: &Option<Replayed>| replayed.is_none_or(|replayed| replayed.position >= seq);
        drop(self.replayed.subscribe().wait_for(has_passed).await);
    }

    pub(crate) fn note_position(&self, position: StartPosition, now: Instant) {
        let mut history = lock(&self.history);
        history.retain(|sample| now - sample.taken_at < HISTORY_AGE_MAX);
        history.push_back(Sample {
            taken_at: now,
            own_position: position,
            replayed: *self.replayed.borrow(),
        });
    }

    /// Our position at `time` or earlier. If that is unknown, it compares with no other.
    pub(crate) fn position_at(&self, time: Instant) -> StartPosition {
        let position = self.sample_at(time).map(|sample| sample.own_position);
        position.unwrap_or_default()
    }

    /// The time up to which a request that began at `started_at` has found every commit on them.
    pub(crate) fn replayed_at(&self, started_at: Instant) -> Instant {
        let replayed = self
            .sample_at(started_at)
            .and_then(|sample| sample.replayed);
        let time = match replayed {
            Some(replayed) => replayed.as_of.checked_sub(FLUSH_DELAY),
            None => started_at.checked_sub(ASSUMED_LAG),
        };
        time.unwrap_or(started_at)
    }

    fn sample_at(&self, time: Instant) -> Option<Sample> {
        let history = lock(&self.history);
        history
            .iter()
            .rfind(|sample| sample.taken_at <= time)
            .copied()
    }
}

/// Keeps the position of the replicas current. Returns if none is listed.
pub(crate) async fn track(core: &Core, replicas: &Replicas) {
    let mut has_failed = false;
    loop {
        let outcome = match core.if_awake() {
            Some(_awake) => core.database().replayed().await,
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
        let is_behind = |replayed: Replayed| {
            replayed.position < core.matcher(|matcher| matcher.start_position().seq)
        };
        sleep(BEHIND_PAUSE).await;
        while asked_at.elapsed() < IDLE_PAUSE && !replayed.is_some_and(is_behind) {
            sleep(BEHIND_PAUSE).await;
        }
    }
}
