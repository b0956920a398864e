//! The metrics of webhooks.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::status::{Monitor, State, Status};

impl Monitor {
    /// A new monitor, whose metrics are in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let monitor = Self::default();
        let registry = registry.sub_registry_with_prefix("tidings_webhook");
        registry.register_collector(Box::new(monitor.clone()));
        monitor
    }
}

impl Collector for Monitor {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut families = Families {
            encoder,
            statuses: self.statuses(),
        };
        families.encode("items", "Items that the receiver has accepted.", |status| {
            ConstCounter::new(status.items)
        })?;
        families.encode("gaps", "Gaps in place of lost items.", |status| {
            ConstCounter::new(status.gaps)
        })?;
        families.encode(
            "failures",
            "Failed attempts to post, to subscribe or to save the cursor.",
            |status| ConstCounter::new(status.failures),
        )?;
        families.encode(
            "lag_seconds",
            "The time since the receiver was last up to date.",
            |status| ConstGauge::new(status.lag_seconds()),
        )?;
        families.encode(
            "active",
            "1 if this node sends the webhook, and its last attempt succeeded.",
            |status| ConstGauge::new(i64::from(status.state == State::Active)),
        )?;
        families.encode_last_errors()
    }
}

struct Families<'a> {
    encoder: DescriptorEncoder<'a>,
    statuses: Vec<Status>,
}

impl Families<'_> {
    /// Encodes a series for each webhook.
    fn encode<M: EncodeMetric>(
        &mut self,
        name: &str,
        help: &str,
        metric: impl Fn(&Status) -> M,
    ) -> fmt::Result {
        let kind = metric(&Status::default()).metric_type();
        let mut family = self.encoder.encode_descriptor(name, help, None, kind)?;
        for status in &self.statuses {
            metric(status).encode(family.encode_family(&[("webhook", &*status.name)])?)?;
        }
        Ok(())
    }

    fn encode_last_errors(&mut self) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(
            "last_error_timestamp_seconds",
            "The Unix time of the last failure. Its `cause` is an HTTP status, `connection`, \
             `timeout`, `source` or `storage`.",
            None,
            MetricType::Gauge,
        )?;
        for status in &self.statuses {
            if let Some(error) = &status.last_error {
                let labels = [("webhook", &*status.name), ("cause", &*error.cause)];
                ConstGauge::new(error.at_ms / 1000).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
