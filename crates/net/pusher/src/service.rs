//! The background work: sweeping the hub, and the applications' webhooks.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use auth::Claims;
use bus::Bus;
use channels::limits::SWEEP_INTERVAL;
use source::Sources;
use storage::Storage;
use tokio::sync::Mutex;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};
use tracing::warn;
use webhooks::{Endpoint, Monitor, Selection, Webhook, Webhooks};

use crate::app::{App, AppConfig};
use crate::limits::DEPARTURE_DELAY;
use crate::pusher::Pusher;
use crate::topics;
use crate::webhook::{PusherRequests, Reporter, run_marker};

/// How long a shutdown waits for the last departures to be stored.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs beside the listener that serves a [`Pusher`]. It needs Tokio's multi-threaded runtime.
#[derive(Debug)]
pub struct Service {
    pusher: Pusher,
    storage: Arc<dyn Storage>,
    webhooks: Webhooks,
    monitor: Monitor,
    /// For each application with a webhook, by its ID.
    reporters: Mutex<BTreeMap<String, Reporter>>,
}

impl Service {
    /// The other arguments are those of [`Webhooks::new`].
    pub fn new(
        pusher: Pusher,
        storage: Arc<dyn Storage>,
        bus: Option<Bus>,
        monitor: Monitor,
    ) -> Self {
        let mut sources = Sources::default();
        sources.register("channel", Arc::new(pusher.channels().clone()));
        Self {
            pusher,
            storage: storage.clone(),
            webhooks: Webhooks::new(sources, storage, bus, monitor.clone()),
            monitor,
            reporters: Mutex::default(),
        }
    }

    /// Serves exactly these applications, and starts their webhooks.
    pub async fn apply(&self, configs: Vec<AppConfig>) {
        self.pusher.set_apps(configs);
        let apps = self.pusher.apps().clone();
        let webhooks = apps.values().filter_map(|app| self.webhook(app));
        self.webhooks.apply(webhooks.collect()).await;
    }

    /// Runs until it is dropped.
    pub async fn run(&self) -> Infallible {
        let has_crashed = block_in_place(|| run_marker::create(&*self.storage));
        let has_crashed = has_crashed.unwrap_or_else(|error| {
            warn!(%error, "cannot write the file that reveals a crash to Pusher's webhooks");
            false
        });
        if has_crashed {
            self.pusher.report_crash();
        }
        let sweeping = async {
            let hub = self.pusher.hub();
            let mut nodes_lost = 0;
            loop {
                hub.sweep(self.pusher.now());
                let earlier = std::mem::replace(&mut nodes_lost, hub.stats().nodes_lost);
                if nodes_lost > earlier {
                    self.pusher.report_crash();
                }
                sleep(SWEEP_INTERVAL).await;
            }
        };
        // Apart from the sweeps, because a write waits while NATS is unavailable.
        let reporting = async {
            loop {
                self.report(DEPARTURE_DELAY).await;
                sleep(SWEEP_INTERVAL).await;
            }
        };
        tokio::select! {
            never = sweeping => never,
            never = reporting => never,
        }
    }

    /// Call it after the sockets have closed. In a cluster, another node reports their departures.
    pub async fn stop(&self) {
        let hub = self.pusher.hub();
        let flush = async {
            while self.report(Duration::ZERO).await {}
            let reporters = self.reporters.lock().await;
            reporters.values().all(Reporter::is_settled)
        };
        let is_flushed = hub.is_clustered() || timeout(FLUSH_TIMEOUT, flush).await == Ok(true);
        self.webhooks.stop().await;
        if is_flushed && !hub.has_unlogged_gaps() {
            block_in_place(|| run_marker::remove(&*self.storage));
        }
        hub.close();
    }

    /// Returns true if it has published any event.
    async fn report(&self, departure_delay: Duration) -> bool {
        let mut apps = self.pusher.apps().clone();
        apps.retain(|_, app| app.config.webhook.is_some());
        let reporters = &mut *self.reporters.lock().await;
        reporters.retain(|id, _| apps.contains_key(id));
        for topic in self.pusher.hub().take_occupancy_changes() {
            if !reporters.is_empty()
                && let (app_id, channel) = topics::split(&topic)
                && let Some(reporter) = reporters.get_mut(app_id)
            {
                reporter.mark_changed(channel);
            }
        }
        let mut has_published = false;
        for (id, app) in apps {
            let reporter = reporters.entry(id);
            let reporter = reporter.or_insert_with_key(|id| Reporter::new(&self.pusher, id));
            match self.monitor.is_sending(&app.webhook_name()) {
                true => has_published |= reporter.report(departure_delay).await,
                false => reporter.stand_by(),
            }
        }
        has_published
    }

    fn webhook(&self, app: &App) -> Option<(String, Webhook)> {
        let format = Arc::new(PusherRequests {
            key: app.config.key.clone(),
            secret: app.secrets.first()?.clone(),
        });
        let endpoint = Endpoint::with_format(app.config.webhook.as_ref()?, format).ok()?;
        let webhook = Webhook {
            endpoint: endpoint.with_options(app.config.webhook_options.clone()),
            public_scope: Some(format!("pusher:{}", app.config.name)),
            selection: Selection {
                scope: self.pusher.webhook_topic(&app.config.id).to_string(),
                claims: Claims::anonymous(),
            },
        };
        Some((app.webhook_name(), webhook))
    }
}
