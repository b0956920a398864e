//! The metrics of the event log, summed over its shards.

use std::fmt;

use events::EventLog;
use events::output::ShardStats;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::sources::Encoder;

#[derive(Debug)]
pub(super) struct EventMetrics(pub(super) EventLog);

impl Collector for EventMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (mut to, shards) = (Encoder(encoder), self.0.stats().shards);
        let sum = |figure: fn(&ShardStats) -> u64| shards.iter().map(figure).sum();
        to.gauge(
            "aggregates",
            "Aggregates that are not deleted.",
            sum(|it| it.aggregates),
        )?;
        to.gauge(
            "journal_bytes",
            "Size of the journal.",
            sum(|it| it.journal_bytes),
        )?;
        to.gauge(
            "index_bytes",
            "Size of the index.",
            sum(|it| it.index_bytes),
        )?;
        let help = "Estimated bytes that compaction would free.";
        to.gauge("reclaimable_bytes", help, sum(|it| it.reclaimable_bytes))?;
        to.gauge("subscribers", "Open watches.", sum(|it| it.subscribers))?;
        let help = "Shards that need a restart, or cannot follow their NATS stream.";
        to.gauge("failed_shards", help, sum(|it| it.problem.is_some().into()))?;
        to.counter("changes", "Committed changes.", sum(|it| it.changes))?;
        to.counter("syncs", "Group commits.", sum(|it| it.syncs))?;
        let help = "Trims and deletes that retention has made.";
        let removals = sum(|shard| shard.retention_removals);
        to.counter("retention_removals", help, removals)?;
        let help = "Passes of retention that failed, and will be repeated.";
        let failures = sum(|shard| shard.retention_failures);
        to.counter("retention_failures", help, failures)?;
        to.counter(
            "cut_off",
            "Watches ended as `too-slow`.",
            sum(|it| it.cut_off),
        )
    }
}
