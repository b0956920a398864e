//! Finds out who has locked a table, when reads or mutations have to wait for it.

use std::sync::Mutex;
use std::time::Duration;

use database::Error;
use mutex::lock;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::service::Rows;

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
}

impl Rows {
    /// The lock that statements are waiting for, its holder and the fix.
    pub fn lock_warning(&self) -> Option<String> {
        lock(&self.0.locks.holder).clone()
    }

    /// Polls the database from each suspicion until no table is locked.
    pub(crate) async fn watch_locks(&self) {
        let locks = &self.0.locks;
        loop {
            if self.lock_warning().is_none() {
                locks.is_suspected.notified().await;
            }
            sleep(POLL_INTERVAL).await;
            let holder = if self.is_asleep() {
                None
            } else {
                // The stream reports an outage.
                self.0.database.lock_holder().await.unwrap_or_default()
            };
            let previous = std::mem::replace(&mut *lock(&locks.holder), holder.clone());
            match holder {
                _ if holder == previous => {}
                Some(holder) => tracing::warn!("{holder}"),
                None => tracing::info!("no table is locked any more"),
            }
        }
    }
}
