//! The temporary replication slot of a server that is not part of a cluster.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use database::Error;
use mutex::lock;
use tokio::sync::watch;

use crate::client::connection::Connection;
use crate::cluster;
use crate::delivery::Delivery;
use crate::engine::Postgres;
use crate::extend::Streamed;
use crate::flush::flush;
use crate::monitor::Monitor;
use crate::pgoutput::{Decoder, Reassembler};
use crate::replication::{Input, Replication, Stream, limit_skip};
use crate::snapshot::{Progress, not_running};

/// A replication slot and its connection.
pub(crate) struct Slot {
    pub(crate) name: String,
    pub(crate) history: String,
    connection: Connection,
    reassembler: Reassembler,
    decoder: Decoder,
    streamed: Arc<Streamed>,
    /// The position of a slot that was never read.
    start: Option<u64>,
    /// Where its last stream ended, unless a change after that is lost.
    pub(crate) delivered: Option<u64>,
    unseen: Arc<Mutex<Vec<u32>>>,
}

impl Slot {
    const fn input(&mut self) -> Input<'_> {
        Input {
            connection: &mut self.connection,
            reassembler: &mut self.reassembler,
            decoder: &mut self.decoder,
        }
    }
}

impl Postgres {
    /// Returns the parked slot, unless it lacks changes that the stream needs, or `replication` has
    /// reached another server. Otherwise creates one.
    pub(crate) async fn own_slot(
        &self,
        replication: Option<Replication>,
        monitor: &Monitor<'_>,
    ) -> Result<Slot, Error> {
        let parked = lock(&self.parked).take();
        if let Some(slot) = parked {
            let history = replication.as_ref().map(|new| &new.history);
            let is_same_server = history.is_none_or(|history| *history == slot.history);
            if is_same_server && slot.streamed.covers(&monitor.baseline().publication) {
                return Ok(slot);
            }
            // Waits until its place is free, because it may be the last one.
            drop(slot.connection);
            cluster::evict(&self.control, &slot.name).await?;
        }
        let replication = match replication {
            Some(replication) => replication,
            None => Replication::connect(&self.replication).await?,
        };
        self.create_slot(replication, monitor).await
    }

    async fn create_slot(
        &self,
        mut replication: Replication,
        monitor: &Monitor<'_>,
    ) -> Result<Slot, Error> {
        let random = getrandom::u64().map_err(|error| Error::Unavailable(error.to_string()))?;
        let name = format!("tidings_{random:016x}");
        let streamed = Streamed::load(&self.control).await?;
        replication.configure(&self.control).await?;
        let start = tokio::select! {
            start = replication.create_slot(&name, true) => start?,
            failed = monitor.report_blockers(&name) => match failed? {},
        };
        monitor.wait_for_writers().await?;
        Ok(Slot {
            history: replication.history.clone(),
            connection: replication.start(&name).await?,
            name,
            reassembler: Reassembler::new(self.control.options.transaction_bytes),
            decoder: Decoder::new(BTreeMap::new(), self.control.options.transaction_bytes),
            streamed,
            start: Some(start),
            delivered: None,
            unseen: Arc::default(),
        })
    }

    pub(crate) async fn deliver(
        &self,
        slot: &mut Slot,
        resumed_at: Option<u64>,
        monitor: &Monitor<'_>,
        delivery: &Arc<Delivery>,
    ) -> Result<Infallible, Error> {
        if resumed_at.is_some() && resumed_at != slot.delivered {
            return Err(not_running());
        }
        let (position, receiver) = watch::channel(resumed_at.or(slot.start).unwrap_or(0));
        let progress = Arc::new(Progress::new(
            slot.name.clone(),
            slot.streamed.clone(),
            receiver,
            slot.unseen.clone(),
        ));
        // Verifies that both addresses lead to the same database.
        progress.probe(&self.control).await?;
        let mut stream = Stream {
            delivery: None,
            progress: &progress,
            position,
            baseline: monitor.baseline.subscribe(),
        };
        if resumed_at.is_some() {
            // The last stream may have ended before it had checked the DDL of its open transaction.
            let xid = slot.decoder.xid();
            progress
                .verify_after(&self.control, &monitor.baseline(), xid)
                .await?;
        } else if slot.start.take().is_none() {
            slot.delivered = None;
            // Skips everything that was written under the old schema.
            let now = flush(&self.control).await?;
            slot.decoder.retarget(BTreeMap::new());
            limit_skip(stream.run(slot.input(), monitor, now)).await?;
        }
        slot.decoder
            .retarget(monitor.baseline().coverage.targets.clone());
        self.activate(delivery);
        delivery.attach(progress.clone(), stream.position());
        stream.delivery = Some(delivery);
        let failed = tokio::select! {
            failed = stream.run(slot.input(), monitor, u64::MAX) => {
                Err(failed.err().unwrap_or_else(not_running))
            }
            failed = monitor.run(delivery) => failed,
        };
        slot.delivered = (!slot.decoder.has_lost_change).then_some(stream.position());
        failed
    }
}
