//! Copies the cluster's replication slot to its log, while this node holds the lease.
//!
//! A transaction that Postgres cannot decode, or the log cannot store, would end every turn at the
//! same position. The slot is then replaced, whatever the error. The next record starts after that
//! transaction, so every follower finds a range missing and reads its results again.

use std::convert::Infallible;
use std::mem::replace;
use std::time::Duration;

use database::Error;
use row_log::{BATCH_BYTES, Writer};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::record::Assembler;
use super::{Member, origin, slot};
use crate::client::connection::Connection;
use crate::client::hosts::connect;
use crate::engine::Postgres;
use crate::failure::Failure;
use crate::primary;
use crate::replication::{Received, Replication, SILENCE_SECONDS, acknowledge, seconds, silent};

const UNREACHABLE_PAUSE: Duration = Duration::from_secs(1);

/// How many turns a node starts at one position before it replaces the slot. A failover or a lost
/// connection costs one.
const TURNS_PER_POSITION_MAX: u32 = 3;

/// After this much silence, the leader checks that Postgres is only busy, and can be reached.
const SUSPECT_SECONDS: u64 = 3;

/// Several times what a new connection takes, also across continents.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

const PUBLICATION_POLL: Duration = Duration::from_millis(100);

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
        let mut candidate = member.log.candidate("the cluster's replication slot");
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
                    sleep(UNREACHABLE_PAUSE).await;
                    continue;
                }
            }
            let copy = Box::pin(self.read_slot(member, &mut turns));
            candidate.take_turn(copy).await;
        }
    }

    async fn read_slot(&self, member: &Member, turns: &mut Turns) -> Result<Infallible, Error> {
        primary::check_writable(&self.control).await?;
        let mut replication = Replication::connect(&self.replication).await?;
        let database_id = replication.database_id();
        let name = slot::name(member.log.bus().name(), replication.database_oid);
        let origin = origin(&replication);
        replication.configure(&self.control).await?;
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
            if let Some(problem) = self.wal_limit_problem().await? {
                return Err(Error::Setup(problem));
            }
            replication.create_slot(&name, false).await?;
        }
        let copy = async {
            let connection = replication.start(&name).await?;
            // No other node can move the position while this connection has the slot.
            let from = slot::confirmed(&self.control, &name).await?;
            let configured = self.control.options.transaction_bytes;
            let limit = member.log.transaction_bytes_max(configured);
            let reader = SlotReader {
                connection,
                assembler: Assembler::new(origin, from, limit),
                limit,
                stored: from,
            };
            info!(slot = name, "reading the cluster's replication slot");
            let writer = member.log.writer().await?;
            let (silence, observed) = watch::channel(0);
            tokio::select! {
                failed = reader.copy(writer, &silence) => failed,
                error = Box::pin(self.until_unreachable(observed)) => Err(error.into()),
                error = primary::until_replaced(&self.control, &database_id) => Err(error.into()),
            }
        };
        let Err(failure): Result<Infallible, Failure> = copy.await;
        // The publication did not exist at the slot's position, and never will.
        if failure.code == "42704" {
            slot::drop_slot(&self.control, &name).await?;
        }
        Err(failure.error)
    }

    /// Returns when the stream is silent, and Postgres does not respond to a new connection either.
    /// Another node may still reach it, and should not wait for the stream's own timeout.
    async fn until_unreachable(&self, mut silence: watch::Receiver<u64>) -> Error {
        loop {
            let is_suspect = |seconds: &u64| *seconds >= SUSPECT_SECONDS;
            drop(silence.wait_for(is_suspect).await);
            let has_responded = match timeout(PROBE_TIMEOUT, connect(&self.replication, &[])).await
            {
                // A refusal, as for too many connections, is a response.
                Ok(Err(failure)) => !failure.code.is_empty(),
                connected => connected.is_ok(),
            };
            if !has_responded && is_suspect(&silence.borrow()) {
                let reason = "Postgres responds neither on the stream nor to a new connection";
                return Error::Unavailable(reason.into());
            }
            sleep(Duration::from_secs(SUSPECT_SECONDS)).await;
        }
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
    /// Reports in `silence` for how many seconds nothing has arrived.
    async fn copy(
        mut self,
        mut writer: Writer<'_>,
        silence: &watch::Sender<u64>,
    ) -> Result<Infallible, Failure> {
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
            silence.send_if_modified(|seconds| replace(seconds, silent_ticks) != silent_ticks);
            if is_heartbeat || self.assembler.has_progress() {
                let record = self.assembler.take();
                let position = record.to;
                writer.append(record).await?;
                self.stored = position;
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
