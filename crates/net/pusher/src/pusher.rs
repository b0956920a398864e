//! The applications of one node, and their hub.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Instant;

use channels::{
    ChannelSource, Environment, Event, Hub, NewEvent, Now, Outcome, Payload, Question, Sender,
    Topic, Verdict,
};
use jiff::Timestamp;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use source::{BoxFuture, Principal};

use crate::app::{App, AppConfig};
use crate::metrics::{Metrics, Rejections};
use crate::names::ChannelName;
use crate::topics::{self, Class};

/// The applications of one node. Clones share them. A [`Service`](crate::Service) must run beside
/// whatever serves them.
#[derive(Clone, Debug)]
pub struct Pusher(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    channels: ChannelSource,
    /// By ID.
    apps: RwLock<BTreeMap<String, Arc<App>>>,
    metrics: Metrics,
    /// For clients that name no known application.
    rejections: Rejections,
}

impl Pusher {
    /// `hub` must have exactly [`declarations`](crate::declarations).
    pub fn new(hub: Hub, apps: Vec<AppConfig>, registry: &mut Registry) -> Self {
        let metrics = Metrics::register(registry);
        let environment = Arc::new(Clock(Instant::now()));
        let pusher = Self(Arc::new(Shared {
            channels: ChannelSource { hub, environment },
            apps: RwLock::default(),
            rejections: metrics.rejections(""),
            metrics,
        }));
        pusher.set_apps(apps);
        pusher
    }

    /// Replaces the applications. A socket notices with its next frame or permission check.
    pub fn set_apps(&self, configs: Vec<AppConfig>) {
        let apps = configs.into_iter().map(|config| {
            let metrics = self.0.metrics.of_app(&config.name);
            (config.id.clone(), App::new(config, metrics))
        });
        *self.0.apps.write().unwrap_or_else(PoisonError::into_inner) = apps.collect();
    }

    /// The channels of all applications.
    pub fn hub(&self) -> &Hub {
        &self.0.channels.hub
    }

    /// An object for each application, for the console.
    pub fn report(&self) -> Vec<Value> {
        let report = |app: &Arc<App>| {
            json!({
                "name": app.config.name,
                "id": app.config.id,
                "client_events": app.config.client_events,
                "has_webhook": app.config.webhook.is_some(),
                "connections": app.metrics.connections.get(),
                "events": app.metrics.server_events.get(),
                "client_events_sent": app.metrics.client_events.get(),
                "lost": app.metrics.lost.get(),
                "refused": app.metrics.rejections.counts(),
            })
        };
        self.apps().values().map(report).collect()
    }

    pub(crate) fn apps(&self) -> RwLockReadGuard<'_, BTreeMap<String, Arc<App>>> {
        self.0.apps.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn app(&self, id: &str) -> Option<Arc<App>> {
        self.apps().get(id).cloned()
    }

    pub(crate) fn find_app(&self, matches: impl Fn(&AppConfig) -> bool) -> Option<Arc<App>> {
        let apps = self.apps();
        apps.values().find(|app| matches(&app.config)).cloned()
    }

    pub(crate) fn channels(&self) -> &ChannelSource {
        &self.0.channels
    }

    pub(crate) fn unknown_app_rejections(&self) -> &Rejections {
        &self.0.rejections
    }

    pub(crate) fn now(&self) -> Now {
        self.0.channels.environment.now()
    }

    /// An event that every subscriber of `topic` receives, except the socket `excluded`.
    pub(crate) fn event(
        &self,
        topic: Topic,
        data: Payload,
        excluded: Option<Arc<str>>,
    ) -> NewEvent {
        let mut sender = Sender::default();
        sender.exclude = excluded;
        let event = self
            .hub()
            .prepare(topic, topics::EVENT, data, sender, self.now());
        event.expect("every class declares the event")
    }

    /// The last event that was triggered on a cache channel, unless it has expired.
    pub(crate) fn cached_event(&self, app_id: &str, channel: &ChannelName) -> Option<Event> {
        let topic = Class::Cache.topic(self.hub(), app_id, channel.as_str());
        self.hub().history(&topic, 1).0.pop()
    }
}

/// The hub has no policies, so it needs only the time since this instant.
#[derive(Debug)]
struct Clock(Instant);

impl Environment for Clock {
    fn now(&self) -> Now {
        Now {
            elapsed: self.0.elapsed(),
            unix_ms: Timestamp::now().as_millisecond().try_into().unwrap_or(0),
        }
    }

    fn ask(&self, _: Question, _: Principal) -> BoxFuture<Outcome> {
        Box::pin(std::future::ready(Verdict::Denied.into()))
    }

    fn forget_outcomes(&self) {}
}
