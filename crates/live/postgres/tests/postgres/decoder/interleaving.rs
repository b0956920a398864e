//! Random interleavings of streamed and whole transactions, compared with what they wrote.

use std::collections::{BTreeMap, BTreeSet};

use database::{Commit, Value};
use postgres::pgoutput::Reassembler;

use super::property::{LIMIT, check};
use crate::fixture::random;

#[derive(Default)]
struct Written {
    /// The relation and key of each insert that was not rolled back.
    rows: Vec<(u32, i64)>,
    /// The relations that Postgres has described in this transaction.
    described: BTreeSet<u32>,
}

/// Sends what Postgres would. A migration swaps the two columns of a relation.
#[derive(Default)]
struct Sender {
    messages: Vec<Vec<u8>>,
    open: BTreeMap<u32, Written>,
    committed: Vec<(u32, Vec<(u32, i64)>)>,
    described: BTreeSet<u32>,
    swapped: BTreeSet<u32>,
    key: i64,
}

impl Sender {
    fn send(&mut self, tag: u8, numbers: &[u32], rest: &[u8]) {
        let numbers = numbers.iter().flat_map(|number| number.to_be_bytes());
        let message = [tag].into_iter().chain(numbers).chain(rest.iter().copied());
        self.messages.push(message.collect());
    }

    /// `prefix` is the transaction ID, if the message has one.
    fn insert(&mut self, prefix: &[u32], oid: u32, must_describe: bool) -> (u32, i64) {
        self.key += 1;
        let mut columns = [b"\x01a\0\0\0\0\x17\0\0\0\0", b"\0b\0\0\0\0\x19\0\0\0\0"];
        let mut values = [self.key, -self.key].map(|value| format!("t\0\0\0\x05{value:05}"));
        if self.swapped.contains(&oid) {
            columns.reverse();
            values.reverse();
        }
        let numbers = [prefix, &[oid]].concat();
        if must_describe {
            let description = [&b"s\0t\0d\0\x02"[..], columns[0], columns[1]].concat();
            self.send(b'R', &numbers, &description);
        }
        let tuple = format!("N\0\x02{}", values.concat());
        self.send(b'I', &numbers, tuple.as_bytes());
        (oid, self.key)
    }

    fn whole(&mut self, xid: u32, oid: u32) {
        self.send(b'B', &[0, 0, 0, 0, xid], &[]);
        let must_describe = self.described.insert(oid);
        let row = self.insert(&[], oid, must_describe);
        self.commit(b'C', &[], xid, vec![row]);
    }

    fn block(&mut self, xid: u32, writer: u32, oid: u32, len: usize) -> Vec<(u32, i64)> {
        self.send(b'S', &[xid], &[u8::from(!self.open.contains_key(&xid))]);
        let must_describe = self.open.entry(xid).or_default().described.insert(oid);
        let rows = (0..len).map(|index| self.insert(&[writer], oid, must_describe && index == 0));
        let rows = rows.collect();
        self.send(b'E', &[], &[]);
        rows
    }

    fn write(&mut self, xid: u32, writer: u32, oid: u32, len: usize) {
        let rows = self.block(xid, writer, oid, len);
        self.open.entry(xid).or_default().rows.extend(rows);
    }

    fn roll_back_savepoint(&mut self, xid: u32, oid: u32, is_reported: bool) {
        self.block(xid, xid + 1_000, oid, 1);
        if is_reported {
            self.send(b'A', &[xid, xid + 1_000], &[]);
            self.open.entry(xid).or_default().described.clear();
        }
    }

    fn commit_streamed(&mut self, xid: u32) {
        if let Some(written) = self.open.remove(&xid) {
            self.described.extend(written.described);
            self.commit(b'c', &[xid], xid, written.rows);
        }
    }

    fn abort(&mut self, xid: u32) {
        self.open.remove(&xid);
        self.send(b'A', &[xid, xid], &[]);
    }

    fn commit(&mut self, tag: u8, prefix: &[u32], xid: u32, rows: Vec<(u32, i64)>) {
        self.committed.push((xid, rows));
        let seq = (self.committed.len() as u64).to_be_bytes();
        self.send(tag, prefix, &[&[0; 9][..], &seq, &[0; 8]].concat());
    }

    fn migrate(&mut self, oid: u32) {
        self.swapped = &self.swapped ^ &BTreeSet::from([oid]);
        self.described.remove(&oid);
        for written in self.open.values_mut() {
            written.described.remove(&oid);
        }
    }

    fn decode(&self) -> Vec<Commit> {
        let framed = |message: &Vec<u8>| [&[message.len() as u8], &message[..]].concat();
        check(&Vec::from_iter(self.messages.iter().flat_map(framed)))
    }
}

fn inserts(commit: &Commit) -> Vec<(u32, i64)> {
    let rows = commit
        .changes
        .iter()
        .map(|change| match change.row.as_deref() {
            Some([Value::Int(key), _]) => (change.table as u32 + 1, *key),
            row => panic!("{row:?}"),
        });
    rows.collect()
}

#[test]
fn each_commit_lists_exactly_its_rows_of_the_tables_that_it_does_not_invalidate() {
    let mut listed = 0;
    for seed in 0..500 {
        let mut random = random(seed);
        let mut sender = Sender::default();
        for _ in 0..40 {
            let xid = 1 + random(3) as u32;
            let oid = 1 + random(2) as u32;
            match random(12) {
                0 => sender.whole(9, oid),
                1 => sender.write(xid, xid + 2_000, oid, 1),
                2 => sender.roll_back_savepoint(xid, oid, random(2) == 0),
                3 => sender.abort(xid),
                4 => sender.migrate(oid),
                5..8 => sender.commit_streamed(xid),
                _ => sender.write(xid, xid, oid, 1 + random(2)),
            }
        }
        let commits = sender.decode();
        assert_eq!(commits.len(), sender.committed.len(), "seed {seed}");
        for (commit, (xid, mut rows)) in commits.iter().zip(sender.committed) {
            rows.retain(|(oid, _)| !commit.invalidated.contains(&(*oid as usize - 1)));
            listed += if xid == 9 { 0 } else { rows.len() };
            assert_eq!((commit.xid, inserts(commit)), (xid, rows), "seed {seed}");
        }
    }
    assert!(listed > 1_000, "{listed}");
}

#[test]
fn open_transactions_share_the_limit_and_the_largest_gives_way() {
    let mut sender = Sender::default();
    sender.write(1, 1, 1, 5);
    sender.write(2, 2, 1, 1);
    sender.commit_streamed(2);
    sender.commit_streamed(1);
    // An abort and a commit both return their memory.
    for _ in 0..3 {
        sender.write(3, 3, 1, 5);
        sender.abort(3);
        sender.write(4, 4, 1, 5);
        sender.commit_streamed(4);
    }
    let mut reassembler = Reassembler::new(LIMIT);
    let mut tags = String::new();
    for message in &sender.messages {
        assert_eq!(reassembler.absorb(message, false), Ok(true));
        tags.extend(std::iter::from_fn(|| reassembler.pop()).map(|message| char::from(message[0])));
    }
    assert_eq!(tags, "BRICBRTC".to_owned() + &"BRIIIIIC".repeat(3));
}
