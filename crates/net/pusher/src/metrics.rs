//! The `tidings_pusher_*` metrics, and the log of rejections.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tidings_http::metrics::add;
use tracing::warn;

use crate::rejection::{Cause, Rejection};

/// Anyone can cause a rejection, so each cause is logged at most this often for an application.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

type Labels<const N: usize> = [(&'static str, String); N];

#[derive(Debug)]
pub(crate) struct Metrics {
    connections: Family<Labels<1>, Gauge>,
    events: Family<Labels<2>, Counter>,
    lost: Family<Labels<1>, Counter>,
    refused: Family<Labels<2>, Counter>,
}

/// The series of one application.
#[derive(Debug)]
pub(crate) struct AppMetrics {
    pub(crate) connections: Gauge,
    pub(crate) server_events: Counter,
    pub(crate) client_events: Counter,
    pub(crate) lost: Counter,
    pub(crate) rejections: Rejections,
}

/// Counts and logs the rejections of one application, or of those that name none.
#[derive(Debug)]
pub(crate) struct Rejections {
    app: String,
    counters: [Counter; Cause::NAMES.len()],
    logged_at: Mutex<[Option<Instant>; Cause::NAMES.len()]>,
}

impl Metrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("tidings_pusher");
        Self {
            connections: add(registry, "connections", "Open sockets"),
            events: add(registry, "events", "Events published, counted per channel"),
            lost: add(
                registry,
                "lost",
                "Sockets closed because they lost an event",
            ),
            refused: add(registry, "refused", "Rejected requests and frames"),
        }
    }

    pub(crate) fn of_app(&self, name: &str) -> AppMetrics {
        let app = [("app", name.to_owned())];
        let events = |origin: &str| {
            let labels = [app[0].clone(), ("origin", origin.to_owned())];
            self.events.get_or_create_owned(&labels)
        };
        AppMetrics {
            connections: self.connections.get_or_create_owned(&app),
            server_events: events("server"),
            client_events: events("client"),
            lost: self.lost.get_or_create_owned(&app),
            rejections: self.rejections(name),
        }
    }

    pub(crate) fn rejections(&self, app: &str) -> Rejections {
        let counter = |cause: &str| {
            let labels = [("app", app.to_owned()), ("cause", cause.to_owned())];
            self.refused.get_or_create_owned(&labels)
        };
        Rejections {
            app: app.to_owned(),
            counters: Cause::NAMES.map(counter),
            logged_at: Mutex::default(),
        }
    }
}

impl Rejections {
    pub(crate) fn record(&self, rejection: &Rejection) {
        let index = rejection.cause as usize;
        self.counters[index].inc();
        let logged_at = &mut mutex::lock(&self.logged_at)[index];
        if logged_at.is_none_or(|time| time.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            let cause = Cause::NAMES[index];
            let message = &rejection.message;
            warn!(app = self.app, cause, "refused a Pusher client: {message}");
        }
    }

    /// The count of each cause that has occurred.
    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        let counts = self.counters.iter().map(Counter::get);
        let by_cause = Cause::NAMES.into_iter().zip(counts);
        by_cause.filter(|(_, count)| *count > 0).collect()
    }
}
