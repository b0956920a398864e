//! A log in each format opens whole. The directories in `testdata` describe their contents.

use std::process::Command as Process;

use events::{Command, Config, Effect, IdempotencyKey, LogOptions, Write};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{batch, open, summary};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/format-1");

fn copy_of(fixture: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let mut copy = Process::new("cp");
    copy.args(["-R", &format!("{fixture}/.tidings")]);
    assert!(copy.arg(dir.path()).status().unwrap().success());
    dir
}

#[test]
fn format_2_keeps_its_horizons() {
    let dir = copy_of(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/format-2"));
    let log = open(dir.path(), &Config::default());
    let options = LogOptions {
        since: "275d917595c4:0".parse().ok(),
        limit: 100,
        ..Default::default()
    };
    let page = log.read_log(&"acme".parse().unwrap(), &options).unwrap();
    let batches = Vec::from_iter(page.batches.iter().map(|batch| summary(&json!(batch))));
    assert_eq!(batches, ["write acme/orders/1 1 1"]);
    let carts =
        json!({ "name": "acme/carts", "incarnation": 0, "from": 0, "to": 0, "expired": true });
    assert_eq!(json!(page.omitted), json!([carts]));
    let create = Command::append("acme/carts/1".parse().unwrap(), Some(0), batch("1"));
    let created = &log.execute_blocking(create).unwrap().versions[0];
    assert_eq!((created.incarnation, created.version), (2, 1));
    assert_eq!(created.cursor.seq.get(), 13);
}

#[test]
fn format_1_keeps_its_events_cursors_and_idempotency_keys() {
    let dir = copy_of(FIXTURE);
    let log = open(dir.path(), &Config::default());
    let expected = std::fs::read_to_string(format!("{FIXTURE}/shards.ndjson")).unwrap();
    assert_eq!(expected.lines().count(), log.stats().shards.len());
    let mut omitted = Vec::new();
    for (shard, line) in expected.lines().enumerate() {
        let expected: Value = serde_json::from_str(line).unwrap();
        let (old, _) = expected["head"].as_str().unwrap().split_once(':').unwrap();
        let options = LogOptions {
            since: format!("{old}:0").parse().ok(),
            limit: 100,
            ..Default::default()
        };
        let scope = format!("*;op=create,write,trim,delete;shard={shard}")
            .parse()
            .unwrap();
        let page = log.read_log(&scope, &options).unwrap();
        omitted.extend(page.omitted.iter().cloned());
        let mut response = json!(page);
        // The server that wrote the fixture did not send this member.
        response.as_object_mut().unwrap().remove("omitted");
        let in_old_epoch = response.to_string().replace(page.head.epoch.as_str(), old);
        assert_eq!(in_old_epoch.parse::<Value>().unwrap(), expected);
    }
    let range = |name, to| json!({ "name": name, "incarnation": 1, "from": 1, "to": to });
    let compacted = [
        range("acme/orders/2", 1),
        range("acme/carts/4", 1),
        range("acme/orders/1", 2),
    ];
    assert_eq!(json!(omitted), json!(compacted));
    for (name, key, version) in [
        ("acme/orders/1", "till:7", 2),
        ("acme/orders/1", "opaque", 3),
    ] {
        let appends = vec![Write::new(
            name.parse().unwrap(),
            Some(0),
            Effect::Append(batch("1")),
        )];
        let idempotency = Some(IdempotencyKey::new("", key));
        let committed = log
            .execute_blocking(Command {
                writes: appends,
                idempotency,
            })
            .unwrap();
        assert_eq!(
            (committed.is_replayed, committed.versions[0].version),
            (true, version)
        );
    }
}
