//! Notices that this node has lost a source.
//!
//! A subscription outlasts an outage of up to 15 s without an error. In a cluster, another node can
//! continue much sooner.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use source::{BoxFuture, Fault, Sources};
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(500);

/// Outlasts a reconnection, or the new plans after a migration.
const OUTAGE_MAX: Duration = Duration::from_secs(3);

/// Knows which sources this node can read.
pub trait SourceHealth: Debug + Send + Sync {
    /// Why it cannot read the source for a [kind](Sources::kind) of scope now. Each webhook asks
    /// twice a second.
    fn outage(self: Arc<Self>, kind: &str) -> BoxFuture<Option<Fault>>;
}

/// Watches the source of one scope.
#[derive(Clone)]
pub(crate) struct Probe {
    pub(crate) health: Option<Arc<dyn SourceHealth>>,
    pub(crate) scope: String,
}

impl Probe {
    pub(crate) async fn outage(&self) -> Option<Fault> {
        self.health
            .clone()?
            .outage(Sources::kind(&self.scope))
            .await
    }

    /// Resolves once the source has been unavailable for some seconds.
    pub(crate) async fn lasting_outage(&self) -> Fault {
        let mut last_available = Instant::now();
        loop {
            sleep(INTERVAL).await;
            match self.outage().await {
                Some(fault) if last_available.elapsed() >= OUTAGE_MAX => return fault,
                Some(_) => {}
                None => last_available = Instant::now(),
            }
        }
    }
}
