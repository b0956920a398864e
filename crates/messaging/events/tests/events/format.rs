//! A log in format 1 opens whole. See `testdata/format-1/README.md`.

use std::process::Command as Process;

use events::{Append, Command, Config, IdempotencyKey, LogOptions};
use serde_json::{Value, json};

use crate::support::{batch, open};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/format-1");

#[test]
fn format_1_keeps_its_events_cursors_and_idempotency_keys() {
    let dir = tempfile::tempdir().unwrap();
    let mut copy = Process::new("cp");
    assert!(
        copy.args(["-R", &format!("{FIXTURE}/.tidings")])
            .arg(dir.path())
            .status()
            .unwrap()
            .success()
    );
    let log = open(dir.path(), &Config::default());
    let expected = std::fs::read_to_string(format!("{FIXTURE}/shards.ndjson")).unwrap();
    assert_eq!(expected.lines().count(), log.stats().shards.len());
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
        let in_old_epoch = json!(page)
            .to_string()
            .replace(page.head.epoch.as_str(), old);
        assert_eq!(in_old_epoch, expected.to_string());
    }
    for (name, key, version) in [
        ("acme/orders/1", "till:7", 2),
        ("acme/orders/1", "opaque", 3),
    ] {
        let appends = vec![Append {
            key: name.parse().unwrap(),
            expect: Some(0),
            events: batch("1"),
        }];
        let idempotency = Some(IdempotencyKey::new("", key));
        let committed = log
            .execute_blocking(Command::Append {
                appends,
                idempotency,
            })
            .unwrap();
        assert_eq!(
            (committed.is_replayed, committed.versions[0].version),
            (true, version)
        );
    }
}
