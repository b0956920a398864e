//! Retention removes what its rules name, frees its space, and reports it to the readers that it
//! overtakes.

mod oracle;

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Arc;

use events::{Command, Config, Effect, EventLog, IdempotencyKey, Recovery, RetentionRule, Write};
use jiff::Timestamp;
use source::retention::RuleEffect;
use source::{Code, ReadStatus, Since};
use testkit::disk::{CrashingDisk, Survives};
use testkit::process::wait_for;
use wire::{Cursor, GapReason};

use crate::cluster::Cluster;
use crate::support::{
    Subscriber, append, batch, beginning, config, head, open, recover, subscribe, summary,
};
use oracle::{AGE, Oracle, aggregates, read_log, with_retention};

/// Expires every change so far, also the deletes that this causes.
fn expire_all(log: &EventLog) {
    for _ in 0..2 {
        log.expire(Timestamp::now() + AGE).unwrap();
    }
}

fn open_on(disk: &CrashingDisk, index: &Path, config: &Config) -> EventLog {
    let disk = Arc::new(disk.clone());
    EventLog::open_on(disk, index, config, Recovery::Normal, &mut |_| {}).unwrap()
}

/// The size and the number of the files below `dir`.
fn disk_usage(dir: &Path) -> (u64, u64) {
    let mut usage = (0, 0);
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let (bytes, files) = match entry.metadata().unwrap() {
            metadata if metadata.is_dir() => disk_usage(&entry.path()),
            metadata => (metadata.len(), 1),
        };
        usage = (usage.0 + bytes, usage.1 + files);
    }
    usage
}

#[test]
fn compaction_and_recovery_change_nothing_that_retention_has_kept() {
    for seed in 0..4 {
        println!("seed {seed}");
        let dir = tempfile::tempdir().unwrap();
        let config = with_retention();
        let mut log = open(dir.path(), &config);
        let mut oracle = Oracle::new(seed);
        for _ in 0..12 {
            oracle.write(&log, 25);
            oracle.expire(&log);
            oracle.check(&log);
            let before = aggregates(&log);
            log.compact().unwrap();
            assert_eq!(aggregates(&log), before);
            if oracle.below(2) == 0 {
                log.close();
            }
            drop(log);
            let recovery = [Recovery::Normal, Recovery::Reindex][oracle.below(2)];
            log = recover(dir.path(), &config, recovery).unwrap();
            assert_eq!(aggregates(&log), before);
            oracle.check(&log);
        }
        let (remaining, _) = read_log(&log, "a/aged;op=create,write,trim,delete", 0, false);
        let written = oracle
            .changes
            .iter()
            .filter(|change| change.name.starts_with("a/aged"));
        assert!(remaining.len() * 3 < written.count());
    }
}

#[test]
fn a_crash_at_any_point_of_a_compaction_keeps_the_same_aggregates() {
    let disk = CrashingDisk::new();
    let index = tempfile::tempdir().unwrap();
    let log = open_on(&disk, index.path(), &with_retention());
    let mut oracle = Oracle::new(9);
    oracle.write(&log, 60);
    oracle.expire(&log);
    let expected = aggregates(&log);
    drop(log);
    // Large segments make compaction merge the small ones.
    let mut merging = config();
    merging.tuning.segment_bytes = 1 << 20;
    for count in 0.. {
        let disk = disk.kill();
        let index = tempfile::tempdir().unwrap();
        let log = open_on(&disk, index.path(), &merging);
        disk.crash_after(count);
        let is_complete = log.compact().is_ok();
        drop(log);
        for survives in Survives::all(0) {
            let index = tempfile::tempdir().unwrap();
            let log = open_on(&disk.crash(survives), index.path(), &merging);
            assert_eq!(aggregates(&log), expected, "{count} {survives:?}");
            log.compact().unwrap();
            oracle.check(&log);
        }
        if is_complete {
            assert!(count > 20);
            return;
        }
    }
}

#[test]
fn expired_aggregates_and_keys_take_no_space() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = with_retention();
    config.tuning.segment_bytes = 64 << 10;
    config.tuning.index_buffer_bytes = 64 << 10;
    let log = open(dir.path(), &config);
    for _ in 0..50 {
        append(&log, "a/kept/1", "1").unwrap();
    }
    let mut usages = Vec::new();
    for round in 0..10 {
        for cart in 0..30 {
            let key = format!("a/aged/{round}-{cart}").parse().unwrap();
            let write = Write::new(key, None, Effect::Append(batch("1")));
            let command = Command {
                writes: vec![write; 10],
                idempotency: Some(IdempotencyKey::new("", &format!("till:{cart}"))),
            };
            log.execute_blocking(command).unwrap();
        }
        expire_all(&log);
        log.compact().unwrap();
        usages.push(disk_usage(dir.path()));
    }
    let (bytes, files) = usages[1];
    assert!(
        usages[9].0 < bytes + bytes / 10 && usages[9].1 <= files,
        "{usages:?}"
    );
}

#[test]
fn only_the_watches_that_retention_has_overtaken_get_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path(), &with_retention());
    append(&log, "b/kept/1", "1").unwrap();
    let mut slow = Subscriber::open(&log, "a", &Since::Head);
    for _ in 0..config().tuning.pending_changes {
        append(&log, "a/aged/1", "1").unwrap();
    }
    let written = head(&log);
    expire_all(&log);
    let deleted = Cursor::new(written.epoch.clone(), written.seq.next());
    append(&log, "a/aged/1", "2").unwrap();

    let gap = loop {
        match slow.read() {
            (changes, ReadStatus::Idle) => assert!(changes.is_empty()),
            (_, status) => break status,
        }
    };
    assert_eq!(gap, ReadStatus::Gap(GapReason::TooOld, deleted.clone()));
    let later = Vec::from_iter(slow.read_to(&head(&log)).iter().map(summary));
    assert_eq!(later, ["create a/aged/1 2", "write a/aged/1 2 1 1"]);

    let gap_of = |scope, since: &Since| {
        let subscription = subscribe(&log, scope).unwrap();
        subscription.open(since, &feed::Outlet::new()).1.gap
    };
    assert_eq!(
        gap_of("a/aged/1", &beginning(&log)),
        Some(GapReason::TooOld)
    );
    assert_eq!(gap_of("b", &beginning(&log)), None);
    assert_eq!(gap_of("a", &Since::After(deleted)), None);
    // It has missed only the delete.
    assert_eq!(gap_of("a;op=write", &Since::After(written.clone())), None);
    assert_eq!(gap_of("a", &Since::After(written)), Some(GapReason::TooOld));
}

#[test]
fn lagging_and_new_nodes_arrive_at_the_same_aggregates() {
    testkit::needs!("nats");
    for seed in 20..22 {
        println!("seed {seed}");
        let cluster = Cluster::new();
        let writer = cluster
            .join("writer", &with_retention(), &cluster.bus())
            .unwrap();
        let (lagging, link) = cluster.linked_node("lagging");
        let mut oracle = Oracle::new(seed);
        oracle.write(&writer, 30);
        cluster.node("offline").close();
        cluster.catch_up(&lagging);
        let mut watch = Subscriber::open(&lagging, "a/aged", &Since::Head);
        link.cut();
        for _ in 0..3 {
            oracle.write(&writer, 30);
            oracle.expire(&writer);
            writer.compact().unwrap();
        }
        link.restore();
        for node in [&lagging, &cluster.node("offline"), &cluster.node("new")] {
            cluster.catch_up(node);
            cluster.catch_up(&writer);
            assert_eq!(aggregates(node), aggregates(&writer));
            oracle.check(node);
            oracle.write(node, 10);
        }
        while !matches!(watch.read().1, ReadStatus::Gap(GapReason::TooOld, _)) {
            assert!(watch.reader.position().seq < head(&writer).seq);
        }
    }
}

#[test]
fn a_node_that_reads_a_snapshot_gives_another_org_no_gap() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let writer = cluster.join("writer", &with_retention(), &cluster.bus());
    let writer = writer.unwrap();
    let (lagging, link) = cluster.linked_node("lagging");
    let first = append(&lagging, "b/kept/1", "first").unwrap();
    let mut watch = Subscriber::open(&lagging, "b", &Since::After(first));
    link.cut();
    append(&writer, "a/aged/1", "1").unwrap();
    // These put the skipped change and the record of its expiry into different parts.
    for _ in 0..20 {
        append(&writer, "b/kept/1", &noise(400_000)).unwrap();
    }
    expire_all(&writer);
    writer.compact().unwrap();
    link.restore();

    let mut received = 0;
    while received < 20 {
        let (changes, status) = watch.read();
        received += changes.len();
        match status {
            ReadStatus::Idle | ReadStatus::More => {}
            ReadStatus::Denied(Code::BusUnavailable) => {
                wait_for("recovery", || subscribe(&lagging, "b").is_ok());
                watch = Subscriber::open(&lagging, "b", &Since::After(watch.reader.position()));
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Text that compression does not shrink much.
fn noise(len: usize) -> String {
    let hasher = RandomState::new();
    let words = (0..len / 16).map(|index| format!("{:016x}", hasher.hash_one(index)));
    words.collect()
}

#[test]
fn a_scope_has_matched_if_it_names_an_aggregate_that_exists_or_has_expired() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path(), &with_retention());
    let has_matched = |scope: &str| log.has_matched(&scope.parse().unwrap()).unwrap();
    assert!(!has_matched("*"));
    for name in ["a/aged/1", "b/x/1", "b/x/5", "b/x-y/3", "b-c/z/7"] {
        append(&log, name, "1").unwrap();
    }
    expire_all(&log);
    log.compact().unwrap();
    for scope in ["*", "a/aged", "b-c", "*/x-y", "b/x/2,5", "*/*/3", "*/*/7"] {
        assert!(has_matched(scope), "{scope}");
    }
    for scope in ["c", "a/age", "b/z", "*/y", "b/x/2,3,7", "b,b-c/*/4"] {
        assert!(!has_matched(scope), "{scope}");
    }
}

#[test]
fn a_wider_rule_spares_what_a_narrower_one_matches_only_loosely() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = with_retention();
    let rule = |scope: &str| RetentionRule {
        scope: scope.parse().unwrap(),
        max_age: Some(AGE * 100),
        max_versions: None,
    };
    config
        .retention
        .extend(["A/Audit", "a/my%20carts", "a/aged/X"].map(rule));
    let log = open(dir.path(), &config);
    for name in ["a/audit/1", "a/my carts/1", "a/aged/x", "a/audits/1"] {
        append(&log, name, "1").unwrap();
    }
    expire_all(&log);
    let (rules, now) = (&config.retention, Timestamp::now());
    let survey =
        EventLog::inspect_retention(dir.path(), EventLog::DIR.as_ref(), rules, now).unwrap();
    let corrections = Vec::from_iter(survey.values().filter_map(RuleEffect::correction));
    assert_eq!(corrections, ["events:a/audit/*", "events:a/my carts/*"]);
    assert_eq!(survey["events:a/*/*"].matched, 2);
}

#[test]
fn a_log_that_has_filled_its_disk_can_be_emptied() {
    let disk = CrashingDisk::new();
    disk.set_capacity(Some(256 << 10));
    let index = tempfile::tempdir().unwrap();
    let mut config = config();
    config.tuning.segment_bytes = 64 << 10;
    let log = open_on(&disk, index.path(), &config);
    let data = "1".repeat(1_000);
    let cart = |number: usize| Command {
        idempotency: Some(IdempotencyKey::new("", "create")),
        ..Command::append(
            format!("a/carts/{number}").parse().unwrap(),
            None,
            batch(&data),
        )
    };
    let refusal = |number| Some((number, log.execute_blocking(cart(number)).err()?));
    let (stored, fault) = (0..1_000).find_map(refusal).unwrap();
    assert!(stored > 150, "{stored}");
    assert_eq!(fault.code, Code::StorageFull);
    assert!(log.execute_blocking(cart(0)).unwrap().is_replayed);

    // Each segment keeps half of its events, which compaction must copy.
    for number in (0..stored).step_by(2) {
        let key = format!("a/carts/{number}").parse().unwrap();
        let delete = Write::new(key, None, Effect::delete(None, false).unwrap());
        log.execute_blocking(delete.into()).unwrap();
    }
    log.compact().unwrap();
    log.execute_blocking(cart(stored)).unwrap();
}
