//! A broker in memory, with a simulated clock.

use std::future::ready;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use broker::{Broker, BrokerError, Entry, Outage, Pending, Published, Sink};
use bytes::Bytes;
use holds::{Channel, Peers};
use jiff::Timestamp;
use wire::{Cursor, Epoch, Seq};

pub(crate) const SPAN: u64 = 1000;

/// A broker for one node. The test can also pass it the entries of another.
#[derive(Default)]
pub(crate) struct Log {
    pub(crate) entries: Mutex<Vec<Entry>>,
    pub(crate) now_ms: Mutex<i64>,
    /// How many entries were discarded.
    pub(crate) floor: Mutex<usize>,
    /// While it is set, publications fail and are collected here.
    pub(crate) delayed: Mutex<Option<Vec<Bytes>>>,
    /// How many entries it can retain.
    pub(crate) capacity: Option<usize>,
    pub(crate) sink: Mutex<Option<Arc<dyn Sink>>>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Log")
    }
}

impl Broker for Log {
    fn start(&self, sink: Arc<dyn Sink>) -> Pending<()> {
        let floor = *self.floor.lock().unwrap();
        sink.reset(&cursor(floor as u64 * SPAN));
        for entry in &self.entries.lock().unwrap()[floor..] {
            sink.apply(entry.clone());
        }
        *self.sink.lock().unwrap() = Some(sink);
        self.catch_up()
    }

    fn publish(&self, payload: Bytes, _: Option<&str>) -> Pending<Published> {
        if let Some(delayed) = &mut *self.delayed.lock().unwrap() {
            delayed.push(payload);
            return Box::pin(ready(Err(BrokerError::Unavailable("delayed".into()))));
        }
        let mut entries = self.entries.lock().unwrap();
        if self.capacity == Some(entries.len() - *self.floor.lock().unwrap()) {
            return Box::pin(ready(Err(BrokerError::StorageFull)));
        }
        let entry = Entry {
            cursor: cursor((entries.len() as u64 + 1) * SPAN),
            time: self.time(),
            payload,
        };
        entries.push(entry.clone());
        self.sink().apply(entry.clone());
        Box::pin(ready(Ok(Published {
            cursor: entry.cursor,
            is_duplicate: false,
        })))
    }

    fn catch_up(&self) -> Pending<()> {
        Box::pin(async { Ok(()) })
    }

    fn discard(&self, last: &Cursor) -> Pending<()> {
        *self.floor.lock().unwrap() = (last.seq.get() / SPAN) as usize;
        self.catch_up()
    }

    fn outage(&self) -> Option<Outage> {
        None
    }

    fn span(&self) -> u64 {
        SPAN
    }
}

impl Peers for Log {
    fn have_receivers(&self, _: &[Channel]) -> Pending<bool> {
        Box::pin(async { Ok(false) })
    }
}

impl Log {
    pub(crate) fn sink(&self) -> Arc<dyn Sink> {
        self.sink.lock().unwrap().clone().unwrap()
    }

    pub(crate) fn time(&self) -> Timestamp {
        Timestamp::from_millisecond(*self.now_ms.lock().unwrap()).unwrap()
    }

    /// What a node that starts now would find.
    pub(crate) fn retained(&self) -> Self {
        Self {
            entries: self.entries.lock().unwrap().clone().into(),
            floor: (*self.floor.lock().unwrap()).into(),
            ..Self::default()
        }
    }
}

pub(crate) fn cursor(seq: u64) -> Cursor {
    Cursor::new(Epoch::from_random([1; 6]), Seq::new(seq))
}

pub(crate) fn now<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("the test's broker never waits"),
    }
}
