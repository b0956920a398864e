//! The outages after which a cluster's node leaves its webhooks to the others.
//!
//! The event log and the channels need no check: they end a subscription that they cannot serve.

use std::sync::Arc;
use std::time::Duration;

use documents::Store;
use rows::Rows;
use source::{BoxFuture, Code, Fault};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use webhooks::SourceHealth;

use crate::sources::Sources;

const PING_INTERVAL: Duration = Duration::from_secs(2);

/// If packets are dropped, a read fails only after `database.timeout_ms`, which is much longer.
const PING_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(super) struct Health {
    store: Arc<dyn Store>,
    rows: Option<Rows>,
    /// When the last ping has ended, and whether that was in time. All webhooks share it.
    last_ping: Mutex<Option<(Instant, bool)>>,
}

impl Health {
    pub(super) fn new(sources: &Sources) -> Arc<Self> {
        Arc::new(Self {
            store: sources.documents.store.clone(),
            rows: sources.rows(),
            last_ping: Mutex::default(),
        })
    }

    async fn database_outage(self: Arc<Self>) -> Option<Fault> {
        let rows = self.rows.as_ref()?;
        let is_available = rows.problem().is_none() && self.responds(rows).await;
        (!is_available).then(|| Code::DatabaseUnavailable.into())
    }

    async fn responds(&self, rows: &Rows) -> bool {
        let mut last_ping = self.last_ping.lock().await;
        match *last_ping {
            Some((ended, is_in_time)) if ended.elapsed() < PING_INTERVAL => is_in_time,
            _ => {
                let is_in_time = timeout(PING_TIMEOUT, rows.ping()).await.is_ok();
                *last_ping = Some((Instant::now(), is_in_time));
                is_in_time
            }
        }
    }
}

impl SourceHealth for Health {
    fn outage(self: Arc<Self>, kind: &str) -> BoxFuture<Option<Fault>> {
        if kind == "query" {
            return Box::pin(self.database_outage());
        }
        let has_outage = kind == "doc" && self.store.outage().is_some();
        Box::pin(async move { has_outage.then(|| Code::StoreUnavailable.into()) })
    }
}
