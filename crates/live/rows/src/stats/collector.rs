//! Encodes the statistics of each query as metrics.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::{MetricType, TypedMetric};

use super::Stats;
use super::recorder::{LAG_BOUNDS, QueryStats, TableStats};

/// Collects the metrics that have the label `query`.
#[derive(Debug)]
pub(crate) struct StatsCollector(pub(crate) Stats);

impl Collector for StatsCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut families = Families {
            encoder,
            queries: self.0.snapshot(),
        };
        let help =
            "Open subscriptions, or waiting shape requests. Excludes a channel's subscribers.";
        families.by_query("subscribers", help, |query| {
            ConstGauge::new(query.subscribers as i64)
        })?;
        families.by_query("results", "Distinct results kept up to date.", |query| {
            ConstGauge::new(query.results as i64)
        })?;
        let help = "Results that wait for the read budget.";
        families.by_query("slowed_results", help, |query| {
            ConstGauge::new(query.lagging.slowed as i64)
        })?;
        families.by_query("reads", "Database reads for results.", |query| {
            ConstCounter::new(query.reads)
        })?;
        families.by_query("unchanged_reads", "Reads that changed no row.", |query| {
            ConstCounter::new(query.unchanged_reads)
        })?;
        let help = "Rounds of reads that took at least `database.slow_read_ms`.";
        families.by_query("slow_reads", help, |query| {
            ConstCounter::new(query.slow_reads)
        })?;
        let help = "Time spent on reads, checks and subset snapshots, without the wait for a turn.";
        families.by_query("database_seconds", help, |query| {
            ConstCounter::new(query.database_seconds)
        })?;
        let help = "Results ended by a failed read, unless a parameter was invalid.";
        families.by_query("failures", help, |query| ConstCounter::new(query.failures))?;
        let help = "Reads that commits caused, by the first table that made the result stale.";
        families.by_table("table_reads", help, |table| table.reads)?;
        let help = "Commits that made at least 90% of the query's results stale, and at least 20.";
        families.by_table("wide_commits", help, |table| table.wide_commits)?;
        families.lag()
    }
}

struct Families<'a> {
    encoder: DescriptorEncoder<'a>,
    queries: Vec<QueryStats>,
}

impl Families<'_> {
    fn by_query<M: EncodeMetric + TypedMetric>(
        &mut self,
        name: &str,
        help: &str,
        metric: fn(&QueryStats) -> M,
    ) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(name, help, None, M::TYPE)?;
        for query in &self.queries {
            metric(query).encode(family.encode_family(&[("query", &*query.name)])?)?;
        }
        Ok(())
    }

    fn by_table(&mut self, name: &str, help: &str, count: fn(&TableStats) -> u64) -> fmt::Result {
        let kind = MetricType::Counter;
        let mut family = self.encoder.encode_descriptor(name, help, None, kind)?;
        for query in &self.queries {
            for (table, stats) in &query.tables {
                let labels = [("query", &*query.name), ("table", table.as_str())];
                ConstCounter::new(count(stats)).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }

    fn lag(&mut self) -> fmt::Result {
        let help = "Time from a commit's arrival to the end of the read that it caused.";
        let kind = MetricType::Histogram;
        let mut family = self
            .encoder
            .encode_descriptor("lag_seconds", help, None, kind)?;
        for QueryStats { name, lag, .. } in &self.queries {
            let buckets = Vec::from_iter(LAG_BOUNDS.into_iter().zip(lag.buckets));
            family
                .encode_family(&[("query", &**name)])?
                .encode_histogram::<NoLabelSet>(lag.sum_seconds, lag.count, &buckets, None)?;
        }
        Ok(())
    }
}
