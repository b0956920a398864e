//! The log on a real NATS server has the embedded log's behaviour on every node.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command as Process;
use std::sync::Arc;

use bus::Bus;
use events::{
    Command, Config, Effect, EventLog, IdempotencyKey, LogOptions, OpenError, ReadOptions, Scope,
    Write,
};
use futures_util::future::join_all;
use source::{Code, ReadStatus, Since};
use tempfile::TempDir;
use testkit::nats::Nats;
use testkit::process::wait_for;
use testkit::tcp::Link;
use tokio::runtime::Runtime;

use crate::model::{Model, Step, history};
use crate::support::{Subscriber, append, batch, config, head, subscribe, summary};

/// Nodes with a `bus.name` of their own.
pub(crate) struct Cluster {
    pub(crate) runtime: Runtime,
    nats: Arc<Nats>,
    directory: TempDir,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self::on(Nats::shared())
    }

    pub(crate) fn on(nats: Arc<Nats>) -> Self {
        Self {
            runtime: Runtime::new().unwrap(),
            nats,
            directory: tempfile::Builder::new().prefix("t").tempdir().unwrap(),
        }
    }

    pub(crate) fn bus(&self) -> Bus {
        self.connect(self.nats.url())
    }

    pub(crate) fn data(&self, node: &str) -> PathBuf {
        let data = self.directory.path().join(node);
        fs::create_dir_all(&data).unwrap();
        data
    }

    pub(crate) fn node(&self, name: &str) -> EventLog {
        self.join(name, &config(), &self.bus()).unwrap()
    }

    pub(crate) fn join(
        &self,
        name: &str,
        config: &Config,
        bus: &Bus,
    ) -> Result<EventLog, OpenError> {
        let data = self.data(name);
        (self.runtime).block_on(EventLog::join(&data, config, bus, &mut |_| {}))
    }

    pub(crate) fn catch_up(&self, log: &EventLog) {
        (self.runtime.block_on(log.catch_up(&Scope::default()))).unwrap();
    }

    /// A node whose connection to NATS can be cut.
    pub(crate) fn linked_node(&self, name: &str) -> (EventLog, Link) {
        let link = Link::to(self.nats.addresses()[0]);
        let bus = self.connect(format!("nats://{}", link.address()));
        (self.join(name, &config(), &bus).unwrap(), link)
    }

    fn connect(&self, url: String) -> Bus {
        let name = self.directory.path().file_name().unwrap();
        let config = bus::Config {
            url,
            name: name.display().to_string(),
            ..Default::default()
        };
        self.runtime.block_on(Bus::connect(&config)).unwrap()
    }

    /// Checks that `node` serves nothing, at every start, until an operator accepts the loss.
    pub(crate) fn accept_loss(&self, node: &str, changes: u64) {
        for _ in 0..2 {
            let log = self.node(node);
            let problem = problem(&log);
            assert!(
                problem.contains(&format!("lacks {changes} changes")),
                "{problem}"
            );
            assert_eq!(append(&log, "a/b/c", "0").unwrap_err().code, Code::Unready);
        }
        self.runtime.block_on(self.bus().start_epochs()).unwrap();
    }

    /// Copies the data of the NATS server, which must be this cluster's own.
    pub(crate) fn back_up(&mut self) {
        self.copy_nats(&self.nats.data(0), &self.data("backup").join("nats"));
    }

    pub(crate) fn restore(&mut self) {
        self.copy_nats(&self.data("backup").join("nats"), &self.nats.data(0));
    }

    fn copy_nats(&mut self, from: &Path, to: &Path) {
        let nats = Arc::get_mut(&mut self.nats).unwrap();
        nats.kill(0);
        let _may_be_missing = fs::remove_dir_all(to);
        let copied = Process::new("cp").arg("-R").args([from, to]).status();
        assert!(copied.unwrap().success());
        nats.restart(0);
    }

    /// The first of at least two caches.
    fn oldest_cache(&self, node: &str) -> PathBuf {
        let entries = fs::read_dir(self.data(node).join(EventLog::CACHE_DIR)).unwrap();
        let mut caches: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        caches.retain(|path| path.is_dir());
        caches.sort_by_key(|path| {
            path.join("layout.json")
                .metadata()
                .unwrap()
                .modified()
                .unwrap()
        });
        assert!(caches.len() >= 2);
        caches.remove(0)
    }

    /// The stream of shard 0.
    pub(crate) fn stream(&self) -> bus::async_nats::jetstream::stream::Stream {
        let bus = self.bus();
        let stream = bus
            .jetstream()
            .get_stream(format!("{}_events-0", bus.name()));
        self.runtime.block_on(stream).unwrap()
    }
}

pub(crate) fn numbered(name: &str, expect: Option<u64>, number: usize) -> Command {
    Command::append(name.parse().unwrap(), expect, batch(&number.to_string()))
}

/// The payloads of an aggregate, by version.
pub(crate) fn payloads(log: &EventLog, name: &str) -> Vec<String> {
    let options = ReadOptions {
        limit: 10_000,
        ..Default::default()
    };
    let batches = log.read(&name.parse().unwrap(), &options).unwrap().batches;
    let payloads = batches.iter().map(|it| it.events[0].data.as_ref());
    payloads.map(|it| it.unwrap().to_string()).collect()
}

fn problem(log: &EventLog) -> String {
    wait_for("a problem", || log.stats().shards[0].problem.is_some());
    log.stats().shards.remove(0).problem.unwrap()
}

#[test]
fn random_histories_match_the_model_on_every_node() {
    testkit::needs!("nats");
    for seed in 0..3 {
        println!("seed {seed}");
        let (cluster, mut model) = (Cluster::new(), Model::default());
        let mut nodes = vec![cluster.node("0"), cluster.node("1")];
        let observer = cluster.node("observer");
        let (mut live, mut received) = (Subscriber::open(&observer, "*", &Since::Head), Vec::new());
        for (index, step) in history(seed, 150).iter().enumerate() {
            let node = index / 3 % 2;
            if let Step::Reopen(is_clean) = *step {
                let stopped = nodes.remove(node);
                if is_clean {
                    stopped.close();
                }
                drop(stopped);
                if index % 3 == 0 {
                    fs::remove_dir_all(cluster.data(&node.to_string())).unwrap();
                }
                nodes.insert(node, cluster.node(&node.to_string()));
            }
            let result = match step.command() {
                Some(command) => (nodes[node].execute_blocking(command))
                    .map(|done| done.versions.iter().map(|it| it.version).collect()),
                None => {
                    // The next write of a node that the purge overtakes would fail.
                    nodes.iter().for_each(|log| cluster.catch_up(log));
                    nodes[node].compact().map(|_| Vec::new())
                }
            };
            let result = result.map_err(|it| it.code.as_str());
            assert_eq!(result, model.apply(step), "{step:?}");
            if index % 25 == 24 {
                for log in nodes.iter().chain([&observer]) {
                    cluster.catch_up(log);
                    model.check(log);
                    assert_eq!(head(log), head(&nodes[0]));
                }
                received.extend(live.read_to(&head(&observer)).iter().map(summary));
                assert_eq!(received, model.changes);
            }
        }
    }
}

#[test]
fn races_between_nodes_have_one_winner_and_retries_append_once() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let nodes = ["a", "b", "c"].map(|name| cluster.node(name));
    let race = |command: Command| {
        let racers = nodes.iter().cycle().take(12);
        (cluster.runtime).block_on(join_all(racers.map(|it| it.execute(command.clone()))))
    };
    for version in 0..10 {
        let results = race(numbered("a/b/raced", Some(version), 1));
        assert_eq!(results.iter().flatten().count(), 1);
        for fault in results.into_iter().filter_map(Result::err) {
            assert_eq!(fault.members["current_version"], version + 1);
        }
        let results = race(Command {
            writes: vec![Write::new(
                "a/b/retried".parse().unwrap(),
                None,
                Effect::Append(batch("1")),
            )],
            idempotency: Some(IdempotencyKey::new("", &format!("client:{version}"))),
        });
        let results: Vec<_> = results.into_iter().map(Result::unwrap).collect();
        assert!(
            results
                .iter()
                .all(|it| it.versions[0].version == version + 1)
        );
        assert_eq!(results.iter().filter(|it| !it.is_replayed).count(), 1);
    }
}

#[test]
fn concurrent_appends_share_messages_and_a_restart_resumes_at_its_checkpoint() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let nodes = ["a", "b"].map(|name| cluster.node(name));
    let appends = (0..2_000).map(|it| nodes[it % 2].execute(numbered("a/b/c", None, it)));
    assert!(
        cluster
            .runtime
            .block_on(join_all(appends))
            .iter()
            .all(Result::is_ok)
    );
    assert!(cluster.stream().cached_info().state.messages < 200);

    // Each is larger than a NATS message, and one of the nodes forwards it.
    let large = format!("\"{}\"", "x".repeat(9 << 20));
    for (log, name) in nodes.iter().zip(["a/large/1", "a/large/2"]) {
        // On a busy machine, it can outlast the timeout of a write.
        wait_for("the large append", || {
            let mut command = Command::append(name.parse().unwrap(), None, batch(&large));
            command.idempotency = Some(IdempotencyKey::new("", name));
            match log.execute_blocking(command) {
                Err(fault) if fault.code == Code::BusUnavailable => false,
                result => result.map(|_| true).unwrap(),
            }
        });
    }
    let last = append(&nodes[1], "a/b/c", "1").unwrap();
    drop(nodes);
    let purged = cluster.stream();
    cluster
        .runtime
        .block_on(async { purged.purge().sequence(2).await.unwrap() });
    let restarted = cluster.node("b");
    cluster.catch_up(&restarted);
    assert_eq!(head(&restarted), last);
    assert!(payloads(&restarted, "a/large/1") == [&*large]);
    assert!(payloads(&restarted, "a/large/2") == [&*large]);
}

#[test]
fn appends_without_keys_are_stored_once_although_responses_are_lost() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let ((deaf, link), other) = (cluster.linked_node("a"), cluster.node("b"));
    append(&deaf, "a/b/c", "0").unwrap();
    cluster.catch_up(&other);

    // The writer stores a group, but does not learn that. The other node takes over.
    link.drop_responses();
    let unacknowledged = cluster.runtime.spawn({
        let deaf = deaf.clone();
        async move { deaf.execute(numbered("a/b/c", None, 1)).await }
    });
    wait_for("the group", || payloads(&other, "a/b/c").len() == 2);
    append(&other, "a/b/c", "2").unwrap();
    link.cut();
    link.restore();
    let committed = cluster.runtime.block_on(unacknowledged).unwrap().unwrap();
    assert_eq!(committed.versions[0].version, 2);
    append(&deaf, "a/b/c", "3").unwrap();
    assert_eq!(payloads(&deaf, "a/b/c"), ["0", "1", "2", "3"]);
}

#[test]
fn appends_without_keys_are_stored_once_while_writers_stop() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let mut acknowledged = BTreeSet::new();
    for round in 0..4 {
        let (writer, survivor) = (cluster.node("writer"), cluster.node(&round.to_string()));
        append(&writer, "a/b/other", "0").unwrap();
        let stop_at = head(&writer).seq.get() + 20 * round as u64;
        let stopper = std::thread::spawn(move || {
            wait_for("appends", || head(&writer).seq.get() >= stop_at);
        });
        let survivor = &survivor;
        let clients = (0..8).map(|client| async move {
            let mut results = Vec::new();
            for number in (0..30).map(|it| round * 1_000 + client * 100 + it) {
                let committed = survivor.execute(numbered("a/b/c", None, number)).await;
                results.push((committed.unwrap().versions[0].version, number.to_string()));
            }
            results
        });
        acknowledged.extend(cluster.runtime.block_on(join_all(clients)).concat());
        stopper.join().unwrap();
        let stored: BTreeSet<_> = (1..).zip(payloads(survivor, "a/b/c")).collect();
        assert_eq!(stored, acknowledged);
    }
}

#[test]
fn a_node_that_is_cut_off_ends_its_watches_and_recovers() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let ((isolated, link), other) = (cluster.linked_node("a"), cluster.node("b"));
    let since = Since::After(append(&isolated, "a/b/c", "1").unwrap());
    let mut watch = Subscriber::open(&isolated, "*", &since);
    link.cut();
    append(&other, "a/b/c", "2").unwrap();
    assert_eq!(
        watch.read(),
        (vec![], ReadStatus::Denied(Code::BusUnavailable))
    );
    assert!(problem(&isolated).contains("NATS is unavailable"));
    assert_eq!(
        subscribe(&isolated, "*").unwrap_err().code,
        Code::BusUnavailable
    );
    assert!(append(&isolated, "a/b/c", "3").unwrap_err().is_temporary());

    link.restore();
    wait_for("recovery", || isolated.stats().shards[0].problem.is_none());
    let missed = Subscriber::open(&isolated, "*", &since).read_to(&head(&other));
    assert_eq!(
        missed.iter().map(summary).collect::<Vec<_>>(),
        ["write a/b/c 1 2 2"]
    );
}

#[test]
fn a_hole_stops_the_shard() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let log = cluster.node("a");
    for number in ["1", "2", "3"] {
        append(&log, "a/b/c", number).unwrap();
    }
    let deleted = cluster.runtime.block_on(cluster.stream().delete_message(3));
    assert!(deleted.unwrap());
    let late = cluster.node("b");
    assert!(problem(&late).contains("messages up to 3 are missing"));
    assert_eq!(append(&late, "a/b/c", "4").unwrap_err().code, Code::Unready);
    assert_eq!(subscribe(&late, "*").unwrap_err().code, Code::Unready);
    assert_eq!(payloads(&log, "a/b/c"), ["1", "2", "3"]);

    assert!(problem(&late).contains("run `tidings events compact`"));
    drop(late);
    log.compact().unwrap();
    let restarted = cluster.node("b");
    append(&restarted, "a/b/c", "4").unwrap();
    assert_eq!(payloads(&restarted, "a/b/c"), ["1", "2", "3", "4"]);
}

#[test]
fn a_recreated_stream_stops_the_shard_and_is_a_new_epoch_after_a_restart() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let (bus, log) = (cluster.bus(), cluster.node("a"));
    let old = append(&log, "a/b/c", "1").unwrap();
    let mut watch = Subscriber::open(&log, "*", &Since::Head);
    let deleted = bus
        .jetstream()
        .delete_stream(format!("{}_events-0", bus.name()));
    cluster.runtime.block_on(deleted).unwrap();
    assert_eq!(watch.read().1, ReadStatus::Denied(Code::Unready));
    assert!(problem(&log).contains("recreated"));
    drop((watch, log));

    cluster.accept_loss("a", old.seq.get());
    let log = cluster.node("a");
    let new = append(&log, "a/b/c", "2").unwrap();
    assert!(new.seq == old.seq && new.epoch != old.epoch);
    let options = LogOptions {
        since: Some(old),
        ..Default::default()
    };
    let fault = log.read_log(&Scope::default(), &options).unwrap_err();
    assert_eq!(fault.members["reason"], "epoch");
    assert!(cluster.oldest_cache("a").join("0").is_dir());
}

#[test]
fn events_that_nats_has_lost_are_recovered_from_a_cache() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let bus = cluster.bus();
    let delete_streams = || {
        for name in ["events", "events-0"] {
            let deleted = bus
                .jetstream()
                .delete_stream(format!("{}_{name}", bus.name()));
            cluster.runtime.block_on(deleted).unwrap();
        }
    };
    let cursors = ["1", "2"].map(|data| append(&cluster.node("a"), "a/b/c", data).unwrap());
    delete_streams();
    let lost = format!("lacks {} changes", cursors[1].seq.get());
    assert!(problem(&cluster.node("a")).contains(&lost));

    delete_streams();
    let rescue = cluster.data("rescue");
    fs::create_dir(rescue.join(".tidings")).unwrap();
    let paths = [cluster.oldest_cache("a"), rescue.join(EventLog::DIR)];
    assert!(
        Process::new("cp")
            .arg("-R")
            .args(paths)
            .status()
            .unwrap()
            .success()
    );
    let source = EventLog::open(&rescue, &config(), events::Recovery::Normal, &mut |_| {}).unwrap();
    cluster
        .runtime
        .block_on(events::migrate(&source, &bus, &mut |_| {}))
        .unwrap();

    let log = cluster.node("a");
    append(&log, "a/b/c", "3").unwrap();
    assert_eq!(payloads(&log, "a/b/c"), ["1", "2", "3"]);
    let options = LogOptions {
        since: Some(cursors[1].clone()),
        ..Default::default()
    };
    log.read_log(&Scope::default(), &options).unwrap();
}

#[test]
fn a_cache_that_is_newer_than_a_restored_stream_starts_an_epoch() {
    testkit::needs!("nats");
    for is_overwritten in [false, true] {
        let mut cluster = Cluster::on(Nats::start(1).into());
        append(&cluster.node("a"), "a/b/c", "1").unwrap();
        cluster.back_up();
        let lost = append(&cluster.node("a"), "a/b/c", "2").unwrap();
        cluster.restore();
        let mut expected = vec!["1"];
        if is_overwritten {
            append(&cluster.node("b"), "a/b/c", "3").unwrap();
            expected.push("3");
        }
        cluster.accept_loss("a", 1);
        let log = cluster.node("a");
        assert_ne!(head(&log).epoch, lost.epoch);
        assert_eq!(payloads(&log, "a/b/c"), expected);
        append(&log, "a/b/c", "4").unwrap();
    }
}

#[test]
fn the_first_node_fixes_the_layout() {
    testkit::needs!("nats");
    let (cluster, mut config) = (Cluster::new(), config());
    config.shards = Some(3);
    let first = cluster.join("a", &config, &cluster.bus()).unwrap();
    let cursor = append(&first, "a/b/2", "1").unwrap();
    assert_eq!(cluster.node("b").stats().shards[2].cursor, cursor);
    config.shards = Some(2);
    let refused = cluster.join("c", &config, &cluster.bus()).unwrap_err();
    assert!(refused.to_string().contains("created with shards = 3"));
}

/// The bytes are those of `docs/formats.md`.
#[test]
fn format_1_is_read_and_an_unknown_format_stops_the_shard() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let bus = cluster.bus();
    let open = |name: &str| {
        let config = bus::LogConfig {
            name: name.into(),
            ..Default::default()
        };
        cluster.runtime.block_on(bus.log(config)).unwrap()
    };
    let store = |log: &bus::Log, record: Vec<u8>| {
        let appended = log.append(record.into(), None);
        cluster.runtime.block_on(appended).unwrap().to_string()
    };
    let shard = open("events-0");
    let stream = store(&shard, b"\x01\x00\x07".to_vec());
    let length = [stream.len() as u8];
    let manifest: [&[u8]; 4] = [
        b"\x01\x00\x02\x01",
        &length,
        stream.as_bytes(),
        b"\x01\x04e1:0",
    ];
    store(&open("events"), manifest.concat());
    let record =
        b"\x01\x02\x00\x02\x05a/b/c\x01\x00\x01\x05a/b/c\x01\x01\x01\x07\x01t\x00\x017\x00\x00";
    let group: [&[u8]; 3] = [
        b"\x01\x01\x00\x00\x01\x07\x01",
        &[record.len() as u8],
        record,
    ];
    store(&shard, group.concat());

    let log = cluster.node("a");
    assert_eq!(head(&log).to_string(), "e1:2");
    assert_eq!(payloads(&log, "a/b/c"), ["7"]);
    store(&shard, b"\x02\x00\x07".to_vec());
    assert!(problem(&log).contains("message 3 is invalid, or from a newer release"));
}
