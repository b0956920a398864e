//! Takes turns at appending to the log.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bus::Log;
use database::Error;
use tokio::time::sleep;
use tracing::{info, warn};
use wire::Cursor;

use crate::record::{Record, Transaction};
use crate::{NAME, RowLog, unavailable};

/// Longer than the interval at which other nodes try for the lease, so that they get a turn.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// A record takes no further transactions beyond this size.
pub const BATCH_BYTES: usize = 1 << 20;

/// Keeps a record well within the log's size, whatever `transaction_bytes` is.
const TRANSACTION_BYTES_MAX: usize = 64 << 20;

/// Keeps a record well within the 1,000 messages that NATS stores atomically.
const TRANSACTION_MESSAGES_MAX: usize = 256;

/// One node in the competition for the lease.
#[derive(Debug)]
pub struct Candidate<'a> {
    log: &'a RowLog,
    source: &'static str,
    last_error: Option<Error>,
}

/// Appends records, one at a time.
#[derive(Debug)]
pub struct Writer<'a> {
    log: &'a Log,
    end: Cursor,
}

impl RowLog {
    /// `source` names what the leader reads, for log messages.
    pub const fn candidate(&self, source: &'static str) -> Candidate<'_> {
        Candidate {
            log: self,
            source,
            last_error: None,
        }
    }

    /// Continues at the log's end. Call it during a [turn](Candidate::take_turn).
    pub async fn writer(&self) -> Result<Writer<'_>, Error> {
        let end = self.end().await?;
        self.is_leader.store(true, Ordering::Relaxed);
        Ok(Writer {
            log: &self.log,
            end,
        })
    }

    /// How large the row changes of one transaction can be, if `configured` bytes are allowed.
    pub fn transaction_bytes_max(&self, configured: usize) -> usize {
        let storable = self.bus.client().max_payload() * TRANSACTION_MESSAGES_MAX;
        storable.min(TRANSACTION_BYTES_MAX).min(configured)
    }
}

impl Candidate<'_> {
    /// Waits for the lease, and runs `copy` until it fails or the lease is lost.
    pub async fn take_turn(&mut self, copy: impl Future<Output = Result<Infallible, Error>>) {
        let source = self.source;
        let lease = self.log.bus.elect(NAME).await;
        let error = tokio::select! {
            biased;
            () = lease.lost() => None,
            Err(error) = copy => Some(error),
        };
        drop(lease);
        let was_reading = self.log.is_leader.swap(false, Ordering::Relaxed);
        match &error {
            None => info!("no longer reading {source}"),
            Some(_) if !was_reading && error == self.last_error => {}
            Some(error) => warn!(%error, "cannot read {source}"),
        }
        if error.is_some() {
            sleep(FAILURE_PAUSE).await;
        }
        self.last_error = error;
    }
}

impl Writer<'_> {
    /// Fails if a successor has appended, which fences a leader that was paused.
    pub async fn append(&mut self, record: Record<impl Transaction>) -> Result<(), Error> {
        let encoded = record.encode();
        drop(record);
        let appended = self.log.append(encoded.into(), Some(&self.end)).await;
        self.end = appended.map_err(unavailable)?;
        Ok(())
    }
}
