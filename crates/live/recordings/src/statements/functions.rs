//! Keeps the names of the database's functions that can write.
//!
//! The stream notices only the definitions that it covers, so they are read again while requests
//! need them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mutex::lock;
use tokio::time::timeout;

use super::Resolver;
use super::current_scope;

/// How long a new function can go unnoticed.
const RETENTION: Duration = Duration::from_secs(5);

/// A slow read is kept for this multiple of its duration, up to [`RETENTION_MAX`].
const RETENTION_FACTOR: u32 = 50;
const RETENTION_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct WritingFunctions {
    names: Mutex<Arc<BTreeSet<String>>>,
    /// When they must be read again. It is held during a read.
    due_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

/// The names from the last successful read, in lower case.
pub(crate) fn writing_functions(resolver: &Resolver) -> Arc<BTreeSet<String>> {
    lock(&resolver.functions.names).clone()
}

/// Reads the functions, and renews the scope, unless that was done recently. It waits for at most
/// `limit`, and does not wake a sleeping database. Cancel-safe.
pub(crate) async fn load_functions(resolver: &Arc<Resolver>, limit: Duration) {
    let load = async {
        let functions = &resolver.functions;
        let mut due_at = functions.due_at.clone().lock_owned().await;
        if due_at.is_some_and(|due_at| Instant::now() < due_at) {
            return;
        }
        let resolver = resolver.clone();
        let task = tokio::spawn(async move {
            if let Some(retention) = Box::pin(read(&resolver)).await {
                *due_at = Some(Instant::now() + retention);
            }
        });
        drop(task.await);
    };
    let _ = timeout(limit, load).await;
}

/// Returns how long to wait before the next read, if the database was asked.
async fn read(resolver: &Resolver) -> Option<Duration> {
    let _awake = resolver.core.if_awake()?;
    let config = resolver.core.config().recordings.clone()?;
    let dialect = current_scope(resolver, &config).await.ok()?.catalog.dialect;
    let started_at = Instant::now();
    let Ok(functions) = resolver.core.database().functions().await else {
        return Some(RETENTION);
    };
    let find = move || sql::writing_functions(&functions, dialect);
    let names = tokio::task::spawn_blocking(find).await.ok()?;
    *lock(&resolver.functions.names) = names.into();
    Some((started_at.elapsed() * RETENTION_FACTOR).clamp(RETENTION, RETENTION_MAX))
}
