//! The operator's rules of retention, in files.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs::{self, File};
use std::num::NonZeroU64;
use std::path::Path;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use documents::{
    Backup, BackupEntry, Config, Draft, FileStore, Op, ReadError, Resolved, Retention,
    RetentionRule, Store, Which, WriteError,
};
use jiff::Timestamp;
use storage::Storage;
use testkit::disk::{CrashingDisk, Found, Survives};
use wire::ContentHash;

use crate::support::model::open_disk;
use crate::support::{append, archive, draft, fetch, head, path, publish, told, tree};

const HOUR: Duration = Duration::from_hours(1);

/// Keeps 3 versions below `/logs`, 1 below `/logs/short`, and archived `/tasks` for an hour.
fn config() -> Config {
    let rule = |at, max_versions, archived_max_age| RetentionRule {
        path: path(at),
        max_versions: NonZeroU64::new(max_versions),
        archived_max_age,
    };
    let rules = [
        rule("/logs", 3, None),
        rule("/logs/short", 1, None),
        rule("/tasks", 0, Some(HOUR)),
    ];
    Config {
        retention: Retention::new(&rules),
        ..without_rules()
    }
}

fn without_rules() -> Config {
    Config {
        ring_len: 256,
        ..Config::default()
    }
}

fn open(root: &Path) -> FileStore {
    FileStore::open(root, config(), &mut |_| {}).unwrap()
}

/// Later than every age in these tests, by any clock.
fn much_later() -> Timestamp {
    "2200-01-01T00:00:00Z".parse().unwrap()
}

fn write_versions(store: &FileStore, at: &str, count: u64) {
    for number in 1..=count {
        publish(store, at, &format!("{number} {}", "text ".repeat(200))).unwrap();
    }
}

fn close_task(store: &FileStore, at: &str) {
    write_versions(store, at, 2);
    archive(store, at).unwrap();
}

/// The numbers up to 9 that can be read.
fn stored(store: &FileStore, at: &str) -> Vec<u64> {
    let is_stored = |number: &u64| match store.fetch(&path(at), Which::Version(*number)) {
        Err(ReadError::NotFound) => false,
        fetched => fetched.map(|_| true).unwrap(),
    };
    (1..10).filter(is_stored).collect()
}

fn count_files(disk: &CrashingDisk, dir: &str) -> usize {
    let contents = disk.contents().into_iter();
    let files = contents.filter(|(_, found)| !matches!(found, Found::Dir));
    files.filter(|(name, _)| name.starts_with(dir)).count()
}

/// False once the disk has crashed.
fn is_alive(disk: &CrashingDisk) -> bool {
    disk.stat(Path::new(".tidings")).is_ok()
}

#[test]
fn a_write_keeps_the_versions_of_the_rule_with_the_longest_path() {
    let store = open_disk(&CrashingDisk::new(), config()).unwrap();
    let cases: [(&str, &[u64]); 4] = [
        ("/logs/a.md", &[3, 4, 5]),
        ("/logs/short/a.md", &[5]),
        ("/logs-2/a.md", &[1, 2, 3, 4, 5]),
        ("/tasks/a.md", &[1, 2, 3, 4, 5]),
    ];
    for (at, expected) in cases {
        write_versions(&store, at, 4);
        append(&store, at, "more", 4).unwrap();
        assert_eq!(stored(&store, at), expected, "{at}");
    }
    for (requested, expected) in [("100", &[4, 5, 6][..]), ("2", &[6, 7])] {
        let draft = draft("/logs/a.md", requested, &[("retention", requested)]);
        store.publish(draft, None, &|| true).unwrap();
        assert_eq!(stored(&store, "/logs/a.md"), expected);
    }
}

#[test]
fn appends_take_linear_space_including_the_journal() {
    const APPENDS: u64 = 500;
    const RECORD_BYTES_MAX: u64 = 400;
    let disk = CrashingDisk::new();
    let store = open_disk(&disk, config()).unwrap();
    let line = "a".repeat(39);
    publish(&store, "/logs/a.md", &line).unwrap();
    for version in 1..=APPENDS {
        append(&store, "/logs/a.md", &line, version).unwrap();
    }
    let used = disk.used();
    assert!(used < APPENDS * (3 * 40 + RECORD_BYTES_MAX), "{used}");
}

#[test]
fn opening_applies_a_new_limit_in_the_same_epoch_wherever_it_crashes() {
    let original = CrashingDisk::new();
    let store = open_disk(&original, without_rules()).unwrap();
    write_versions(&store, "/logs/a.md", 6);
    write_versions(&store, "/other.md", 2);
    drop(store);
    for point in 0.. {
        let disk = original.kill();
        disk.crash_after(point);
        let is_finished = open_disk(&disk, config()).is_ok() && is_alive(&disk);
        for survives in Survives::all(2) {
            let image = disk.crash(survives);
            let store = open_disk(&image, config()).unwrap();
            assert_eq!(store.report().new_epoch, None, "{point} {survives:?}");
            assert_eq!(stored(&store, "/logs/a.md"), [4, 5, 6]);
            assert_eq!(stored(&store, "/other.md"), [1, 2]);
            assert_eq!(count_files(&image, "logs/versions"), 3);
        }
        if is_finished {
            return;
        }
    }
}

#[test]
fn a_removed_document_leaves_nothing_but_its_numbers() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let at = "/tasks/ann/inbox/a.md";
    publish(&store, at, "secret").unwrap();
    publish(&store, at, "done").unwrap();
    let archived = archive(&store, at).unwrap();
    assert_eq!(store.expire(Timestamp::now()).unwrap(), 0);
    assert_eq!(store.expire(Timestamp::now() + HOUR).unwrap(), 1);

    assert_eq!(tree(dir.path()), []);
    assert_eq!(store.health().documents, 0);
    assert!(matches!(fetch(&store, at), Err(ReadError::NotFound)));
    assert!(matches!(
        store.resolve(&path("/tasks")),
        Resolved::Nothing(_)
    ));
    let by_hash = store.fetch_by_hash(&ContentHash::of(b"secret"), &|_| true);
    assert!(matches!(by_hash, Err(ReadError::NotFound)));
    let changes = told(&store, &archived.cursor).unwrap();
    let changes = Vec::from_iter(
        changes
            .iter()
            .map(|(_, change)| (change.op, change.version)),
    );
    assert_eq!(changes, [(Op::Archive, 2)]);

    store.close().unwrap();
    let checkpoint = fs::read(dir.path().join(".tidings/index")).unwrap();
    let entry = b"\x04\x01\x15\0/tasks/ann/inbox/a.md\x02\0\0\0\0\0\0\0";
    assert!(checkpoint[..checkpoint.len() - 4].ends_with(entry));

    let store = open(dir.path());
    assert_eq!(store.report().new_epoch, None);
    let created = store.publish(draft(at, "new", &[]), Some(0), &|| true);
    assert_eq!(created.unwrap().version, 3);
    let stale = append(&store, at, "for the old one", 1);
    assert!(matches!(stale, Err(WriteError::Conflict { server: 3, .. })));
    assert_eq!(publish(&store, "/tasks/b.md", "new").unwrap().version, 1);
}

#[test]
fn a_copy_after_a_crash_keeps_the_numbers_of_removed_documents() {
    let dir = tempfile::tempdir().unwrap();
    let (original, copy) = (dir.path().join("original"), dir.path().join("copy"));
    fs::create_dir(&original).unwrap();
    let store = open(&original);
    close_task(&store, "/tasks/a.md");
    assert_eq!(store.expire(much_later()).unwrap(), 1);
    testkit::process::copy("-a", &original, &copy);
    let store = open(&copy);
    assert!(store.report().new_epoch.is_some());
    assert_eq!(publish(&store, "/tasks/a.md", "new").unwrap().version, 3);
}

#[test]
fn the_age_counts_from_the_last_archiving_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    for name in ["old", "recent", "restored", "again"] {
        close_task(&store, &format!("/tasks/{name}.md"));
    }
    close_task(&store, "/logs/no-age.md");
    store.close().unwrap();
    for name in [
        "tasks/versions/old.md",
        "tasks/versions/restored.md",
        "tasks/versions/again.md",
        "logs/versions/no-age.md",
    ] {
        let sidecar = File::open(dir.path().join(name).join("archive-state"));
        sidecar
            .unwrap()
            .set_modified(SystemTime::now() - 2 * HOUR)
            .unwrap();
    }
    let store = open(dir.path());
    for at in ["/tasks/restored.md", "/tasks/again.md"] {
        let unarchive = Draft::publish(path(at), Bytes::new(), []).unwrap();
        store.publish(unarchive, None, &|| true).unwrap();
    }
    archive(&store, "/tasks/again.md").unwrap();
    assert_eq!(store.expire(Timestamp::now()).unwrap(), 1);
    assert_eq!(stored(&store, "/tasks/old.md"), [0; 0]);
    assert_eq!(store.health().documents, 4);
}

#[test]
fn a_crash_at_any_operation_of_a_removal_leaves_each_document_whole_or_announced() {
    let tasks = ["/tasks/a.md", "/tasks/ann/b.md"];
    for point in 0.. {
        let disk = CrashingDisk::new();
        let store = open_disk(&disk, config()).unwrap();
        for at in tasks {
            close_task(&store, at);
        }
        let cursor = head(&store);
        disk.crash_after(point);
        let _ = store.expire(much_later());
        let recreated = publish(&store, tasks[0], "new").is_ok();
        for survives in Survives::all(4) {
            let case = format!("at {point} with {survives:?}");
            let image = disk.crash(survives);
            let store = open_disk(&image, config()).unwrap();
            assert_eq!(store.report().new_epoch, None, "{case}");
            let changes = told(&store, &cursor).unwrap();
            for at in tasks {
                let own = changes.iter().filter(|(_, change)| change.path == path(at));
                let expected: &[u64] = [&[1, 2][..], &[], &[3]][own.count()];
                assert_eq!(stored(&store, at), expected, "{case}");
            }
            assert!(!recreated || fetch(&store, tasks[0]).is_ok(), "{case}");
            store.expire(much_later()).unwrap();
            assert_eq!(count_files(&image, "tasks/ann"), 0, "{case}");
            for at in tasks {
                assert_eq!(publish(&store, at, "new").unwrap().version, 3, "{case}");
            }
            store.close().unwrap();
            let store = open_disk(&image, config()).unwrap();
            assert_eq!(store.report().new_epoch, None, "{case}");
        }
        if recreated && is_alive(&disk) {
            return;
        }
    }
}

/// A disk without a free byte, whose owner has just added rules.
fn full_disk() -> (CrashingDisk, FileStore) {
    let disk = CrashingDisk::new();
    let store = open_disk(&disk, without_rules()).unwrap();
    write_versions(&store, "/logs/a.md", 9);
    close_task(&store, "/tasks/a.md");
    store.close().unwrap();
    disk.set_capacity(Some(disk.used()));
    let store = open_disk(&disk, config()).unwrap();
    assert_eq!(stored(&store, "/logs/a.md"), [7, 8, 9]);
    disk.set_capacity(Some(disk.used()));
    assert!(publish(&store, "/b.md", "text").unwrap_err().is_full());
    (disk, store)
}

#[test]
fn a_full_disk_is_freed() {
    let (disk, store) = full_disk();
    let cursor = head(&store);
    assert_eq!(store.expire(much_later()).unwrap(), 1);
    assert_eq!(count_files(&disk, "tasks"), 0);
    assert_eq!(told(&store, &cursor).unwrap().len(), 1);
    publish(&store, "/b.md", "text").unwrap();
}

#[test]
fn a_crash_while_a_full_disk_is_freed_hides_nothing_and_reuses_no_number() {
    for point in 0.. {
        let (disk, store) = full_disk();
        let cursor = head(&store);
        disk.crash_after(point);
        let _ = store.expire(much_later());
        for survives in Survives::all(4) {
            let case = format!("at {point} with {survives:?}");
            let image = disk.crash(survives);
            image.set_capacity(None);
            let store = open_disk(&image, config()).unwrap();
            if told(&store, &cursor).is_ok_and(|changes| changes.is_empty()) {
                assert_eq!(stored(&store, "/tasks/a.md"), [1, 2], "{case}");
            }
            store.expire(much_later()).unwrap();
            assert_eq!(count_files(&image, "tasks"), 0, "{case}");
            let created = publish(&store, "/tasks/a.md", "new").unwrap();
            assert_eq!(created.version, 3, "{case}");
        }
        if is_alive(&disk) {
            return;
        }
    }
}

#[test]
fn writers_keep_the_directories_that_removals_empty() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    std::thread::scope(|scope| {
        for name in ["a", "b", "c"] {
            let store = &store;
            scope.spawn(move || {
                let at = format!("/tasks/shared/inbox/{name}.md");
                for round in 1..=40 {
                    assert_eq!(publish(store, &at, "text").unwrap().version, round);
                    archive(store, &at).unwrap();
                    while store.current(&path(&at)).is_ok() {
                        store.expire(much_later()).unwrap();
                    }
                }
            });
        }
    });
    assert_eq!(tree(dir.path()), []);
}

#[test]
fn a_backup_has_the_numbers_of_removed_documents_and_the_age_of_archived_ones() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    close_task(&store, "/tasks/removed.md");
    store.expire(much_later()).unwrap();
    close_task(&store, "/tasks/kept.md");
    let version = File::open(dir.path().join("tasks/versions/kept.md/v2"));
    version
        .unwrap()
        .set_modified(SystemTime::now() - 2 * HOUR)
        .unwrap();

    let copy = tempfile::tempdir().unwrap();
    let mut write = |entry: BackupEntry<'_>| {
        let (BackupEntry::File(name, ..) | BackupEntry::Link(name, _)) = entry;
        let target = copy.path().join(name);
        fs::create_dir_all(target.parent().unwrap())?;
        match entry {
            BackupEntry::File(_, bytes, modified) => {
                fs::write(&target, bytes)?;
                let since_1970 = modified.as_duration().unsigned_abs();
                File::open(&target)?.set_modified(SystemTime::UNIX_EPOCH + since_1970)
            }
            BackupEntry::Link(_, text) => std::os::unix::fs::symlink(text, target),
        }
    };
    let backup = Backup::take(dir.path()).unwrap();
    assert_eq!(backup.document_count(), 1);
    backup.copy(&mut write, &mut |_| {}).unwrap();
    let restored = open(copy.path());
    assert_eq!(restored.expire(Timestamp::now()).unwrap(), 0);
    assert_eq!(stored(&restored, "/tasks/kept.md"), [1, 2]);
    let created = publish(&restored, "/tasks/removed.md", "new").unwrap();
    assert_eq!(created.version, 3);
}

#[test]
fn a_wider_rule_spares_what_a_narrower_one_matches_only_loosely() {
    let rule = |at: &str, max_versions| RetentionRule {
        path: path(at),
        max_versions: NonZeroU64::new(max_versions),
        archived_max_age: Some(HOUR),
    };
    let at = "/logs/my notes/a.md";
    for typed in [
        "/logs/My Notes",
        "/Logs/my notes",
        "/logs/my%20notes",
        "/logs/my notes/ ",
        "/logs/mynotes",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let survey = |rules: &[RetentionRule]| {
            let backup = Backup::take(dir.path()).unwrap();
            backup.survey(&Retention::new(rules), much_later()).unwrap()
        };
        let open = |rules: &[RetentionRule]| {
            let config = Config {
                retention: Retention::new(rules),
                ..without_rules()
            };
            FileStore::open(dir.path(), config, &mut |_| {}).unwrap()
        };
        let rules = [rule("/logs", 1), rule(typed, 2)];
        let store = open(&rules);
        write_versions(&store, at, 3);
        write_versions(&store, "/logs/my notes 2/a.md", 3);
        archive(&store, at).unwrap();
        assert_eq!(store.expire(much_later()).unwrap(), 0, "{typed}");
        assert_eq!(stored(&store, at), [1, 2, 3], "{typed}");
        assert_eq!(stored(&store, "/logs/my notes 2/a.md"), [3], "{typed}");
        assert_eq!(survey(&rules)[typed].correction(), Some("/logs/my notes"));
        store.close().unwrap();

        let rules = [rule("/logs", 1), rule(typed, 9), rule("/logs/my notes", 2)];
        let store = open(&rules);
        assert_eq!(stored(&store, at), [2, 3], "{typed}");
        assert!(!survey(&rules).contains_key(typed));
    }
}
