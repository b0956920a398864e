//! Matches the rows that clients receive with the writes that caused them.
//!
//! Every write raises a *counter* in each result that it changes: an integer column, or a string
//! such as `@7`. If two renames set a title to `@7` and `@8`, and the server merges them, the patch
//! with `@8` delivers both. Each is timed from its own write.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{bail, ensure};
use serde_json::Value;
use tokio::time::sleep;

use crate::clock;
use crate::queries::fixture::TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A change that one user has yet to receive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pending {
    pub(super) query: &'static str,
    pub(super) column: &'static str,
    pub(super) counter: u32,
    pub(super) written: Duration,
}

/// Shared by the writer and all clients.
#[derive(Clone, Default)]
pub(super) struct Deliveries(Arc<Mutex<State>>);

#[derive(Default)]
pub(super) struct State {
    /// By user.
    pub(super) pending: HashMap<u32, Vec<Pending>>,
    /// The user and query of each subscription that has a snapshot or was resumed.
    pub(super) subscribed: HashSet<(u32, String)>,
    /// The column and latency of each delivery.
    pub(super) latencies: Vec<(&'static str, Duration)>,
    /// The first error of any client.
    pub(super) failure: Option<anyhow::Error>,
}

impl Deliveries {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no client panics")
    }

    /// Records that `user` received `row`, which may lack its unchanged columns.
    pub(super) fn receive(&self, user: u32, query: &str, row: &Value, now: Duration) {
        let state = &mut *self.lock();
        let delivered = state
            .pending
            .entry(user)
            .or_default()
            .extract_if(.., |change| {
                change.query == query && counter(&row[change.column]) >= Some(change.counter.into())
            });
        state
            .latencies
            .extend(delivered.map(|change| (change.column, now - change.written)));
    }

    pub(super) async fn wait_for_subscriptions(&self, count: usize) -> anyhow::Result<()> {
        self.wait("subscriptions", |state| count - state.subscribed.len())
            .await
    }

    /// Waits until everything that has been written so far is delivered.
    pub(super) async fn wait_for_writes(&self) -> anyhow::Result<()> {
        let now = clock::now();
        let missing = |state: &State| {
            let pending = state.pending.values().flatten();
            pending.filter(|change| change.written <= now).count()
        };
        self.wait("deliveries", missing).await
    }

    async fn wait(&self, what: &str, missing: impl Fn(&State) -> usize) -> anyhow::Result<()> {
        let deadline = clock::now() + TIMEOUT;
        loop {
            if let Some(error) = self.lock().failure.take() {
                bail!("a client failed: {error:#}");
            }
            let count = missing(&self.lock());
            if count == 0 {
                return Ok(());
            }
            ensure!(
                clock::now() < deadline,
                "{count} {what} are missing after {TIMEOUT:?}; one user's pending changes: {:?}",
                self.lock()
                    .pending
                    .iter()
                    .find(|(_, changes)| !changes.is_empty())
            );
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn counter(column: &Value) -> Option<u64> {
    column.as_u64().or_else(|| string_counter(column))
}

fn string_counter(value: &Value) -> Option<u64> {
    match value {
        Value::Array(items) => items.iter().filter_map(string_counter).max(),
        _ => value.as_str()?.strip_prefix('@')?.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_merged_patch_delivers_only_the_writes_that_it_includes() {
        let deliveries = Deliveries::default();
        let changes = [1, 2, 3].map(|counter| Pending {
            query: "board",
            column: "labels",
            counter,
            written: Duration::from_secs(counter.into()),
        });
        deliveries.lock().pending.insert(1, changes.into());
        let now = Duration::from_secs(10);
        deliveries.receive(2, "board", &json!({"labels": ["@3"]}), now);
        deliveries.receive(1, "thread", &json!({"labels": ["@3"]}), now);
        deliveries.receive(
            1,
            "board",
            &json!({"title": "@3", "labels": [9, ["@2"]]}),
            now,
        );
        let expected = [9, 8].map(|seconds| ("labels", Duration::from_secs(seconds)));
        assert_eq!(deliveries.lock().latencies, expected);
        assert_eq!(deliveries.lock().pending[&1].len(), 1);
    }
}
