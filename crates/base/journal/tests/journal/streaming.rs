//! Segments that are many times longer than one read.

use crate::support::*;
use journal::{Config, Journal, Unusable};
use storage::Storage;
use testkit::disk::CrashingDisk;
use wire::Seq;

const SEGMENT_HEADER_LEN: u64 = 128;
const RECORD_HEADER_LEN: u64 = 24;

/// The payload lengths of each batch. A read takes 64 KiB more than is needed.
const BATCHES: [&[usize]; 4] = [&[65_500, 1, 0], &[200_000], &[30_000; 7], &[70_000, 70_000]];

/// Returns the disk, its records, and the offset at which each of them ends.
fn written() -> (CrashingDisk, Vec<Pair>, Vec<u64>) {
    let disk = CrashingDisk::new();
    let config = Config::new("journal");
    let journal = Journal::create(shared(&disk), config, epoch("e1"), Seq::new(1)).unwrap();
    let mut records = Vec::new();
    let mut ends = Vec::new();
    for batch in BATCHES {
        let mut ticket = None;
        for &len in batch {
            let seq = records.len() as u64 + 1;
            let payload: Vec<_> = (seq..).take(len).map(|byte| (byte % 251) as u8).collect();
            ticket = Some(journal.append(Seq::new(seq), &payload).unwrap());
            records.push((seq, payload));
            let start = ends.last().unwrap_or(&SEGMENT_HEADER_LEN);
            ends.push(start + RECORD_HEADER_LEN + len as u64);
        }
        journal.wait(&ticket.unwrap()).unwrap();
    }
    (disk.kill(), records, ends)
}

fn flip(disk: &CrashingDisk, offset: u64) {
    let (path, bytes) = segments(disk).remove(0);
    let file = disk.open_write(&path).unwrap();
    file.write_at(offset, &[!bytes[offset as usize]]).unwrap();
}

#[test]
fn a_replay_visits_the_same_records_as_the_opening() {
    let (disk, records, _) = written();
    let files = segments(&disk);
    let (journal, repaired, opened) = open(&disk).ready();
    let mut replayed = Vec::new();
    let result = journal.replay(&mut |record| {
        replayed.push((record.seq.get(), record.payload.to_vec()));
    });
    result.unwrap();
    assert_eq!(repaired, None);
    assert!(opened == records && replayed == records);
    assert!(segments(&disk) == files, "the last batch was changed");
}

#[test]
fn damage_is_distinguished_from_a_torn_tail_in_every_record() {
    let (disk, records, ends) = written();
    let last_batch = records.len() - BATCHES[3].len();
    for (index, end) in ends.iter().enumerate() {
        let disk = disk.kill();
        flip(&disk, end - 1);
        if index < last_batch {
            let reason = open(&disk).unusable();
            assert!(matches!(reason, Unusable::Damaged { .. }), "{reason}");
        } else {
            let (_, repaired, opened) = open(&disk).ready();
            assert_eq!(repaired.unwrap().last.get(), index as u64);
            assert!(opened == records[..index] && open(&disk).ready().2 == opened);
        }
    }
}

#[test]
fn the_end_of_a_segment_is_not_in_memory_when_its_start_is_visited() {
    let (disk, records, ends) = written();
    let (journal, ..) = open(&disk).ready();
    let mut count = 0;
    let result = journal.replay(&mut |_| {
        count += 1;
        if count == 1 {
            flip(&disk, ends.last().unwrap() - 1);
        }
    });
    assert_eq!(count, records.len() - 1);
    let cause = result.unwrap_err().source.to_string();
    assert_eq!(cause, "its records have changed since it was opened");
}
