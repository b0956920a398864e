//! Idempotent writes under power failures.

use std::path::Path;

use idempotency::{Keys, Recovery, StoredResponse, key_digest};
use storage::Storage;
use testkit::disk::{CrashingDisk, Survives};

use super::*;
use crate::{Config, FileStore};

/// Power failures per crash point that keep a random part of the unsynced data.
const CUTS: u64 = 2;

/// Two idempotency records and a version take more disk operations than this.
const POINTS_MIN: u64 = 11;

fn open(disk: &CrashingDisk) -> (FileStore, Service, Keys) {
    let storage = Arc::new(disk.clone());
    let config = Config {
        ring_len: 64,
        ..Config::default()
    };
    let store = FileStore::open_in(storage.clone(), config, &mut |_| {}).unwrap();
    let service = Service::new(Arc::new(store.clone()), Authority::dev());
    let epoch = store.feed().head().epoch;
    let keys = Keys::open(storage, 16, epoch, Timestamp::now(), &mut |intent| {
        service.recover(intent, render)
    });
    (store, service, keys.unwrap())
}

fn render(_: &DocPath, written: &Written) -> StoredResponse {
    StoredResponse {
        status: 200,
        headers: Vec::new(),
        body: format!("{:?} {}", written.outcome, written.version),
    }
}

fn request(action: Action, body: &'static str) -> WriteRequest {
    WriteRequest {
        action,
        path: DocPath::parse("/tea.md").unwrap(),
        body: body.into(),
        metadata: Vec::new(),
        precondition: Precondition::default(),
    }
}

fn publish(service: &Service, body: &'static str) {
    let request = request(Action::Publish, body);
    service.write(&Caller::anonymous(), &request).unwrap();
}

/// Crashes the write at every disk operation, then retries it after a restart.
fn crash_everywhere(request: &WriteRequest, expected: &str) {
    let write = |service: &Service, keys: &Keys| {
        let key = key_digest("", "key");
        service.write_once(&Caller::anonymous(), request, keys, key, |result| {
            render(&request.path, &result.unwrap())
        })
    };
    for point in 0.. {
        let disk = CrashingDisk::new();
        let (store, service, _) = open(&disk);
        publish(&service, "one");
        store.close().unwrap();
        let (_, service, keys) = open(&disk);
        disk.crash_after(point);
        let _ = write(&service, &keys);
        let finished = disk.stat(Path::new("tea.md")).is_ok();
        for survives in Survives::all(CUTS) {
            let case = format!("at {point} with {survives:?}");
            let (store, service, keys) = open(&disk.crash(survives));
            let (response, _) = write(&service, &keys).expect(&case);
            assert_eq!(response.body, "Created 2", "{case}");
            assert_eq!(write(&service, &keys).unwrap(), (response, true));
            let fetched = store.fetch(&request.path, Which::Current).unwrap();
            assert_eq!(fetched.info.version, 2, "{case}");
            assert_eq!(fetched.body, expected, "{case}");
            store.close().unwrap();
        }
        if finished {
            return assert!(point >= POINTS_MIN, "only {point} points");
        }
    }
}

#[test]
fn an_append_is_applied_once_at_every_crash_point() {
    crash_everywhere(&request(Action::Append, "two"), "one\ntwo");
}

#[test]
fn a_publish_is_applied_once_at_every_crash_point() {
    crash_everywhere(&request(Action::Publish, "two"), "two");
}

#[test]
fn recovery_finds_an_interrupted_write_among_later_versions() {
    let (_, service, _) = open(&CrashingDisk::new());
    publish(&service, "one");
    let intent = service.intent(&request(Action::Append, "mine"));
    let recover = || service.recover(&intent, render).unwrap();
    publish(&service, "other");
    assert!(matches!(recover(), Recovery::NotApplied));
    publish(&service, "other\nmine");
    publish(&service, "later");
    assert!(matches!(recover(), Recovery::Applied(response) if response.body == "Created 3"));
}

#[test]
fn recovery_does_not_repeat_an_append_whose_base_retention_deleted() {
    let (_, service, _) = open(&CrashingDisk::new());
    publish(&service, "one");
    let mut append = request(Action::Append, "two");
    append.metadata.push(("retention".into(), "1".into()));
    let intent = service.intent(&append);
    service.write(&Caller::anonymous(), &append).unwrap();
    assert!(service.recover(&intent, render).is_none());
}

#[test]
fn recovery_distinguishes_a_new_document_from_the_removed_one() {
    let (store, service, _) = open(&CrashingDisk::new());
    let create = request(Action::Publish, "one");
    let first = service.intent(&create);
    publish(&service, "one");
    store.parts.index_mut().remove_document(&create.path);
    assert!(service.recover(&first, render).is_none());

    let second = service.intent(&create);
    let recover = || service.recover(&second, render).unwrap();
    assert!(matches!(recover(), Recovery::NotApplied));
    publish(&service, "one");
    assert!(matches!(recover(), Recovery::Applied(response) if response.body == "Created 2"));
}

#[test]
fn a_move_that_a_crash_interrupted_runs_again_under_its_key() {
    let disk = CrashingDisk::new();
    let key = key_digest("ann", "move");
    let response = StoredResponse {
        status: 200,
        headers: Vec::new(),
        body: "moved".to_owned(),
    };
    let finish = || Ok((DocPath::root(), response.clone()));
    let (_store, service, keys) = open(&disk);
    let mut crashed = None;
    let interrupt = || {
        crashed = Some(disk.kill());
        Err(ServiceError::Contended)
    };
    let interrupted = service.move_once(
        &Caller::anonymous(),
        &keys,
        key,
        interrupt,
        |_| unreachable!(),
    );
    interrupted.unwrap_err();
    let (_store, service, keys) = open(&crashed.unwrap());
    for is_replay in [false, true] {
        let result =
            service.move_once(&Caller::anonymous(), &keys, key, finish, |_| unreachable!());
        assert_eq!(result.unwrap(), (response.clone(), is_replay));
    }
}
