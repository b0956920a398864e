//! The state that all workers of a listener share.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tidings_http::Context;
use tokio::sync::watch;

use crate::metrics::StreamMetrics;

/// Connection checks and heartbeats are grouped at this interval: a wake-up for each would cost
/// more than it does.
const TIMER_GRANULARITY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) context: Arc<Context>,
    pub(crate) metrics: StreamMetrics,
    /// The application's current build.
    pub(crate) build: watch::Sender<Option<Arc<str>>>,
    /// Each change makes the workers check the permissions of all connections.
    pub(crate) rechecks: watch::Sender<()>,
}

impl Shared {
    /// The time of a connection's next check, at most one heartbeat from `now`.
    pub(crate) fn next_check(&self, now: Instant) -> Instant {
        let interval = self.context.limits.streams.heartbeat;
        self.grouped_deadline(now, self.context.jittered(interval))
    }

    /// A time shortly before `interval` has passed `since`, which other timers share.
    pub(crate) fn grouped_deadline(&self, since: Instant, interval: Duration) -> Instant {
        let at = since + interval;
        let step = TIMER_GRANULARITY.min(interval / 8).as_nanos().max(1);
        at - Duration::from_nanos(((at - self.context.started).as_nanos() % step) as u64)
    }
}
