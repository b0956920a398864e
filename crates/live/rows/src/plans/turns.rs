//! Decides which posted statements are planned at the same time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use mutex::lock;
use source::Fault;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The fault of the last attempt to plan a statement, which answers the requests that were made
/// before the instant. It is locked during an attempt.
type LastFailure = tokio::sync::Mutex<Option<(Instant, Fault)>>;

#[derive(Debug)]
pub(crate) struct Turns {
    /// An analysis uses one of the connections for reads. Half of them are left to the results.
    pub(crate) analyses: Semaphore,
    /// The statements that requests are waiting for, by name.
    wanted: Mutex<HashMap<String, Weak<LastFailure>>>,
}

impl Turns {
    pub(crate) fn new(connections: usize) -> Self {
        Self {
            analyses: Semaphore::new((connections / 2).clamp(1, Semaphore::MAX_PERMITS)),
            wanted: Mutex::default(),
        }
    }

    /// Runs `attempt` after the earlier ones for the statement `name`, or returns their fault.
    pub(crate) async fn in_turn<T>(
        &self,
        name: &str,
        attempt: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let asked = Instant::now();
        let last_failure = self.last_failure(name);
        let mut last_failure = last_failure.lock().await;
        if let Some((until, fault)) = &*last_failure
            && asked < *until
        {
            return Err(fault.clone());
        }
        let began = Instant::now();
        let outcome = attempt.await;
        *last_failure = outcome.as_ref().err().map(|fault| {
            // A refusal is final, and may predate the migration that a later request relies on.
            let until = fault.retry_after.map_or(began, |_| Instant::now());
            (until, fault.clone())
        });
        outcome
    }

    fn last_failure(&self, name: &str) -> Arc<LastFailure> {
        let mut wanted = lock(&self.wanted);
        wanted.retain(|_, failure| failure.strong_count() > 0);
        let entry = wanted.entry(name.to_owned()).or_default();
        let failure = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&failure);
        failure
    }
}
