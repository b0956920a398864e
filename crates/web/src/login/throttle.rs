//! Limits the requests to the session endpoint.
//!
//! Refreshes of known logins have their own slots, so unknown cookies cannot delay them. An unknown
//! cookie needs a slot of its sender's network and then a shared one. If it yields no login, the
//! network's slot stays taken for 200 ms. A network can therefore try 80 invented cookies per
//! second, while real users behind one proxy sign in as fast as the application responds.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use quota::Network;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

const REFRESHES_MAX: usize = 32;
const UNKNOWN_MAX: usize = 32;
const UNKNOWN_PER_NETWORK_MAX: usize = 16;
const QUEUED_MAX: usize = 4_096;
const QUEUED_PER_NETWORK_MAX: usize = 1_024;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
const PENALTY: Duration = Duration::from_millis(200);

/// Networks are hashed into this many lanes, which bounds the memory for any number of them.
const NETWORK_LANES: u64 = 256;

pub(super) struct Throttle {
    /// Its queue has at most one entry for each cached login.
    refreshes: Semaphore,
    unknown: Lane,
    networks: Vec<Lane>,
    hasher: RandomState,
}

struct Lane {
    slots: Semaphore,
    queue: Semaphore,
}

/// The permission to send one request.
pub(super) struct Slot<'a> {
    shared: SemaphorePermit<'a>,
    network: Option<SemaphorePermit<'a>>,
}

/// The limits that a lookup has reached if it gets no slot.
pub(super) fn describe_queue() -> String {
    format!(
        "at most {QUEUED_MAX} lookups, {QUEUED_PER_NETWORK_MAX} from one network, can wait for \
         `auth.session.url`, each for {QUEUE_TIMEOUT:?}"
    )
}

impl Throttle {
    pub(super) fn new() -> Self {
        let lane = |slots, queue| Lane {
            slots: Semaphore::new(slots),
            queue: Semaphore::new(queue),
        };
        let network = |_| lane(UNKNOWN_PER_NETWORK_MAX, QUEUED_PER_NETWORK_MAX);
        Self {
            refreshes: Semaphore::new(REFRESHES_MAX),
            unknown: lane(UNKNOWN_MAX, QUEUED_MAX),
            networks: (0..NETWORK_LANES).map(network).collect(),
            hasher: RandomState::new(),
        }
    }

    /// Waits for a slot for unknown cookies from `sender`, or without one, for a refresh. Returns
    /// `None` if the queue is full or too slow.
    pub(super) async fn acquire(&self, sender: Option<IpAddr>) -> Option<Slot<'_>> {
        timeout(QUEUE_TIMEOUT, self.wait(sender)).await.ok()?
    }

    async fn wait(&self, sender: Option<IpAddr>) -> Option<Slot<'_>> {
        let Some(sender) = sender else {
            return Some(Slot {
                shared: self.refreshes.acquire().await.ok()?,
                network: None,
            });
        };
        let index = self.hasher.hash_one(Network::of(sender)) % NETWORK_LANES;
        let lane = &self.networks[index as usize];
        let _queued_in_lane = lane.queue.try_acquire().ok()?;
        let _queued = self.unknown.queue.try_acquire().ok()?;
        let network = Some(lane.slots.acquire().await.ok()?);
        let shared = self.unknown.slots.acquire().await.ok()?;
        Some(Slot { shared, network })
    }
}

impl Slot<'_> {
    /// Releases the slot of a request that yielded no login.
    pub(super) async fn release_with_penalty(self) {
        drop(self.shared);
        if let Some(_network) = self.network {
            sleep(PENALTY).await;
        }
    }
}
