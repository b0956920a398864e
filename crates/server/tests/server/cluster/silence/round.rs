//! The writers and subscribers of one round, and the verdict on what they saw.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use mutex::lock;
use testkit::cluster::{Deployment, NODES};
use testkit::process::{ServerProcess, wait_for};
use testkit::silence::Checker;

use super::Random;
use super::queries::{Oracle, State};
use super::source::Source;
use super::subscriber::Subscriber;
use crate::cluster::live_query::cursor_of;

/// The pause between two requests of one client, which bounds the load.
pub(super) const PACE: Duration = Duration::from_millis(250);

pub(super) struct Shared {
    number: u64,
    pub(super) nodes: Vec<SocketAddr>,
    pub(super) oracle: Mutex<Oracle>,
    /// By source.
    checkers: [Checker; 5],
    /// By source, the last acknowledged write of each node's writer.
    acknowledged: Mutex<[State; 5]>,
    is_writing: AtomicBool,
    is_over: AtomicBool,
}

impl Shared {
    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Ends after an acknowledged write, so that no earlier one is still on its way.
    fn write(&self, source: Source, node: usize) {
        let (mut n, mut is_retry) = (0, false);
        while !self.is_over() && (is_retry || self.is_writing.load(Ordering::Relaxed)) {
            // Only a mutation is repeated, and on another node, which must know its key.
            let is_repeated = is_retry && source == Source::Queries;
            n += i64::from(!is_repeated);
            let address = self.nodes[(node + usize::from(is_repeated)) % NODES];
            let write = self.checkers[source as usize].begin(format!("{node}-{n}"));
            let response = source.write(address, self.number, (node, n));
            is_retry = response.is_none();
            if let Some(response) = response {
                write.acknowledged(1, "write");
                lock(&self.acknowledged)[source as usize][node] = n;
                if let Some(cursor) = cursor_of(&response).filter(|_| source == Source::Queries) {
                    lock(&self.oracle).acknowledged(cursor.seq.get(), node, n);
                }
            }
            thread::sleep(PACE);
        }
    }
}

pub(super) struct Round {
    shared: Arc<Shared>,
    subscribers: Vec<Arc<Subscriber>>,
    readers: Vec<JoinHandle<()>>,
    writers: Vec<JoinHandle<()>>,
}

impl Round {
    /// Subscribes, starts writing, and waits until writes arrive.
    pub(super) fn start(number: u64, cluster: &Deployment, random: &mut Random) -> Self {
        let shared = Arc::new(Shared {
            number,
            nodes: cluster.nodes.iter().map(ServerProcess::http).collect(),
            oracle: Mutex::default(),
            checkers: Default::default(),
            acknowledged: Mutex::default(),
            is_writing: true.into(),
            is_over: false.into(),
        });
        let mut round = Self {
            shared,
            subscribers: Vec::new(),
            readers: Vec::new(),
            writers: Vec::new(),
        };
        for source in Source::ALL {
            for scope in source.scopes(number) {
                for home in (0..NODES).map(Some).chain([None, None]) {
                    round.subscribe(source, scope.clone(), home, random.fork());
                }
            }
        }
        for subscriber in &round.subscribers {
            round.wait_for(&subscriber.label(), || lock(&subscriber.received).is_live);
        }
        for source in Source::ALL {
            for node in 0..NODES {
                let shared = round.shared.clone();
                let name = format!("the writer of {source:?} on node {node}");
                let writer = spawn(name, move || shared.write(source, node));
                round.writers.push(writer);
            }
        }
        round.wait_for_progress(None);
        round
    }

    /// Waits until every node but `faulty` has accepted new writes, and delivered those of all.
    pub(super) fn wait_for_progress(&self, faulty: Option<usize>) {
        let before = *lock(&self.shared.acknowledged);
        let healthy = Vec::from_iter((0..NODES).filter(|it| Some(*it) != faulty));
        let is_healthy = |it: &&Arc<Subscriber>| it.home.is_none() || it.home != faulty;
        for subscriber in self.subscribers.iter().filter(is_healthy) {
            let source = subscriber.source as usize;
            // A writer's next write may have begun before the fault, but not the one after it.
            for &node in &healthy {
                let what = format!("{} to receive from node {node}", subscriber.label());
                self.wait_for(&what, || {
                    lock(&subscriber.received).state[node] >= before[source][node] + 2
                });
            }
        }
    }

    /// Waits until the subscribers of `node` know that they are not receiving changes.
    pub(super) fn wait_for_notice(&self, node: usize) {
        for subscriber in self.subscribers.iter().filter(|it| it.home == Some(node)) {
            let what = format!("{} to learn of the outage", subscriber.label());
            self.wait_for(&what, || !lock(&subscriber.received).is_live);
        }
    }

    /// Stops writing, lets every subscriber catch up, and checks what they received.
    pub(super) fn verify(mut self) {
        self.shared.is_writing.store(false, Ordering::Relaxed);
        wait_for("the last writes", || {
            self.writers.iter().all(JoinHandle::is_finished)
        });
        self.writers.drain(..).for_each(|it| it.join().unwrap());
        let last = *lock(&self.shared.acknowledged);
        for subscriber in &self.subscribers {
            let what = format!("{} to receive the last writes", subscriber.label());
            self.wait_for(&what, || {
                lock(&subscriber.received).state == last[subscriber.source as usize]
            });
        }
        self.shared.is_over.store(true, Ordering::Relaxed);
        self.readers.drain(..).for_each(|it| it.join().unwrap());
        lock(&self.shared.oracle).verify();
        Source::ALL
            .into_iter()
            .for_each(|it| self.verify_source(it));
    }

    fn verify_source(&self, source: Source) {
        let subscribers = Vec::from_iter(self.subscribers.iter().filter(|it| it.source == source));
        let report = self.shared.checkers[source as usize].verify();
        let report = match source {
            Source::Queries => None,
            _ => Some(report.unwrap_or_else(|broken| panic!("{source:?}: {broken}"))),
        };
        // This also covers the writes whose outcome their writer never learned.
        let first = lock(&subscribers[0].received).names.clone();
        let (mut failovers, mut gaps) = (0, 0);
        for subscriber in subscribers {
            let received = lock(&subscriber.received);
            assert_eq!(received.names, first, "{}", subscriber.label());
            (failovers, gaps) = (failovers + received.failovers, gaps + received.gaps);
        }
        let writes = lock(&self.shared.acknowledged)[source as usize];
        eprintln!("{source:?}: {writes:?} writes, {failovers} failovers, {gaps} gaps");
        assert!(
            failovers > 0,
            "no cursor of {source:?} resumed on another node"
        );
        assert!(report.is_none_or(|it| it.owed > 0));
    }

    fn subscribe(&mut self, source: Source, scope: String, home: Option<usize>, random: Random) {
        let checker = &self.shared.checkers[source as usize];
        let subscriber = Arc::new(Subscriber {
            watcher: checker.watcher(format!("with home {home:?}"), |_| true),
            source,
            scope,
            home,
            received: Mutex::default(),
        });
        self.subscribers.push(subscriber.clone());
        let shared = self.shared.clone();
        let reader = spawn(subscriber.label(), move || subscriber.run(&shared, random));
        self.readers.push(reader);
    }

    /// Fails at once if a writer or a subscriber has found a violation.
    fn wait_for(&self, what: &str, mut condition: impl FnMut() -> bool) {
        wait_for(what, || {
            let mut threads = self.readers.iter().chain(&self.writers);
            let failed = threads.find(|it| it.is_finished());
            assert_eq!(failed.and_then(|it| it.thread().name()), None, "it failed");
            condition()
        });
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
    }
}

fn spawn(name: String, run: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
    thread::Builder::new().name(name).spawn(run).unwrap()
}
