//! What held streams and the proxy in front of back ends count.

use std::fmt;
use std::sync::Arc;

use holds::Hub;
use holds::finite::{self, Streams};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use proxy::Proxy;

use super::sources::Encoder;

/// The held streams of this node.
#[derive(Debug)]
pub(super) struct HoldMetrics(pub(super) Hub);

impl Collector for HoldMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut to = Encoder(encoder);
        let stats = self.0.stats();
        let help = "Held streams, counted once per subscribed channel.";
        to.gauge("held", help, stats.held as u64)?;
        let help = "Size of the replay buffers in bytes.";
        to.gauge("kept_bytes", help, stats.kept_bytes as u64)?;
        let help = "Out-of-order items waiting for their predecessor.";
        to.gauge("waiting", help, stats.waiting as u64)?;
        for (name, help, value) in [
            ("published", "Items published.", stats.published),
            ("repeated", "Duplicate items dropped.", stats.repeated),
            (
                "orphaned",
                "Items delivered after a gap because their predecessor did not arrive.",
                stats.orphaned,
            ),
            (
                "refused_waiting",
                "Items refused because the reorder queue was full.",
                stats.refused_waiting,
            ),
            ("failed", "Items whose journal write failed.", stats.failed),
            (
                "evicted",
                "Replay items evicted by a size limit.",
                stats.evicted,
            ),
            ("resumed", "Streams resumed without a gap.", stats.resumed),
            (
                "recovered",
                "Slow streams that caught up by replay.",
                stats.recovered,
            ),
            ("gaps", "Gaps reported to subscribers.", stats.gaps),
        ] {
            to.counter(name, help, value)?;
        }
        let finite = self.0.finite().map(Streams::stats).unwrap_or_default();
        encode_finite(&mut to, &finite)
    }
}

fn encode_finite(to: &mut Encoder<'_>, stats: &finite::Stats) -> fmt::Result {
    let help = "Finite streams that have not expired.";
    let states = [
        ("open", stats.open),
        ("closed", stats.closed),
        ("failed", stats.failed),
    ];
    to.gauges(("finite_streams", "state"), help, states)?;
    let help = "Size of the finite streams in bytes.";
    to.gauge("finite_bytes", help, stats.bytes)?;
    to.counters(
        ("finite_refused", "limit"),
        "Finite streams and publications refused at a limit.",
        [
            ("finite_streams", stats.refused_streams),
            ("finite_stream_bytes", stats.refused_stream_bytes),
            ("finite_bytes", stats.refused_bytes),
        ],
    )
}

/// The proxy in front of back ends.
#[derive(Debug)]
pub(crate) struct ProxyMetrics(pub(crate) Arc<Proxy>);

impl Collector for ProxyMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut to = Encoder(encoder);
        let stats = self.0.stats();
        for (name, help, value) in [
            ("answered", "Backend responses received.", stats.answered),
            ("connected", "Backend connections opened.", stats.connected),
            (
                "queued",
                "Backend connections that waited, usually for a full listen backlog.",
                stats.queued,
            ),
            ("cut", "Truncated backend responses.", stats.cut),
            (
                "repeated",
                "Requests retried on a new connection.",
                stats.repeated,
            ),
            ("tunnels", "Connections upgraded to tunnels.", stats.tunnels),
            (
                "uploads_cut",
                "Uploads aborted by the client.",
                stats.uploads_cut,
            ),
        ] {
            to.counter(name, help, value)?;
        }
        to.counters(
            ("failures", "cause"),
            "Requests without a backend response.",
            [
                ("broken", stats.broken),
                ("refused", stats.refused),
                ("silent", stats.silent),
                ("unreachable", stats.unreachable),
            ],
        )
    }
}
