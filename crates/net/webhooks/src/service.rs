//! Starts, updates and stops the tasks of a server's webhooks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bus::Bus;
use source::Sources;
use storage::Storage;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::endpoint::Endpoint;
use crate::probe::{Probe, SourceHealth};
use crate::sender::{Outage, Sender};
use crate::status::Monitor;
use crate::store::Store;
use crate::subscriber::Selection;

/// The longest that webhooks delay a start, a reload or a shutdown.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The settings of one webhook.
#[derive(Clone, Debug)]
pub struct Webhook {
    /// What it sends.
    pub selection: Selection,
    /// What the console shows in place of a scope that only the server can subscribe to.
    pub public_scope: Option<String>,
    /// Where it sends that.
    pub endpoint: Endpoint,
}

/// The webhooks of a server. They need Tokio's multi-threaded runtime.
#[derive(Debug)]
pub struct Webhooks {
    sources: Sources,
    storage: Arc<dyn Storage>,
    bus: Option<Bus>,
    monitor: Monitor,
    health: Option<Arc<dyn SourceHealth>>,
    tasks: Mutex<BTreeMap<String, Task>>,
}

#[derive(Debug)]
struct Task {
    selection: Selection,
    endpoint: watch::Sender<Endpoint>,
    stopping: CancellationToken,
    handle: JoinHandle<()>,
}

impl Webhooks {
    /// `storage` is the data directory. With a `bus`, one node of the cluster sends each webhook.
    pub fn new(
        sources: Sources,
        storage: Arc<dyn Storage>,
        bus: Option<Bus>,
        monitor: Monitor,
    ) -> Self {
        Self {
            sources,
            storage,
            bus,
            monitor,
            health: None,
            tasks: Mutex::default(),
        }
    }

    /// In a cluster, this node leaves a webhook to the others while `health` reports an outage.
    #[must_use]
    pub fn with_health(mut self, health: Arc<dyn SourceHealth>) -> Self {
        self.health = Some(health);
        self
    }

    /// Runs exactly these webhooks, and waits until the new ones have subscribed. One whose
    /// selection is unchanged keeps its subscription, and retries a failed request at once.
    pub async fn apply(&self, webhooks: BTreeMap<String, Webhook>) {
        let mut tasks = self.tasks.lock().await;
        let outdated = tasks.extract_if(.., |name, task| {
            webhooks.get(name).map(|webhook| &webhook.selection) != Some(&task.selection)
        });
        self.stop_tasks(outdated.collect()).await;
        for (name, webhook) in webhooks {
            if let Some(task) = tasks.get(&name) {
                task.endpoint.send_replace(webhook.endpoint);
            } else {
                tasks.insert(name.clone(), self.start(name, webhook));
            }
        }
        let _ = timeout(GRACE_PERIOD, self.monitor.started()).await;
    }

    /// Lets each webhook send what is ready and save its cursor, and then stops it.
    pub async fn stop(&self) {
        self.apply(BTreeMap::new()).await;
    }

    fn start(&self, name: String, webhook: Webhook) -> Task {
        let selection = webhook.selection;
        let endpoint = watch::Sender::new(webhook.endpoint);
        let stopping = CancellationToken::new();
        let storage = self.storage.clone();
        let scope = webhook.public_scope.as_ref().unwrap_or(&selection.scope);
        let sender = Sender {
            store: Store::new(&name, selection.to_json(), storage, self.bus.as_ref()),
            status: self.monitor.add(&name, scope, endpoint.borrow().host()),
            name,
            selection: selection.clone(),
            endpoint: endpoint.subscribe(),
            sources: self.sources.clone(),
            probe: Probe {
                health: self.health.clone(),
                scope: selection.scope.clone(),
            },
            stopping: stopping.clone(),
            outage: Outage::default(),
            accepted_id: None,
            snapshot_after: None,
        };
        Task {
            selection,
            endpoint,
            stopping,
            handle: tokio::spawn(sender.run(self.bus.clone())),
        }
    }

    async fn stop_tasks(&self, tasks: BTreeMap<String, Task>) {
        tasks.values().for_each(|task| task.stopping.cancel());
        let deadline = Instant::now() + GRACE_PERIOD;
        for (name, mut task) in tasks {
            if timeout_at(deadline, &mut task.handle).await.is_err() {
                task.handle.abort();
                let _ = task.handle.await;
            }
            self.monitor.remove(&name);
        }
    }
}
