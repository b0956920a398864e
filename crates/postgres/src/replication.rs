//! The replication connection: its slot, the stream and acknowledgements.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::BufMut;
use database::{Commit, Error, Sink, quote};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::address::Address;
use crate::connection::{Connection, Message};
use crate::failure::Failure;
use crate::handshake::connect;
use crate::monitor::Monitor;
use crate::pgoutput::{Decoder, Event};
use crate::pool::settings;
use crate::reader::{Malformed, Reader};
use crate::snapshot::Progress;
use crate::text::Fields;

/// Either side gives up after this much silence. A busy sender responds within half of it.
const SILENCE_SECONDS: u64 = 30;

/// From 1970 to 2000, where Postgres timestamps start.
const EPOCH_OFFSET: Duration = Duration::from_secs(946_684_800);

pub(crate) struct Replication {
    connection: Connection,
    /// The system identifier, the timeline and the database's OID.
    pub(crate) history: String,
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
                    "{error}; a connection pooler may have refused replication: set \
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
        let sql = "select oid from pg_database where datname = current_database()";
        let database = connection.script(sql, usize::MAX).await?.pop_row()?;
        let history = format!("{}-{}-{}", system.text(0), system.int(1), database.oid(0));
        Ok(Self {
            connection,
            history,
        })
    }

    /// Creates the slot and returns its start. Postgres first waits for all transactions that have
    /// written, including those that wrote to a table before it was published.
    pub(crate) async fn create_slot(&mut self, slot: &str) -> Result<u64, Error> {
        let silence = format!("{SILENCE_SECONDS}s");
        let timeouts = [
            ("wal_sender_timeout", &*silence),
            ("statement_timeout", "0"),
            ("lock_timeout", "0"),
            ("idle_session_timeout", "0"),
        ];
        // The second statement starts the connection check, which frees an abandoned slot.
        let sql = settings(false, &timeouts) + "; select";
        self.connection.script(&sql, usize::MAX).await?;
        let sql = format!(
            "CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput (SNAPSHOT 'nothing')"
        );
        let timeout = std::mem::replace(&mut self.connection.timeout, Duration::MAX);
        let created = self.connection.script(&sql, usize::MAX).await?.pop_row()?;
        self.connection.timeout = timeout;
        Ok(created.lsn(1)?)
    }

    pub(crate) async fn start(mut self, slot: &str) -> Result<Connection, Error> {
        let sql = format!(
            "START_REPLICATION SLOT {slot} LOGICAL 0/0 \
             (proto_version '1', publication_names 'tidings')"
        );
        self.connection.script(&sql, 0).await?;
        Ok(self.connection)
    }
}

pub(crate) struct Stream<'a> {
    pub(crate) connection: &'a mut Connection,
    /// Without one, commits are discarded.
    pub(crate) sink: Option<&'a dyn Sink>,
    pub(crate) progress: &'a Progress,
    pub(crate) position: watch::Sender<u64>,
}

impl Stream<'_> {
    /// Delivers commits until the position reaches `until`.
    pub(crate) async fn run(
        &mut self,
        decoder: &mut Decoder,
        monitor: &Monitor<'_>,
        until: u64,
    ) -> Result<(), Error> {
        let limit = monitor.pool.options.transaction_bytes;
        let mut seconds = interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Counting ticks leaves out the time for which this process did not read.
        let mut silent_ticks = 0;
        while silent_ticks < SILENCE_SECONDS {
            while let Some(message) = self.connection.buffered(limit)? {
                match self.decode(decoder, &message) {
                    Ok(None) => {}
                    Ok(Some(Event::Commit(commit))) => self.deliver(commit)?,
                    Ok(Some(Event::UnknownRelation)) => monitor.check().await?,
                    // The check also unpublishes a table that has lost its key.
                    Err(Error::SchemaChanged) => {
                        return monitor.check().await.and(Err(Error::SchemaChanged));
                    }
                    Err(error) => return Err(error),
                }
                if !decoder.is_in_transaction() && *self.position.borrow() >= until {
                    return Ok(());
                }
            }
            tokio::select! {
                biased;
                _ = seconds.tick() => {
                    silent_ticks += 1;
                    self.acknowledge(true);
                }
                filled = self.connection.fill() => {
                    filled?;
                    silent_ticks = 0;
                }
            }
        }
        Err(ended(&format!("no response for {SILENCE_SECONDS} s")))
    }

    fn decode(&mut self, decoder: &mut Decoder, message: &Message) -> Result<Option<Event>, Error> {
        let mut body = Reader(&message.body);
        match (message.tag, body.u8()) {
            // XLogData.
            (b'd', Ok(b'w')) => {
                let _positions_and_time = body.take(24)?;
                decoder.decode(body.0, message.is_truncated)
            }
            // A keepalive, with the position up to which all commits have been sent.
            (b'd', Ok(b'k')) => {
                let (seq, _time, wants_reply) = (body.u64()?, body.u64()?, body.u8()? == 1);
                if !decoder.is_in_transaction() && seq > *self.position.borrow() {
                    self.deliver(Commit {
                        seq,
                        ..Commit::default()
                    })?;
                }
                if wants_reply {
                    self.acknowledge(false);
                }
                Ok(None)
            }
            // NoticeResponse and ParameterStatus.
            (b'N' | b'S', _) => Ok(None),
            (b'E', _) => Err(ended(
                &Failure::parse(&message.body, 0, false).error.to_string(),
            )),
            (b'c' | b'C', _) => Err(ended("the server is shutting down")),
            _ => Err(Malformed.into()),
        }
    }

    fn deliver(&self, commit: Commit) -> Result<(), Malformed> {
        let seq = commit.seq;
        if seq <= *self.position.borrow() {
            return Err(Malformed);
        }
        if commit.xid != 0 {
            self.progress.record(commit.xid);
        }
        if let Some(sink) = self.sink {
            sink.commit(commit);
        }
        self.position.send_replace(seq);
        Ok(())
    }

    /// Queues a standby status update. Nothing is ever replayed, so delivered counts as flushed.
    fn acknowledge(&mut self, wants_reply: bool) {
        let position = *self.position.borrow();
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH + EPOCH_OFFSET)
            .unwrap_or_default();
        let output = &mut self.connection.output;
        output.put_u8(b'd');
        output.put_u32(38);
        output.put_u8(b'r');
        for field in [position, position, position, now.as_micros() as u64] {
            output.put_u64(field);
        }
        output.put_u8(wants_reply.into());
    }
}

fn ended(reason: &str) -> Error {
    Error::Unavailable(format!("the replication stream ended: {reason}"))
}
