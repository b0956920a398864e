//! One change stream for all nodes of a cluster.
//!
//! ```text
//! database ── stream ──▶ leader ── records ──▶ log ──▶ follower on every node ──▶ sink
//! ```
//!
//! Every node is a [`Candidate`] for a lease. Its holder reads the database's stream, and appends
//! [`Record`]s to a log on the bus. It does not interpret rows: each node takes them from its
//! [`Reader`] and decodes them for its own queries, so nodes can run different configurations
//! during a deployment.
//!
//! Every record names the range of positions that it covers, and correctness rests on that alone.
//! Followers skip what they already have. If a range is missing, for whatever reason, they read
//! their results again.

mod leader;
mod reader;
mod record;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bus::{Bus, Log, LogConfig};
use database::Error;
use wire::Cursor;

pub use leader::{BATCH_BYTES, Candidate, Writer};
pub use reader::Reader;
pub use record::{Record, Transaction};

/// The name of the log and of the lease.
const NAME: &str = "rows";

/// The log only bridges a follower's delay. One that is further behind reads its results again.
const LOG_BYTES_MAX: u64 = 256 << 20;
const LOG_AGE_MAX: Duration = Duration::from_secs(300);

/// The log, as one node has opened it.
#[derive(Debug)]
pub struct RowLog {
    bus: Bus,
    log: Log,
    is_leader: AtomicBool,
}

impl RowLog {
    /// Creates the log if necessary.
    pub async fn open(bus: &Bus) -> Result<Self, bus::Error> {
        let config = LogConfig {
            name: NAME.to_owned(),
            bytes_max: Some(LOG_BYTES_MAX),
            age_max: Some(LOG_AGE_MAX),
            ..LogConfig::default()
        };
        Ok(Self {
            bus: bus.clone(),
            log: bus.log(config).await?,
            is_leader: AtomicBool::new(false),
        })
    }

    /// The connection that it uses.
    pub const fn bus(&self) -> &Bus {
        &self.bus
    }

    /// True from [`writer`](Self::writer) until this node's turn ends.
    pub fn is_leader(&self) -> bool {
        self.is_leader.load(Ordering::Relaxed)
    }

    /// The cursor of the last record. A leader moves it at least once a second.
    pub async fn end(&self) -> Result<Cursor, Error> {
        Ok(self.log.head().await.map_err(unavailable)?.cursor)
    }
}

fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(error.to_string())
}
