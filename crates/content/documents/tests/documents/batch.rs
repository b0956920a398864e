//! Batches of new documents: one sync, and the guarantees of single writes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::io::ErrorKind;

use documents::{Config, FileStore, Store};
use testkit::disk::{Call, CrashingDisk, Survives};
use wire::{Cursor, DocPath};

use crate::support::model::{View, assert_sound, large, learn, open_disk, view};
use crate::support::{body, draft, head, publish, told};

const PATHS: [&str; 3] = ["/a/tea.md", "/a/coffee.md", "/b/c/water.md"];

fn open(disk: &CrashingDisk) -> FileStore {
    let config = Config {
        ring_len: 64,
        ..Config::default()
    };
    open_disk(disk, config).unwrap()
}

/// Creates documents whose body is their path, and returns the acknowledged paths.
fn create(store: &FileStore, paths: &[&str]) -> BTreeSet<String> {
    let drafts = paths.iter().map(|at| draft(at, at, &[])).collect();
    let results = paths
        .iter()
        .zip(store.create_batch(drafts, &|_| true).unwrap());
    let created = results.filter(|(_, is_created)| *is_created);
    created.map(|(at, _)| (*at).to_owned()).collect()
}

/// Checks that a watcher from the empty store learns exactly what is there, and returns the paths.
fn check(store: &FileStore, since: &Cursor) -> BTreeSet<String> {
    let mut known = View::new();
    for (_, change) in told(store, since).unwrap() {
        learn(&mut known, &change);
        assert_eq!(body(store, change.path.as_str()), change.path.as_str());
    }
    assert_eq!(known, view(store));
    assert_sound(store);
    known.into_keys().collect()
}

fn operations() -> u64 {
    let disk = CrashingDisk::new();
    let store = open(&disk);
    let before = disk.operations();
    assert_eq!(create(&store, &PATHS).len(), PATHS.len());
    disk.operations() - before
}

#[test]
fn a_batch_takes_one_sync_and_creates_only_what_is_new_small_and_allowed() {
    let disk = CrashingDisk::new();
    let store = open(&disk);
    publish(&store, "/old.md", "old").unwrap();
    let cases = [
        ("/z.md", "first", true),
        ("/z.md", "repeated", false),
        ("/z.md/below.md", "collides", false),
        ("/old.md", "exists", false),
        ("/empty.md", "", false),
        ("/large.md", large(), false),
        ("/denied.md", "denied", false),
        ("/a.md", "last", true),
    ];
    let (since, syncs) = (head(&store), disk.count(Call::SyncData));
    let drafts = cases.map(|(at, body, _)| draft(at, body, &[])).into();
    let created = store.create_batch(drafts, &|at: &DocPath| at.name() != "denied.md");
    assert_eq!(created.unwrap(), cases.map(|(.., is_created)| is_created));
    assert_eq!(disk.count(Call::SyncData), syncs + 1);
    let changes = told(&store, &since).unwrap();
    let paths = Vec::from_iter(changes.iter().map(|(_, change)| change.path.as_str()));
    assert_eq!(paths, ["/z.md", "/a.md"]);
    assert_eq!(body(&store, "/old.md"), "old");
    assert!(!disk.contents().keys().any(|at| at.ends_with("denied.md")));
    // The batch stored what a single publish would have.
    assert_eq!(publish(&store, "/z.md", "first").unwrap().version, 1);
}

#[test]
fn a_batch_that_is_denied_at_its_commit_leaves_no_directory() {
    let disk = CrashingDisk::new();
    let store = open(&disk);
    let before = Vec::from_iter(disk.contents().into_keys());
    let drafts = PATHS.map(|at| draft(at, at, &[])).into();
    assert_eq!(store.create_batch(drafts, &|_| false).unwrap(), [false; 3]);
    assert_eq!(Vec::from_iter(disk.contents().into_keys()), before);
}

#[test]
fn a_crash_at_any_operation_of_a_batch_loses_nothing_and_hides_nothing() {
    for at in 0..=operations() {
        let disk = CrashingDisk::new();
        let store = open(&disk);
        let since = head(&store);
        disk.crash_after(at);
        let acknowledged = create(&store, &PATHS);
        let cuts = Survives::all(4).map(|survives| disk.crash(survives));
        for image in cuts.chain([disk.kill()]) {
            let store = open(&image);
            let found = check(&store, &since);
            assert!(found.is_superset(&acknowledged), "operation {at}");
            create(&store, &PATHS);
            assert_eq!(check(&store, &since).len(), PATHS.len(), "operation {at}");
        }
    }
}

#[test]
fn a_failure_at_any_operation_of_a_batch_undoes_only_what_is_not_acknowledged() {
    for at in 0..operations() {
        let disk = CrashingDisk::new();
        let store = open(&disk);
        let since = head(&store);
        disk.fail_after(at, ErrorKind::StorageFull);
        let acknowledged = create(&store, &PATHS);
        assert!(acknowledged.len() < PATHS.len(), "operation {at}");
        assert_eq!(check(&store, &since), acknowledged, "operation {at}");
        let files = disk.contents().into_keys().filter(|at| at.ends_with("v1"));
        assert_eq!(files.count(), acknowledged.len(), "operation {at}");
        // After a failed sync of the journal, only the next start knows the outcome.
        if store.health().poisoned.is_none() {
            let reopened = open(&disk.crash(Survives::Nothing));
            assert_eq!(check(&reopened, &since), acknowledged, "operation {at}");
            create(&store, &PATHS);
            assert_eq!(check(&store, &since).len(), PATHS.len(), "operation {at}");
        }
    }
}

#[test]
fn overlapping_batches_and_single_writes_create_each_document_once() {
    let disk = CrashingDisk::new();
    let store = open(&disk);
    let since = head(&store);
    let names = Vec::from_iter((0..48).map(|number| format!("/{}/{number}.md", number % 3)));
    let forward = Vec::from_iter(names.iter().map(String::as_str));
    let backward = Vec::from_iter(forward.iter().rev().copied());
    std::thread::scope(|scope| {
        for paths in [&forward, &backward] {
            scope.spawn(|| paths.chunks(8).for_each(|it| drop(create(&store, it))));
            scope.spawn(|| {
                for at in paths.iter() {
                    assert_eq!(publish(&store, at, at).unwrap().version, 1);
                }
            });
        }
    });
    assert_eq!(told(&store, &since).unwrap().len(), names.len());
    assert_eq!(check(&store, &since).len(), names.len());
}
