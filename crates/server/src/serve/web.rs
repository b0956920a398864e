//! The web faces within the server: what they draw on, what runs beside them, how they leave.
//!
//! The channels live as long as their listener: they are swept while it serves, and while it
//! drains their members leave in batches, so that whoever is still here hears of each.

mod health;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use channels::limits::SWEEP_INTERVAL;
use channels::{Hub, Now};
use futures_util::future::OptionFuture;
use prometheus_client::registry::Registry;
use pusher::AppConfig;
use storage::Disk;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use web::{BindError, Config, OptionalSources, StreamConfig, WebServer, WebTokens};
use webhooks::{Monitor, Webhook, Webhooks};

use self::health::Health;
use super::holds;
use crate::admin::Status;
use crate::config::Settings;
use crate::sources::Sources;

/// Members that leave at once in a drain: at four batches a second a large site has left within
/// the window of its goodbyes, and no announcement holds up the events.
const LEAVES_MAX: usize = 4_096;

/// A listener and its channels.
pub(super) struct WebFaces {
    server: Arc<WebServer>,
    webhooks: Arc<Webhooks>,
    pusher: Option<Arc<pusher::Service>>,
    hub: Hub,
    holds: ::holds::Hub,
    /// What the channels and the holds count their time from.
    began: Instant,
}

/// The parts of a listener that a reload changes.
pub(super) struct Reloadable {
    server: Arc<WebServer>,
    webhooks: Arc<Webhooks>,
    pusher: Option<Arc<pusher::Service>>,
}

impl Reloadable {
    pub(super) const fn has_pusher(&self) -> bool {
        self.pusher.is_some()
    }

    /// Runs exactly these webhooks, and serves exactly these applications.
    pub(super) async fn apply(&self, webhooks: BTreeMap<String, Webhook>, apps: Vec<AppConfig>) {
        if let Some(pusher) = &self.pusher {
            pusher.apply(apps).await;
            self.server.recheck_permissions();
        }
        self.webhooks.apply(webhooks).await;
    }
}

/// What is under way when a listener can't be had, and the setting that moves this one.
fn way_out(error: &BindError, settings: &Settings) -> &'static str {
    match error {
        BindError::Socket { addr, .. } if Some(*addr) == settings.http => {
            "serve HTTP (set `--http` to another address or `off`)"
        }
        BindError::Socket { addr, .. } if Some(*addr) == settings.publish_listen() => {
            "serve GRIP publishing (set `holds.publish_listen` to another address or `off`)"
        }
        BindError::Socket { .. } => "serve the proxy (set `--listen` to another address)",
        _ => "serve HTTP",
    }
}

impl WebFaces {
    /// Listens on `addr`. Blocks on the disk.
    pub(super) fn bind(
        addr: SocketAddr,
        settings: &Settings,
        sources: &Sources,
        web_tokens: Option<WebTokens>,
        status: &Arc<Status>,
        registry: &mut Registry,
    ) -> anyhow::Result<Self> {
        let storage = Disk::open(&settings.data)
            .map(Arc::new)
            .with_context(|| format!("open {}", settings.data.display()))?;
        let config = Config {
            addr,
            certificate: settings.tls.then(|| sources.certificate.clone()),
            limits: settings.web_limits.clone(),
            memory: sources.memory.clone(),
            origins: settings.origins()?,
            storage: storage.clone(),
            web_tokens,
            token_cookie: settings.token_cookie.clone(),
            streams: StreamConfig {
                build: settings.build.clone(),
                channels: Some(sources.channels.clone()),
                holds: Some(sources.holds.clone()),
                query_tokens: settings.query_tokens,
            },
            front: holds::front(settings, sources, registry)?,
            publish: settings.publish_listen(),
        };
        let (store, authority) = (sources.documents.store.clone(), sources.authority.clone());
        let monitor = Monitor::register(registry);
        status.watch_webhooks(monitor.clone());
        let optional = OptionalSources {
            demo: settings.demo.clone(),
            events: sources.events.clone(),
            pusher: sources.pusher.clone(),
            database: sources.database.clone(),
            search_index: Some(settings.data.join(".tidings/search")),
            webhooks: monitor.clone(),
        };
        let mut deployment = settings.deployment.http()?;
        deployment.readiness = Some(status.readiness());
        deployment.tenant_claim.clone_from(&settings.tenant_claim);
        if let Some(login) = settings.login()? {
            deployment.logins = Some(Arc::new(web::Logins::new(login, registry)));
        }
        let bound =
            WebServer::bind_with_sources(config, store, authority, registry, optional, deployment);
        let server = bound.map_err(|error| {
            let way_out = way_out(&error, settings);
            anyhow::Error::new(error).context(way_out)
        })?;
        let bus = sources.bus.clone();
        let service = |pusher| {
            let service =
                pusher::Service::new(pusher, storage.clone(), bus.clone(), monitor.clone());
            Arc::new(service)
        };
        let pusher = sources.pusher.clone().map(service);
        let webhooks = Webhooks::new(server.sources().clone(), storage, bus, monitor);
        Ok(Self {
            pusher,
            webhooks: webhooks.with_health(Health::new(sources)).into(),
            server: Arc::new(server),
            hub: sources.channels.clone(),
            holds: sources.holds.clone(),
            began: Instant::now(),
        })
    }

    /// The listener.
    pub(super) const fn server(&self) -> &Arc<WebServer> {
        &self.server
    }

    pub(super) fn reloadable(&self) -> Reloadable {
        Reloadable {
            server: self.server.clone(),
            webhooks: self.webhooks.clone(),
            pusher: self.pusher.clone(),
        }
    }

    /// Serves until `leave` is cancelled, then drains and returns. Not cancel-safe.
    pub(super) async fn run(&self, leave: &CancellationToken) {
        let over = CancellationToken::new();
        let pusher = self.pusher.as_deref();
        let pusher_running = OptionFuture::from(pusher.map(pusher::Service::run));
        let serving = async {
            tokio::select! {
                () = self.server.run(leave.clone()) => {}
                () = self.look_after_channels(leave) => {}
                Some(never) = pusher_running => match never {},
            }
            // Nobody publishes any more.
            over.cancel();
        };
        tokio::join!(serving, holds::look_after(&self.holds, self.began, &over));
        let pusher_stopped = OptionFuture::from(pusher.map(pusher::Service::stop));
        tokio::join!(self.webhooks.stop(), pusher_stopped);
        self.hub.close();
        self.holds.close();
    }

    /// Keeps leases and announcements going for ever.
    async fn look_after_channels(&self, leave: &CancellationToken) {
        // A reload can add the first channel.
        while self.hub.declarations().iter().next().is_none() {
            tokio::time::sleep(auth::POLL_INTERVAL).await;
        }
        let mut ticks = interval(SWEEP_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if leave.is_cancelled() {
                self.hub.drain();
                self.hub.announce_leaves(LEAVES_MAX, self.now());
            } else {
                self.hub.sweep(self.now());
            }
        }
    }

    fn now(&self) -> Now {
        let unix = SystemTime::now().duration_since(UNIX_EPOCH);
        let unix_ms = unix.map_or(0, |since: Duration| since.as_millis());
        Now {
            elapsed: self.began.elapsed(),
            unix_ms: u64::try_from(unix_ms).unwrap_or(u64::MAX),
        }
    }
}
