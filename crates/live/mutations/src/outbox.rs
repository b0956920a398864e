//! A transactional outbox: a mutation's events are committed with its write.
//!
//! The request publishes them itself, and the entry is then deleted in the background. An entry
//! that stays belongs to a server that has died, and any server publishes it. The channels discard
//! a repeat by its key; once they may have forgotten the key, subscribers get a gap instead.
//!
//! An action commits in the application, so its entry is stored before the call, without data. It
//! can only become a gap.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use channels::{ChannelSource, Payload};
use database::{Database, Error};
use mutex::lock;
use rows::Core;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use wire::ChannelScope;

use crate::backend::{self, BackendEntry};
use crate::events::{Events, REPUBLISH_TIME, prepare};

const FORMAT: u32 = 1;

const CLEAR_INTERVAL: Duration = Duration::from_secs(1);
const CLEARS_PER_SCAN: u64 = 5;

/// Until then, an entry may belong to a request that another node is still serving.
const WRITE_TIME_MAX: Duration = Duration::from_secs(5);
const ACTION_TIME_MAX: Duration = Duration::from_secs(100);

/// The stored form of a mutation's events.
#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    format: u32,
    id: String,
    /// The idempotency key under which the events are published.
    key: String,
    written_at: SystemTime,
    /// The topic and name of each event.
    events: Vec<(String, String)>,
    /// The data of every event, or `None` if it is unknown whether the write was made.
    data: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Running,
    Finished,
}

/// The entries that this server has written or recovered, and not yet deleted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    entries: Arc<Mutex<HashMap<String, Progress>>>,
    /// True if the database may have an entry that nobody is working on.
    needs_scan: Arc<AtomicBool>,
    /// Held during a scan, so that entries are published in their order.
    scanning: Arc<tokio::sync::Mutex<()>>,
}

/// A request's entry. Unless it is finished, a scan recovers it after it is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    outbox: Outbox,
    id: String,
    /// Makes the channels discard a repeat. It also sends the events through their log, which those
    /// delivered at most once must not wait for.
    pub(crate) key: String,
    payload: String,
}

impl Outbox {
    /// Prepares an entry for `events`. `key` is the mutation's idempotency key.
    pub(crate) fn claim(
        &self,
        events: &Events<'_>,
        key: Option<&str>,
        data: Option<&str>,
    ) -> Claim {
        let random = getrandom::u64().expect("the system provides random numbers");
        let names = events
            .iter()
            .map(|(topic, name, _)| (topic.to_string(), (*name).to_owned()));
        let entry = Entry {
            format: FORMAT,
            id: format!("outbox {random:016x}"),
            key: format!("mutation {}", key.unwrap_or(&random.to_string())),
            written_at: SystemTime::now(),
            events: names.collect(),
            data: data.map(str::to_owned),
        };
        lock(&self.entries).insert(entry.id.clone(), Progress::Running);
        Claim {
            outbox: self.clone(),
            payload: serde_json::to_string(&entry).expect("an entry is plain data"),
            id: entry.id,
            key: entry.key,
        }
    }

    /// True if no entry remains to be published or deleted.
    pub(crate) fn is_settled(&self) -> bool {
        lock(&self.entries).is_empty() && !self.needs_scan.load(Ordering::Relaxed)
    }

    /// Deletes the finished entries. After a failure, the next call tries again.
    pub(crate) async fn clear_finished(&self, database: &dyn Database) {
        let finished: Vec<_> = lock(&self.entries)
            .iter()
            .filter(|(_, progress)| **progress == Progress::Finished)
            .map(|(id, _)| id.clone())
            .collect();
        if !finished.is_empty()
            && let Ok(mutations) = database.mutations()
            && mutations.clear_outbox(finished.clone()).await.is_ok()
        {
            let mut entries = lock(&self.entries);
            finished.iter().for_each(|id| _ = entries.remove(id));
        }
    }

    /// Deletes finished entries and recovers abandoned ones. Never returns.
    pub(crate) async fn run(&self, core: &Core, channels: &ChannelSource) {
        for round in (0..CLEARS_PER_SCAN).cycle() {
            if round == 0
                && let Some(_awake) = core.if_awake()
            {
                // The stream reports an outage, and the next scan tries again.
                let _ = self.recover(core.database(), channels).await;
            }
            self.clear_finished(core.database()).await;
            sleep(CLEAR_INTERVAL).await;
        }
    }

    /// Publishes the entries that nobody is working on, or reports them as gaps. Returns a warning
    /// for each invalid event of a backend.
    pub(crate) async fn recover(
        &self,
        database: &dyn Database,
        channels: &ChannelSource,
    ) -> Result<Vec<String>, Error> {
        let _turn = self.scanning.lock().await;
        let mut warnings = Vec::new();
        self.needs_scan.store(false, Ordering::Relaxed);
        let Ok(mutations) = database.mutations() else {
            return Ok(warnings);
        };
        let payloads = mutations.outbox().await;
        for payload in payloads.inspect_err(|_| self.needs_scan.store(true, Ordering::Relaxed))? {
            if let Ok(
                entry @ BackendEntry {
                    format: backend::FORMAT,
                    ..
                },
            ) = serde_json::from_str(&payload)
            {
                self.needs_scan.store(true, Ordering::Relaxed);
                if !lock(&self.entries).contains_key(&entry.id)
                    && let Ok(own_warnings) = entry.publish(channels).await
                {
                    warnings.extend(own_warnings);
                    lock(&self.entries).insert(entry.id, Progress::Finished);
                }
                continue;
            }
            let Ok(entry @ Entry { format: FORMAT, .. }) = serde_json::from_str(&payload) else {
                continue;
            };
            // A scan returns only the oldest entries, and this one may have to wait.
            self.needs_scan.store(true, Ordering::Relaxed);
            if !lock(&self.entries).contains_key(&entry.id) && entry.recover(channels).await {
                lock(&self.entries).insert(entry.id, Progress::Finished);
            }
        }
        Ok(warnings)
    }
}

impl Entry {
    /// Returns true if nothing remains to be done.
    async fn recover(&self, channels: &ChannelSource) -> bool {
        let age = self.written_at.elapsed().unwrap_or_default();
        let grace = self
            .data
            .as_ref()
            .map_or(ACTION_TIME_MAX, |_| WRITE_TIME_MAX);
        let hub = &channels.hub;
        if hub.is_clustered() && age < grace || hub.problem().is_some() {
            return false;
        }
        let data = self.data.as_deref().unwrap_or("null");
        let events = self.events.iter().filter_map(|(topic, name)| {
            let topic: ChannelScope = topic.parse().ok()?;
            Some((topic, &**name, Payload::parse(data.as_bytes()).ok()?))
        });
        let events = prepare(channels, events.collect());
        if self.data.is_some() && age < REPUBLISH_TIME {
            return hub.publish_all(events, Some(&self.key)).await.is_ok();
        }
        hub.report_lost(&events);
        true
    }
}

impl Claim {
    /// The ID and payload to store.
    pub(crate) fn entry(&self) -> (String, String) {
        (self.id.clone(), self.payload.clone())
    }

    /// Records that the events are published or reported as lost, or that nothing was written.
    pub(crate) fn finish(self) {
        lock(&self.outbox.entries).insert(self.id.clone(), Progress::Finished);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut entries = lock(&self.outbox.entries);
        if entries.get(&self.id) == Some(&Progress::Running) {
            self.outbox.needs_scan.store(true, Ordering::Relaxed);
            entries.remove(&self.id);
        }
    }
}
