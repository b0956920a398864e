//! When the certificate ends.

use std::fmt;

use gate::Certificate;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;

use crate::validity;

/// The certificate in force.
#[derive(Debug)]
pub(crate) struct CertificateMetrics(pub(crate) Certificate);

impl Collector for CertificateMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(end) = validity::end(&self.0) else {
            return Ok(());
        };
        let ends = ConstGauge::new(end.as_second());
        let encoder = encoder.encode_descriptor(
            "not_after_seconds",
            "Expiry of the current certificate, in Unix seconds.",
            None,
            ends.metric_type(),
        )?;
        ends.encode(encoder)
    }
}
