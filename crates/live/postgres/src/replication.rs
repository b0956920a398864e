//! The replication connection: its slot, the stream and acknowledgements.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::BufMut;
use database::{Commit, Error, quote};
use mutex::lock;
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use crate::baseline::Baseline;
use crate::client::address::Address;
use crate::client::connection::{Connection, Message};
use crate::client::hosts::connect;
use crate::client::pool::{Pool, literal, settings};
use crate::delivery::Delivery;
use crate::failure::Failure;
use crate::monitor::Monitor;
use crate::pgoutput::{Decoder, Event, Reassembler};
use crate::reader::{Malformed, Reader};
use crate::snapshot::Progress;
use crate::text::Fields;

/// Either side gives up after this much silence. A busy sender responds within half of it.
pub(crate) const SILENCE_SECONDS: u64 = 30;

/// The setting exists since Postgres 17, and would also end the decoding of a large transaction.
const NO_TRANSACTION_TIMEOUT: &str =
    "select set_config(name, '0', false) from pg_settings where name = 'transaction_timeout'";

/// We never lower `logical_decoding_work_mem` below this. Postgres spills a block to disk if it
/// ends within a row with TOAST values, so small transactions must not have blocks.
const BLOCK_BYTES_MIN: usize = 4 << 20;

/// Under `log_lock_waits`, each check logs a line while the slot waits for a transaction.
const RARE_CONNECTION_CHECK: &str = "select set_config(name, '3s', false) from pg_settings
    where name = 'client_connection_check_interval' and setting <> '0'";

/// How long a restarted stream may skip old commits. After that, a new start is likely quicker.
const SKIP_TIME_MAX: Duration = Duration::from_secs(60);

/// From 1970 to 2000, where Postgres timestamps start.
const EPOCH_OFFSET: Duration = Duration::from_secs(946_684_800);

pub(crate) struct Replication {
    connection: Connection,
    address: Address,
    /// The system identifier, the timeline and the database's OID.
    pub(crate) history: String,
    /// When the server started. A restore from a backup can reuse positions within one history.
    pub(crate) started_at: String,
    pub(crate) database_oid: u32,
}

impl Replication {
    pub(crate) async fn connect(address: &Address) -> Result<Self, Error> {
        Self::identify(address)
            .await
            .map_err(|Failure { error, code, .. }| match &*code {
                "42501" => Error::Setup(format!(
                    "{error}; grant your provider's replication role, or run: \
                 ALTER ROLE {} REPLICATION;",
                    quote(address.user())
                )),
                // A pooler either rejects the startup parameter or drops it.
                "08P01" | "0A000" | "42601" => Error::Setup(format!(
                    "{error}; if this address is a connection pooler, set \
                 `database.replication_url` to the direct address of Postgres"
                )),
                _ => error,
            })
    }

    async fn identify(address: &Address) -> Result<Self, Failure> {
        let mut connection = connect(address, &[("replication", "database")]).await?;
        connection.timeout = Duration::from_secs(SILENCE_SECONDS);
        // This comes first, so that no session setting can leak into a pooler's connection.
        let system = connection
            .script("IDENTIFY_SYSTEM", usize::MAX)
            .await?
            .pop_row()?;
        let sql = "select oid, extract(epoch from pg_postmaster_start_time())::text
            from pg_database where datname = current_database()";
        let database = connection.script(sql, usize::MAX).await?.pop_row()?;
        let history = format!("{}-{}-{}", system.text(0), system.int(1), database.oid(0));
        Ok(Self {
            connection,
            address: address.clone(),
            history,
            started_at: database.text(1).to_owned(),
            database_oid: database.oid(0),
        })
    }

    /// See [`database::Catalog::database_id`].
    pub(crate) fn database_id(&self) -> String {
        format!("{}/{}", self.database_oid, self.started_at)
    }

    /// Sets the text form of values, the timeouts and the size of a streamed block. It must precede
    /// creating or reading a slot.
    pub(crate) async fn configure(&mut self, control: &Pool) -> Result<(), Error> {
        let silence = format!("{SILENCE_SECONDS}s");
        let timeouts = [
            ("wal_sender_timeout", &*silence),
            ("statement_timeout", "0"),
            ("lock_timeout", "0"),
            ("idle_session_timeout", "0"),
        ];
        let time_zone = literal(&control.time_zone()?);
        // A second statement also starts the connection check, which frees an abandoned slot.
        let sql = [
            &settings(&self.address, &time_zone, false, &timeouts),
            NO_TRANSACTION_TIMEOUT,
            RARE_CONNECTION_CHECK,
            &limit_blocks(control.options.transaction_bytes),
        ]
        .join("; ");
        self.connection.script(&sql, usize::MAX).await?;
        Ok(())
    }

    /// Creates the slot and returns its start. Postgres first waits for all transactions that have
    /// written, including those that wrote to a table before it was published.
    pub(crate) async fn create_slot(
        &mut self,
        slot: &str,
        is_temporary: bool,
    ) -> Result<u64, Error> {
        let kind = if is_temporary { "TEMPORARY" } else { "" };
        let sql =
            format!("CREATE_REPLICATION_SLOT {slot} {kind} LOGICAL pgoutput (SNAPSHOT 'nothing')");
        let timeout = std::mem::replace(&mut self.connection.timeout, Duration::MAX);
        let created = self.connection.script(&sql, usize::MAX).await?.pop_row()?;
        self.connection.timeout = timeout;
        Ok(created.lsn(1)?)
    }

    pub(crate) async fn start(mut self, slot: &str) -> Result<Connection, Failure> {
        let sql = format!(
            "START_REPLICATION SLOT {slot} LOGICAL 0/0 \
             (proto_version '2', streaming 'on', publication_names 'tidings')"
        );
        self.connection.script(&sql, 0).await?;
        Ok(self.connection)
    }
}

/// Commits wait while Postgres sends a block of a large transaction. So a block should be no larger
/// than the transactions whose changes we keep.
fn limit_blocks(transaction_bytes: usize) -> String {
    let kilobytes = transaction_bytes.max(BLOCK_BYTES_MIN) >> 10;
    format!(
        "select set_config(name, least(setting::int8, {kilobytes})::text, false)
        from pg_settings where name = 'logical_decoding_work_mem'"
    )
}

/// A message on a replication connection.
pub(crate) enum Received<'a> {
    /// A `pgoutput` message.
    Data(&'a [u8]),
    /// All commits up to `seq` have been sent.
    Keepalive {
        seq: u64,
        wants_reply: bool,
    },
    Notice,
}

impl<'a> Received<'a> {
    pub(crate) fn parse(message: &'a Message) -> Result<Self, Failure> {
        let mut body = Reader(&message.body);
        match (message.tag, body.u8()) {
            // XLogData.
            (b'd', Ok(b'w')) => {
                let _positions_and_time = body.take(24)?;
                Ok(Self::Data(body.0))
            }
            (b'd', Ok(b'k')) => {
                let (seq, _time, wants_reply) = (body.u64()?, body.u64()?, body.u8()? == 1);
                Ok(Self::Keepalive { seq, wants_reply })
            }
            // NoticeResponse and ParameterStatus.
            (b'N' | b'S', _) => Ok(Self::Notice),
            (b'E', _) => {
                let failure = Failure::parse(&message.body, 0, false);
                Err(Failure {
                    error: ended(&failure.error.to_string()),
                    ..failure
                })
            }
            (b'c' | b'C', _) => Err(ended("the server is shutting down").into()),
            _ => Err(Malformed.into()),
        }
    }
}

/// The stages that a slot's messages pass through. The next stream can continue with them.
pub(crate) struct Input<'a> {
    pub(crate) connection: &'a mut Connection,
    pub(crate) reassembler: &'a mut Reassembler,
    pub(crate) decoder: &'a mut Decoder,
}

/// Passes commits to the sink, and their positions to the readers.
pub(crate) struct Stream<'a> {
    /// Without one, commits are discarded.
    pub(crate) delivery: Option<&'a Delivery>,
    pub(crate) progress: &'a Progress,
    pub(crate) position: watch::Sender<u64>,
    /// Marks the baseline whose targets the decoder has.
    pub(crate) baseline: watch::Receiver<Arc<Baseline>>,
}

impl Stream<'_> {
    /// Delivers commits until the position reaches `until`.
    pub(crate) async fn run(
        &mut self,
        input: Input<'_>,
        monitor: &Monitor<'_>,
        until: u64,
    ) -> Result<(), Error> {
        let Input {
            connection,
            reassembler,
            decoder,
        } = input;
        let limit = monitor.pool.options.transaction_bytes;
        let mut seconds = seconds();
        // Counting ticks leaves out the time for which this process did not read.
        let mut silent_ticks = 0;
        while silent_ticks < SILENCE_SECONDS {
            loop {
                // The last stream may have ended within these, too.
                while let Some(data) = reassembler.pop() {
                    self.decode(decoder, &data, false, monitor).await?;
                }
                if !decoder.is_in_transaction() && self.position() >= until {
                    return Ok(());
                }
                let Some(message) = connection.buffered(limit)? else {
                    break;
                };
                match Received::parse(&message)? {
                    Received::Data(data) => {
                        if !reassembler.absorb(data, message.is_truncated)? {
                            self.decode(decoder, data, message.is_truncated, monitor)
                                .await?;
                        }
                    }
                    // An open streamed transaction commits after `seq`. Postgres keeps its log, and
                    // streams it from its start to the slot's next reader.
                    Received::Keepalive { seq, wants_reply } => {
                        if !decoder.is_in_transaction() {
                            self.advance(seq)?;
                        }
                        if wants_reply {
                            acknowledge(connection, self.position(), false);
                        }
                    }
                    Received::Notice => {}
                }
            }
            tokio::select! {
                biased;
                _ = seconds.tick() => {
                    silent_ticks += 1;
                    // Nothing is ever replayed, so delivered counts as flushed.
                    acknowledge(connection, self.position(), true);
                }
                filled = connection.fill() => {
                    filled?;
                    silent_ticks = 0;
                }
            }
        }
        Err(silent())
    }

    /// Acts on a message of protocol version 1.
    async fn decode(
        &mut self,
        decoder: &mut Decoder,
        data: &[u8],
        is_truncated: bool,
        monitor: &Monitor<'_>,
    ) -> Result<(), Error> {
        let event = decoder.decode(data, is_truncated);
        if let ([b'B', ..], Some(xid)) = (data, decoder.xid()) {
            self.progress.record(xid);
            self.update_targets(decoder);
        }
        // If the stream ends while a complete commit waits, the next one cannot decode it again.
        let had_lost_change = decoder.has_lost_change;
        decoder.has_lost_change |= matches!(event, Ok(Some(Event::Commit(_))));
        self.handle(event, decoder.xid(), monitor).await?;
        decoder.has_lost_change = had_lost_change;
        Ok(())
    }

    pub(crate) fn position(&self) -> u64 {
        *self.position.borrow()
    }

    /// Call it after a transaction is [recorded](Progress::record), and before its first change.
    /// If it misses a new table, every snapshot of that table then includes the transaction.
    pub(crate) fn update_targets(&mut self, decoder: &mut Decoder) {
        if self.baseline.has_changed().unwrap_or(false) {
            decoder.retarget(self.baseline.borrow_and_update().coverage.targets.clone());
        }
    }

    /// Acts on what the decoder made of a message of the transaction `xid`.
    pub(crate) async fn handle(
        &self,
        event: Result<Option<Event>, Error>,
        xid: Option<u32>,
        monitor: &Monitor<'_>,
    ) -> Result<(), Error> {
        match event {
            // No row is delivered under definitions that were replaced before it was written.
            Ok(Some(Event::Described)) if self.delivery.is_some() => {
                let baseline = monitor.baseline();
                self.progress
                    .verify_after(monitor.pool, &baseline, xid)
                    .await
            }
            Ok(None | Some(Event::Described)) => Ok(()),
            Ok(Some(Event::Commit(commit))) => {
                let visible = self.progress.wait_for_standby(monitor.pool, commit.xid);
                if let Some((sample, delivery)) = visible.await?.zip(self.delivery) {
                    delivery.poll_at(&sample);
                }
                let baseline = monitor.baseline();
                if self.delivery.is_some()
                    && baseline.has_guarded_rows(&commit)
                    && !self.progress.is_verified_after(commit.xid)
                {
                    self.progress
                        .verify_after(monitor.pool, &baseline, Some(commit.xid))
                        .await?;
                }
                Ok(self.deliver(commit)?)
            }
            Ok(Some(Event::UnknownRelation)) => monitor.check().await,
            // The check also unpublishes a table that has lost its key.
            Err(Error::SchemaChanged) => monitor.check().await.and(Err(Error::SchemaChanged)),
            Err(error) => Err(error),
        }
    }

    /// Notes that every commit up to `seq` has been delivered.
    pub(crate) fn advance(&self, seq: u64) -> Result<(), Malformed> {
        if seq <= self.position() {
            return Ok(());
        }
        self.deliver(Commit {
            seq,
            is_visible: true,
            ..Commit::default()
        })
    }

    fn deliver(&self, commit: Commit) -> Result<(), Malformed> {
        let Commit { seq, xid, .. } = commit;
        if seq <= self.position() {
            return Err(Malformed);
        }
        if let Some(delivery) = self.delivery {
            delivery.commit(commit);
        }
        if xid != 0 {
            lock(&self.progress.delivered).record(xid);
        }
        self.position.send_replace(seq);
        Ok(())
    }
}

/// Limits the time for which `skip` discards the commits before a restarted stream's start.
pub(crate) async fn limit_skip(skip: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    timeout(SKIP_TIME_MAX, skip).await.map_err(|_| {
        let seconds = SKIP_TIME_MAX.as_secs();
        ended(&format!(
            "it did not reach the current position in {seconds} s"
        ))
    })?
}

/// Queues a standby status update, which lets Postgres discard the log up to `position`.
pub(crate) fn acknowledge(connection: &mut Connection, position: u64, wants_reply: bool) {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH + EPOCH_OFFSET)
        .unwrap_or_default();
    let output = &mut connection.output;
    output.put_u8(b'd');
    output.put_u32(38);
    output.put_u8(b'r');
    for field in [position, position, position, now.as_micros() as u64] {
        output.put_u64(field);
    }
    output.put_u8(wants_reply.into());
}

/// Ticks at once and then every second, without making up for missed ticks.
pub(crate) fn seconds() -> Interval {
    let mut seconds = interval(Duration::from_secs(1));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    seconds
}

pub(crate) fn silent() -> Error {
    ended(&format!("no response for {SILENCE_SECONDS} s"))
}

fn ended(reason: &str) -> Error {
    Error::Unavailable(format!("the replication stream ended: {reason}"))
}
