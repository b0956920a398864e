//! Copying a file store into a bucket.

use bucket::{Bucket, Error, Migrated, migrate};
use documents::FileStore;
use object_store::ObjectStoreExt;
use testkit::minio::Minio;

use crate::behaviour::{PATHS, describe, requests};
use crate::faulty::Faulty;
use crate::support::*;

fn run(source: &FileStore, objects: &Objects) -> Result<Migrated, Error> {
    let mut last = None;
    let bucket = Bucket::new(objects.clone());
    let migrated = RUNTIME.block_on(migrate(source, None, &bucket, |it| last = Some(it)))?;
    assert_eq!(
        last.map(|it| (it.done, it.total)),
        Some((migrated.versions, migrated.versions))
    );
    Ok(migrated)
}

#[test]
fn every_version_and_cursor_survives_a_migration_to_minio() {
    testkit::needs!("minio");
    let (minio, (source, _directory)) = (Minio::shared(), file_store());
    let objects = on_minio(&minio, "migration");
    requests(9)
        .take(100)
        .for_each(|write| drop(source.send(&write)));
    // A node that was started too early has created an empty world.
    let early = node(&objects);
    let migrated = run(&source, &objects).unwrap();
    assert!(migrated.versions > 5 && migrated.uploaded == migrated.versions);
    for store in [early, node(&objects)] {
        assert_eq!(describe(&store, &PATHS), describe(&source, &PATHS));
        assert_eq!(
            store.changes(&source.start()),
            source.changes(&source.start())
        );
    }
    let next = node(&objects).put("/next.md", "x").cursor;
    assert_eq!(next.seq, source.feed().head().seq.next());
    assert_eq!(run(&source, &objects).unwrap().uploaded, 0);
}

#[test]
fn an_interrupted_migration_publishes_nothing_and_resumes() {
    let (source, _directory) = file_store();
    (0..10).for_each(|version| drop(source.put("/a.md", &version.to_string())));
    let (faulty, objects) = Faulty::wrap(&memory());
    faulty
        .state()
        .head_faults
        .push_back(crate::faulty::Fault::Reject(403));
    assert!(run(&source, &objects).is_err());
    assert!(!names(&objects, "").contains(&"head".to_owned()));
    for name in &names(&objects, "versions")[..3] {
        RUNTIME
            .block_on(objects.delete(&name.as_str().into()))
            .unwrap();
    }
    assert_eq!(run(&source, &objects).unwrap().uploaded, 3);

    let (store, before) = (node(&objects), source.feed().head());
    source.put("/a.md", "later");
    assert_eq!(run(&source, &objects).unwrap().uploaded, 1);
    assert_eq!(store.changes(&before), source.changes(&before));
    assert_eq!(store.body("/a.md"), "later");
}

#[test]
fn a_bucket_with_other_writes_is_refused_unchanged() {
    let (source, _directory) = file_store();
    source.put("/a.md", "a");
    let (foreign, diverged) = (memory(), memory());
    run(&source, &diverged).unwrap();
    source.put("/a.md", "later");
    for (objects, message) in [(foreign, "holds other documents"), (diverged, "diverged")] {
        node(&objects).put("/b.md", "b");
        let before = names(&objects, "");
        let error = run(&source, &objects).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
        assert_eq!(names(&objects, ""), before);
    }
}
