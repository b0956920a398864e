//! The operator's rules of retention, in a bucket.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use auth::Caller;
use bucket::{Bucket, BucketStore, Config};
use documents::{Action, Op, ReadError, Retention, RetentionRule, Store, Which};
use idempotency::{StoredResponse, key_digest};
use jiff::Timestamp;
use object_store::ObjectStoreExt;
use testkit::process::wait_for;

use crate::faulty::{Fault, Faulty};
use crate::support::*;

const HOUR: Duration = Duration::from_hours(1);

/// Keeps two versions below `/tasks`, and archived documents for an hour.
fn node_with_rules(objects: &Objects, checkpoint_every: usize) -> BucketStore {
    let retention = Retention::new(&[RetentionRule {
        path: path("/tasks"),
        max_versions: NonZeroU64::new(2),
        archived_max_age: Some(HOUR),
    }]);
    let config = Config {
        checkpoint_every,
        ..Config::default()
    };
    let opening = BucketStore::open_with_retention(Bucket::new(objects.clone()), config, retention);
    RUNTIME.block_on(opening).unwrap()
}

fn close_task(store: &BucketStore, at: &str) {
    store.put(at, "open");
    store.put(at, "done");
    store.send(&request(Action::Archive, at, "")).unwrap();
}

fn wait_for_files(objects: &Objects, count: usize) {
    wait_for("obsolete files to be deleted", || {
        names(objects, "versions").len() == count
    });
}

fn read(objects: &Objects, name: &str) -> String {
    let bytes = RUNTIME.block_on(async { objects.get(&name.into()).await?.bytes().await });
    String::from_utf8(bytes.unwrap().into()).unwrap()
}

fn write(objects: &Objects, name: &str, content: String) {
    RUNTIME
        .block_on(objects.put(&name.into(), content.into()))
        .unwrap();
}

#[test]
fn versions_are_limited_whether_or_not_the_document_is_written_again() {
    let objects = memory();
    let earlier = node(&objects);
    for body in ["1", "2", "3", "4"] {
        earlier.put("/tasks/idle.md", body);
        earlier.put("/other.md", body);
    }
    let store = node_with_rules(&objects, 1_024);
    for body in ["1", "2", "3"] {
        store.put("/tasks/busy.md", body);
    }
    wait_for_files(&objects, 4 + 4 + 2);
    let head = store.feed().head();
    assert_eq!(store.expire(Timestamp::now()).unwrap(), 1);
    wait_for_files(&objects, 2 + 4 + 2);
    assert_eq!(earlier.changes(&head).unwrap(), []);
    let fetch = |number| earlier.fetch(&path("/tasks/idle.md"), Which::Version(number));
    assert!(matches!(fetch(2), Err(ReadError::NotFound)));
    assert_eq!(fetch(3).unwrap().body, "3");
}

#[test]
fn a_removal_reaches_every_node_and_its_numbers_and_keys_stay_used() {
    let objects = memory();
    let store = node_with_rules(&objects, 1);
    let other = node(&objects);
    let archive_once = |store: &BucketStore| {
        let render = |result| StoredResponse {
            status: 200,
            headers: Vec::new(),
            body: format!("{result:?}"),
        };
        let write = request(Action::Archive, "/tasks/a.md", "");
        let key = key_digest("", "close");
        let sent =
            store
                .service()
                .write_once(&Caller::anonymous(), &write, &local_keys(), key, render);
        sent.unwrap().1
    };
    store.put("/tasks/a.md", "open");
    assert!(!archive_once(&store));
    let head = store.feed().head();
    assert_eq!(store.expire(Timestamp::now()).unwrap(), 0);
    assert_eq!(store.expire(Timestamp::now() + HOUR).unwrap(), 1);
    wait_for_files(&objects, 0);
    let changes = other.changes(&head).unwrap();
    assert!(matches!(&changes[..], [(_, change)] if change.op == Op::Archive));
    assert_eq!(other.health().documents, 0);

    wait_for("a checkpoint without the document", || {
        let names = names(&objects, "logs");
        names
            .iter()
            .any(|name| read(&objects, name).contains("\"removed\""))
    });
    let restarted = node(&objects);
    assert_eq!(restarted.put("/tasks/a.md", "new").version, 2);
    assert!(archive_once(&restarted));
    assert_eq!(other.body("/tasks/a.md"), "new");
}

#[test]
fn a_document_that_another_node_restores_first_is_not_removed() {
    let objects = memory();
    let (faulty, wrapped) = Faulty::wrap(&objects);
    let store = node_with_rules(&wrapped, 1_024);
    close_task(&store, "/tasks/a.md");
    let rival = node(&objects);
    let restore = move || {
        rival
            .send(&request(Action::Unarchive, "/tasks/a.md", ""))
            .unwrap();
    };
    faulty
        .state()
        .head_faults
        .push_back(Fault::Race(Box::new(restore)));
    assert_eq!(store.expire(Timestamp::now() + HOUR).unwrap(), 0);
    assert_eq!(store.body("/tasks/a.md"), "done");
}

#[test]
fn files_that_a_crash_has_left_are_deleted_by_a_start_or_by_the_next_checkpoint() {
    for is_restart in [true, false] {
        let objects = memory();
        let store = node_with_rules(&objects, 1_024);
        let survivor = node_with_rules(&objects, 5);
        close_task(&store, "/tasks/a.md");
        let files = names(&objects, "versions");
        store.expire(Timestamp::now() + HOUR).unwrap();
        wait_for_files(&objects, 0);
        for name in files {
            write(&objects, &name, "left".to_owned());
        }
        match is_restart {
            true => drop(node(&objects)),
            false => drop(survivor.put("/b.md", "the fifth record")),
        }
        wait_for_files(&objects, usize::from(!is_restart));
    }
}

fn load_fixture(file: &str) -> Objects {
    let fixture = std::fs::read_to_string(file).unwrap();
    let fixture: BTreeMap<String, String> = serde_json::from_str(&fixture).unwrap();
    let objects = memory();
    for (name, content) in fixture {
        write(&objects, &name, content);
    }
    objects
}

#[test]
fn the_age_of_a_document_that_an_earlier_release_archived_starts_with_the_rule() {
    let objects = load_fixture("testdata/format-1.json");
    let open = || {
        let retention = Retention::new(&[RetentionRule {
            path: path("/"),
            max_versions: None,
            archived_max_age: Some(HOUR),
        }]);
        let bucket = Bucket::new(objects.clone());
        let opening = BucketStore::open_with_retention(bucket, Config::default(), retention);
        RUNTIME.block_on(opening).unwrap()
    };
    let start = Timestamp::now() + 100 * HOUR;
    let exists_after = |age| {
        let store = open();
        store.expire(start + age).unwrap();
        store.current(&path("/old.md")).is_ok()
    };
    assert!(exists_after(Duration::ZERO));
    assert!(exists_after(HOUR / 2));
    assert!(!exists_after(HOUR));
}

#[test]
fn a_bucket_of_format_3_opens() {
    let store = node_with_rules(&load_fixture("testdata/format-3.json"), 1_024);
    assert_eq!(store.health().documents, 2);
    let first = store.fetch(&path("/tasks/trimmed.md"), Which::Version(1));
    assert!(matches!(first, Err(ReadError::NotFound)));
    for at in ["/tasks/in-checkpoint.md", "/tasks/in-head.md"] {
        assert_eq!(store.put(at, "new").version, 3);
    }
    let much_later = "2200-01-01T00:00:00Z".parse().unwrap();
    assert_eq!(store.expire(much_later).unwrap(), 1);
    assert_eq!(store.health().documents, 3);
}
