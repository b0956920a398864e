//! Copies the binary log to the cluster's, while this node holds the lease.

use std::convert::Infallible;
use std::time::Duration;

use database::Error;
use row_log::{BATCH_BYTES, Writer};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::info;

use super::{Member, Record, source_name};
use crate::backlog::{Backlog, SAMPLE_INTERVAL};
use crate::binlog::{Assembler, LogEnd};
use crate::client::Server;
use crate::engine::Mysql;
use crate::source::Source;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// What has been assembled since the last append began.
struct Batch {
    record: Record,
    bytes: usize,
}

struct Turn<'a> {
    mysql: &'a Mysql,
    server: Server,
    batch: watch::Sender<Batch>,
    must_skip: Notify,
}

impl Mysql {
    /// Takes this node's turns at reading the binary log, until the future is dropped. Returns at
    /// once if it has not [joined](Self::join) a cluster.
    pub async fn lead(&self) {
        let Some(member) = &self.member else {
            return;
        };
        let mut candidate = member.log.candidate("the binary log for the cluster");
        let mut can_stream = member.can_stream.subscribe();
        while can_stream.wait_for(|can| *can).await.is_ok() {
            candidate.take_turn(Box::pin(self.copy_log(member))).await;
        }
    }

    async fn copy_log(&self, member: &Member) -> Result<Infallible, Error> {
        // After a failover, the open connections can still lead to the former server.
        self.control.clear();
        let server = self.control.lease().await?.server.clone();
        let source = Source::open(self, &server, 0).await?;
        let random = getrandom::u64().expect("the system provides random numbers");
        let name = source_name(&server, &self.connector.address.database);
        let turn = Turn {
            mysql: self,
            server,
            batch: watch::Sender::new(Batch {
                record: Record::at(format!("{random:016x} {name}"), source.start),
                bytes: 0,
            }),
            must_skip: Notify::new(),
        };
        let configured = self.connector.options.transaction_bytes;
        let bytes_max = member.log.transaction_bytes_max(configured);
        let writer = member.log.writer().await?;
        info!("reading the binary log for the cluster");
        tokio::select! {
            failed = Box::pin(turn.assemble(source, bytes_max)) => failed,
            failed = Box::pin(turn.append(writer)) => failed,
            failed = Box::pin(turn.sample_regularly()) => failed,
        }
    }
}

impl<'a> Turn<'a> {
    fn head(&self) -> u64 {
        self.batch.borrow().record.to
    }

    async fn assemble(
        &self,
        mut source: Source<'a>,
        bytes_max: usize,
    ) -> Result<Infallible, Error> {
        let database = &self.mysql.connector.address.database;
        let mut batches = self.batch.subscribe();
        loop {
            let mut assembler = Assembler::new(source.start, database, bytes_max);
            while let Some(event) = source.next(&self.must_skip).await? {
                let Some(transaction) = assembler.push((&event).into())? else {
                    continue;
                };
                self.batch.send_modify(|batch| {
                    batch.bytes += transaction.bytes();
                    batch.record.to = transaction.seq;
                    batch.record.transactions.push(transaction);
                });
                drop(batches.wait_for(|batch| batch.bytes < BATCH_BYTES).await);
            }
            source = Source::open(self.mysql, &self.server, self.head()).await?;
            // The followers find a range missing, which also covers the transactions so far.
            self.batch.send_modify(|batch| {
                batch.record = Record::at(batch.record.origin.clone(), source.start);
                batch.bytes = 0;
            });
        }
    }

    /// Appends one record at a time. Whatever arrives meanwhile goes into the next.
    async fn append(&self, mut writer: Writer<'_>) -> Result<Infallible, Error> {
        let mut batches = self.batch.subscribe();
        loop {
            let mut record = Record::at(String::new(), 0);
            self.batch.send_modify(|batch| {
                record = batch.record.take();
                batch.bytes = 0;
            });
            let appended = record.to;
            writer.append(record).await?;
            let progress = batches.wait_for(|batch| batch.record.to > appended);
            drop(timeout(HEARTBEAT_INTERVAL, progress).await);
        }
    }

    /// Fails after a failover or a reset of the log.
    async fn sample_regularly(&self) -> Result<Infallible, Error> {
        let mut unread = Backlog::default();
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let mut connection = self.mysql.control.lease().await?;
            let end = LogEnd::read_after(&mut connection, &self.server, self.head()).await?;
            if unread.is_overdue(end.position, self.head()) {
                self.must_skip.notify_one();
            }
        }
    }
}
