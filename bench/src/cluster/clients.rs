//! The client process of the failover benchmark.
//!
//! It prints a line when all its sockets are subscribed, reads the number of the last round, and
//! prints each socket's [`Outcome`] once that has the last round. A silent miss fails the process.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Parser;
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::clock;
use crate::queries::fixture::TIMEOUT;
use crate::resuming_socket::ResumingSocket;

/// The channels, the hold channels and the lists.
pub(super) const TOPICS: u32 = 100;

const SCOPES: [&str; 3] = ["query:todos?list=", "channel:room?id=", "hold:"];
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// The index of the node that the sockets connect to first.
    first: u8,
    count: u32,
    nodes: Vec<SocketAddr>,
}

/// What one socket saw.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// When it last subscribed again, or zero.
    pub(super) resumed_at: Duration,
    /// The longest time from a write to its delivery.
    pub(super) delay_max: Duration,
    pub(super) changes: u32,
    pub(super) gaps: u32,
}

struct Socket {
    connection: ResumingSocket,
    scope: String,
    round: u32,
    /// A gap has come since the last change.
    may_skip: bool,
    outcome: Outcome,
}

pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let (last_round, mut opening) = (watch::Sender::new(u32::MAX), JoinSet::new());
    for index in 0..arguments.count {
        let mut socket = Socket::new(&arguments, index);
        opening.spawn(async move {
            sleep(ARRIVAL_INTERVAL * index).await;
            timeout(TIMEOUT, socket.subscribe()).await??;
            anyhow::Ok(socket)
        });
    }
    let mut following = JoinSet::new();
    while let Some(socket) = opening.join_next().await {
        following.spawn(socket??.follow(last_round.subscribe()));
    }
    println!("ready");
    let line = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?;
    last_round.send_replace(line.context("the benchmark has ended")??.parse()?);
    let outcomes = timeout(TIMEOUT, following.join_all()).await;
    for outcome in outcomes.context("the last write did not reach every socket")? {
        let it = outcome?;
        let [resumed, delay] = [it.resumed_at, it.delay_max].map(|it| it.as_micros());
        println!("[{resumed},{delay},{},{}]", it.changes, it.gaps);
    }
    Ok(())
}

impl Outcome {
    pub(super) fn parse(line: &str) -> anyhow::Result<Self> {
        let (resumed_at, delay_max, changes, gaps) = serde_json::from_str(line)?;
        Ok(Self {
            resumed_at: Duration::from_micros(resumed_at),
            delay_max: Duration::from_micros(delay_max),
            changes,
            gaps,
        })
    }
}

impl Socket {
    fn new(arguments: &Arguments, index: u32) -> Self {
        let mut nodes = arguments.nodes.clone();
        nodes.rotate_left(arguments.first.into());
        // The sockets of a dead node divide evenly among the others.
        nodes[1..].rotate_left(index as usize % 2);
        let source = Ipv4Addr::new(127, 0, arguments.first, 1 + (index % 250) as u8);
        let scope = format!("{}{}", SCOPES[index as usize % 3], index / 3 % TOPICS);
        Self {
            connection: ResumingSocket::new(nodes, source, std::slice::from_ref(&scope)),
            scope,
            round: 0,
            may_skip: false,
            outcome: Outcome::default(),
        }
    }

    async fn follow(mut self, mut last_round: watch::Receiver<u32>) -> anyhow::Result<Outcome> {
        loop {
            let last = *last_round.borrow_and_update();
            if self.round == last || self.may_skip && last != u32::MAX {
                return Ok(self.outcome);
            }
            let frame = tokio::select! {
                frame = self.connection.next() => frame?,
                _ = last_round.changed() => continue,
            };
            if frame["t"] == "ack" {
                self.outcome.resumed_at = clock::now();
            }
            self.apply(&frame)?;
        }
    }

    /// Waits for the first acknowledgement.
    async fn subscribe(&mut self) -> anyhow::Result<()> {
        while self.connection.next().await?["t"] != "ack" {}
        Ok(())
    }

    fn apply(&mut self, frame: &Value) -> anyhow::Result<()> {
        let is_query = self.scope.starts_with("query:");
        if frame["t"] == "gap" {
            self.outcome.gaps += 1;
            // A query's snapshot follows, so it must still reach the last round.
            self.may_skip = !is_query;
        }
        let items = ["events", "rows", "set"].map(|name| frame[name].as_array());
        for item in items.into_iter().flatten().flatten() {
            let text = item["data"]
                .as_str()
                .or_else(|| item["row"]["title"].as_str());
            let (round, sent) = text.and_then(|it| it.split_once(' ')).unwrap_or_default();
            let (Ok(round), Ok(sent)) = (round.parse::<u32>(), sent.parse()) else {
                continue;
            };
            // A query delivers the current state, so it can skip or repeat a round.
            let is_next = round == self.round + 1;
            let is_valid = is_next || (is_query || self.may_skip) && round >= self.round;
            ensure!(
                is_valid,
                "{}: round {round} after {}",
                self.scope,
                self.round
            );
            if round > self.round {
                let delay = clock::now().saturating_sub(Duration::from_micros(sent));
                self.outcome.delay_max = self.outcome.delay_max.max(delay);
                self.outcome.changes += 1;
            }
            (self.round, self.may_skip) = (round, false);
        }
        Ok(())
    }
}
