//! Follows the cluster's log, and delivers each commit once.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use database::{Error, Row, identity};
use mutex::lock;
use row_log::Reader;
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use super::record::Record;
use super::{Member, origin, slot};
use crate::baseline::Baseline;
use crate::delivery::Delivery;
use crate::engine::Postgres;
use crate::extend::Streamed;
use crate::flush::flush;
use crate::monitor::Monitor;
use crate::pgoutput::Decoder;
use crate::replication::{Replication, Stream, limit_skip, seconds};
use crate::snapshot::{Progress, not_running};
use crate::{publication, text};

/// A position in the log. Each earlier commit is visible in the database, or is in `unseen`.
pub(super) struct Follower {
    records: Reader,
    origin: String,
    /// The end of the last record, or 0 before the first.
    seq: u64,
    /// The last record, until the sink has all of it.
    unfinished: Option<Arc<Record>>,
    /// Where its last stream ended, unless another cannot continue from there.
    delivered: Option<u64>,
    streamed: Arc<Streamed>,
    unseen: Arc<Mutex<Vec<u32>>>,
}

impl Member {
    /// True if the parked follower has every commit after `seq`, on the server of `replication`.
    pub(crate) fn is_parked_at(&self, seq: u64, replication: &Replication) -> bool {
        lock(&self.parked).as_ref().is_some_and(|parked| {
            parked.delivered == Some(seq) && parked.origin == origin(replication)
        })
    }

    /// Delivers the log's commits until an error occurs.
    pub(crate) async fn follow(
        &self,
        postgres: &Postgres,
        replication: Replication,
        resumed_at: Option<u64>,
        monitor: &Monitor<'_>,
        delivery: &Arc<Delivery>,
    ) -> Result<Infallible, Error> {
        let slot = slot::name(self.log.bus().name(), replication.database_oid);
        let origin = origin(&replication);
        drop(replication);
        // A node that polls meanwhile already plans its queries, which keep their generations.
        lock(&self.origin).clone_from(&origin);
        let baseline = monitor.baseline();
        let parked = lock(&self.parked).take();
        let mut follower = match parked.filter(|parked| {
            parked.streamed.covers(&baseline.publication) && parked.origin == origin
        }) {
            Some(follower) => follower,
            None => Follower::open(self, origin, &slot, monitor).await?,
        };
        *lock(&self.generation) = self.generation_of(&baseline, &baseline.capture.names);
        let Err(error) = follower
            .deliver(postgres, slot, resumed_at, monitor, delivery)
            .await;
        *lock(&self.parked) = Some(follower);
        Err(error)
    }

    pub(crate) fn generation_of(&self, baseline: &Baseline, names: &BTreeSet<String>) -> String {
        let (schema, publication) = baseline.fingerprints_of(names);
        generation(&lock(&self.origin), &schema, &publication)
    }
}

/// Differs after each change that bypasses the stream: a restored backup, DDL or an altered
/// publication.
fn generation(origin: &str, schema: &[Row], publication: &[Vec<Row>]) -> String {
    let origin = identity::string(origin);
    let schema = identity::rows(schema);
    let publication = identity::list(publication, |rows| identity::rows(rows));
    text::hex(&Sha256::digest(format!(
        "({origin}, {schema}, {publication})"
    )))
}

impl Follower {
    async fn open(
        member: &Member,
        origin: String,
        slot: &str,
        monitor: &Monitor<'_>,
    ) -> Result<Self, Error> {
        let mut follower = Self {
            records: member.log.reader().await?,
            origin,
            seq: 0,
            unfinished: None,
            delivered: None,
            streamed: Streamed::load(monitor.pool).await?,
            unseen: Arc::default(),
        };
        // The leader publishes this at once, which saves waiting for its heartbeat.
        flush(monitor.pool).await?;
        follower.seq = tokio::select! {
            record = follower.receive() => record?.to,
            failed = monitor.report_blockers(slot) => match failed? {},
        };
        // This also covers the transactions that wrote to a table before it was published.
        // Reading continues meanwhile, because they may outlast the log's retention.
        let mut writers = Box::pin(async {
            monitor.wait_for_writers().await?;
            let mut seconds = seconds();
            loop {
                seconds.tick().await;
                return match publication::refresh_senders(monitor.pool).await {
                    Err(Error::Locked) => continue,
                    Ok(true) => monitor.wait_for_writers().await,
                    // A role that cannot publish tables must still be able to start.
                    Ok(false) | Err(Error::Setup(_)) => Ok(()),
                    Err(error) => Err(error),
                };
            }
        });
        loop {
            tokio::select! {
                ended = &mut writers => break ended?,
                record = follower.next() => drop(record?),
            }
        }
        Ok(follower)
    }

    async fn deliver(
        &mut self,
        postgres: &Postgres,
        slot: String,
        resumed_at: Option<u64>,
        monitor: &Monitor<'_>,
        delivery: &Arc<Delivery>,
    ) -> Result<Infallible, Error> {
        let start = match resumed_at {
            Some(seq) if self.delivered == resumed_at => seq,
            Some(_) => return Err(not_running()),
            None => self.skip(monitor).await?,
        };
        let (position, receiver) = watch::channel(start);
        let baseline = monitor.baseline.subscribe();
        let targets = monitor.baseline().coverage.targets.clone();
        let progress = Progress::new(slot, self.streamed.clone(), receiver, self.unseen.clone());
        let progress = Arc::new(progress);
        // Verifies that both addresses lead to the same database.
        progress.probe(monitor.pool).await?;
        postgres.activate(delivery);
        delivery.attach(progress.clone(), start);
        self.delivered = Some(start);
        let mut stream = Stream {
            delivery: Some(delivery),
            progress: &progress,
            position,
            baseline,
        };
        let decoder = Decoder::new(targets, monitor.pool.options.transaction_bytes);
        let failed = tokio::select! {
            failed = self.run(&mut stream, decoder, monitor) => failed,
            failed = monitor.run(delivery) => failed,
        };
        self.delivered = self.delivered.map(|_| stream.position());
        failed
    }

    /// Skips everything that may have been written under another schema, and returns the position.
    async fn skip(&mut self, monitor: &Monitor<'_>) -> Result<u64, Error> {
        self.unfinished = None;
        self.delivered = None;
        let now = flush(monitor.pool).await?;
        limit_skip(async {
            while self.seq < now {
                self.next().await?;
            }
            Ok(())
        })
        .await?;
        Ok(self.seq)
    }

    async fn run(
        &mut self,
        stream: &mut Stream<'_>,
        mut decoder: Decoder,
        monitor: &Monitor<'_>,
    ) -> Result<Infallible, Error> {
        loop {
            let is_retry = self.unfinished.is_some();
            let record = match &self.unfinished {
                Some(record) => record.clone(),
                None => Arc::new(self.next().await?),
            };
            self.unfinished = Some(record.clone());
            stream.delivery.into_iter().for_each(Delivery::hear_leader);
            stream.update_targets(&mut decoder);
            let position = stream.position();
            let transactions = record.transactions.iter();
            let remaining = transactions.filter(|transaction| transaction.seq > position);
            let mut previous = None;
            for message in remaining.flat_map(|transaction| &transaction.messages) {
                let is_from_postgres = previous.replace(message) == Some(message);
                if is_from_postgres || !decoder.is_repeated(message) {
                    let event = decoder.decode(message, false);
                    if is_retry && event.is_err() {
                        // The record is older than our schema, so it would fail every stream.
                        self.delivered = None;
                    }
                    stream.handle(event, decoder.xid(), monitor).await?;
                }
            }
            stream.advance(record.to)?;
            self.unfinished = None;
        }
    }

    /// Returns the next record, without the transactions that an earlier one had. Cancel safe.
    async fn next(&mut self) -> Result<Record, Error> {
        let mut record = self.receive().await?;
        if record.from > self.seq {
            return Err(Error::Unavailable(format!(
                "the cluster's stream of row changes lacks the positions {} to {}",
                self.seq, record.from
            )));
        }
        record.transactions.retain(|it| it.seq > self.seq);
        // An error may end the stream before it has delivered all of them.
        lock(&self.unseen).extend(record.transactions.iter().map(|it| it.xid));
        self.seq = self.seq.max(record.to);
        Ok(record)
    }

    async fn receive(&mut self) -> Result<Record, Error> {
        let record = self.records.receive().await?;
        if record.origin != self.origin {
            let message = "Postgres has restarted, or the nodes use different databases";
            return Err(Error::Unavailable(message.into()));
        }
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use database::Value;

    use super::*;

    #[test]
    fn the_generation_has_a_known_value() {
        let schema = [Row::from(["notes".into(), Value::Null])];
        let publication = [vec![Row::from([Value::Int(1)])], Vec::new()];
        assert_eq!(
            generation("7-1-5-9", &schema, &publication),
            "061df29b74c0f54d667b52d152025741c1c8d0cca1fe6a840e673587ebb6ca78"
        );
    }
}
