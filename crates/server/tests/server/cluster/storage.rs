//! A NATS that has no memory storage, as its Helm chart installs it, and whose disk fills up.

use std::process::Command;
use std::sync::Arc;

use async_nats::jetstream::context::{DeleteStreamError, DeleteStreamErrorKind};
use bus::{Bus, LogConfig};
use testkit::nats::Nats;
use testkit::process::{ServerProcess, ask, wait_for};
use testkit::server_log::NATS_OUTAGE;
use wire::ContentHash;

use super::{BINARY, Cluster};
use crate::channel_history::CHANNELS;

/// The smallest streams. With the leases of two clusters, they reserve 34 MiB.
const SETTINGS: &str = r#"
serve = { mark = "127.0.0.1:0", http = "127.0.0.1:0", admin = "127.0.0.1:0" }
limits.channels.history_bytes = 1000000
holds.journal_bytes = 16777216
"#;

const STORAGE_BYTES: &str = "36000000";

/// A write to each source that is stored in NATS.
const WRITES: [(&str, &str, &str); 4] = [
    ("POST", "/v1/events/o/t/1", r#"[{"type":"t"}]"#),
    (
        "POST",
        "/v1/channels/room",
        r#"{"event":"message","data":1}"#,
    ),
    ("DELETE", "/v1/channels/room/history", ""),
    ("POST", "/v1/holds/news", r#"{"data":"x"}"#),
];

fn write_to_all(node: &ServerProcess) -> [(u16, String); 4] {
    WRITES.map(|(method, path, body)| node.web(method, path, "", body).unwrap())
}

fn expect_full_storage(nodes: &[ServerProcess]) {
    for node in nodes {
        node.expect_warnings(&["NATS storage is full", "NATS storage is nearly full"]);
        node.expect_warnings(NATS_OUTAGE);
    }
}

fn is_writable(node: &ServerProcess) -> bool {
    write_to_all(node).iter().all(|(status, _)| *status < 300)
}

/// The exit code and the output.
fn doctor(cluster: &Cluster) -> (Option<i32>, String) {
    let mut command = Command::new(BINARY);
    command.env_clear().envs(cluster.environment.clone());
    let output = command
        .arg("doctor")
        .current_dir(&cluster.directory)
        .output()
        .unwrap();
    (
        output.status.code(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

/// Uses up the storage as another cluster, which tells the nodes nothing. Returns its connection.
async fn fill(nats: &Nats) -> Bus {
    let config = bus::Config {
        url: nats.url(),
        name: "other".into(),
        ..bus::Config::default()
    };
    let bus = Bus::connect(&config).await.unwrap();
    let filler = LogConfig {
        name: "filler".into(),
        ..LogConfig::default()
    };
    let log = bus.log(filler).await.unwrap();
    while log.append(vec![0; 900_000].into(), None).await.is_ok() {}
    assert!(bus.is_full());
    bus
}

async fn every_source_reports_a_full_storage_and_recovers(servers: usize) {
    let limits = format!("max_memory_store: 0, max_file_store: {STORAGE_BYTES}");
    let nats = Arc::new(Nats::start_limited(servers, &limits, ""));
    let mut cluster = Cluster::on(nats, &format!("{SETTINGS}{CHANNELS}"));
    cluster.environment = vec![("TIDINGS_BUS_STORAGE_BYTES".into(), STORAGE_BYTES.into())];
    let nodes = [cluster.node("a"), cluster.node("b")];
    assert!(nodes.iter().all(is_writable));
    let (_, output) = doctor(&cluster);
    assert!(output.contains("server uses 0.0 of 34.3 MiB"), "{output}");

    expect_full_storage(&nodes);
    let other = fill(&cluster.nats).await;
    // A replica may still be storing the last record.
    wait_for("the first refusal", || !is_writable(&nodes[0]));
    for node in &nodes {
        for (status, body) in write_to_all(node) {
            assert!(status == 507 && body.contains("storage-full"), "{body}");
        }
        let log = node.log();
        let errors: Vec<_> = log
            .lines()
            .filter(|line| line.contains(" ERROR "))
            .collect();
        assert!(
            errors.len() == 1 && errors[0].contains("max_file_store"),
            "{log}"
        );
        let metrics = node.admin_get("/metrics").unwrap().1;
        let limit = format!("tidings_bus_storage_limit_bytes{{scope=\"server\"}} {STORAGE_BYTES}");
        assert!(metrics.contains(&limit) && !metrics.contains("storage_refusals_total 0"));
    }
    let (code, output) = doctor(&cluster);
    assert!(
        code == Some(1) && output.contains("max_file_store"),
        "{output}"
    );

    // A full NATS cluster can leave the request unanswered, so only its effect is awaited.
    tokio::spawn(async move {
        let is_unanswered =
            |error: DeleteStreamError| error.kind() == DeleteStreamErrorKind::Request;
        while other
            .jetstream()
            .delete_stream("other_filler")
            .await
            .is_err_and(is_unanswered)
        {}
    });
    wait_for("writes to resume", || nodes.iter().all(is_writable));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_full_server_is_reported_by_every_source() {
    testkit::needs!("nats");
    every_source_reports_a_full_storage_and_recovers(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_full_servers_are_reported_by_every_source() {
    testkit::needs!("nats");
    every_source_reports_a_full_storage_and_recovers(3).await;
}

/// Appends 8 KiB that cannot be compressed, under the idempotency key `number`.
fn append(node: &ServerProcess, number: usize) -> (u16, String) {
    let hashes = (0..128).map(|at| ContentHash::of(format!("{number} {at}").as_bytes()).hex());
    let body = format!(r#"[{{"type":"t","data":"{}"}}]"#, String::from_iter(hashes));
    let key = format!("Idempotency-Key: key{number}\r\n");
    ask(node.http(), "POST", "/v1/events/o/t/1", &key, &body).unwrap()
}

#[test]
fn a_trim_and_a_compaction_free_a_full_stream() {
    testkit::needs!("nats");
    let mut cluster = Cluster::new(SETTINGS);
    cluster.environment = vec![("TIDINGS_BUS_SHARD_BYTES".into(), "2097152".into())];
    let nodes = [cluster.node("a"), cluster.node("b")];
    let post = |path: &str| nodes[1].web("POST", path, "", "").unwrap();
    let storage = |node: &ServerProcess| node.admin_get("/readyz/storage").unwrap();
    expect_full_storage(&nodes);
    let stored = (0..).find(|number| append(&nodes[0], *number).0 >= 300);
    let stored = stored.unwrap();
    wait_for("both nodes", || storage(&nodes[1]).0 == 503);
    for node in &nodes {
        let (status, body) = append(node, stored);
        assert!(status == 507 && body.contains("events compact"), "{body}");
        assert!(append(node, stored - 1).0 < 300, "a retry gets its result");
    }

    assert_eq!(post("/v1/events/o/t/1?trim=2").0, 200);
    let (status, body) = post("/v1/event-log/compact");
    assert!(
        status == 507 && body.contains("trim or delete more"),
        "{body}"
    );

    assert_eq!(post(&format!("/v1/events/o/t/1?trim={stored}")).0, 200);
    let (status, body) = post("/v1/event-log/compact");
    assert_eq!(status, 200, "{body}");
    assert!(append(&nodes[1], stored).0 < 300);
    wait_for("the other node", || append(&nodes[0], stored + 1).0 < 300);
    let (_, events) = cluster
        .node("c")
        .web("GET", "/v1/events/o/t/1", "", "")
        .unwrap();
    assert_eq!(events.matches(r#""data""#).count(), 3, "{events:.200}");
}
