//! An open page, which learns when to fetch its URL again in one of three ways.
//!
//! With Tidings it follows the rules of the page's script, `clients/js/src/pages/script`.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{bail, ensure};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until, timeout};

use super::super::deliveries::Deliveries;
use super::application::{Application, Endpoint};
use crate::clock;
use crate::herd::link::{Dialled, Link};
use crate::soak::random;

pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The script's intervals: of sustained refetching, and after a first doubt and a lost connection.
const REFETCH_INTERVAL: Duration = Duration::from_secs(3);
const DOUBT_DELAY_MIN: Duration = Duration::from_secs(1);
const RECONNECT_DELAY_MIN: Duration = Duration::from_millis(500);

/// A page that was at rest can refetch five times without waiting.
const REFETCH_BURST: Duration = Duration::from_secs(12);

/// The delays stop growing after this many doublings.
const DOUBLINGS_MAX: u32 = 6;

pub(crate) struct Page {
    pub(super) endpoint: Endpoint,
    pub(super) user: u32,
    /// The digest of its last response.
    pub(super) shown: Cell<u64>,
    pub(super) requests: Cell<u32>,
    /// True while its subscription is acknowledged, and has had no signal.
    pub(super) is_resting: Cell<bool>,
    /// When its refetches so far would have ended, had each taken a whole interval.
    paid_until: Cell<Instant>,
    application: Rc<Application>,
    deliveries: Deliveries,
}

impl Page {
    pub(super) fn new(
        endpoint: Endpoint,
        user: u32,
        application: Rc<Application>,
        deliveries: Deliveries,
    ) -> Rc<Self> {
        Rc::new(Self {
            endpoint,
            user,
            shown: Cell::new(0),
            requests: Cell::new(0),
            is_resting: Cell::new(false),
            paid_until: Cell::new(Instant::now()),
            application,
            deliveries,
        })
    }

    pub(super) async fn poll(self: Rc<Self>) -> anyhow::Result<()> {
        let phase = POLL_INTERVAL.mul_f64(fraction());
        let mut ticks = interval_at(Instant::now() + phase, POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.load(None).await?;
        }
    }

    /// Refetches after each of the `notifications`, as often as the script would.
    pub(super) async fn listen(
        self: Rc<Self>,
        mut notifications: watch::Receiver<()>,
    ) -> anyhow::Result<()> {
        loop {
            notifications.changed().await?;
            self.wait_for_turn().await;
            notifications.mark_unchanged();
            self.load(None).await?;
        }
    }

    /// Follows its recordings. A browser needs `start_time` from the first response to its socket.
    pub(super) async fn follow(
        self: Rc<Self>,
        server: SocketAddr,
        start_time: Duration,
        is_verified: bool,
    ) -> anyhow::Result<()> {
        let mut id = self.load(None).await?;
        let mut socket = Socket::new(server, self.user, &id);
        socket.is_verified = is_verified;
        sleep(start_time).await;
        let mut doubts = 0;
        loop {
            if !self.next_signal(&mut socket).await? {
                // Verifications are too far apart for the delay to grow.
                if is_verified {
                    doubts = 0;
                }
                let delay = backoff(DOUBT_DELAY_MIN, doubts, 0.25);
                doubts += 1;
                let change = async {
                    while !self.next_signal(&mut socket).await? {}
                    anyhow::Ok(())
                };
                if let Ok(outcome) = timeout(delay, change).await {
                    outcome?;
                    doubts = 0;
                }
            } else {
                doubts = 0;
            }
            self.wait_for_turn().await;
            id = self.load(is_verified.then_some(id.as_str())).await?;
            socket.replace(&id);
        }
    }

    /// Returns true for `changed`. The signal ends the latency of the page's pending writes.
    async fn next_signal(&self, socket: &mut Socket) -> anyhow::Result<bool> {
        loop {
            let frame = socket.next().await?;
            let reason = frame["changes"][0]["reason"].as_str();
            if frame["t"] == "ack" {
                self.is_resting.set(true);
            } else if socket.is_verified && frame["t"] == "verify" {
                ensure!(frame["state"] == "due", "a verification has lacked budget");
                self.is_resting.set(false);
                return Ok(false);
            } else if let Some(reason) = reason {
                self.is_resting.set(false);
                self.take_pending(true);
                socket.has_ended = reason != "unsure";
                return Ok(reason == "changed");
            }
        }
    }

    async fn wait_for_turn(&self) {
        let now = Instant::now();
        let paid_until = self.paid_until.get().max(now);
        if paid_until > now + REFETCH_BURST {
            sleep_until(paid_until - REFETCH_BURST).await;
        }
        self.paid_until.set(paid_until + REFETCH_INTERVAL);
    }

    /// Returns the ID of the response's recording.
    async fn load(&self, replaces: Option<&str>) -> anyhow::Result<String> {
        let request = self.application.get(self.endpoint, self.user, replaces);
        let (body, id) = Box::pin(request).await?;
        self.is_resting.set(false);
        self.shown.set(body);
        self.requests.set(self.requests.get() + 1);
        // The response can include a write that came after the signal, and that gets no other.
        self.take_pending(false);
        Ok(id)
    }

    fn take_pending(&self, is_timed: bool) {
        let now = clock::now();
        let state = &mut *self.deliveries.lock();
        let Some(pending) = state.pending.get_mut(&self.user) else {
            return;
        };
        for write in pending.extract_if(.., |write| write.query == self.endpoint.name()) {
            if is_timed {
                state.latencies.push((write.column, now - write.written));
            }
        }
    }
}

/// A WebSocket with the subscription to a page's latest recording.
struct Socket {
    server: SocketAddr,
    source: Ipv4Addr,
    link: Option<Link>,
    failures: u32,
    scope: String,
    is_requested: bool,
    has_ended: bool,
    /// False to ignore verifications.
    is_verified: bool,
    /// Earlier subscriptions, which stay until that one is acknowledged.
    held: Vec<String>,
}

impl Socket {
    fn new(server: SocketAddr, user: u32, id: &str) -> Self {
        Self {
            server,
            source: Ipv4Addr::new(127, 0, 0, 1 + (user % 250) as u8),
            link: None,
            failures: 0,
            scope: format!("recording:{id}"),
            is_requested: false,
            has_ended: false,
            is_verified: false,
            held: Vec::new(),
        }
    }

    fn replace(&mut self, id: &str) {
        let previous = std::mem::replace(&mut self.scope, format!("recording:{id}"));
        self.held.extend((!self.has_ended).then_some(previous));
        self.is_requested = false;
        self.has_ended = false;
    }

    /// Returns the next frame of the latest subscription. Fails only on a permanent error.
    async fn next(&mut self) -> anyhow::Result<Value> {
        loop {
            match self.receive().await {
                Ok(frame) if frame["t"] != "error" => return Ok(frame),
                Ok(error) => ensure!(error["retry"] == true, "{error}"),
                Err(_) => {}
            }
            self.link = None;
            self.is_requested = self.has_ended;
            self.held.clear();
            self.failures += 1;
            sleep(backoff(RECONNECT_DELAY_MIN, self.failures - 1, 0.5)).await;
        }
    }

    async fn receive(&mut self) -> anyhow::Result<Value> {
        let link = match &mut self.link {
            Some(link) => link,
            None => {
                let Dialled::Open(mut link) = Link::dial(self.server, self.source).await? else {
                    bail!("the server is shedding connections");
                };
                link.say(&json!({"t": "hello", "v": 1})).await?;
                self.link.insert(link)
            }
        };
        if !std::mem::replace(&mut self.is_requested, true) {
            let request = json!({"t": "subscribe", "id": "subscribe", "scope": self.scope});
            link.say(&request).await?;
        }
        loop {
            let frame = link.hear().await?;
            if frame["id"] == "unsubscribe" || frame["scope"] != self.scope {
                continue;
            }
            if frame["t"] == "ack" {
                self.failures = 0;
                while let Some(scope) = self.held.pop() {
                    let request = json!({"t": "unsubscribe", "id": "unsubscribe", "scope": scope});
                    link.say(&request).await?;
                }
            }
            return Ok(frame);
        }
    }
}

/// Doubles `first` for each of the `repeats`, and shortens it by up to the part `jitter`.
fn backoff(first: Duration, repeats: u32, jitter: f64) -> Duration {
    (first * (1 << repeats.min(DOUBLINGS_MAX))).mul_f64(1.0 - jitter * fraction())
}

/// A random number from 0 to 1.
fn fraction() -> f64 {
    random(10_000) as f64 / 1e4
}
