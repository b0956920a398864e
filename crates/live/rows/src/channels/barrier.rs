//! Holds back channel events that have overtaken the commits that they follow.
//!
//! An event and a commit reach a node by different ways:
//!
//! ```text
//! node A   commit 11 removes Ann; a backend publishes an event, which follows position 11
//! node B   receives the event at position 10, and issues ticket 1
//!          Ann's reader reads the event, and waits for that ticket, which starts a sync
//!          the sync brings commit 11, and her subscription ends without the event
//! ```
//!
//! A sync ends the wait, rather than the position itself, because that may be unknown, or belong
//! to a database that has since been restored. A node without waiting readers does not sync.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use feed::Notifier;
use mutex::lock;
use tokio::time::sleep;

use crate::state::Core;

/// A failed sync has usually waited for seconds already.
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Barrier {
    /// The reference is weak, so that the hub does not keep the core.
    pub(super) core: Weak<Core>,
    /// The last ticket.
    issued: AtomicU64,
    /// The last ticket that was issued before a successful sync began.
    passed: AtomicU64,
    /// Each reader with its ticket. A task syncs while there are any, and only it removes them.
    waiting: Mutex<Vec<(u64, Weak<Notifier>)>>,
}

impl Barrier {
    pub(crate) fn new(core: Weak<Core>) -> Arc<Self> {
        Arc::new(Self {
            core,
            issued: AtomicU64::new(0),
            passed: AtomicU64::new(0),
            waiting: Mutex::default(),
        })
    }

    /// Makes the events that are read from now on wait for every commit before this call.
    pub(crate) fn raise(&self) {
        self.issued.fetch_add(1, Ordering::AcqRel);
    }

    /// The ticket that the events read so far must wait for, if any.
    pub(crate) fn ticket(&self) -> Option<u64> {
        let ticket = self.issued.load(Ordering::Acquire);
        (!self.has_passed(ticket)).then_some(ticket)
    }

    pub(crate) fn has_passed(&self, ticket: u64) -> bool {
        self.passed.load(Ordering::Acquire) >= ticket
    }

    /// Notifies `reader` once `ticket` has passed. Needs a tokio runtime.
    pub(crate) fn wait(self: &Arc<Self>, ticket: u64, reader: &Arc<Notifier>) {
        let mut waiting = lock(&self.waiting);
        if waiting.is_empty() {
            tokio::spawn(self.clone().sync());
        }
        waiting.push((ticket, Arc::downgrade(reader)));
    }

    async fn sync(self: Arc<Self>) {
        while let Some(core) = self.core.upgrade() {
            let ticket = self.issued.load(Ordering::Acquire);
            match core.sync().await {
                Ok(_) => self.passed.store(ticket, Ordering::Release),
                Err(_) => sleep(RETRY_DELAY).await,
            }
            let mut waiting = lock(&self.waiting);
            waiting.retain(|(ticket, reader)| match reader.upgrade() {
                Some(reader) if self.has_passed(*ticket) => {
                    reader.notify();
                    false
                }
                reader => reader.is_some(),
            });
            if waiting.is_empty() {
                return;
            }
        }
    }
}
