//! Versions that are durable only in the journal until their files are synced.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use documents::{Config, FileStore, WriteError};
use testkit::disk::{Call, CrashingDisk, Found, Survives};
use testkit::process::wait_for;

use crate::support::model::{open_disk, view};
use crate::support::{World, body, fetch, head, publish, told};

const FILE: &str = "versions/tea.md/v1";

fn open(disk: &CrashingDisk) -> FileStore {
    open_disk(disk, Config::default()).unwrap()
}

fn with_tea() -> (CrashingDisk, FileStore) {
    let disk = CrashingDisk::new();
    let store = open(&disk);
    publish(&store, "/tea.md", "tea").unwrap();
    (disk, store)
}

fn edit(disk: &CrashingDisk) -> Vec<u8> {
    let edited = b"---\nversion: 1\narchived: false\n---\nmud".to_vec();
    disk.plant(FILE, &edited);
    edited
}

#[test]
fn a_small_publish_takes_one_sync_and_survives_a_power_failure() {
    let (disk, store) = with_tea();
    let syncs = || [Call::SyncAll, Call::SyncData, Call::SyncDir].map(|call| disk.count(call));
    let (before, since) = (syncs(), head(&store));
    let written = publish(&store, "/coffee.md", "coffee").unwrap();
    assert_eq!(syncs(), [before[0], before[1] + 1, before[2]]);

    let image = disk.crash(Survives::Nothing);
    assert!(!image.contents().contains_key(Path::new(FILE)));
    let reopened = open(&image);
    assert_eq!(view(&reopened), view(&store));
    assert_eq!(told(&reopened, &since).unwrap().len(), 1);
    let restored = fetch(&reopened, "/coffee.md").unwrap();
    assert_eq!(restored.info.modified, written.modified);
}

#[test]
fn a_copy_taken_after_a_power_failure_has_every_acknowledged_write() {
    let (disk, store) = with_tea();
    let copy = disk.crash(Survives::Nothing).copy_tree();
    let reopened = open(&copy);
    assert!(reopened.report().new_epoch.is_some());
    assert_eq!(view(&reopened), view(&store));
    // The new epoch has discarded the journal, so the tree must be durable by itself.
    assert_eq!(
        body(&open(&copy.crash(Survives::Nothing)), "/tea.md"),
        "tea"
    );
}

#[test]
fn an_unsynced_file_with_other_content_is_quarantined() {
    let (disk, store) = with_tea();
    let image = disk.kill();
    let edited = edit(&image);
    let reopened = open(&image);
    assert_eq!(told(&reopened, &head(&store)).unwrap(), []);
    assert_eq!(body(&reopened, "/tea.md"), "tea");
    let quarantined = Path::new(&reopened.report().set_aside[0]);
    assert_eq!(image.contents()[quarantined], Found::File(edited));
}

#[test]
fn an_edit_that_watchers_were_sent_outlives_the_logged_version() {
    let (disk, store) = with_tea();
    edit(&disk);
    assert_eq!(body(&store, "/tea.md"), "mud");
    for survives in Survives::all(4) {
        let reopened = open(&disk.crash(survives));
        assert_eq!(told(&reopened, &head(&store)).unwrap(), []);
        assert_eq!(body(&reopened, "/tea.md"), "mud");
    }
}

#[test]
fn a_failed_sync_disables_writes_and_the_next_start_writes_the_file_again() {
    let disk = CrashingDisk::new();
    let config = Config {
        checkpoint_every: 1,
        ..Config::default()
    };
    let store = open_disk(&disk, config).unwrap();
    disk.fail_call(Call::SyncAll, 0, ErrorKind::Other);
    publish(&store, "/tea.md", "tea").unwrap();
    let rejected = publish(&store, "/coffee.md", "coffee");
    assert!(matches!(rejected, Err(WriteError::Poisoned(_))));
    assert!(store.health().poisoned.is_some());
    store.close().unwrap_err();

    // The page cache still has the bytes, which the failed sync marked as clean.
    open(&disk).close().unwrap();
    let reopened = open(&disk.crash(Survives::Nothing));
    assert_eq!(told(&reopened, &head(&store)).unwrap(), []);
    assert_eq!(body(&reopened, "/tea.md"), "tea");
}

#[test]
fn writers_sync_their_own_files_while_the_backlog_is_full() {
    const BACKLOG_MAX: usize = 4096;
    let (disk, store) = with_tea();
    disk.deny(FILE);
    for number in 1..BACKLOG_MAX {
        publish(&store, "/log.md", &number.to_string()).unwrap();
    }
    let before = disk.count(Call::SyncData);
    publish(&store, "/log.md", "last").unwrap();
    assert_eq!(disk.count(Call::SyncData), before + 2);
    disk.allow(FILE);
    store.close().unwrap();
    let durable = disk.crash(Survives::Nothing).contents();
    assert!(matches!(&durable[Path::new(FILE)], Found::File(bytes) if bytes.ends_with(b"tea")));
}

#[test]
fn the_background_thread_syncs_files_and_writes_checkpoints() {
    let world = World::new();
    publish(&world.store, "/tea.md", "tea").unwrap();
    wait_for("the version to be synced", || {
        fs::read(world.at(".tidings/journal/synced")).unwrap() == b"1\n"
    });
    // From here on, an edit after a kill is an edit and not damage.
    let World { dir, store } = world;
    drop(store);
    let file = dir.path().join(FILE);
    fs::write(&file, fs::read_to_string(&file).unwrap() + " and mud").unwrap();
    let store = crate::support::open(dir.path());
    assert!(store.report().new_epoch.is_some());
    assert_eq!(body(&store, "/tea.md"), "tea and mud");

    let dir = tempfile::tempdir().unwrap();
    let config = Config {
        checkpoint_every: 1,
        ..Config::default()
    };
    let store = FileStore::open(dir.path(), config, &mut |_| {}).unwrap();
    publish(&store, "/tea.md", "tea").unwrap();
    wait_for("a checkpoint", || {
        let checkpoint = documents::inspect(dir.path()).unwrap().checkpoint;
        matches!(
            checkpoint,
            documents::CheckpointState::Sound { documents: 1, .. }
        )
    });
}
