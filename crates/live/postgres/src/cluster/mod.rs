//! One replication slot for all nodes of a cluster.
//!
//! ```text
//! Postgres ── slot ──▶ leader ── records ──▶ log ──▶ follower on every node ──▶ sink
//! ```
//!
//! The node that holds a lease reads a permanent slot, appends [`Record`]s to a log on the bus, and
//! acknowledges to Postgres only what the log has. It does not interpret rows: each node decodes
//! them for its own queries, so nodes can run different configurations during a deployment.
//!
//! Every record names the range of positions that it covers, and correctness rests on that alone.
//! A new leader starts at the slot's acknowledged position, and followers skip what they already
//! have. If a range is missing, for whatever reason, their streams end and they read again.

mod follower;
mod leader;
mod record;
mod slot;

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bus::{Bus, Log, LogConfig};
use database::Error;
use mutex::lock;

use crate::engine::Postgres;
use crate::replication::Replication;
use follower::Follower;
pub use record::{Assembler, Record, Transaction};
pub use slot::Slot;
pub(crate) use slot::{drop_slot, evict, slots};

/// The name of the log and of the lease.
const NAME: &str = "rows";

/// The log only bridges a follower's delay. One that is further behind reads its results again.
const LOG_BYTES_MAX: u64 = 256 << 20;
const LOG_AGE_MAX: Duration = Duration::from_secs(300);

/// This node's part in a cluster.
pub(crate) struct Member {
    bus: Bus,
    log: Log,
    pub(crate) is_leader: AtomicBool,
    generation: Mutex<String>,
    /// That of the stream that started last.
    origin: Mutex<String>,
    /// The follower of a stream that a schema change ended. A new one would wait for every open
    /// write transaction.
    parked: Mutex<Option<Follower>>,
}

impl Member {
    pub(crate) fn generation(&self) -> String {
        lock(&self.generation).clone()
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.bus.problem().is_some()
    }

    pub(crate) fn forget_position(&self) {
        lock(&self.parked).take();
    }
}

impl Postgres {
    /// Follows the log of a cluster instead of a slot of its own. The caller must run
    /// [`lead`](Self::lead).
    pub async fn join(mut self, bus: &Bus) -> Result<Self, bus::Error> {
        let config = LogConfig {
            name: NAME.to_owned(),
            bytes_max: Some(LOG_BYTES_MAX),
            age_max: Some(LOG_AGE_MAX),
            ..LogConfig::default()
        };
        self.member = Some(Member {
            bus: bus.clone(),
            log: bus.log(config).await?,
            is_leader: AtomicBool::new(false),
            generation: Mutex::default(),
            origin: Mutex::default(),
            parked: Mutex::default(),
        });
        Ok(self)
    }

    /// Lists the slots of the clusters that use this database.
    pub async fn cluster_slots(&self) -> Result<Vec<Slot>, Error> {
        slots(&self.control).await
    }
}

fn origin(replication: &Replication) -> String {
    format!("{}-{}", replication.history, replication.started_at)
}

fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(error.to_string())
}
