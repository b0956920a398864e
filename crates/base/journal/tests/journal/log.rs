//! The log that is read by position. The event log's tests cover damage and rewriting.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use journal::log::{self, Opened};
use storage::Storage;
use testkit::disk::{CrashingDisk, Survives};
use wire::{Epoch, Seq};

const RECORDS: u64 = 60;

fn open(disk: &CrashingDisk) -> Option<Opened> {
    let id = Epoch::from_random([1; 6]);
    log::open(
        Arc::new(disk.clone()),
        Path::new(""),
        &id,
        12_000,
        Seq::ZERO,
    )
    .ok()
}

/// The first is large, so that the small ones after it are worth padding for.
fn payload(seq: u64) -> Vec<u8> {
    vec![seq as u8; if seq == 1 { 9_000 } else { 40 }]
}

/// Commits the records after the last one until the disk fails. Returns the last that is synced.
fn fill(opened: &mut Opened) -> u64 {
    for seq in opened.log.last().get() + 1..=RECORDS {
        opened.appender.push(Seq::new(seq), &payload(seq));
        if opened.appender.commit().is_err() {
            break;
        }
    }
    opened.log.last().get()
}

#[test]
fn a_crash_in_a_padded_segment_keeps_every_commit() {
    let disk = CrashingDisk::new();
    let mut opened = open(&disk).unwrap();
    fill(&mut opened);
    let writes = disk.count(testkit::disk::Call::WriteAt);
    assert!(
        writes > RECORDS + 5 && opened.log.sealed().len() == 1,
        "{:#?}",
        disk.log()
    );
    assert_eq!(
        disk.stat(&opened.log.path_of(Seq::new(1))).unwrap().len,
        11_968
    );
    for count in 0..disk.operations() {
        for survives in Survives::all(2) {
            let disk = CrashingDisk::new();
            disk.crash_after(count);
            let synced = open(&disk).map_or(0, |mut it| fill(&mut it));
            let mut opened = open(&disk.crash(survives)).unwrap();
            assert!(opened.log.last().get() >= synced, "{count} {survives:?}");
            fill(&mut opened);
            for from in [1, synced.max(1), RECORDS] {
                let mut next = from;
                let mut check = |record: journal::Record<'_>| {
                    assert_eq!(
                        (record.seq.get(), record.payload),
                        (next, &payload(next)[..])
                    );
                    next += 1;
                    ControlFlow::Continue(())
                };
                opened.log.scan(Seq::new(from), &mut check).unwrap();
                assert_eq!(next, RECORDS + 1);
            }
        }
    }
}
