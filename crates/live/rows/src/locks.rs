//! Finds out who has locked a table, when reads or mutations have to wait for it.

use std::sync::Mutex;
use std::time::Duration;

use database::{Database, Error};
use mutex::lock;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::sleep::Sleep;

/// A lock that ends sooner is a migration's normal work.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Locks {
    is_suspected: Notify,
    holder: Mutex<Option<String>>,
}

impl Locks {
    /// Starts a search if a lock can have caused `error`.
    pub(crate) fn suspect(&self, error: &Error) {
        if matches!(error, Error::Locked | Error::Timeout) {
            self.is_suspected.notify_one();
        }
    }

    /// The lock that statements are waiting for, its holder and the fix.
    pub(crate) fn warning(&self) -> Option<String> {
        lock(&self.holder).clone()
    }

    /// Polls the database from each suspicion until no table is locked.
    pub(crate) async fn watch(&self, database: &dyn Database, phase: &Sleep) {
        loop {
            if self.warning().is_none() {
                self.is_suspected.notified().await;
            }
            sleep(POLL_INTERVAL).await;
            let holder = if !phase.is_awake() {
                None
            } else {
                // The stream reports an outage.
                database.lock_holder().await.unwrap_or_default()
            };
            let previous = std::mem::replace(&mut *lock(&self.holder), holder.clone());
            match holder {
                _ if holder == previous => {}
                Some(holder) => tracing::warn!("{holder}"),
                None => tracing::info!("no table is locked any more"),
            }
        }
    }
}
