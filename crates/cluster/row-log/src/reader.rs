//! Receives the log's records, and notices when they stop.

use std::time::Duration;

use broker::OUTAGE_GRACE;
use bus::{Bus, Event};
use database::Error;
use tokio::time::{MissedTickBehavior, interval};

use crate::RowLog;
use crate::record::{Record, Transaction};

/// A position in the log.
#[derive(Debug)]
pub struct Reader {
    bus: Bus,
    records: bus::Follower,
}

impl RowLog {
    /// Receives the records that are appended from now on.
    pub async fn reader(&self) -> Result<Reader, Error> {
        Ok(Reader {
            bus: self.bus.clone(),
            records: self.log.follow(Some(self.end().await?)),
        })
    }
}

impl Reader {
    /// Waits for the next record. Fails with [`Error::Stalled`] if this node is cut off from NATS.
    /// Cancel-safe.
    pub async fn receive<T: Transaction>(&mut self) -> Result<Record<T>, Error> {
        // Counting ticks leaves out the time for which this process was paused.
        let mut seconds = interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut silent_ticks = 0;
        loop {
            tokio::select! {
                biased;
                next = self.records.next() => match next {
                    Event::Record(record) => return Record::decode(&record.payload),
                    // The next record shows whether any position is missing.
                    Event::Reset(..) => continue,
                },
                _ = seconds.tick() => silent_ticks += 1,
            }
            // Its subscribers are better served by another node than by polling.
            if silent_ticks >= OUTAGE_GRACE.as_secs()
                && let Some(problem) = self.bus.problem()
            {
                return Err(Error::Stalled(problem));
            }
            // Otherwise the engine polls.
            if silent_ticks == OUTAGE_GRACE.as_secs() {
                tracing::warn!(
                    "no node has published row changes for {silent_ticks} s; check NATS, and the \
                     nodes' logs for replication errors"
                );
            }
        }
    }
}
