//! A move that is cut off by a power failure.

use std::sync::Arc;
use std::time::Duration;

use auth::{Authority, Caller};
use documents::{Config, FileStore, Service, VersionsPage, VersionsRequest};
use testkit::disk::{CrashingDisk, Survives};

use crate::support::{path, publish};

fn open(disk: &CrashingDisk) -> FileStore {
    disk.advance(Duration::from_secs(1));
    let config = Config {
        ring_len: 64,
        ..Config::default()
    };
    FileStore::open_in(Arc::new(disk.clone()), config, &mut |_| {}).expect("opens")
}

fn try_move(store: &FileStore) -> Result<(), String> {
    let service = Service::new(Arc::new(store.clone()), Authority::dev());
    let (from, to) = (path("/a.md"), path("/d/b.md"));
    let moved = service.move_document(&Caller::anonymous(), &from, &to, None, |_| Ok(()));
    moved.map(drop).map_err(|error| error.to_string())
}

fn history(store: &FileStore, name: &str) -> VersionsPage {
    let request = VersionsRequest {
        page_size: 10,
        before: None,
    };
    store.versions(&path(name), &request).expect("a history")
}

#[test]
fn repeating_a_move_finishes_it_at_every_crash_point() {
    for point in 0.. {
        let disk = CrashingDisk::new();
        let store = open(&disk);
        for body in ["one", "two"] {
            disk.advance(Duration::from_secs(1));
            publish(&store, "/a.md", body).expect("publishes");
        }
        let original = history(&store, "/a.md");
        store.close().expect("closes");
        let store = open(&disk);
        disk.crash_after(point);
        let is_finished = try_move(&store).is_ok();
        for survives in Survives::all(1) {
            let case = format!("at {point} with {survives:?}");
            let store = open(&disk.crash(survives));
            try_move(&store).expect(&case);
            let (source, copy) = (history(&store, "/a.md"), history(&store, "/d/b.md"));
            assert!(source.archived && !copy.archived, "{case}");
            assert!(copy.chain_valid && copy.total == original.total, "{case}");
            assert_eq!(copy.versions, source.versions, "{case}");
        }
        if is_finished {
            return assert!(point > 20, "only {point} points");
        }
    }
}
