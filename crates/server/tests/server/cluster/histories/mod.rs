//! Histories of competing clients on three nodes, with three NATS servers, Postgres and MinIO.
//!
//! This module starts the cluster and injects the faults. The clients and the models are a Go
//! program, `tests/testkit/histories`, because the search for a legal order is Porcupine's.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `TIDINGS_CLUSTER_SEED` | The first seed | 1 |
//! | `TIDINGS_CLUSTER_HISTORIES` | The number of seeds | 1 |
//! | `TIDINGS_CLUSTER_SECONDS` | How long the faults overlap in each | 20 |
//! | `TIDINGS_CLUSTER_JOBS` | The number of clusters that run at once | 1 |
//! | `TIDINGS_CLUSTER_WITHOUT` | Faults to leave out, such as `DamageNats,Retention` | |
//! | `TIDINGS_BIN`, `TIDINGS_HISTORIES_BIN` | The server and the Go program | Built here |

#![allow(clippy::print_stderr, reason = "a failure needs its seed and faults")]

mod clients;
mod overlap;
mod single;

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, thread};

use mutex::lock;
use testkit::cluster::{Deployment, NODES};
use testkit::process::{ServerProcess, free_tcp_port};
use testkit::server_log::{BUCKET_OUTAGE, DATABASE_OUTAGE, NATS_OUTAGE};

use super::BINARY;
use clients::{Addresses, Clients};

const SCHEMA: &str = "
    create table counters (id int primary key, version int not null);
    create table writes (id int, version int, value text not null, primary key (id, version));
    insert into counters values (0, 0), (1, 0);
    insert into writes select id, earlier, '' from counters, generate_series(-2, 0) earlier";

const RETENTION: &str = r#"
[[events.retention]]
scope = "check/bounded"
max_versions = 5

[[events.retention]]
scope = "check/aging"
max_age_ms = '2s'

[[documents.retention]]
path = "/check/bounded/"
max_versions = 3
"#;

/// Each fault lasts until the unaffected nodes have accepted and delivered writes of every source.
#[test]
fn every_source_continues_through_each_fault() {
    testkit::needs!("go", "minio", "nats", "postgres");
    let seed = setting("SEED", 1);
    let mut random = Random(seed);
    let mut run = Run::start(&format!("single-{seed}"), seed);
    for node in &run.cluster.nodes {
        node.expect_warnings(&[NATS_OUTAGE, DATABASE_OUTAGE, BUCKET_OUTAGE].concat());
        node.expect_warnings(&[
            "messages of the stream are missing",
            "keeps failing at one position",
            // A node can restart before the first write that a rule of retention covers.
            "matches no aggregate",
        ]);
    }
    let mut faults = Vec::from(single::Fault::ALL);
    while !faults.is_empty() {
        let fault = faults.swap_remove(random.below(faults.len()));
        run.note(&format!("{fault:?}"));
        fault.inject(&mut run.cluster, &mut run.clients, &mut random);
    }
    eprintln!("{}", run.check());
    eprintln!("{}", run.clients.find_planted_anomalies());
}

#[test]
fn overlapping_faults_cause_no_anomaly() {
    testkit::needs!("go", "minio", "nats", "postgres");
    let first = setting("SEED", 1);
    let count = setting("HISTORIES", 1);
    let seeds = Mutex::new(first..first + count);
    let next_seed = || lock(&seeds).next();
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..setting("JOBS", 1) {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    let history = thread::Builder::new().name(format!("seed {seed}"));
                    let history = history.spawn(move || check_overlapping_faults(seed));
                    if history.unwrap().join().is_err() {
                        lock(&failed).push(seed);
                    }
                }
            });
        }
    });
    let failed = lock(&failed);
    eprintln!("{} of {count} histories failed", failed.len());
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}

fn check_overlapping_faults(seed: u64) {
    let mut run = Run::start(&format!("overlap-{seed}"), seed);
    for node in &run.cluster.nodes {
        // A panic or a repaired result still fails the test.
        node.expect_warnings(&["Z  WARN ", "Z ERROR "]);
    }
    let duration = Duration::from_secs(setting("SECONDS", 20));
    overlap::inject(&mut run, duration, Random(seed));
    run.clients.wait_for_progress(None);
    eprintln!("seed {seed}: {}", run.check());
}

fn setting(name: &str, default: u64) -> u64 {
    env::var(format!("TIDINGS_CLUSTER_{name}")).map_or(default, |value| value.parse().unwrap())
}

fn is_left_out(fault: &str) -> bool {
    let list = env::var("TIDINGS_CLUSTER_WITHOUT").unwrap_or_default();
    list.split(',').any(|name| name == fault)
}

/// A cluster with its clients. If the test fails, the history, the faults and the logs are kept.
struct Run {
    clients: Clients,
    cluster: Deployment,
    directory: PathBuf,
    faults: File,
}

impl Run {
    /// Returns once every source works on every node.
    fn start(name: &str, seed: u64) -> Self {
        let binary = env::var("TIDINGS_BIN").unwrap_or_else(|_| BINARY.to_owned());
        let directory = testkit::target_dir().join("histories").join(name);
        let _absent = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).unwrap();
        let backend = free_tcp_port();
        let proxies = [(); NODES].map(|()| free_tcp_port());
        let settings = include_str!("tidings.toml");
        let retention = if is_left_out("Retention") {
            ""
        } else {
            RETENTION
        };
        let config = format!("{settings}{retention}\n[proxy]\nto = [\"http://{backend}\"]\n");
        let cluster = Deployment::start_with(&binary, SCHEMA, &config, |node| {
            vec![("TIDINGS_PROXY_LISTEN".to_owned(), proxies[node].to_string())]
        });
        let addresses = Addresses {
            nodes: std::array::from_fn(|node| cluster.nodes[node].http()),
            proxies,
            backend,
        };
        let mut run = Self {
            clients: Clients::start(&directory, seed, &binary, &addresses),
            faults: File::create(directory.join("faults.txt")).unwrap(),
            cluster,
            directory,
        };
        run.clients.wait_for_progress(None);
        run
    }

    /// Ends the clients, and then the nodes, which checks their logs. Returns a summary.
    fn check(&mut self) -> String {
        self.clients.finish();
        let summary = self.clients.check();
        self.cluster.nodes.iter_mut().for_each(ServerProcess::kill);
        summary
    }

    /// Adds a line to the list of faults, with the time in the history's unit.
    fn note(&mut self, text: &str) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        writeln!(self.faults, "{} {text}", now.as_micros()).unwrap();
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if !thread::panicking() {
            return fs::remove_dir_all(&self.directory).unwrap();
        }
        for (index, node) in self.cluster.nodes.iter().enumerate() {
            let file = |name| self.directory.join(format!("{name}-{index}.log"));
            let _ = fs::write(file("node"), node.log());
            let _ = fs::copy(self.cluster.nats.log(index), file("nats"));
        }
        eprintln!("the history and logs are in {}", self.directory.display());
    }
}

/// SplitMix64.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }
}
