//! The silence check of a cluster: three nodes, three NATS servers, Postgres and MinIO.
//!
//! 1. Every source has a writer on every node, a subscriber that stays with each node, and
//!    subscribers that keep moving between the nodes with their cursors.
//! 2. Each fault happens once, in a seeded order. It lasts until the unaffected nodes have
//!    accepted and delivered new writes of every source.
//! 3. At the end, every subscriber must have every write, once and in the same order as the
//!    others. The histories are long enough that a gap is a failure too.
//! 4. A live query may send a gap and a snapshot. Its rows must be right at every cursor.
//!
//! `cargo xtask cluster-soak` repeats such rounds on one cluster.

#![allow(clippy::print_stderr, reason = "a failure needs its seed and faults")]

mod faults;
mod queries;
mod round;
mod source;
mod subscriber;

use std::time::{Duration, Instant};

use testkit::cluster::Deployment;
use testkit::server_log::{BUCKET_OUTAGE, DATABASE_OUTAGE, NATS_OUTAGE};

use super::BINARY;
use faults::Fault;
use round::Round;

const SCHEMA: &str =
    "create table writes (round int, node int, n int, primary key (round, node, n))";

const CONFIG: &str = r#"
[limits.web]
closing_window_max_ms = 200
heartbeat_ms = 500
rate_per_second = 0

[holds]
replay_frames = 10000

[channels.room]
params = { id = "int" }
policy = "true"
events = ["message"]
history = 10000

[queries.incremental]
sql = "select node, n from writes where round = :round order by node, n"
policy = "true"

[queries.executed]
sql = "select distinct node, n from writes where round = :round order by node, n"
key = ["node", "n"]
policy = "true"

[mutations.write]
sql = [
    "insert into writes values (:round, :node, :n)",
    "delete from writes where round = :round and node = :node and n = :expired",
]
policy = "true"
"#;

/// SplitMix64.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn fork(&mut self) -> Self {
        Self(self.below(usize::MAX) as u64)
    }
}

/// Keeps the nodes' logs if the check fails.
struct KeepLogs(Deployment);

impl Drop for KeepLogs {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.directory.disable_cleanup(true);
            eprintln!("the logs are in {}", self.0.directory.path().display());
            for node in &self.0.nodes {
                let log = node.log();
                let lines = Vec::from_iter(log.lines());
                let tail = lines[lines.len().saturating_sub(30)..].join("\n");
                eprintln!("--- {}\n{tail}", node.data().display());
            }
        }
    }
}

#[test]
fn no_source_misses_a_change_through_any_fault() {
    testkit::needs!("minio", "nats", "postgres");
    let setting = |name| Some(std::env::var(name).ok()?.parse::<u64>().unwrap());
    let seed = setting("TIDINGS_CLUSTER_SEED").unwrap_or(1);
    let duration = Duration::from_mins(setting("TIDINGS_CLUSTER_MINUTES").unwrap_or(0));
    eprintln!("seed {seed}");
    let (mut random, began) = (Random(seed), Instant::now());
    let cluster = &mut KeepLogs(Deployment::start(BINARY, SCHEMA, CONFIG));
    for node in &cluster.0.nodes {
        node.expect_warnings(&[NATS_OUTAGE, DATABASE_OUTAGE, BUCKET_OUTAGE].concat());
        node.expect_warnings(&[
            "messages of the stream are missing",
            "keeps failing at one position",
        ]);
        // The query omits its key.
        node.expect_warnings(&["`incremental` sends each row's primary key"]);
    }
    for number in 1.. {
        let round = Round::start(number, &cluster.0, &mut random);
        let mut faults = Vec::from(Fault::ALL);
        while !faults.is_empty() {
            let fault = faults.swap_remove(random.below(faults.len()));
            eprintln!("{:.0?}: round {number}, {fault:?}", began.elapsed());
            fault.inject(&mut cluster.0, &round, &mut random);
        }
        round.verify();
        if began.elapsed() >= duration {
            break;
        }
    }
}
