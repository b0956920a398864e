//! Collectors that ask what keeps numbers of its own.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use auth::Authority;
use documents::{Change, FileStore, Store};
use feed::Feed;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use quota::Memory;
use wire::GapReason;

/// Writes one metric after the other.
pub(super) struct Encoder<'a>(pub(super) DescriptorEncoder<'a>);

impl Encoder<'_> {
    pub(super) fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.one(name, help, &ConstCounter::new(value))
    }

    pub(super) fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.one(name, help, &ConstGauge::new(value))
    }

    fn one(&mut self, name: &str, help: &str, metric: &dyn EncodeMetric) -> fmt::Result {
        let encoder = self
            .0
            .encode_descriptor(name, help, None, metric.metric_type())?;
        metric.encode(encoder)
    }

    /// A counter with one series per value of `label`.
    pub(super) fn counters<const N: usize>(
        &mut self,
        (name, label): (&str, &'static str),
        help: &str,
        values: [(&'static str, u64); N],
    ) -> fmt::Result {
        self.family((name, label), help, values, ConstCounter::new)
    }

    /// A gauge with one series per value of `label`.
    pub(super) fn gauges<const N: usize>(
        &mut self,
        (name, label): (&str, &'static str),
        help: &str,
        values: [(&'static str, u64); N],
    ) -> fmt::Result {
        self.family((name, label), help, values, ConstGauge::new)
    }

    fn family<M: EncodeMetric, const N: usize>(
        &mut self,
        (name, label): (&str, &'static str),
        help: &str,
        values: [(&'static str, u64); N],
        metric: fn(u64) -> M,
    ) -> fmt::Result {
        let kind = metric(0).metric_type();
        let mut family = self.0.encode_descriptor(name, help, None, kind)?;
        for (of, value) in values {
            let labels = [(label, of)];
            metric(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

/// The store of documents.
#[derive(Debug)]
pub(crate) struct DocumentsMetrics {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) files: Option<FileStore>,
    /// How long the store took to open.
    pub(crate) opening: Duration,
}

impl Collector for DocumentsMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut to = Encoder(encoder);
        let health = self.store.health();
        to.gauge(
            "stored",
            "Documents, including archived ones.",
            health.documents as u64,
        )?;
        to.gauge(
            "poisoned",
            "1 while writes are refused until a restart.",
            health.poisoned.is_some().into(),
        )?;
        to.gauge(
            "unavailable",
            "1 while the bucket or the upstream server is unreachable.",
            self.store.outage().is_some().into(),
        )?;
        to.one(
            "opening_seconds",
            "Time taken to open the store.",
            &ConstGauge::new(self.opening.as_secs_f64()),
        )?;
        let Some(files) = &self.files else {
            return Ok(());
        };
        let (stats, report) = (files.stats(), files.report());
        to.counter(
            "broken_chains",
            "VERSIONS responses that reported a broken hash chain.",
            stats.chains_broken,
        )?;
        to.counter(
            "edits_by_hand",
            "Current versions found modified outside the server.",
            stats.edits_by_hand,
        )?;
        to.gauge(
            "opening_set_aside",
            "Unverifiable files quarantined at startup.",
            report.set_aside.len() as u64,
        )?;
        to.gauge(
            "opening_taken_back",
            "Incomplete writes rolled back at startup.",
            report.taken_back as u64,
        )?;
        to.gauge(
            "opening_new_epoch",
            "1 if startup began a new epoch.",
            report.new_epoch.is_some().into(),
        )
    }
}

/// The feed of one source.
#[derive(Debug)]
pub(crate) struct FeedMetrics(pub(crate) Feed<Change>);

impl Collector for FeedMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut to = Encoder(encoder);
        let stats = self.0.stats();
        to.counter("published", "Changes published.", stats.published)?;
        to.counter("touched", "Matches of a change to a watch.", stats.touched)?;
        to.gauge(
            "subscriptions",
            "Active subscriptions. A cohort of watches shares one.",
            stats.subscriptions as u64,
        )?;
        to.gauge("head", "Latest sequence number.", self.0.head().seq.get())?;
        to.counters(
            ("gaps", "reason"),
            "Gaps on active subscriptions.",
            [
                (GapReason::Epoch.as_str(), stats.gaps_epoch),
                (GapReason::Hole.as_str(), stats.gaps_hole),
                (GapReason::Lapped.as_str(), stats.gaps_lapped),
            ],
        )?;
        to.counters(
            ("cursors_refused", "reason"),
            "Failed attempts to resume from a cursor.",
            [
                (GapReason::Ahead.as_str(), stats.refused_ahead),
                (GapReason::Epoch.as_str(), stats.refused_epoch),
                (GapReason::TooOld.as_str(), stats.refused_too_old),
            ],
        )
    }
}

/// The journal of one source.
#[derive(Debug)]
pub(crate) struct JournalMetrics(pub(crate) FileStore);

impl Collector for JournalMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut to = Encoder(encoder);
        let stats = self.0.stats().journal;
        to.counter(
            "syncs",
            "Batches committed, with one fsync each.",
            stats.batches,
        )?;
        to.counter("failures", "Batches that failed to commit.", stats.failures)?;
        to.counter("records", "Records committed.", stats.records)?;
        to.counter("written_bytes", "Bytes committed.", stats.bytes)?;
        to.counters(
            ("refusals", "limit"),
            "Records refused at a limit.",
            [("queue_bytes", stats.refusals)],
        )
    }
}

/// The grants in force.
#[derive(Debug)]
pub(crate) struct AuthMetrics(pub(crate) Authority);

impl Collector for AuthMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut to = Encoder(encoder);
        let grants = self.0.current();
        let stale = self.0.problem().is_some();
        to.gauge(
            "tokens",
            "Tokens loaded, including expired ones.",
            grants.token_count() as u64,
        )?;
        to.gauge(
            "closed_places",
            "Read-protected paths.",
            grants.closed_count() as u64,
        )?;
        to.gauge(
            "stale",
            "1 while a failed reload leaves the previous permissions in effect.",
            stale.into(),
        )
    }
}

/// The memory budget.
#[derive(Debug)]
pub(crate) struct MemoryMetrics(pub(crate) Memory);

impl Collector for MemoryMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut to = Encoder(encoder);
        let Self(memory) = self;
        to.gauge(
            "resident_bytes",
            "Resident memory, sampled four times a second.",
            memory.resident_bytes(),
        )?;
        to.gauge(
            "budget_bytes",
            "The value of `limits.memory_bytes`; 0 is unlimited.",
            memory.budget_bytes(),
        )?;
        to.gauge(
            "largest_holder_bytes",
            "What is charged to the caller who holds the most, if that is 1 MiB or more. The \
             console names that caller.",
            memory
                .largest_holders()
                .first()
                .map_or(0, |(_, bytes)| *bytes),
        )?;
        to.counter(
            "ended_results",
            "Results that were ended because their caller held too much memory.",
            memory.ended_count(),
        )?;
        to.gauge(
            "over",
            "1 while the memory limit is exceeded.",
            memory.is_over().into(),
        )
    }
}
