//! Keeps the last tenth of each storage limit free, so that a full event log can be shrunk.
//!
//! A trim is a write, and so is the snapshot that precedes a purge. A NATS at its limit refuses
//! both. With a limit of 100 MiB:
//!
//! 1. Every node measures the quotas after each 1 MiB of records that it reads.
//! 2. From 90 MiB it refuses appends, and measures each second.
//! 3. The operator trims and compacts. The snapshot is stored only if it fits in the rest.
//! 4. The purge frees the stream, and each node accepts appends after its next measurement.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mutex::lock;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::connection::Bus;
use crate::error::Error;
use crate::log::Log;
use crate::quota::{ACCOUNT, Quota, SERVER};

const POLL_INTERVAL: Duration = Duration::from_secs(15);
const FULL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The growth of the logs after the last measurement.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    bytes: AtomicU64,
    is_large: Notify,
}

impl Growth {
    /// Has the quotas measured now.
    pub(crate) fn request_measurement(&self) {
        self.is_large.notify_one();
    }
}

impl Bus {
    /// Describes the first limit at which the event log refuses appends, and the fix.
    pub fn storage_problem(&self) -> Option<String> {
        let full = lock(&self.0.quotas).iter().find_map(refusal);
        let error = full
            .or_else(|| self.stall())
            .or_else(|| self.last_refusal());
        error.map(|error| error.to_string())
    }

    /// Waits until the quotas should be measured again.
    pub(crate) async fn measurement_due(&self) {
        let is_full = lock(&self.0.quotas).iter().any(Quota::is_full);
        let interval = if is_full {
            FULL_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        };
        let growth = &self.0.growth;
        let _ = timeout(interval, growth.is_large.notified()).await;
        growth.bytes.store(0, Ordering::Relaxed);
    }
}

impl Log {
    /// Reports that any node has stored `bytes` in this log.
    pub fn count_growth(&self, bytes: u64) {
        let bus = &self.0.bus.0;
        let grown = bus.growth.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let is_large = |quota: &Quota| {
            let limit = quota.limit.filter(|_| quota.covers(self.stream()));
            limit.is_some_and(|limit| grown * quota.copies >= limit / 100)
        };
        if lock(&bus.quotas).iter().any(is_large) {
            bus.growth.request_measurement();
        }
    }

    /// The error for a write that must leave the headroom free, while only that is left.
    pub fn headroom_error(&self) -> Option<Error> {
        let quotas = lock(&self.0.bus.0.quotas);
        let mut covering = quotas.iter().filter(|quota| quota.covers(self.stream()));
        covering.find_map(refusal)
    }

    /// Counts and logs a write that has failed with [`headroom_error`](Self::headroom_error).
    pub fn report_refusal(&self, error: &Error) {
        self.0.bus.0.refusals.record(self.stream(), error);
    }

    /// Measures how many more bytes fit in this log. `None` if no limit is known.
    pub async fn measure_room(&self) -> Option<u64> {
        let quotas = self.0.bus.update_quotas().await.ok()?;
        let covering = quotas.iter().filter(|quota| quota.covers(self.stream()));
        let room = |quota: &Quota| Some(quota.limit?.saturating_sub(quota.used) / quota.copies);
        covering.filter_map(room).min()
    }
}

fn refusal(quota: &Quota) -> Option<Error> {
    let limit = match &*quota.scope {
        _ if !quota.is_full() => return None,
        SERVER => "`max_file_store` and `bus.storage_bytes`".to_owned(),
        ACCOUNT => "the account's JetStream limit".to_owned(),
        stream => format!("the size with `nats stream edit {stream} --max-bytes BYTES`"),
    };
    Some(Error::Full(format!(
        "{quota}, so the event log refuses appends and keeps the rest for compaction; raise \
         {limit}, or remove events that you no longer need and run `tidings events compact`"
    )))
}
