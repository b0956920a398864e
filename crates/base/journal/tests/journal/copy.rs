//! Copies of journals that change between two segments of the copy.

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use journal::log::{self, LogError};
use journal::{Config, Journal, Opened};
use storage::Disk;
use tempfile::TempDir;
use wire::{Epoch, Seq};

const DIR: &str = "log";

fn disk() -> (Arc<Disk>, TempDir) {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join(DIR)).unwrap();
    (Arc::new(Disk::open(root.path()).unwrap()), root)
}

fn open_log(disk: &Arc<Disk>) -> log::Opened {
    let id = Epoch::from_random([1; 6]);
    log::open(disk.clone(), Path::new(DIR), &id, 1 << 20, Seq::ZERO).unwrap()
}

fn append(log: &mut log::Opened, seq: u64) {
    log.appender.push(Seq::new(seq), b"whole");
    log.appender.commit().unwrap();
}

#[test]
fn a_copied_rewrite_comes_with_the_records_before_it() {
    let ((source, _source_root), (target, target_root)) = (disk(), disk());
    let mut live = open_log(&source);
    append(&mut live, 1);
    live.appender.roll().unwrap();
    append(&mut live, 2);
    log::copy(&*source, Path::new(DIR), &mut |path, bytes| {
        if live.log.last() == Seq::new(2) {
            live.appender.roll().unwrap();
            append(&mut live, 3);
            let stripped = [(Seq::new(2), b"stripped".to_vec())];
            live.log
                .replace(&live.log.sealed()[1..], &stripped)
                .unwrap();
        }
        fs::write(target_root.path().join(path), bytes)
    })
    .unwrap();
    let mut payloads = Vec::new();
    let scanned = open_log(&target).log.scan(Seq::new(1), &mut |record| {
        payloads.push(String::from_utf8(record.payload.to_vec()).unwrap());
        ControlFlow::Continue(())
    });
    scanned.unwrap();
    assert_eq!(payloads, ["whole", "stripped", "whole"]);
}

#[test]
fn a_segment_that_is_merged_during_the_copy_is_taken_from_the_merged_one() {
    let (source, _source_root) = disk();
    let (target, target_root) = disk();
    let mut live = open_log(&source);
    for seq in 1..=4 {
        append(&mut live, seq);
        live.appender.roll().unwrap();
    }
    append(&mut live, 5);
    log::copy(&*source, Path::new(DIR), &mut |path, bytes| {
        let sealed = live.log.sealed();
        if sealed.len() == 4 {
            let merged = [2, 3].map(|seq| (Seq::new(seq), b"merged".to_vec()));
            live.log.replace(&sealed[..3], &merged).unwrap();
        }
        fs::write(target_root.path().join(path), bytes)
    })
    .unwrap();
    let mut payloads = Vec::new();
    let scanned = open_log(&target).log.scan(Seq::new(1), &mut |record| {
        payloads.push(String::from_utf8(record.payload.to_vec()).unwrap());
        ControlFlow::Continue(())
    });
    scanned.unwrap();
    assert_eq!(payloads, ["whole", "merged", "merged", "whole", "whole"]);
}

#[test]
fn a_damaged_or_missing_segment_fails_the_copy_of_a_log() {
    let (disk, root) = disk();
    let mut live = open_log(&disk);
    for seq in 1..=2 {
        append(&mut live, seq);
        live.appender.roll().unwrap();
    }
    let copy = || log::copy(&*disk, Path::new(DIR), &mut |_, _| Ok(()));
    copy().unwrap();
    let path = root.path().join(live.log.path_of(Seq::new(1)));
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(matches!(copy(), Err(LogError::Damaged { .. })));
    fs::remove_file(path).unwrap();
    assert!(matches!(copy(), Err(LogError::Missing(_))));
}

#[test]
fn a_relabelled_copy_continues_with_the_retained_records_in_a_new_epoch() {
    let ((source, _source_root), (target, target_root)) = (disk(), disk());
    let config = Config {
        segment_bytes_max: 1,
        ..Config::new(DIR)
    };
    let [old, new] = [1, 2].map(|byte| Epoch::from_random([byte; 6]));
    let live = Journal::create(source.clone(), config.clone(), old, Seq::new(1)).unwrap();
    for seq in 1..=4 {
        let ticket = live.append(Seq::new(seq), b"record").unwrap();
        live.wait(&ticket).unwrap();
    }
    journal::copy(&*source, Path::new(DIR), &mut |path, bytes| {
        live.retain_from(Seq::new(3)).unwrap();
        fs::write(target_root.path().join(path), bytes)
    })
    .unwrap();
    journal::relabel(&*target, Path::new(DIR), &new).unwrap();
    let mut seqs = Vec::new();
    let opened = Journal::open(target, config, &mut |record| seqs.push(record.seq.get()));
    assert!(matches!(opened, Ok(Opened::Ready { journal, .. }) if *journal.epoch() == new));
    assert_eq!(seqs, [3, 4]);
}
