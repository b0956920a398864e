//! Keeps publishers from overwriting events that the workers have not had the CPU to read.
//!
//! A backend sends ten batches of 1,000 events to a ring of 4,096. Publishing is much cheaper than
//! delivering, so the fifth batch would overwrite the first. Instead, the third finds half the ring
//! used, and waits at a *barrier*: until every worker has delivered what was ready.
//!
//! A worker never waits for a socket, so a slow client does not delay publishers.

use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, mpsc, oneshot};
use tokio::time::timeout;

/// If delivery is this far behind, publishers continue, and its subscribers count as slow.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(1);

/// A worker drops it once it has delivered what was ready when it arrived.
pub(crate) type Barrier = oneshot::Sender<()>;

#[derive(Debug, Default)]
pub(crate) struct Backpressure {
    workers: Vec<mpsc::Sender<Barrier>>,
    events_since_barrier: Mutex<usize>,
}

impl Backpressure {
    pub(crate) fn add_worker(&mut self) -> mpsc::Receiver<Barrier> {
        let (sender, barriers) = mpsc::channel(1);
        self.workers.push(sender);
        barriers
    }

    pub(crate) async fn reserve(&self, events: usize, ring_len: usize) -> MutexGuard<'_, usize> {
        let mut published = self.events_since_barrier.lock().await;
        // The other half is for events from elsewhere, such as presence.
        if *published + events > ring_len / 2 {
            self.flush().await;
            *published = 0;
        }
        *published += events;
        published
    }

    pub(crate) async fn flush(&self) {
        let _ = timeout(BARRIER_TIMEOUT, self.wait_for_workers()).await;
    }

    async fn wait_for_workers(&self) {
        let mut pending = Vec::new();
        for worker in &self.workers {
            let (barrier, passed) = oneshot::channel();
            // This fails only if the worker has stopped.
            let _ = worker.send(barrier).await;
            pending.push(passed);
        }
        for passed in pending {
            let _ = passed.await;
        }
    }
}
