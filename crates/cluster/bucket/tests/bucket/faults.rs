//! A bucket that fails, loses responses or misbehaves.

use std::time::Duration;

use bucket::{Bucket, BucketStore, Config};
use documents::{Action, ReadError, ServiceError, Store, Which, WriteError};
use object_store::{ObjectStoreExt, PutMode};
use testkit::minio::Minio;
use testkit::process::wait_for;
use wire::GapReason;

use crate::faulty::{Fault, Faulty};
use crate::support::*;

fn writes(store: &BucketStore, target: &'static str, count: usize) -> Box<dyn FnOnce() + Send> {
    let store = store.clone();
    Box::new(move || (0..count).for_each(|index| drop(store.put(target, &index.to_string()))))
}

fn a_write_is_applied_once_whatever_happens_to_its_commit(objects: &Objects) {
    let (faulty, wrapped) = Faulty::wrap(objects);
    let (store, other) = (node(&wrapped), node(objects));
    let cases = [
        vec![Fault::Reject(409)],
        vec![Fault::Reject(412)],
        vec![Fault::Reject(503), Fault::Reject(503)],
        vec![Fault::ArriveLate],
        vec![Fault::Race(writes(&other, "/other.md", 1))],
        vec![Fault::LoseResponse(504, Box::new(|| ()))],
        vec![Fault::LoseResponse(412, writes(&other, "/other.md", 2))],
        // The receipt has left the head by the time the node looks for it.
        vec![Fault::LoseResponse(409, writes(&other, "/other.md", 20))],
    ];
    let mut expected = "start".to_owned();
    store.put("/log.md", &expected);
    for (case, faults) in cases.into_iter().enumerate() {
        faulty.state().head_faults = faults.into();
        let written = store.send(&request(Action::Append, "/log.md", &case.to_string()));
        assert_eq!(written.unwrap().version, case as u64 + 2);
        assert!(faulty.state().head_faults.is_empty());
        expected += &format!("\n{case}");
        assert_eq!(other.body("/log.md"), expected);
    }
    faulty.state().failures = 2;
    assert_eq!(
        store.put("/log.md", "after a 503 for the upload").version,
        10
    );
    assert_eq!(store.changes(&store.start()), other.changes(&store.start()));
}

#[test]
fn failed_commits_are_resolved_in_memory() {
    a_write_is_applied_once_whatever_happens_to_its_commit(&memory());
}

#[test]
fn failed_commits_are_resolved_on_minio() {
    testkit::needs!("minio");
    let minio = Minio::shared();
    a_write_is_applied_once_whatever_happens_to_its_commit(&on_minio(&minio, "faults"));
}

#[test]
fn a_node_that_keeps_losing_claims_a_turn_and_deletes_its_unused_uploads() {
    let objects = memory();
    let (faulty, wrapped) = Faulty::wrap(&objects);
    let (store, other) = (node(&wrapped), node(&objects));
    let races = [0, 1].map(|_| Fault::Race(writes(&other, "/hot.md", 2)));
    faulty.state().head_faults = races.into();
    assert_eq!(store.put("/hot.md", "mine").version, 5);
    // Four commits of the rival, the claim and the write.
    assert_eq!(*store.commits().borrow(), 6);
    wait_for("the uploads to be deleted", || {
        names(&objects, "versions").len() == 5
    });
}

#[test]
fn an_outage_is_reported_and_ends_by_itself() {
    let objects = memory();
    let (faulty, wrapped) = Faulty::wrap(&objects);
    let config = Config {
        outage_grace: Duration::ZERO,
        ..Config::default()
    };
    let (store, write) = (
        node_with(&wrapped, config),
        request(Action::Publish, "/a.md", "a"),
    );
    faulty.state().failures = usize::MAX;
    let error = store.send(&write).unwrap_err();
    assert!(matches!(
        error,
        ServiceError::Write(WriteError::Unavailable(_))
    ));
    assert!(store.refresh().is_err());
    let outage = store.outage().unwrap();
    assert!(outage.ends_subscriptions && outage.reason.contains("injected 503"));

    let missed = node(&objects).put("/b.md", "b");
    faulty.state().failures = 0;
    wait_for("the outage to end", || store.outage().is_none());
    assert_eq!(store.feed().head(), missed.cursor);
    assert_eq!(store.send(&write).unwrap().version, 1);

    faulty.state().head_faults.push_back(Fault::Reject(403));
    let error = store
        .send(&request(Action::Archive, "/a.md", ""))
        .unwrap_err();
    assert!(error.to_string().contains("injected 403"), "{error}");
}

#[test]
fn a_commit_that_cannot_be_checked_is_reported_as_unconfirmed() {
    let (faulty, objects) = Faulty::wrap(&memory());
    let (store, controls) = (node(&objects), faulty.clone());
    let cut = Box::new(move || controls.state().failures = usize::MAX);
    faulty.state().head_faults = [Fault::LoseResponse(504, cut)].into();
    let error = store
        .send(&request(Action::Publish, "/a.md", "a"))
        .unwrap_err();
    assert!(matches!(
        error,
        ServiceError::Write(WriteError::Unconfirmed(_))
    ));
    faulty.state().failures = 0;
    wait_for("the outage to end", || store.outage().is_none());
    assert_eq!(store.changes(&store.start()).unwrap().len(), 1);
}

#[test]
fn a_store_that_ignores_a_condition_is_refused() {
    type Ignores = fn(&PutMode) -> bool;
    let cases: [(Ignores, &str); 2] = [
        (|mode| *mode == PutMode::Create, "ignores If-None-Match"),
        (|mode| *mode != PutMode::Create, "ignores If-Match"),
    ];
    for (ignores, message) in cases {
        let (faulty, objects) = Faulty::wrap(&memory());
        faulty.state().ignores = Some(ignores);
        let bucket = Bucket::new(objects.clone());
        let error = RUNTIME.block_on(bucket.probe()).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
        assert_eq!(names(&objects, ""), [""; 0]);
    }
}

#[test]
fn a_head_that_is_rolled_back_starts_a_new_epoch_on_every_node() {
    let (objects, name) = (memory(), "head".into());
    let nodes = [node(&objects), node(&objects)];
    nodes[0].put("/a.md", "kept");
    let backup = RUNTIME.block_on(async { objects.get(&name).await?.bytes().await });
    let lost = nodes[0].put("/a.md", "lost");
    RUNTIME
        .block_on(objects.put(&name, backup.unwrap().into()))
        .unwrap();
    // This node never saw the lost commit, so it reuses its sequence number.
    assert_eq!(nodes[1].put("/b.md", "new").cursor, lost.cursor);
    for node in &nodes {
        assert_eq!(node.changes(&lost.cursor), Err(GapReason::Epoch));
        assert_eq!([node.body("/a.md"), node.body("/b.md")], ["kept", "new"]);
    }
}

#[test]
fn a_damaged_version_fails_only_the_requests_that_need_it() {
    let objects = memory();
    node(&objects).put("/a.md", "a");
    let name = names(&objects, "versions").remove(0).into();
    RUNTIME
        .block_on(objects.put(&name, "other bytes".into()))
        .unwrap();
    let store = node(&objects);
    let read = store.fetch(&path("/a.md"), Which::Current);
    assert!(matches!(read, Err(ReadError::Storage(_))));
    let append = store.send(&request(Action::Append, "/a.md", "b"));
    assert!(matches!(
        append,
        Err(ServiceError::Write(WriteError::Storage(_)))
    ));
    assert_eq!(store.put("/a.md", "replaced").version, 2);
}
