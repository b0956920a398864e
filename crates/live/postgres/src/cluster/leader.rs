//! Copies the cluster's replication slot to its log, while this node holds the lease.
//!
//! A transaction that Postgres cannot decode, or the log cannot store, would end every turn at the
//! same position. The slot is then replaced, whatever the error. The next record starts after that
//! transaction, so every follower finds a range missing and reads its results again.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use database::Error;
use tokio::time::sleep;
use tracing::{info, warn};

use super::record::Assembler;
use super::{Member, NAME, origin, slot, unavailable};
use crate::client::connection::Connection;
use crate::engine::Postgres;
use crate::failure::Failure;
use crate::replication::{Received, Replication, SILENCE_SECONDS, acknowledge, seconds, silent};

/// Longer than the interval at which other nodes try for the lease, so that they get a turn.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// How many turns a node starts at one position before it replaces the slot. A failover or a lost
/// connection costs one.
const TURNS_PER_POSITION_MAX: u32 = 3;

const PUBLICATION_POLL: Duration = Duration::from_millis(100);

/// A record takes no further transactions beyond this size.
const BATCH_BYTES: usize = 1 << 20;

/// Keeps a record well within the log's size, whatever `transaction_bytes` is.
const TRANSACTION_BYTES_MAX: usize = 64 << 20;

/// Keeps a record well within the 1,000 messages that NATS stores atomically.
const TRANSACTION_MESSAGES_MAX: usize = 256;

impl Postgres {
    /// Takes this node's turns at reading the cluster's slot, until the future is dropped. Returns
    /// at once if it has not [joined](Self::join) a cluster, or only polls.
    pub async fn lead(&self) {
        let Some(member) = &self.member else {
            return;
        };
        if self.control.options.capture == database::CaptureMode::Poll {
            return;
        }
        let mut last_error = None;
        let mut turns = Turns::default();
        loop {
            // A slot that is older than the publication cannot be decoded.
            let sql = "select true from pg_publication where pubname = 'tidings'";
            match self.control.query(sql, &[]).await {
                Ok(rows) if !rows.is_empty() => {}
                Ok(_) => {
                    sleep(PUBLICATION_POLL).await;
                    continue;
                }
                Err(_reported_by_the_follower) => {
                    sleep(FAILURE_PAUSE).await;
                    continue;
                }
            }
            let lease = member.bus.elect(NAME).await;
            let error = tokio::select! {
                biased;
                () = lease.lost() => None,
                Err(error) = Box::pin(self.read_slot(member, &mut turns)) => Some(error),
            };
            drop(lease);
            let was_reading = member.is_leader.swap(false, Ordering::Relaxed);
            match &error {
                None => info!("no longer reading the cluster's replication slot"),
                Some(_) if !was_reading && error == last_error => {}
                Some(error) => warn!(%error, "cannot read the cluster's replication slot"),
            }
            if error.is_some() {
                sleep(FAILURE_PAUSE).await;
            }
            last_error = error;
        }
    }

    async fn read_slot(&self, member: &Member, turns: &mut Turns) -> Result<Infallible, Error> {
        let mut replication = Replication::connect(&self.replication).await?;
        let name = slot::name(member.bus.name(), replication.database_oid);
        let origin = origin(&replication);
        replication.configure(&self.control.options).await?;
        let position = slot::take_over(&self.control, &name).await?;
        let is_stuck =
            position.is_some_and(|position| turns.start(position) > TURNS_PER_POSITION_MAX);
        if is_stuck {
            warn!(
                slot = name,
                "replacing the cluster's replication slot, which keeps failing at one position; \
                 every live query will be read again"
            );
        }
        if is_stuck || position.is_none() {
            slot::drop_slot(&self.control, &name).await?;
            replication.create_slot(&name, false).await?;
        }
        let copy = async {
            let connection = replication.start(&name).await?;
            // No other node can move the position while this connection has the slot.
            let from = slot::confirmed(&self.control, &name).await?;
            let limit = member.bus.client().max_payload() * TRANSACTION_MESSAGES_MAX;
            let limit = limit.min(TRANSACTION_BYTES_MAX);
            let limit = limit.min(self.control.options.transaction_bytes);
            let reader = SlotReader {
                connection,
                assembler: Assembler::new(origin, from, limit),
                limit,
                stored: from,
            };
            info!(slot = name, "reading the cluster's replication slot");
            member.is_leader.store(true, Ordering::Relaxed);
            reader.copy(member).await
        };
        let Err(failure): Result<Infallible, Failure> = copy.await;
        // The publication did not exist at the slot's position, and never will.
        if failure.code == "42704" {
            slot::drop_slot(&self.control, &name).await?;
        }
        Err(failure.error)
    }
}

/// This node's consecutive turns that found the slot at one position.
#[derive(Default)]
struct Turns {
    position: u64,
    count: u32,
}

impl Turns {
    /// Counts a turn, and returns how many have started at `position`.
    const fn start(&mut self, position: u64) -> u32 {
        if position != self.position {
            *self = Self { position, count: 0 };
        }
        self.count += 1;
        self.count
    }
}

struct SlotReader {
    connection: Connection,
    assembler: Assembler,
    /// The size of the row changes of one transaction.
    limit: usize,
    /// The position up to which the log has every commit.
    stored: u64,
}

impl SlotReader {
    /// Appends one record at a time. Whatever arrives meanwhile goes into the next.
    async fn copy(mut self, member: &Member) -> Result<Infallible, Failure> {
        let mut end = member.log.head().await.map_err(unavailable)?.cursor;
        let (mut seconds, mut silent_ticks) = (seconds(), 0);
        while silent_ticks < SILENCE_SECONDS {
            let is_heartbeat = tokio::select! {
                biased;
                _ = seconds.tick() => true,
                filled = self.connection.fill() => filled.map(|()| false)?,
            };
            silent_ticks = if is_heartbeat { silent_ticks + 1 } else { 0 };
            if self.assemble()? {
                silent_ticks = 0;
            }
            if is_heartbeat || self.assembler.has_progress() {
                let record = self.assembler.take();
                // This fails if a successor has appended, which fences a leader that was paused.
                let appended = member.log.append(record.encode().into(), Some(&end)).await;
                (end, self.stored) = (appended.map_err(unavailable)?, record.to);
            }
            if is_heartbeat {
                acknowledge(&mut self.connection, self.stored, true);
            }
        }
        Err(silent().into())
    }

    /// Takes the messages that have arrived. Returns true if there were any.
    fn assemble(&mut self) -> Result<bool, Failure> {
        let (mut bytes, batch_bytes) = (0, BATCH_BYTES.min(self.limit));
        loop {
            while let Some(message) = self.connection.buffered(self.limit)? {
                bytes += message.body.len();
                match Received::parse(&message)? {
                    Received::Data(data) => self.assembler.push(data, message.is_truncated)?,
                    Received::Keepalive { seq, wants_reply } => {
                        self.assembler.advance(seq);
                        if wants_reply {
                            acknowledge(&mut self.connection, self.stored, false);
                        }
                    }
                    Received::Notice => {}
                }
            }
            if bytes >= batch_bytes || !self.connection.try_fill()? {
                return Ok(bytes > 0);
            }
        }
    }
}
