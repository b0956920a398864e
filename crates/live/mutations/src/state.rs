//! What the mutations of one server share.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use quota::FairSemaphore;
use rows::{Core, Extension, Quota};

use crate::full::FullDatabase;
use crate::outbox::Outbox;

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) core: Arc<Core>,
    pub(crate) applied: Counter,
    pub(crate) full: FullDatabase,
    pub(crate) outbox: Outbox,
    /// Running actions by idempotency key, and events that are being retried.
    pub(crate) quota: Quota,
    /// The connections for mutations. The engine's own pool is first come, first served.
    pub(crate) writes: FairSemaphore,
}

impl Shared {
    pub(crate) fn new(core: &Arc<Core>, registry: &mut Registry) -> Arc<Self> {
        let shared = Arc::new(Self {
            core: core.clone(),
            applied: Counter::default(),
            full: FullDatabase::default(),
            outbox: Outbox::default(),
            quota: Quota::default(),
            writes: FairSemaphore::new(core.limits().database.connections),
        });
        registry.register(
            "tidings_database_mutations",
            "Mutations applied",
            shared.applied.clone(),
        );
        core.attach(Arc::downgrade(&shared));
        shared
    }
}

impl Extension for Shared {
    fn needs_database(&self) -> bool {
        !self.outbox.is_settled()
    }
}
