//! The `tidings_stream_*` metrics.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tidings_http::metrics::add;
use wire::GapReason;

/// The values of the `face` label.
const TRANSPORTS: [&str; 6] = [
    "hold",
    "ndjson",
    "pusher",
    "sse",
    "websocket",
    "webtransport",
];

type Labels<const N: usize> = [(&'static str, &'static str); N];

/// Why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The server closed it.
    Closed,
    /// The client disconnected.
    Left,
    /// The client stopped reading.
    Stalled,
}

/// What a frame carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameKind {
    /// A heartbeat.
    Beat,
    /// A batch of items.
    Changes,
}

/// The metrics of streams and WebSockets. Clones share them.
#[derive(Clone, Debug)]
pub struct StreamMetrics {
    open: Family<Labels<1>, Gauge>,
    ended: Family<Labels<2>, Counter>,
    frames: Family<Labels<2>, Counter>,
    gaps: Family<Labels<1>, Counter>,
    refused: Family<Labels<1>, Counter>,
    pub(crate) departed: Counter,
    pub(crate) revoked: Counter,
    pub(crate) turned_away: Counter,
    pub(crate) unsent_closings: Counter,
    pub(crate) watches: Gauge,
    pub(crate) withheld: Counter,
}

impl StreamMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let it = registry.sub_registry_with_prefix("tidings_stream");
        let metrics = Self {
            open: add(it, "open", "Open streams and WebSockets"),
            ended: add(it, "ended", "Ended streams and WebSockets"),
            frames: add(it, "frames", "Frames sent, counted per recipient"),
            gaps: add(it, "gaps", "Gaps reported"),
            refused: add(it, "refused", "Rejected client frames"),
            departed: add(it, "departed", "Blocked watches that left their cohort"),
            revoked: add(it, "revoked", "Watches ended by a loss of permission"),
            turned_away: add(it, "turned_away", "Connections shed by a busy worker"),
            unsent_closings: add(it, "unsaid", "Closing messages lost to a stalled client"),
            watches: add(it, "watches", "Active watches"),
            withheld: add(it, "withheld", "Changes skipped for lack of permission"),
        };
        metrics.begin_at_zero();
        metrics
    }

    /// Creates the series, because a rate misses the first count of one that appears with it.
    fn begin_at_zero(&self) {
        for face in TRANSPORTS.map(|transport| ("face", transport)) {
            drop(self.open.get_or_create(&[face]));
            for cause in ["closed", "left", "stalled"] {
                drop(self.ended.get_or_create(&[face, ("cause", cause)]));
            }
            for kind in ["beat", "changes"] {
                drop(self.frames.get_or_create(&[face, ("kind", kind)]));
            }
        }
        for reason in GapReason::ALL {
            drop(self.gaps.get_or_create(&[("reason", reason.as_str())]));
        }
        // Most error codes never apply to a frame.
        for code in ["bad-frame", "rate-limited"] {
            drop(self.refused.get_or_create(&[("code", code)]));
        }
    }

    /// Counts a new connection.
    pub fn opened(&self, transport: &'static str) {
        self.open.get_or_create(&[("face", transport)]).inc();
    }

    /// Counts the end of a connection.
    pub fn closed(&self, transport: &'static str, end: End) {
        let cause = match end {
            End::Closed => "closed",
            End::Left => "left",
            End::Stalled => "stalled",
        };
        let labels = [("face", transport), ("cause", cause)];
        self.open.get_or_create(&[labels[0]]).dec();
        self.ended.get_or_create(&labels).inc();
    }

    /// Counts `copies` of a frame.
    pub fn sent(&self, transport: &'static str, kind: FrameKind, copies: u64) {
        let kind = match kind {
            FrameKind::Beat => "beat",
            FrameKind::Changes => "changes",
        };
        if copies > 0 {
            let labels = [("face", transport), ("kind", kind)];
            self.frames.get_or_create(&labels).inc_by(copies);
        }
    }

    /// Counts a gap.
    pub fn gap(&self, reason: GapReason) {
        let labels = [("reason", reason.as_str())];
        self.gaps.get_or_create(&labels).inc();
    }

    /// Counts a rejected WebSocket frame.
    pub fn refused(&self, code: &'static str) {
        self.refused.get_or_create(&[("code", code)]).inc();
    }

    /// The number of `watches`, and of open connections by transport.
    pub fn gauges(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let open = TRANSPORTS.map(|it| (it, self.open.get_or_create(&[("face", it)]).get()));
        [("watches", self.watches.get())].into_iter().chain(open)
    }

    /// The number of frames with changes that were written so far.
    pub fn delivered(&self) -> u64 {
        let labels = TRANSPORTS.map(|it| [("face", it), ("kind", "changes")]);
        let counts = labels.map(|labels| self.frames.get_or_create(&labels).get());
        counts.iter().sum()
    }
}
