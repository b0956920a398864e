//! Backups of a store that keeps writing.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use documents::{Backup, BackupEntry, Config, Draft, FileStore};
use tempfile::TempDir;
use wire::DocPath;

fn open(dir: &TempDir) -> FileStore {
    FileStore::open(dir.path(), Config::default(), &mut |_| {}).unwrap()
}

fn publish(store: &FileStore, path: &str, body: &str, retention: Option<&str>) {
    let (path, body) = (DocPath::parse(path).unwrap(), body.to_owned().into());
    let draft = Draft::publish(path, body, retention.map(|it| ("retention", it))).unwrap();
    store.publish(draft, None, &|| true).unwrap();
}

/// The version and the archived state of each path in a copy of `backup`.
fn states<const N: usize>(backup: &Backup, paths: [&str; N]) -> [Option<(u64, bool)>; N] {
    let dir = tempfile::tempdir().unwrap();
    let target = |path: &Path| {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    };
    let mut write = |entry: BackupEntry<'_>| match entry {
        BackupEntry::File(path, bytes, _) => fs::write(target(path), bytes),
        BackupEntry::Link(path, text) => symlink(text, target(path)),
    };
    backup.copy(&mut write, &mut |_| {}).unwrap();
    let store = open(&dir);
    assert!(store.report().set_aside.is_empty());
    let current = |path| store.current(&DocPath::parse(path).unwrap()).ok();
    paths.map(|path| current(path).map(|it| (it.version, it.archived)))
}

#[test]
fn later_writes_are_left_out_unless_retention_deleted_the_captured_version() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    let paths = ["/a/edited.md", "/archived.md", "/retained.md", "/new.md"];
    for path in &paths[..3] {
        publish(&store, path, "1", None);
    }
    let backup = Backup::take(dir.path()).unwrap();
    publish(&store, paths[0], "2", None);
    let archived = DocPath::parse(paths[1]).unwrap();
    store.archive(&archived, &|| true).unwrap();
    publish(&store, paths[2], "2", Some("1"));
    publish(&store, paths[3], "1", None);
    let (first, second) = (Some((1, false)), Some((2, false)));
    assert_eq!(states(&backup, paths), [first, first, second, None]);
    let later = Backup::take(dir.path()).unwrap();
    let expected = [second, Some((1, true)), second, first];
    assert_eq!(states(&later, paths), expected);
}

#[test]
fn the_journal_decides_what_an_unfinished_write_amounts_to() {
    let dir = tempfile::tempdir().unwrap();
    let (store, root) = (open(&dir), dir.path());
    let paths = ["/hidden.md", "/uncommitted.md", "/committed.md"];
    publish(&store, paths[0], "1", None);
    store.close().unwrap();
    fs::remove_file(root.join("hidden.md")).unwrap();
    publish(&open(&dir), paths[2], "1", None);
    fs::remove_file(root.join("committed.md")).unwrap();
    let uncommitted = root.join("versions/uncommitted.md");
    fs::create_dir(&uncommitted).unwrap();
    fs::copy(root.join("versions/hidden.md/v1"), uncommitted.join("v1")).unwrap();
    fs::write(root.join("notes.txt"), "").unwrap();

    let backup = Backup::take(root).unwrap();
    assert_eq!(states(&backup, paths), [None, None, Some((1, false))]);
    assert_eq!(backup.document_count(), 2);
    assert_eq!(backup.ignored(), [Path::new("notes.txt")]);
}

#[test]
fn versions_that_a_power_failure_left_only_in_the_journal_are_copied() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    let disk = std::sync::Arc::new(storage::Disk::open(root).unwrap());
    // This store has no background thread, so nothing but the journal is synced.
    let store = FileStore::open_in(disk, Config::default(), &mut |_| {}).unwrap();
    let paths = ["/lost.md", "/torn.md", "/unlinked.md"];
    for body in ["1", "2"] {
        for path in paths {
            publish(&store, path, body, None);
        }
    }
    publish(&store, "/damaged.md", "1", None);
    publish(&store, "/last.md", "1", None);
    drop(store);
    fs::remove_dir_all(root.join("versions/lost.md")).unwrap();
    fs::remove_file(root.join("lost.md")).unwrap();
    fs::write(root.join("versions/torn.md/v2"), "").unwrap();
    fs::remove_file(root.join("unlinked.md")).unwrap();

    let backup = Backup::take(root).unwrap();
    assert_eq!(states(&backup, paths), [Some((2, false)); 3]);

    // The readable part of a corrupt journal counts too.
    let segment = root.join(format!(".tidings/journal/{:020}.seg", 1));
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(7).position(|it| it == b"damaged").unwrap();
    bytes[at] ^= 1;
    fs::write(&segment, bytes).unwrap();
    let journal = documents::inspect(root).unwrap().journal;
    assert!(matches!(journal, documents::JournalState::Unusable(_)));
    let backup = Backup::take(root).unwrap();
    assert_eq!(states(&backup, paths), [Some((2, false)); 3]);
}
