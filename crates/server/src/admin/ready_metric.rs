//! The readiness of each component as a metric, so that alerts can name the cause.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::Status;

/// Collects `tidings_ready` and `tidings_warning`.
#[derive(Debug)]
pub(crate) struct ReadyMetric(pub(crate) Arc<Status>);

impl Collector for ReadyMetric {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "1 while the component's readiness check passes.";
        let mut family =
            encoder.encode_descriptor("tidings_ready", help, None, MetricType::Gauge)?;
        let report = self.0.server();
        for (name, state) in report.details["sources"].as_object().into_iter().flatten() {
            let labels = [("component", name.as_str())];
            let is_ready = i64::from(state["ready"] == true);
            family.encode_family(&labels)?.encode_gauge(&is_ready)?;
        }
        let help = "1 while /readyz reports a warning of this subject.";
        let mut family =
            encoder.encode_descriptor("tidings_warning", help, None, MetricType::Gauge)?;
        for (name, text) in report.details["warnings"].as_object().into_iter().flatten() {
            let labels = [("subject", name.as_str())];
            let is_active = i64::from(text.is_string());
            family.encode_family(&labels)?.encode_gauge(&is_active)?;
        }
        Ok(())
    }
}
