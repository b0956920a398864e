//! Watches the WAL that clusters' slots retain. Such a slot outlives its cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use database::{CaptureMode, Error};
use tokio::time::Instant;

use super::{Slot, slots};
use crate::client::connection::statement;
use crate::client::pool::Pool;
use crate::delivery::Delivery;
use crate::engine::Postgres;

/// Shorter than the usual interval between scrapes.
const INTERVAL: Duration = Duration::from_secs(10);

/// Four segments. A slot that only waits for its next reader usually retains less.
const WARNING_BYTES_MIN: u64 = 64 << 20;

const UNLIMITED: &str = "select 1 where current_setting('max_slot_wal_keep_size') = '-1'";

const UNLIMITED_PROBLEM: &str = "`max_slot_wal_keep_size` is unlimited, so the cluster's slot \
    could fill the disk of Postgres while all nodes are stopped; set a size that the disk can \
    spare, which applies to every slot: `ALTER SYSTEM SET max_slot_wal_keep_size = '10GB';` and \
    `SELECT pg_reload_conf();`, or accept the risk with `database.allow_unlimited_wal = true`";

pub(crate) struct Retention {
    /// `None` once Postgres has refused the query, as some providers do without replication.
    due_at: Option<Instant>,
    bytes_max: u64,
    /// What each slot retained at its last warning.
    warned_bytes: BTreeMap<String, u64>,
}

impl Retention {
    pub(crate) fn new() -> Self {
        Self {
            due_at: Some(Instant::now()),
            bytes_max: 0,
            warned_bytes: BTreeMap::new(),
        }
    }

    /// Returns the most that a slot retained at the last sample, apart from the one being streamed.
    pub(crate) async fn sample(&mut self, pool: &Pool, delivery: &Delivery) -> Result<u64, Error> {
        if self.due_at.is_none_or(|due_at| Instant::now() < due_at) {
            return Ok(self.bytes_max);
        }
        self.due_at = Some(Instant::now() + INTERVAL);
        let mut others = match slots(pool).await {
            Err(Error::Setup(_) | Error::Sql(_)) => {
                self.due_at = None;
                Vec::new()
            }
            listed => listed?,
        };
        let own = delivery.stream().map(|stream| stream.slot.clone());
        others.retain(|slot| Some(&slot.name) != own.as_ref());
        // Until a stream has started, any of them may be its own.
        if own.is_some() || pool.options.capture == CaptureMode::Poll {
            for slot in &others {
                self.warn_if_doubled(slot);
            }
        }
        let sizes = others.iter().map(|slot| slot.retained_bytes);
        self.bytes_max = sizes.max().unwrap_or(0);
        Ok(self.bytes_max)
    }

    fn warn_if_doubled(&mut self, slot: &Slot) {
        let name = &slot.name;
        let warned = self.warned_bytes.get(name);
        let threshold = warned.map_or(WARNING_BYTES_MIN, |bytes| bytes * 2);
        if !slot.is_active && slot.retained_bytes >= threshold {
            self.warned_bytes.insert(name.clone(), slot.retained_bytes);
            tracing::warn!(
                "no node reads the replication slot {name}, which retains {} MiB of WAL; if its \
                 cluster is gone for good, run: select pg_drop_replication_slot('{name}')",
                slot.retained_bytes >> 20
            );
        }
    }
}

impl Postgres {
    /// Refuses to work for a cluster while its slot could fill the disk.
    pub const fn require_wal_limit(&mut self) {
        self.requires_wal_limit = true;
    }

    /// Why a cluster's slot must not be created, with the fix.
    pub(crate) async fn wal_limit_problem(&self) -> Result<Option<String>, Error> {
        if !self.requires_wal_limit || self.control.options.capture == CaptureMode::Poll {
            return Ok(None);
        }
        let [unlimited] = self.control.read([statement(UNLIMITED, &[])]).await?;
        Ok(unlimited.first().map(|_| UNLIMITED_PROBLEM.to_owned()))
    }
}
