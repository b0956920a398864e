//! The state that all requests of the proxy listener share.

use std::future::poll_fn;
use std::sync::Arc;

use fanout::{Fanout, FrameKind};
use feed::Outlet;
use holds::limits::HOLD_CHANNELS_DEFAULT;
use holds::{Hold, Hub, Tally};
use source::{Code, Fault};
use tidings_http::Context;
use tokio::time::timeout;

use crate::config::Front;
use crate::format::TRANSPORT;
use crate::link::Links;

/// The proxy listener.
#[derive(Debug)]
pub struct HoldProxy {
    pub(crate) channels_per_hold: usize,
    pub(crate) context: Arc<Context>,
    pub(crate) fanout: Arc<Fanout>,
    pub(crate) front: Front,
    pub(crate) links: Arc<Links>,
    pub(crate) hub: Option<Hub>,
}

impl HoldProxy {
    /// Without `hub`, requests are forwarded but cannot be held on hold channels.
    pub fn new(front: Front, hub: Option<Hub>, context: Arc<Context>, fanout: Arc<Fanout>) -> Self {
        let channels_per_hold = hub
            .as_ref()
            .map_or(HOLD_CHANNELS_DEFAULT, Hub::channels_per_hold);
        let links = Links::new(context.clone(), front.clone(), channels_per_hold);
        Self {
            channels_per_hold,
            links: Arc::new(links),
            context,
            fanout,
            front,
            hub,
        }
    }

    /// The hub, once it has everything that any node has acknowledged. Otherwise a new hold could
    /// take a valid cursor for a future one, or obey an earlier instruction to close. Cancel-safe.
    pub(crate) async fn hub(&self) -> Result<Hub, Fault> {
        let hub = self.hub.clone().ok_or(Code::Internal)?;
        hub.catch_up().await?;
        Ok(hub)
    }

    /// Fails if an ordinary `hold` names a finite stream.
    pub(crate) fn check_not_finite(&self, hold: &Hold) -> Result<(), Fault> {
        let channels = hold.channels.iter().map(|joining| &joining.channel);
        self.hub
            .as_ref()
            .map_or(Ok(()), |hub| hub.check_not_finite(channels))
    }

    /// Waits until a reader of `outlet` has something to read. In a cluster it waits for at most a
    /// heartbeat, so that the reader notices an outage. Cancel-safe.
    pub(crate) async fn due(&self, outlet: &Outlet) {
        let ready = poll_fn(|cx| outlet.poll_ready(cx));
        match self.hub.as_ref().and_then(Hub::node) {
            // Boxed, so that the tasks of a single node have no room for the timer.
            Some(_) => _ = Box::pin(timeout(self.context.limits.streams.heartbeat, ready)).await,
            None => _ = ready.await,
        }
    }

    /// Records what a hold with its own task has sent.
    pub(crate) fn count(&self, tally: &Tally) {
        let metrics = self.fanout.metrics();
        metrics.sent(TRANSPORT, FrameKind::Changes, tally.changes);
        metrics.sent(TRANSPORT, FrameKind::Beat, tally.beats);
        tally.gaps.iter().for_each(|reason| metrics.gap(*reason));
    }
}
