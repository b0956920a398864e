//! A subscriber that always reconnects with its cursor, to its own node or to the next one.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use mutex::lock;
use serde_json::Value;
use testkit::cluster::NODES;
use testkit::silence::{Fact, Watcher};
use wire::{Cursor, GapReason};

use super::Random;
use super::queries::{self, Oracle, State};
use super::round::{PACE, Shared};
use super::source::Source;
use crate::cluster::live_query::{Ndjson, QueryRows, cursor_of};

pub(super) struct Subscriber {
    pub(super) source: Source,
    pub(super) scope: String,
    /// The node that it stays with.
    pub(super) home: Option<usize>,
    pub(super) watcher: Watcher,
    pub(super) received: Mutex<Received>,
}

#[derive(Default)]
pub(super) struct Received {
    pub(super) cursor: Option<Cursor>,
    /// The names of the delivered writes, in order.
    pub(super) names: Vec<String>,
    /// The highest number that was delivered from each node's writer.
    pub(super) state: State,
    /// True from the first frame of a stream until it ends or reports that it is not live.
    pub(super) is_live: bool,
    /// The number of times that another node continued from its cursor without a gap.
    pub(super) failovers: usize,
    pub(super) gaps: usize,
    unique: HashSet<String>,
    /// `None` until a snapshot arrives.
    rows: Option<QueryRows>,
    /// The node that sent the last change.
    node: Option<usize>,
}

impl Subscriber {
    pub(super) fn label(&self) -> String {
        format!("the subscriber of {} with home {:?}", self.scope, self.home)
    }

    pub(super) fn run(&self, shared: &Shared, mut random: Random) {
        let mut node = self.home.unwrap_or_else(|| random.below(NODES));
        while !shared.is_over() {
            let stay = Duration::from_millis(500 + random.below(2000) as u64);
            let leave_at = self.home.is_none().then(|| Instant::now() + stay);
            if self
                .follow(shared, (node, shared.nodes[node]), leave_at)
                .is_none()
            {
                lock(&self.received).is_live = false;
                thread::sleep(PACE);
            }
            node = self
                .home
                .unwrap_or_else(|| (node + 1 + random.below(NODES - 1)) % NODES);
        }
    }

    /// Returns `None` if the stream fails or ends.
    fn follow(
        &self,
        shared: &Shared,
        (node, address): (usize, SocketAddr),
        leave_at: Option<Instant>,
    ) -> Option<()> {
        let since = lock(&self.received).cursor.clone();
        let mut stream = Ndjson::open(address, &self.scope, since.as_ref()).ok()?;
        while !shared.is_over() && leave_at.is_none_or(|it| Instant::now() < it) {
            if let Some(frame) = stream.poll().ok()? {
                self.receive(&frame, node, &shared.oracle);
            }
        }
        Some(())
    }

    fn receive(&self, frame: &Value, node: usize, oracle: &Mutex<Oracle>) {
        let received = &mut *lock(&self.received);
        let closing = Some(frame).filter(|it| it["op"] == "closing");
        if let Some(end) = frame.get("error").or(closing) {
            let is_retryable = end.get("retry_after_ms").is_some();
            assert!(is_retryable, "node {node} sent a permanent error: {end}");
        }
        let Some(cursor) = cursor_of(frame) else {
            return;
        };
        received.is_live = true;
        if frame["op"] == "gap" {
            let since = received.cursor.as_ref().map(Cursor::to_string);
            let is_allowed = self.source == Source::Queries && frame["reason"] != "malformed";
            assert!(
                is_allowed,
                "node {node} sent a gap after {since:?}: {frame}"
            );
            let reason = GapReason::parse(frame["reason"].as_str().unwrap()).unwrap();
            self.watcher.gap(cursor.clone(), reason);
            (received.rows, received.node) = (None, None);
            received.gaps += 1;
        }
        let is_change = match self.source {
            Source::Queries => self.apply_rows(received, frame, &cursor, oracle),
            _ => self.record_change(received, frame, &cursor),
        };
        if is_change {
            let previous = received.node.replace(node);
            received.failovers += usize::from(previous.is_some_and(|it| it != node));
        }
        received.cursor = Some(cursor);
    }

    fn record_change(&self, received: &mut Received, frame: &Value, cursor: &Cursor) -> bool {
        let Some(name) = self.source.delivered(frame) else {
            match received.cursor {
                None => self.watcher.acknowledged(cursor.clone()),
                Some(_) => self.watcher.position(cursor.clone()),
            }
            return false;
        };
        self.watcher
            .change(cursor.clone(), Fact::new(name, 1, "write"));
        assert!(
            received.unique.insert(name.to_owned()),
            "delivered twice: {frame}"
        );
        received.names.push(name.to_owned());
        let (node, n) = name.split_once('-').unwrap();
        let last = &mut received.state[node.parse::<usize>().unwrap()];
        *last = n.parse::<i64>().unwrap().max(*last);
        true
    }

    fn apply_rows(
        &self,
        received: &mut Received,
        frame: &Value,
        cursor: &Cursor,
        oracle: &Mutex<Oracle>,
    ) -> bool {
        if frame["op"] == "snapshot" {
            received.rows = Some(QueryRows::default());
        }
        // Sequence 0 means that a snapshot follows.
        let (seq @ 1.., is_patch) = (cursor.seq.get(), frame["op"] == "patch") else {
            return false;
        };
        let rows = received.rows.as_mut().expect("a snapshot follows a gap");
        rows.apply(frame);
        let state = queries::state_of(&rows.rows());
        let is_forward = received
            .state
            .iter()
            .zip(state)
            .all(|(old, new)| *old <= new);
        assert!(is_forward, "{:?} went back to {state:?}", received.state);
        received.state = state;
        lock(oracle).observed(seq, state, self.scope.contains("incremental"));
        is_patch
    }
}
