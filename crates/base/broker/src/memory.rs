//! A [`Broker`] that stores nothing.

use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use jiff::Timestamp;
use wire::{Cursor, Epoch, Seq};

use crate::disk::Applier;
use crate::{Broker, BrokerError, Entry, Outage, Pending, Published, Sink};

/// Orders the entries of one process, and applies each at once.
pub struct MemoryBroker {
    /// The last entry, and the applier once it has started.
    state: Mutex<(Cursor, Option<Applier>)>,
}

impl MemoryBroker {
    /// `epoch` must be a new one.
    pub const fn new(epoch: Epoch) -> Self {
        let state = Mutex::new((Cursor::new(epoch, Seq::ZERO), None));
        Self { state }
    }
}

impl Broker for MemoryBroker {
    fn start(&self, sink: Arc<dyn Sink>) -> Pending<()> {
        let (last, applier) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        *applier = Some(Applier::new(sink, last));
        Box::pin(ready(Ok(())))
    }

    fn publish(&self, payload: Bytes, id: Option<&str>) -> Pending<Published> {
        let (last, applier) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        last.seq = last.seq.next();
        let entry = Entry {
            cursor: last.clone(),
            time: Timestamp::now(),
            payload,
        };
        let published = applier.as_mut().map(|applier| applier.apply(entry, id));
        let unstarted = || BrokerError::Unavailable("the broker has not started".into());
        Box::pin(ready(published.ok_or_else(unstarted)))
    }

    fn catch_up(&self) -> Pending<()> {
        Box::pin(ready(Ok(())))
    }

    fn outage(&self) -> Option<Outage> {
        None
    }
}

impl std::fmt::Debug for MemoryBroker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryBroker").finish_non_exhaustive()
    }
}
