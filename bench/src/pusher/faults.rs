//! Numbered events on a cluster, while readers stall, one node drains and another is killed.
//!
//! Each fault has a phase, which ends with a checkpoint of the [`History`]. A node's loss closes
//! every socket, so a single check at the end would not notice one that had fallen silent earlier.

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use testkit::process::ServerProcess;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::history::{ConnectionId, History};
use super::protocol::{self, ESTABLISHED, SUBSCRIBED, Trigger};
use crate::cluster::{Deployment, NODES};
use crate::herd::link::{Closed, Dialled, Link};
use crate::report::Figure;

/// The defaults would keep all events of the run for a slow reader, which then loses none.
const CHANNEL_LIMITS: &str = "ring_len = 1024\noverflow_bytes = 262144";

/// The name of each phase, and its acknowledged events per channel.
const PHASES: [(&str, Fault, usize); 3] = [
    ("slow readers", Fault::SlowReaders, 3_000),
    ("drain", Fault::Drain, 3_000),
    ("node loss", Fault::NodeLoss, 4_000),
];

/// For each node, the event until whose trigger its slow readers do not read. The first catch up,
/// the second lose events, and the third exceed `write_stall_ms`.
const STALLED_UNTIL: [usize; NODES] = [600, 1_800, 3_000];

/// For each channel and node. The first is the slow reader.
const READERS: usize = 3;

const DRAINED_NODE: usize = 0;
const KILLED_NODE: usize = 1;

/// The code for a connection that ended without a close frame (RFC 6455).
const DROPPED: u16 = 1006;
const EVENT_LOST: u16 = 4100;
const RECONNECT: u16 = 4200;
const CLOSE_CODES: [u16; 3] = [DROPPED, EVENT_LOST, RECONNECT];

/// Between the triggers of one channel.
const TRIGGER_INTERVAL: Duration = Duration::from_millis(5);
/// From the start of a phase to its signal.
const FAULT_DELAY: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than the ten seconds in which the other nodes notice a crash.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(20);
const RUN_TIMEOUT: Duration = Duration::from_secs(480);

#[derive(Clone, Copy)]
enum Fault {
    SlowReaders,
    Drain,
    NodeLoss,
}

/// What the publishers and readers share.
struct Run {
    nodes: Vec<SocketAddr>,
    channels: usize,
    http: Client<HttpConnector, Full<Bytes>>,
    history: RefCell<History>,
    /// Those of the current phase.
    closes: RefCell<Vec<Close>>,
}

/// A client that subscribes to one channel, and moves to another node after every close.
#[derive(Clone, Copy, Debug)]
struct Reader {
    channel: usize,
    node: usize,
    /// The distance to its next node, so that a node's readers spread over the others.
    stride: usize,
    /// It reads nothing until so many events were triggered.
    stalled_until: usize,
}

#[derive(Debug)]
struct Close {
    reader: Reader,
    code: u16,
}

pub(super) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Vec<Figure>> {
    let channels = if is_quick { 4 } else { 10 };
    let settings = super::settings(CHANNEL_LIMITS);
    let mut deployment = Deployment::start_with(binary, &settings, environment)?;
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let run = Rc::new(Run {
        nodes: deployment.addresses(),
        channels,
        http: Client::builder(TokioExecutor::new()).build(connector),
        history: RefCell::new(History::new(channels)),
        closes: RefCell::default(),
    });
    let mut readers = JoinSet::new();
    for channel in 0..channels {
        for (node, stalled_until) in STALLED_UNTIL.into_iter().enumerate() {
            for index in 0..READERS {
                let reader = Reader {
                    channel,
                    node,
                    stride: 1 + index % (NODES - 1),
                    stalled_until: if index == 0 { stalled_until } else { 0 },
                };
                readers.spawn_local(reader.run(run.clone()));
            }
        }
    }
    let mut figures = tokio::select! {
        figures = run.phases(&mut deployment.nodes) => figures?,
        Some(failure) = readers.join_next() => return Err(failure?),
        () = sleep(RUN_TIMEOUT) => bail!("the faults took more than {RUN_TIMEOUT:?}"),
    };
    let counts = run.history.borrow().counts();
    figures.extend([
        count("acknowledged events", counts.acknowledged),
        count("unacknowledged triggers", counts.unacknowledged),
        count("deliveries checked", counts.due),
        count("missed on an open socket", counts.missed).aim(0.0),
        count("repeated", counts.repeated).aim(0.0),
    ]);
    Ok(figures)
}

/// Only the last node drops stalled readers. On a busy machine the others' would otherwise be
/// dropped too, before they can read their close frames.
fn environment(node: usize) -> Vec<(String, String)> {
    let name = "TIDINGS_LIMITS_WEB_WRITE_STALL_MS";
    Vec::from_iter((node < NODES - 1).then(|| (name.to_owned(), "600000".to_owned())))
}

fn count(name: &str, value: usize) -> Figure {
    Figure::new(format!("faults, {name}"), "", value as f64)
}

impl Run {
    /// Returns the closes of each phase by code.
    async fn phases(
        self: &Rc<Self>,
        nodes: &mut Vec<ServerProcess>,
    ) -> anyhow::Result<Vec<Figure>> {
        let mut figures = Vec::new();
        self.checkpoint().await?;
        for (name, fault, events) in PHASES {
            let mut publishers = JoinSet::new();
            for channel in 0..self.channels {
                publishers.spawn_local(self.clone().publish(channel, events));
            }
            sleep(FAULT_DELAY).await;
            fault.inject(nodes).await?;
            for result in publishers.join_all().await {
                result?;
            }
            self.checkpoint().await.context(name)?;
            let closes = self.closes.take();
            ensure!(
                closes.iter().any(|close| fault.has_caused(close)),
                "{name}: the fault closed no socket: {closes:?}"
            );
            for code in CLOSE_CODES {
                let closed = closes.iter().filter(|close| close.code == code).count();
                figures.push(count(&format!("{name}, closed with {code}"), closed));
            }
        }
        Ok(figures)
    }

    /// Waits until every reader is subscribed and has all events. Those that it lacks are missed.
    async fn checkpoint(&self) -> anyhow::Result<()> {
        let readers = self.channels * NODES * READERS;
        let open = || self.history.borrow().open_connections();
        let wait = async {
            while open() < readers || !self.history.borrow().is_delivered() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _is_complete = timeout(CHECKPOINT_TIMEOUT, wait).await;
        ensure!(open() == readers, "only {} of {readers} subscribed", open());
        self.history.borrow_mut().checkpoint();
        Ok(())
    }

    /// Triggers one event at a time. A failed one is not repeated, and the next uses another node.
    async fn publish(self: Rc<Self>, channel: usize, mut events: usize) -> anyhow::Result<()> {
        let mut node = channel % NODES;
        let mut ticks = interval(TRIGGER_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while events > 0 {
            ticks.tick().await;
            let number = self.history.borrow_mut().trigger(channel);
            let trigger = Trigger::new(&protocol::channel(channel), number as u64);
            if self.send(node, trigger).await? {
                self.history.borrow_mut().acknowledge(channel, number);
                events -= 1;
            } else {
                node = (node + 1) % NODES;
            }
        }
        Ok(())
    }

    /// True if the trigger was acknowledged, and false if the node is unavailable.
    async fn send(&self, node: usize, trigger: Trigger) -> anyhow::Result<bool> {
        let request = Request::post(format!("http://{}{}", self.nodes[node], trigger.target))
            .header("content-type", "application/json")
            .body(Full::from(trigger.body))?;
        let Ok(response) = self.http.request(request).await else {
            return Ok(false);
        };
        let status = response.status();
        let body = response.collect().await.unwrap_or_default().to_bytes();
        ensure!(
            matches!(status, StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE),
            "a trigger got {status}: {body:?}"
        );
        Ok(status == StatusCode::OK)
    }
}

impl Fault {
    async fn inject(self, nodes: &mut Vec<ServerProcess>) -> anyhow::Result<()> {
        match self {
            // They have not read since they subscribed.
            Self::SlowReaders => {}
            Self::Drain => {
                let mut node = nodes.remove(DRAINED_NODE);
                let restart = move || {
                    let status = node.stop();
                    ensure!(status.success(), "the drain ended with {status}");
                    node.restart();
                    Ok(node)
                };
                nodes.insert(DRAINED_NODE, spawn_blocking(restart).await??);
            }
            Self::NodeLoss => nodes[KILLED_NODE].kill(),
        }
        Ok(())
    }

    fn has_caused(self, Close { reader, code }: &Close) -> bool {
        match self {
            Self::SlowReaders => reader.stalled_until > 0 && *code == EVENT_LOST,
            Self::Drain => reader.node == DRAINED_NODE && *code == RECONNECT,
            Self::NodeLoss => reader.node == KILLED_NODE && *code == DROPPED,
        }
    }
}

impl Reader {
    /// Returns only if the server violates the protocol.
    async fn run(mut self, run: Rc<Run>) -> anyhow::Error {
        loop {
            // A node that is draining or down refuses the connection.
            if let Ok(link) = self.subscribe(run.nodes[self.node]).await {
                let id = run.history.borrow_mut().subscribe(self.channel);
                match self.read(link, id, &run).await {
                    Ok(code) => run.closes.borrow_mut().push(Close { reader: self, code }),
                    Err(error) => return error,
                }
                run.history.borrow_mut().close(id);
            }
            self.node = (self.node + self.stride) % NODES;
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn subscribe(self, node: SocketAddr) -> anyhow::Result<Link> {
        let path = protocol::socket_path();
        let dialled = Link::dial_path(node, &path, Ipv4Addr::LOCALHOST, None).await?;
        let Dialled::Open(mut link) = dialled else {
            bail!("the node refused the connection");
        };
        ensure!(link.hear().await?["event"] == ESTABLISHED);
        let request = protocol::subscribe(&protocol::channel(self.channel));
        link.say(&request).await?;
        ensure!(link.hear().await?["event"] == SUBSCRIBED);
        Ok(link)
    }

    /// Records events until the connection ends, and returns its close code.
    async fn read(self, mut link: Link, id: ConnectionId, run: &Run) -> anyhow::Result<u16> {
        while run.history.borrow().triggered(self.channel) < self.stalled_until {
            sleep(POLL_INTERVAL).await;
        }
        let channel = protocol::channel(self.channel);
        let error = loop {
            let frame = match link.hear().await {
                Ok(frame) => frame,
                Err(error) => break error,
            };
            // It announces a close, whose own code is recorded.
            if frame["event"] == "pusher:error" {
                continue;
            }
            let number = protocol::stamp(&frame).filter(|_| frame["channel"] == channel);
            let number = number.with_context(|| format!("unexpected on {channel}: {frame}"))?;
            run.history.borrow_mut().receive(id, number)?;
        };
        ensure!(!error.is::<serde_json::Error>(), "invalid frame: {error}");
        let code = error.downcast().map_or(DROPPED, |Closed(code)| code);
        ensure!(CLOSE_CODES.contains(&code), "closed with {code}");
        Ok(code)
    }
}
