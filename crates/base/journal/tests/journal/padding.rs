//! The zeros that a journal writes ahead of its records.

use std::path::Path;

use journal::{Config, Inspected, Journal, Opened, Unusable};
use storage::Storage;
use testkit::disk::{CrashingDisk, Survives};
use wire::Seq;

use crate::support::{epoch, open, segments, shared};

const RECORDS: u64 = 60;

fn create(disk: &CrashingDisk, segment_bytes_max: u64) -> Option<Journal> {
    let config = Config {
        segment_bytes_max,
        ..Config::new("journal")
    };
    Journal::create(shared(disk), config, epoch("e1"), Seq::new(1)).ok()
}

/// Returns false if the disk has failed.
fn commit(journal: &Journal, len: usize) -> bool {
    let ticket = journal.append(journal.last().next(), &vec![7; len]);
    ticket.and_then(|ticket| journal.wait(&ticket)).is_ok()
}

/// Fills one segment and starts another, until the disk fails. Returns the last durable record.
/// The first record is large, so that the small ones after it are worth padding for.
fn fill(disk: &CrashingDisk) -> u64 {
    let Some(journal) = create(disk, 12_000) else {
        return 0;
    };
    let mut lens = (1..=RECORDS).map(|seq| if seq == 1 { 9_000 } else { 40 });
    lens.all(|len| commit(&journal, len));
    journal.last().get()
}

#[test]
fn a_crash_in_a_padded_segment_keeps_every_commit() {
    let whole = CrashingDisk::new();
    assert_eq!(fill(&whole), RECORDS);
    let mut padded_images = 0;
    for count in 0..whole.operations() {
        let disk = CrashingDisk::new();
        disk.crash_after(count);
        let durable = fill(&disk);
        for survives in Survives::all(2) {
            let image = disk.crash(survives);
            let files = segments(&image);
            let is_padded = |bytes: &Vec<u8>| bytes.ends_with(&[0; 200]);
            padded_images += u64::from(files.iter().any(|(_, bytes)| is_padded(bytes)));
            // Only the newest segment is padded.
            assert!(files.len() < 2 || !is_padded(&files[0].1), "{count}");
            let reopened = open(&image);
            let is_unusable = matches!(reopened.opened, Opened::Unusable { .. });
            assert!(!is_unusable, "{count} {survives:?}");
            assert!(
                reopened.records.len() as u64 >= durable,
                "{count} {survives:?}"
            );
        }
    }
    assert!(padded_images > RECORDS, "{padded_images}");
}

#[test]
fn an_inspection_does_not_take_padding_for_a_torn_write() {
    let disk = CrashingDisk::new();
    let journal = create(&disk, 12_000).unwrap();
    assert!(commit(&journal, 9_000) && commit(&journal, 40));
    assert!(segments(&disk)[0].1.ends_with(&[0; 1_000]));
    let state = journal::inspect(&disk, Path::new("journal")).unwrap();
    assert!(matches!(state, Inspected::Sound { torn_bytes: 0, .. }));
}

#[test]
fn zeros_in_place_of_an_older_segments_last_record_make_the_journal_unusable() {
    let disk = CrashingDisk::new();
    fill(&disk);
    let (path, bytes) = &segments(&disk)[0];
    let record = [0; 64];
    let file = disk.open_write(path).unwrap();
    file.write_at((bytes.len() - record.len()) as u64, &record)
        .unwrap();
    assert!(matches!(open(&disk).unusable(), Unusable::Sequence { .. }));
}

#[test]
fn a_reader_that_the_writer_overtakes_in_the_padding_finds_no_damage() {
    let disk = CrashingDisk::new();
    let journal = create(&disk, Config::SEGMENT_BYTES_MAX).unwrap();
    for len in [1_000_000, 1_000_000, 40] {
        assert!(commit(&journal, len));
    }
    let state = journal::read(&disk, Path::new("journal"), &mut |record| {
        // The reader has the zeros after this record in its buffer, but not all of them.
        if record.seq == Seq::new(3) {
            assert!((0..20).all(|_| commit(&journal, 10_000)));
        }
    });
    let state = state.unwrap();
    assert!(
        matches!(state, Inspected::Sound { last, .. } if last == Seq::new(3)),
        "{state:?}"
    );
}
