//! The event loop of one delivery task.
//!
//! Events are handled in order of urgency: changes of the grants and drains first, then timers, so
//! that a revocation takes effect on time under any load. Every turn also serves new connections
//! and deferred work, so that a busy cohort cannot starve them.

use std::hint::black_box;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use feed::Token;
use gate::{Alarm, Key};
use source::Batch;
use thin_vec::ThinVec;
use tidings_http::Signal;
use tokio::sync::mpsc;
use tokio::time::sleep_until;

use crate::arrival::{Arrival, Protocol};
use crate::backpressure::Barrier;
use crate::broadcast::Broadcaster;
use crate::client::{Client, Scratch};
use crate::connection::Connection;
use crate::connections::{Connections, Peer};
use crate::lifetime::Lifetime;
use crate::metrics::End;
use crate::shared::Shared;
use crate::subscriber::Tables;
use crate::watches::{Owner, Watches};
use crate::websocket;

/// New connections per turn.
const ARRIVALS_PER_TURN: usize = 256;

/// A worker that is never idle lets other tasks run after this many turns.
const TURNS_PER_YIELD: u64 = 64;

const COHORTS_PER_PREFETCH: usize = 32;

const READ_BYTES: usize = 16 << 10;

pub(crate) struct Worker {
    tables: Tables,
    broadcaster: Broadcaster,
    scratch: Scratch,
}

impl Worker {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            tables: Tables {
                shared,
                connections: Connections::default(),
                watches: Watches::new(),
            },
            broadcaster: Broadcaster::new(),
            scratch: Scratch {
                batch: Batch::default(),
                input: vec![0; READ_BYTES].into(),
            },
        }
    }

    /// Serves until the listener stops. Dropping the future drops its connections.
    pub(crate) async fn run(
        mut self,
        mut arrivals: mpsc::Receiver<Arrival>,
        mut barriers: mpsc::Receiver<Barrier>,
    ) {
        let shared = self.tables.shared.clone();
        let (wakes, outlet) = (
            self.tables.connections.wakes.clone(),
            self.tables.watches.outlet.clone(),
        );
        let (mut signal, mut build) = (shared.context.signal.subscribe(), shared.build.subscribe());
        let mut rechecks = shared.rechecks.subscribe();
        let mut seen = *signal.borrow_and_update();
        let mut stopping = pin!(shared.context.stopping.cancelled());
        let mut timer = pin!(sleep_until(Instant::now().into()));
        let (mut tokens, mut woken) = (Vec::new(), Vec::new());
        for turn in 1.. {
            if turn % TURNS_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
            let (connections, watches) = (&self.tables.connections, &self.tables.watches);
            let has_deferred = !connections.deferred.is_empty() || !watches.deferred.is_empty();
            let deadlines = [connections.timers.next(), watches.timers.next()];
            let deadline = deadlines.into_iter().flatten().min().map(Into::into);
            if let Some(deadline) = deadline.filter(|at| *at != timer.deadline()) {
                timer.as_mut().reset(deadline);
            }
            let mut barrier = None;
            tokio::select! {
                biased;
                () = &mut stopping => return,
                _ = signal.changed() => {
                    let previous = std::mem::replace(&mut seen, *signal.borrow_and_update());
                    self.handle_signal(seen, previous);
                }
                _ = build.changed() => self.drive_all(|client| client.announce_build()),
                _ = rechecks.changed() => self.drive_all(|client| client.check_permissions(false)),
                () = &mut timer, if deadline.is_some() => self.handle_timers().await,
                Some(received) = barriers.recv() => {
                    barrier = Some(received);
                    self.take_all_ready(&mut tokens);
                }
                () = wakes.named(&outlet, &mut tokens, &mut woken) => {}
                arrival = arrivals.recv() => match arrival {
                    Some(arrival) => self.accept(arrival),
                    None => return,
                },
                () = tokio::task::yield_now(), if has_deferred => {}
            }
            self.run_deferred().await;
            self.deliver(&tokens, &mut woken).await;
            tokens.clear();
            self.finish_broadcasts();
            woken.append(&mut self.broadcaster.unsettled);
            woken.drain(..).for_each(|key| self.drive(key, |_| {}));
            drop(barrier);
            let arrived = std::iter::from_fn(|| arrivals.try_recv().ok());
            arrived
                .take(ARRIVALS_PER_TURN)
                .for_each(|it| self.accept(it));
        }
    }

    /// Unlike an ordinary turn, takes every subscription that has something to read.
    fn take_all_ready(&self, tokens: &mut Vec<Token>) {
        // The loop registers its own waker again before it waits.
        let mut cx = Context::from_waker(Waker::noop());
        while let Poll::Ready(token) = self.tables.watches.outlet.poll_ready(&mut cx) {
            tokens.push(token);
        }
    }

    fn finish_broadcasts(&mut self) {
        self.broadcaster
            .send_postponed(&mut self.tables.connections.slab);
        while let Some(key) = self.broadcaster.broken.pop() {
            self.remove(key, End::Left);
        }
        while let Some(key) = self.broadcaster.grouped.pop_first() {
            self.drive(key, |client| client.send_positions());
        }
    }

    /// Delivers to the cohorts that own `tokens`, and adds the connections that do to `woken`.
    async fn deliver(&mut self, tokens: &[Token], woken: &mut Vec<Key>) {
        for tokens in tokens.chunks(COHORTS_PER_PREFETCH) {
            let mut cohorts = [None; COHORTS_PER_PREFETCH];
            for (token, cohort) in tokens.iter().zip(&mut cohorts) {
                match self.tables.watches.owners.get(token).copied() {
                    Some(Owner::Cohort(key)) => *cohort = Some(key),
                    Some(Owner::Connection(key)) => woken.push(key),
                    None => {}
                }
            }
            let cohorts = cohorts[..tokens.len()].iter().flatten().copied();
            self.prefetch(cohorts.clone());
            for key in cohorts {
                self.broadcaster.deliver(key, &mut self.tables).await;
            }
        }
    }

    /// Loads cohorts into the CPU cache. Each loop follows one more pointer, and is so short that
    /// its cache misses overlap.
    fn prefetch(&self, keys: impl Iterator<Item = Key> + Clone) {
        let cohorts = keys.map(|key| &self.tables.watches.cohorts[key]);
        for cohort in cohorts.clone() {
            let key = &cohort.encoder.key;
            black_box((cohort.members.len(), cohort.last_sent, key.min_gap));
        }
        for cohort in cohorts.clone() {
            let scope = cohort.encoder.key.scopes.first();
            black_box(scope.and_then(|it| it.bytes().next()));
            black_box(cohort.members.first().copied());
        }
        for member in cohorts.filter_map(|it| it.members.first()) {
            black_box(self.tables.connections.slab[member.connection].can_postpone());
        }
    }

    fn accept(&mut self, arrival: Arrival) {
        let (shared, connections) = (&self.tables.shared, &mut self.tables.connections);
        let mut lifetime = match &arrival.protocol {
            Protocol::Stream(stream) => Lifetime::new(&shared.context, stream.deadline),
            Protocol::WebSocket(socket, ..) if !socket.session.can_resume() => {
                Lifetime::unlimited()
            }
            Protocol::WebSocket(..) => Lifetime::new(&shared.context, None),
        };
        let (format, cookies) = match &arrival.protocol {
            Protocol::Stream(stream) => (stream.format.clone(), stream.cookies.clone()),
            Protocol::WebSocket(socket, format, _) => (format.clone(), socket.session.cookies()),
        };
        let (credential, stream, websocket) = match arrival.protocol {
            Protocol::Stream(mut stream) => (stream.credential.take(), Some(stream), None),
            Protocol::WebSocket(socket, _, credential) => (credential, None, Some(socket)),
        };
        lifetime.observe(&shared.context, shared.context.phase());
        let peer = Peer {
            grouped_seq: wire::Seq::ZERO,
            format,
            watches: ThinVec::new(),
            next_check: Instant::now(),
            websocket,
            credential: credential.map(Box::new),
            cookies,
            builds: None,
            revalidations: ThinVec::new(),
            lifetime,
            unvalidated_ms: 0,
            is_deferred: false,
            alarm: Alarm::default(),
            permits: arrival.permits,
        };
        shared.metrics.opened(peer.format.name());
        let connect = |key| Connection::new(arrival.io, connections.wakes.waker(key), peer);
        let key = connections.slab.insert_with(connect);
        self.drive(key, |client| {
            client.0.connection.queue(|out| *out = arrival.output);
            if let Some(stream) = stream {
                client.start_stream(*stream);
            }
            client.with_websocket(|socket, io| socket.session.handle_open(io));
            // The grants may have changed since the request was authorised.
            client.check_permissions(false);
            client.schedule_check();
            client.with_websocket(|socket, io| websocket::receive(socket, &arrival.input, io));
        });
    }

    fn handle_signal(&mut self, signal: Signal, previous: Signal) {
        self.drive_all(|client| {
            let lifetime = &mut client.0.connection.state_mut().lifetime;
            lifetime.observe(&client.0.shared.context, signal.phase);
            if signal.grants != previous.grants {
                client.check_permissions(true);
            }
        });
    }

    async fn handle_timers(&mut self) {
        let (now, stall) = (
            Instant::now(),
            self.tables.shared.context.limits.write_stall,
        );
        while let Some(key) = self.tables.connections.timers.pop(now) {
            let connection = &mut self.tables.connections.slab[key];
            connection.state_mut().alarm = Alarm::default();
            match connection.timeout(stall) {
                Some((at, end)) if at <= now => self.remove(key, end),
                _ => self.drive(key, |client| client.handle_timer(now)),
            }
        }
        while let Some(key) = self.tables.watches.timers.pop(now) {
            self.tables.watches.cohorts[key].alarm = Alarm::default();
            self.broadcaster.handle_timer(key, &mut self.tables).await;
        }
    }

    async fn run_deferred(&mut self) {
        for key in std::mem::take(&mut self.tables.watches.deferred) {
            if let Some(cohort) = self.tables.watches.cohorts.get_mut(key) {
                cohort.is_deferred = false;
                self.broadcaster.deliver(key, &mut self.tables).await;
            }
        }
        for key in std::mem::take(&mut self.tables.connections.deferred) {
            self.drive(key, |it| it.0.connection.state_mut().is_deferred = false);
        }
    }

    /// Applies `event` to a connection, polls it, and then schedules or removes it.
    fn drive(&mut self, key: Key, event: impl FnOnce(&mut Client<'_>)) {
        let Some(mut client) = self.tables.subscriber(key).map(Client) else {
            return;
        };
        event(&mut client);
        match client.poll(&mut self.scratch) {
            Ok(true) => self.tables.connections.defer(key),
            Ok(false) => {}
            Err(end) => return self.remove(key, end),
        }
        let stall = self.tables.shared.context.limits.write_stall;
        self.tables.connections.set_timer(key, stall);
    }

    fn drive_all(&mut self, event: impl Fn(&mut Client<'_>)) {
        for key in self.tables.connections.slab.keys().collect::<Vec<_>>() {
            self.drive(key, &event);
        }
    }

    fn remove(&mut self, key: Key, end: End) {
        if let Some(mut subscriber) = self.tables.subscriber(key) {
            for watch in std::mem::take(&mut subscriber.connection.state_mut().watches) {
                subscriber.remove(watch);
            }
        }
        let (connections, metrics) = (&mut self.tables.connections, &self.tables.shared.metrics);
        if let Some(mut connection) = connections.slab.remove(key) {
            if end == End::Stalled && connection.is_closing() {
                metrics.unsent_closings.inc();
            }
            let peer = connection.state_mut();
            connections.timers.clear(key, &mut peer.alarm);
            metrics.closed(peer.format.name(), end);
            if let Some(socket) = peer.websocket.take() {
                for publish in socket.session.finish() {
                    tokio::spawn(publish);
                }
            }
        }
    }
}
