//! Which transactions a position includes, for TanStack DB's `awaitTxId`.
//!
//! A change carries its transaction's ID. A write that misses the shape, changes nothing or is
//! found by reading the shape again has no such message. Listing every ID would send each client
//! the database's whole write rate, so they get a `snapshot-end` message instead. One probe of the
//! database serves all readers.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use database::Visibility;
use matcher::RESTART_WAIT;
use rows::{Core, Rows, fault};
use serde_json::{Value as Json, json};
use source::Fault;
use tokio::sync::{Mutex, watch};

/// A shape that is read again after each write lags behind the latest horizon.
const HORIZONS_KEPT: usize = 32;

/// A snapshot of the database, whose transactions are all at or before `seq`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Horizon {
    pub(crate) seq: u64,
    xmax: u64,
    in_progress: Vec<u32>,
}

impl Horizon {
    pub(crate) fn new(visibility: Visibility, seq: u64) -> Self {
        let (xmax, in_progress) = match visibility {
            Visibility::UpTo(last) | Visibility::Between { lower: last, .. } => {
                (last + 1, Vec::new())
            }
            Visibility::Transactions { xmax, in_progress } => (xmax.into(), in_progress),
        };
        Self {
            seq,
            xmax,
            in_progress,
        }
    }

    /// The number of completed transactions, plus a constant. It is the same on every server.
    pub(crate) const fn completed(&self) -> u64 {
        self.xmax.saturating_sub(self.in_progress.len() as u64)
    }

    /// True if it has more transactions than a client that knows of `completed`.
    pub(crate) const fn exceeds(&self, completed: u64) -> bool {
        // Postgres transaction IDs wrap around.
        self.completed() > completed || completed - self.completed() > 1 << 31
    }

    /// `xmin`, `xmax` and `xip_list`.
    pub(crate) fn to_json(&self) -> Json {
        let running = self.in_progress.iter().map(|it| u64::from(*it));
        json!({
            "xmin": running.clone().fold(self.xmax, u64::min).to_string(),
            "xmax": self.xmax.to_string(),
            "xip_list": Vec::from_iter(running.map(|it| it.to_string())),
        })
    }
}

/// The recent horizons of one database.
#[derive(Debug, Default)]
pub(crate) struct Horizons {
    recent: watch::Sender<VecDeque<Horizon>>,
    /// When the last probe began, and its result.
    probed: Mutex<Option<(Instant, Result<Horizon, Fault>)>>,
    was_read: AtomicBool,
}

impl Horizons {
    /// Returns a horizon that includes every earlier commit. Concurrent callers share one probe.
    pub(crate) async fn probe(&self, rows: &Rows) -> Result<Horizon, Fault> {
        let asked = Instant::now();
        let mut probed = self.probed.lock().await;
        if let Some((_, result)) = probed.as_ref().filter(|(began, _)| *began > asked) {
            return result.clone();
        }
        let (began, result) = (Instant::now(), visibility(rows.core()).await);
        let result = result.map(|(visibility, seq)| Horizon::new(visibility, seq));
        if let Ok(horizon) = &result {
            self.recent.send_if_modified(|recent| {
                let is_new = recent
                    .front()
                    .is_none_or(|it| it.completed() != horizon.completed());
                if is_new {
                    recent.truncate(HORIZONS_KEPT - 1);
                    recent.push_front(horizon.clone());
                }
                is_new
            });
        }
        *probed = Some((began, result.clone()));
        result
    }

    /// True if a reader is waiting, or has read since the last call.
    pub(crate) fn is_needed(&self) -> bool {
        self.was_read.swap(false, Ordering::Relaxed) || self.recent.receiver_count() > 0
    }

    /// The latest horizon that the position `seq` includes.
    pub(crate) fn at(&self, seq: u64) -> Option<Horizon> {
        self.was_read.store(true, Ordering::Relaxed);
        self.recent
            .borrow()
            .iter()
            .find(|it| it.seq <= seq)
            .cloned()
    }

    /// Waits for a horizon that exceeds `completed`. Cancel-safe.
    pub(crate) async fn exceeding(&self, completed: u64) -> Horizon {
        let mut recent = self.recent.subscribe();
        let found = recent
            .wait_for(|it| it.front().is_some_and(|it| it.exceeds(completed)))
            .await;
        found.expect("`self` is the sender")[0].clone()
    }
}

/// The transactions that are visible now, and a position of the stream that follows them all.
/// Reads no table. Cancel-safe.
async fn visibility(core: &Core) -> Result<(Visibility, u64), Fault> {
    let _awake = core.wake().await?;
    core.connected(RESTART_WAIT).await?;
    let visibility = core.database().visible_transactions().await;
    let visibility = visibility.map_err(|_| fault::unavailable())?;
    Ok((visibility, core.head()))
}
