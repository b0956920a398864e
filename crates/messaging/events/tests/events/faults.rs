//! Damaged, missing and restored files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command as Process;
use std::sync::Arc;

use events::{Effect, EventLog, LogOptions, OpenError, Recovery, Write};
use source::{Code, Fault};
use tempfile::TempDir;
use testkit::disk::CrashingDisk;
use wire::Cursor;

use crate::model::{Model, history};
use crate::support::{append, config, head, open, recover};

/// A closed log with several segments.
fn written(steps: usize) -> (TempDir, Model) {
    let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::default());
    let log = open(dir.path(), &config());
    for step in history(2, steps) {
        let is_accepted = step
            .command()
            .is_none_or(|it| log.execute_blocking(it).is_ok());
        assert_eq!(model.apply(&step).is_ok(), is_accepted);
    }
    log.close();
    (dir, model)
}

fn shard_dir(dir: &TempDir) -> PathBuf {
    dir.path().join(".tidings/events/0")
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = paths
        .flat_map(|it| if it.is_dir() { files(&it) } else { vec![it] })
        .collect();
    files.sort();
    files
}

fn segments(dir: &TempDir) -> Vec<PathBuf> {
    let mut segments = files(&shard_dir(dir));
    segments.retain(|it| it.extension().is_some_and(|it| it == "seg"));
    assert!(segments.len() > 1);
    segments
}

fn flip(path: &Path, offset: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[offset] ^= 0x10;
    fs::write(path, bytes).unwrap();
}

fn read_to_end(log: &EventLog, since: Option<Cursor>) -> Result<(), Fault> {
    let page = log.read_log(
        &"*".parse()?,
        &LogOptions {
            since,
            limit: 100,
            ..Default::default()
        },
    )?;
    page.next
        .map_or(Ok(()), |next| read_to_end(log, Some(next)))
}

/// The message with which opening or reading the log fails.
fn damage(dir: &TempDir) -> String {
    match recover(dir.path(), &config(), Recovery::Normal) {
        Ok(log) => {
            let fault = read_to_end(&log, None).unwrap_err();
            assert_eq!(fault.code, Code::LogDamaged);
            fault.text()
        }
        Err(error) => error.to_string(),
    }
}

#[test]
fn a_flipped_bit_anywhere_is_reported_with_its_segment() {
    let (dir, model) = written(12);
    for segment in segments(&dir) {
        for offset in (0..fs::metadata(&segment).unwrap().len() as usize).step_by(3) {
            flip(&segment, offset);
            let (message, name) = (damage(&dir), segment.file_name().unwrap().to_str().unwrap());
            assert!(message.contains(name), "{name} at {offset}: {message}");
            flip(&segment, offset);
        }
    }
    model.check(&open(dir.path(), &config()));
}

#[test]
fn a_missing_or_shortened_segment_is_reported() {
    for (which, keep, message) in [
        (0, None, "01.seg is missing"),
        (1, None, "the next segment is missing"),
        (usize::MAX, None, "the next segment is missing"),
        (1, Some(300), "is damaged at byte"),
        (usize::MAX, Some(128), "it was truncated"),
    ] {
        let (dir, _) = written(40);
        let segments = segments(&dir);
        let segment = &segments[which.min(segments.len() - 1)];
        match keep {
            Some(len) => fs::write(segment, &fs::read(segment).unwrap()[..len]).unwrap(),
            None => fs::remove_file(segment).unwrap(),
        }
        let damage = damage(&dir);
        assert!(damage.contains(message), "{which} {keep:?}: {damage}");
    }
}

#[test]
fn a_missing_shard_is_recreated_only_on_request() {
    let (dir, _) = written(12);
    fs::remove_dir_all(shard_dir(&dir)).unwrap();
    for recovery in [Recovery::Normal, Recovery::Reindex, Recovery::Normal] {
        let error = recover(dir.path(), &config(), recovery).unwrap_err();
        assert!(error.to_string().contains("is missing"), "{error}");
    }
    drop(recover(dir.path(), &config(), Recovery::DiscardDamaged).unwrap());
    assert_eq!(head(&open(dir.path(), &config())).seq.get(), 0);
}

#[test]
fn a_torn_write_is_cut_off() {
    let (dir, model) = written(12);
    let newest = segments(&dir).pop().unwrap();
    let bytes = fs::read(&newest).unwrap();
    fs::write(&newest, [&bytes[..], &[7; 40]].concat()).unwrap();
    model.check(&open(dir.path(), &config()));
    assert_eq!(fs::read(&newest).unwrap(), bytes);
}

#[test]
fn derived_files_are_rebuilt_if_they_are_damaged_or_missing() {
    let (dir, model) = written(40);
    let derived = || {
        let is_derived = |it: &PathBuf| it.extension().is_none_or(|it| it == "idx");
        files(&shard_dir(&dir))
            .into_iter()
            .filter(is_derived)
            .collect::<Vec<_>>()
    };
    for turn in 0..120 {
        let files = derived();
        let file = &files[turn / 4 % files.len()];
        match turn % 4 {
            0 => fs::remove_file(file).unwrap(),
            _ => flip(
                file,
                turn * 7_919 % fs::metadata(file).unwrap().len() as usize,
            ),
        }
        println!("{turn}: {}", file.display());
        let log = open(dir.path(), &config());
        model.check(&log);
        log.close();
    }
    let mut done = 0;
    let log = EventLog::open(dir.path(), &config(), Recovery::Reindex, &mut |it| {
        done = it.done
    })
    .unwrap();
    assert_eq!(done, model.changes.len() as u64);
    model.check(&log);
}

#[test]
fn a_damaged_end_is_discarded_only_on_request() {
    let (dir, _) = written(40);
    let (before, damaged) = (head(&open(dir.path(), &config())), &segments(&dir)[1]);
    flip(damaged, 400);
    let reindexed = recover(dir.path(), &config(), Recovery::Reindex);
    assert!(matches!(reindexed, Err(OpenError::Damaged(_))));
    assert_eq!(head(&open(dir.path(), &config())), before);

    let log = recover(dir.path(), &config(), Recovery::DiscardDamaged).unwrap();
    read_to_end(&log, None).unwrap();
    let kept = Cursor::new(before.epoch.clone(), head(&log).seq);
    while append(&log, "x/y/z", "1").unwrap().seq <= before.seq {}
    read_to_end(&log, Some(kept)).unwrap();
    assert_eq!(
        read_to_end(&log, Some(before)).unwrap_err().code,
        Code::CursorInvalid
    );
    assert!(
        files(&shard_dir(&dir))
            .iter()
            .any(|it| it.to_string_lossy().contains("discarded"))
    );
}

#[test]
fn compacted_batches_stay_trimmed_if_their_trim_is_discarded() {
    let (dir, key) = (tempfile::tempdir().unwrap(), || "a/b/c".parse().unwrap());
    let log = open(dir.path(), &config());
    (0..3).for_each(|_| drop(append(&log, "a/b/c", "1").unwrap()));
    log.compact().unwrap();
    log.execute_blocking(Write::new(key(), None, Effect::Trim { keep_from: 3 }).into())
        .unwrap();
    log.compact().unwrap();
    drop(log);
    flip(&segments(&dir)[1], 130);
    let log = recover(dir.path(), &config(), Recovery::DiscardDamaged).unwrap();
    let page = log
        .read(
            &key(),
            &events::ReadOptions {
                limit: 9,
                ..Default::default()
            },
        )
        .unwrap();
    assert_eq!(
        (
            page.cursor.seq.get(),
            page.aggregate.floor,
            page.batches.len()
        ),
        (4, Some(3), 1)
    );
}

#[test]
fn a_new_epoch_accepts_a_journal_that_was_overwritten_with_an_older_one() {
    let (dir, model) = written(12);
    let newest = segments(&dir).pop().unwrap();
    let (backup, log) = (
        fs::read(&newest).unwrap(),
        open(dir.path(), &Default::default()),
    );
    let lost = append(&log, "x/y/z", "1").unwrap();
    log.close();
    fs::write(newest, backup).unwrap();
    let log = recover(dir.path(), &config(), Recovery::NewEpoch).unwrap();
    model.check(&log);
    append(&log, "x/y/z", "2").unwrap();
    assert_eq!(
        read_to_end(&log, Some(lost)).unwrap_err().code,
        Code::CursorInvalid
    );
}

#[test]
fn a_disk_that_was_rolled_back_accepts_only_the_cursors_that_it_contains() {
    let open_on = |disk: &CrashingDisk| {
        let (disk, index) = (Arc::new(disk.clone()), tempfile::tempdir().unwrap());
        let log = EventLog::open_on(disk, index.path(), &config(), Recovery::Normal, &mut |_| {});
        (log.unwrap(), index)
    };
    let write = |log: &EventLog| append(log, "x/y/z", "1").unwrap();
    let disk = CrashingDisk::new();
    let (log, _index) = open_on(&disk);
    let mut kept = vec![write(&log)];
    let snapshot = disk.kill();
    let mut lost = vec![write(&log)];
    let (log, _index) = open_on(&disk.kill());
    lost.push(write(&log));

    let mut disk = snapshot;
    for _ in 0..3 {
        let (log, _index) = open_on(&disk);
        assert_eq!(Some(&head(&log)), kept.last());
        kept.push(write(&log));
        for cursor in &kept {
            read_to_end(&log, Some(cursor.clone())).unwrap();
        }
        for cursor in &lost {
            let fault = read_to_end(&log, Some(cursor.clone())).unwrap_err();
            assert_eq!(fault.members["reason"], "epoch");
        }
        log.close();
        disk = disk.kill();
    }
}

#[test]
fn a_restored_backup_accepts_only_the_cursors_that_it_contains() {
    let ((dir, model), backup) = (written(20), tempfile::tempdir().unwrap());
    let mut copy = Process::new("cp");
    assert!(
        copy.arg("-R")
            .arg(dir.path().join(".tidings"))
            .arg(backup.path())
            .status()
            .unwrap()
            .success()
    );
    let original = open(dir.path(), &config());
    let (contained, lost) = (head(&original), append(&original, "x/y/z", "1").unwrap());

    let restored = open(backup.path(), &config());
    model.check(&restored);
    let reused = append(&restored, "x/y/z", "2").unwrap();
    assert_eq!(reused.seq, lost.seq);
    drop(restored);
    let restored = open(backup.path(), &config());
    assert_eq!(head(&restored), reused);
    read_to_end(&restored, Some(contained)).unwrap();
    assert_eq!(
        read_to_end(&restored, Some(lost)).unwrap_err().members["reason"],
        "epoch"
    );
}

#[test]
fn compaction_starts_by_itself_and_erases_deleted_events() {
    let (dir, mut config) = (tempfile::tempdir().unwrap(), config());
    config.tuning.compaction_bytes = 10_000;
    let (log, secret) = (
        open(dir.path(), &config),
        format!("{:?}", "secret".repeat(500)),
    );
    for name in ["a/b/gone", "a/b/kept"].repeat(10) {
        append(
            &log,
            name,
            if name.ends_with("gone") { &secret } else { "1" },
        )
        .unwrap();
    }
    let key = "a/b/gone".parse().unwrap();
    let delete = Effect::delete(None, false).unwrap();
    log.execute_blocking(Write::new(key, None, delete).into())
        .unwrap();
    testkit::process::wait_for("compaction", || {
        log.stats().shards[0].reclaimable_bytes == 0
    });
    let bytes: Vec<u8> = segments(&dir)
        .iter()
        .flat_map(|it| fs::read(it).unwrap())
        .collect();
    assert_eq!(log.stats().shards[0].journal_bytes, bytes.len() as u64);
    assert!(bytes.len() < 5_000 && !String::from_utf8_lossy(&bytes).contains("secret"));
}
