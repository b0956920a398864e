//! Hubs that share a log and a lossy network, on one thread and a simulated clock.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::future::ready;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use broker::{Broker, BrokerError, Entry, Outage, Pending, Published, Sink};
use bytes::Bytes;
use channels::{Backend, Declaration, Declarations, Hub, Limits, Transport, UserSettings};
use wire::{Cursor, Epoch, Seq};

use crate::support::at;

/// Small enough to use up.
pub(crate) const SPAN: u64 = 2_048;

/// A log that applies each entry to every hub at once.
#[derive(Default)]
pub(crate) struct SharedLog {
    state: Mutex<(u8, Vec<Entry>)>,
    sinks: Mutex<Vec<Arc<dyn Sink>>>,
    /// The time of new entries.
    pub(crate) seconds: AtomicI64,
    /// How many entries a new hub does not find.
    trimmed: AtomicUsize,
    /// Writes fail, and have done so for long.
    pub(crate) is_failing: AtomicBool,
}

impl SharedLog {
    pub(crate) fn count(&self) -> usize {
        self.state.lock().unwrap().1.len()
    }

    /// Hides the entries so far from hubs that start later.
    pub(crate) fn trim(&self) {
        self.trimmed.store(self.count(), Relaxed);
    }

    /// Stores the last entry once more.
    pub(crate) fn repeat_last(&self) {
        let last = self.state.lock().unwrap().1.last().unwrap().payload.clone();
        drop(self.publish(last, None));
    }

    /// Drops the entries and begins another epoch.
    pub(crate) fn recreate(&self) {
        let mut state = self.state.lock().unwrap();
        *state = (state.0 + 1, Vec::new());
        for sink in self.sinks.lock().unwrap().iter() {
            sink.reset(&cursor(state.0, 0));
        }
    }
}

fn cursor(epoch: u8, index: usize) -> Cursor {
    Cursor::new(
        Epoch::from_random([epoch + 1; 6]),
        Seq::new(index as u64 * SPAN),
    )
}

impl std::fmt::Debug for SharedLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SharedLog")
    }
}

impl Broker for SharedLog {
    fn start(&self, sink: Arc<dyn Sink>) -> Pending<()> {
        let (epoch, entries) = &*self.state.lock().unwrap();
        let trimmed = self.trimmed.load(Relaxed);
        sink.reset(&cursor(*epoch, trimmed));
        let retained = entries.iter().skip(trimmed);
        retained.for_each(|it| sink.apply(it.clone()));
        self.sinks.lock().unwrap().push(sink);
        self.catch_up()
    }

    fn publish(&self, payload: Bytes, _: Option<&str>) -> Pending<Published> {
        if let Some(outage) = self.outage() {
            return Box::pin(ready(Err(BrokerError::Unavailable(outage.reason))));
        }
        let (epoch, entries) = &mut *self.state.lock().unwrap();
        let entry = Entry {
            cursor: cursor(*epoch, entries.len() + 1),
            time: jiff::Timestamp::from_second(self.seconds.load(Relaxed)).unwrap(),
            payload,
        };
        entries.push(entry.clone());
        for sink in self.sinks.lock().unwrap().iter() {
            sink.apply(entry.clone());
        }
        Box::pin(ready(Ok(Published {
            cursor: entry.cursor,
            is_duplicate: false,
        })))
    }

    fn catch_up(&self) -> Pending<()> {
        Box::pin(ready(Ok(())))
    }

    fn outage(&self) -> Option<Outage> {
        self.is_failing.load(Relaxed).then(|| Outage {
            reason: "broken".into(),
            duration: broker::OUTAGE_GRACE,
        })
    }

    fn span(&self) -> u64 {
        SPAN
    }
}

#[derive(Debug, Default)]
struct Network(Mutex<Vec<Bytes>>);

impl Transport for Network {
    fn broadcast(&self, message: Bytes) -> bool {
        self.0.lock().unwrap().push(message);
        true
    }
}

#[derive(Default)]
pub(crate) struct Nodes {
    pub(crate) log: Arc<SharedLog>,
    network: Arc<Network>,
    /// The nodes that are running.
    pub(crate) hubs: Vec<Hub>,
    started: usize,
    pub(crate) now_ms: u64,
}

impl Nodes {
    pub(crate) fn start(&mut self) -> Hub {
        self.start_with(true)
    }

    pub(crate) fn start_with(&mut self, has_history: bool) -> Hub {
        self.started += 1;
        let transport: Arc<dyn Transport> = self.network.clone();
        let hub = self.hub(Some((format!("n{}", self.started), transport)), has_history);
        self.hubs.push(hub.clone());
        hub.join_cluster();
        self.deliver(&mut || false);
        hub
    }

    /// Starts a node that has not heard from the others yet.
    pub(crate) fn hub_before_its_peers(&mut self) -> Hub {
        let transport: Arc<dyn Transport> = self.network.clone();
        let hub = self.hub(Some(("late".into(), transport)), true);
        self.hubs.push(hub.clone());
        hub
    }

    /// A hub on the log, with the channels `plain`, `read`, `present`, `kept`, `many` and
    /// `counted`.
    pub(crate) fn hub(
        &self,
        cluster: Option<(String, Arc<dyn Transport>)>,
        has_history: bool,
    ) -> Hub {
        let open = |name| Declaration::named(name).policy("true").events(["message"]);
        let kept = match has_history {
            true => open("kept").history(8),
            false => open("kept"),
        };
        let present = open("present").presence();
        let many = open("many").param("id", "int").history(8);
        let read = open("read").catch_up("/read");
        let counted = open("counted").track_occupancy();
        let all = [open("plain"), read, present, kept, many, counted];
        let declarations = Declarations::new(all.map(|it| it.build().unwrap())).unwrap();
        let backend = Backend {
            broker: self.log.clone(),
            cluster,
        };
        let users = UserSettings::default();
        let hub = Hub::with_backend(declarations, Limits::default(), users, backend);
        self.run(hub.start()).unwrap();
        hub
    }

    /// Delivers every message to every node, except where `is_lost`.
    pub(crate) fn deliver(&self, is_lost: &mut dyn FnMut() -> bool) {
        loop {
            let messages = std::mem::take(&mut *self.network.0.lock().unwrap());
            if messages.is_empty() {
                return;
            }
            for message in messages {
                let reached = self.hubs.iter().filter(|_| !is_lost());
                reached.for_each(|hub| hub.receive(&message));
            }
        }
    }

    /// Lets `duration_ms` pass, with a sweep every 250 ms.
    pub(crate) fn advance(&mut self, duration_ms: u64, is_lost: &mut dyn FnMut() -> bool) {
        for _ in 0..duration_ms / 250 {
            self.now_ms += 250;
            self.hubs.iter().for_each(|it| it.sweep(at(self.now_ms)));
            self.deliver(is_lost);
        }
    }

    /// Completes a future that waits for nothing but messages.
    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let (mut future, mut context) = (pin!(future), Context::from_waker(Waker::noop()));
        for _ in 0..2 {
            if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
                return output;
            }
            self.deliver(&mut || false);
        }
        panic!("the future is still pending");
    }
}
