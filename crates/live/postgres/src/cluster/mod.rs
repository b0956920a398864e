//! One replication slot for all nodes of a cluster.
//!
//! The leader of the [`row_log`] reads a permanent slot, and acknowledges to Postgres only what the
//! log has. A new leader starts at the slot's acknowledged position, so followers miss nothing. If
//! a range is missing all the same, their streams end and they read again.

mod follower;
mod leader;
mod record;
mod retention;
mod slot;

use std::sync::Mutex;

use bus::Bus;
use database::Error;
use mutex::lock;
use row_log::RowLog;

use crate::engine::Postgres;
use crate::replication::Replication;
use follower::Follower;
pub use record::{Assembler, Record, Transaction};
pub(crate) use retention::Retention;
pub use slot::Slot;
pub(crate) use slot::{drop_slot, evict, slots};

/// This node's part in a cluster.
pub(crate) struct Member {
    pub(crate) log: RowLog,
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
        self.log.bus().problem().is_some()
    }

    pub(crate) fn forget_position(&self) {
        lock(&self.parked).take();
    }
}

impl Postgres {
    /// Follows the log of a cluster instead of a slot of its own. The caller must run
    /// [`lead`](Self::lead).
    pub async fn join(mut self, bus: &Bus) -> Result<Self, bus::Error> {
        self.member = Some(Member {
            log: RowLog::open(bus).await?,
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
