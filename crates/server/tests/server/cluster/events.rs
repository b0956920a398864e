//! The event log on several nodes, with clients that fail over.

use std::collections::BTreeMap;
use std::process::Command;

use client::http::HttpClient;
use client::http::events::{AppendOptions, Event, EventLog, Position, ReadOptions, WatchUpdate};
use testkit::process::ServerProcess;
use tokio::task::JoinSet;

use super::{BINARY, Cluster};

const WRITERS: u64 = 4;
const VERSIONS: u64 = 40;

fn connect(nodes: &[&ServerProcess]) -> EventLog {
    let mut urls = nodes.iter().map(|it| it.http_url().parse().unwrap());
    let first = HttpClient::new(urls.next().unwrap());
    urls.fold(first, HttpClient::fallback).events()
}

/// Has no retries of its own: the client moves to the next node.
async fn write(log: EventLog, id: u64) {
    for version in 1..=VERSIONS {
        let options = AppendOptions {
            expect: Some(version - 1),
            idempotency_key: Some(format!("writer:{version}")),
        };
        let (name, events) = (format!("a/b/{id}"), [Event::json("t", &version).unwrap()]);
        let appended = log.append(&name, &events, &options).await.unwrap();
        assert_eq!(appended.version, version);
    }
}

#[tokio::test]
async fn writers_and_watches_fail_over_when_their_node_is_killed() {
    testkit::needs!("nats");
    let cluster = Cluster::new("[events]\nshards = 2");
    let (mut a, b) = (cluster.node("a"), cluster.node("b"));
    let (log, follower) = (connect(&[&a, &b]), connect(&[&b]));
    let mut watch = log.watch("a;op=write", Position::default()).await.unwrap();
    let writers: JoinSet<_> = (0..WRITERS).map(|id| write(log.clone(), id)).collect();
    let mut versions = BTreeMap::<String, u64>::new();
    while versions.values().sum::<u64>() < WRITERS * VERSIONS {
        let change = match watch.next().await.unwrap() {
            WatchUpdate::Change(change) => change,
            WatchUpdate::Gap { reason, .. } => panic!("gap: {reason}"),
            _ => continue,
        };
        let page = follower.read(&change.name, &ReadOptions::default()).await;
        let version = versions.entry(change.name).or_default();
        *version += 1;
        assert_eq!(change.to, Some(*version));
        assert!(page.unwrap().batches.len() as u64 >= *version);
        if versions.values().sum::<u64>() == 5 {
            a.kill();
        }
    }
    writers.join_all().await;

    let (empty, position) = (cluster.node("c"), watch.position().clone());
    let mut resumed = connect(&[&empty]).watch("a", position).await.unwrap();
    let output = Command::new(BINARY)
        .args(["events", "delete", "a/b/0", "--url"])
        .arg(format!("{}, {}", a.http_url(), b.http_url()))
        .output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    let update = loop {
        match resumed.next().await.unwrap() {
            WatchUpdate::Heartbeat => {}
            update => break update,
        }
    };
    let is_deletion = matches!(&update, WatchUpdate::Change(it) if it.to.is_none());
    assert!(is_deletion, "{update:?}");
}

#[test]
fn doctor_reports_a_layout_that_a_node_could_not_join() {
    testkit::needs!("nats");
    let cluster = Cluster::new("[events]\nshards = 2");
    let _node = cluster.node("a");
    let doctor = || super::rows::run(&cluster, "doctor").1;
    assert!(!doctor().contains("BAD   events"), "{}", doctor());
    let config = std::fs::read_to_string(cluster.config()).unwrap();
    std::fs::write(cluster.config(), config.replace("shards = 2", "shards = 3")).unwrap();
    assert!(doctor().contains("which cannot change"), "{}", doctor());
}
