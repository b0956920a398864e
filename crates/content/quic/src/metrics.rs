//! What the Mark face counts, under names that begin with `tidings_mark_`.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Metric, Registry};
use wire::GapReason;

use crate::limits::Limit;

/// A request by its verb and the status of its answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Answered {
    verb: &'static str,
    status: &'static str,
}

/// The bound that somebody was over.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Refused {
    limit: &'static str,
}

/// What kind of block was written.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Written {
    kind: &'static str,
}

/// Why a watcher was told of a gap.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Told {
    reason: &'static str,
}

/// How a watch ended.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Ended {
    cause: &'static str,
}

impl Refused {
    const fn of(limit: Limit) -> Self {
        Self {
            limit: limit.as_str(),
        }
    }
}

impl Told {
    const fn of(reason: GapReason) -> Self {
        Self {
            reason: reason.as_str(),
        }
    }
}

impl Ended {
    const fn of(end: WatchEnd) -> Self {
        Self {
            cause: end.as_str(),
        }
    }
}

/// What a block says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BlockKind {
    Acknowledgement,
    Event,
    Heartbeat,
    Last,
}

impl BlockKind {
    const ALL: [Self; 4] = [
        Self::Acknowledgement,
        Self::Event,
        Self::Heartbeat,
        Self::Last,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Acknowledgement => "acknowledgement",
            Self::Event => "event",
            Self::Heartbeat => "heartbeat",
            Self::Last => "last",
        }
    }
}

/// How a watch ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchEnd {
    Closing,
    Left,
    Resync,
    Revoked,
    Stalled,
}

impl WatchEnd {
    const ALL: [Self; 5] = [
        Self::Closing,
        Self::Left,
        Self::Resync,
        Self::Revoked,
        Self::Stalled,
    ];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Closing => "closing",
            Self::Left => "left",
            Self::Resync => "resync",
            Self::Revoked => "revoked",
            Self::Stalled => "stalled",
        }
    }
}

/// The counters; clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    pub(crate) aged: Counter,
    pub(crate) connections: Gauge,
    pub(crate) handshakes: Counter,
    pub(crate) handshakes_failed: Counter,
    pub(crate) retries: Counter,
    pub(crate) request_bytes: Counter,
    pub(crate) answer_bytes: Counter,
    pub(crate) malformed: Counter,
    pub(crate) unsaid: Counter,
    pub(crate) watches: Gauge,
    pub(crate) withheld: Counter,
    requests: Family<Answered, Counter>,
    refusals: Family<Refused, Counter>,
    /// By [`BlockKind`]: a look into a family per block and watcher would cost more than the block.
    blocks: [Counter; BlockKind::ALL.len()],
    block_bytes: Counter,
    gaps: Family<Told, Counter>,
    watches_ended: Family<Ended, Counter>,
}

impl Metrics {
    /// Makes the counters known to `registry`.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let mark = registry.sub_registry_with_prefix("tidings_mark");
        let blocks: Family<Written, Counter> = add(mark, "blocks", "Blocks written to watches");
        let metrics = Self {
            aged: add(
                mark,
                "connections_aged",
                "Connections closed at their maximum lifetime",
            ),
            connections: add(
                mark,
                "connections",
                "Open connections, including WebTransport",
            ),
            handshakes: add(mark, "handshakes", "Handshakes completed"),
            handshakes_failed: add(mark, "handshakes_failed", "Failed handshakes"),
            retries: add(
                mark,
                "address_proofs",
                "QUIC Retry packets sent for address validation",
            ),
            requests: add(mark, "requests", "Completed requests"),
            refusals: add(mark, "refusals", "Rejections at a limit"),
            malformed: add(mark, "malformed", "Malformed requests"),
            request_bytes: add(mark, "request_bytes", "Request bytes received"),
            answer_bytes: add(mark, "answer_bytes", "Response bytes sent"),
            unsaid: add(mark, "unsaid", "Final blocks lost to an absent client"),
            watches: add(mark, "watches", "Active watches"),
            watches_ended: add(mark, "watches_ended", "Ended watches"),
            blocks: BlockKind::ALL.map(|kind| {
                blocks.get_or_create_owned(&Written {
                    kind: kind.as_str(),
                })
            }),
            block_bytes: add(mark, "block_bytes", "Bytes of blocks written"),
            withheld: add(mark, "withheld", "Changes withheld by read permissions"),
            gaps: add(mark, "gaps", "Gaps reported"),
        };
        metrics.begin_at_zero();
        metrics
    }

    /// Makes every label known that can come up: a series that appears with its first count is
    /// one whose first count no rate shows.
    fn begin_at_zero(&self) {
        for limit in Limit::ALL {
            self.refusals.get_or_create(&Refused::of(limit)).inc_by(0);
        }
        for reason in GapReason::ALL {
            self.gaps.get_or_create(&Told::of(reason)).inc_by(0);
        }
        for end in WatchEnd::ALL {
            self.watches_ended.get_or_create(&Ended::of(end)).inc_by(0);
        }
    }

    pub(crate) fn answered(&self, verb: &'static str, status: &'static str) {
        self.requests
            .get_or_create(&Answered { verb, status })
            .inc();
    }

    pub(crate) fn refused(&self, limit: Limit) {
        self.refusals.get_or_create(&Refused::of(limit)).inc();
    }

    /// Counts a block of `len` bytes that was written to `count` watches.
    pub(crate) fn wrote_blocks(&self, kind: BlockKind, count: usize, len: usize) {
        self.blocks[kind as usize].inc_by(count as u64);
        self.block_bytes.inc_by((count * len) as u64);
    }

    pub(crate) fn told_gap(&self, reason: GapReason) {
        self.gaps.get_or_create(&Told::of(reason)).inc();
    }

    pub(crate) fn watch_ended(&self, end: WatchEnd) {
        self.watches_ended.get_or_create(&Ended::of(end)).inc();
    }
}

fn add<M>(registry: &mut Registry, name: &str, help: &str) -> M
where
    M: Metric + Clone + Default,
{
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}
