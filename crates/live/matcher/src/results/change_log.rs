//! The rows of a shape and its recent changes, with their old values. No I/O.
//!
//! A position in the log is identified by a digest of the rows at that position, not by an epoch. A
//! reader resumes wherever the digest matches, so a [`Mark`] from another server, another run or a
//! restored database is either correct or not found. Nothing is stored.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use database::{Row, Value};

use crate::results::record::Record;

/// The log is as large as the rows, beyond which a snapshot is smaller, or this large.
const LOG_BYTES_MIN: usize = 256 << 10;

/// A state of a shape.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// A position of the change stream at which the state held.
    pub seq: u64,
    /// A digest of the rows.
    pub digest: u64,
}

/// The net change of one row. At least one side is present, and their values differ.
#[derive(Debug)]
pub struct RowChange {
    /// The row before, unless it enters the shape.
    pub old: Option<Arc<Record>>,
    /// The row after, unless it leaves the shape.
    pub new: Option<Arc<Record>>,
}

/// The changes of one commit, or the difference between two reads.
#[derive(Debug)]
pub struct Transaction {
    /// The position after it.
    pub seq: u64,
    /// The Postgres transaction ID, or 0 if it is unknown.
    pub xid: u32,
    /// Deletions first, and at most one change per key.
    pub changes: Vec<RowChange>,
    digest_before: u64,
    bytes: usize,
}

/// What a commit did to a window.
#[derive(Debug)]
pub(crate) enum Edit {
    Put(Arc<Record>),
    Remove(Arc<Record>),
}

/// The current rows, and the transactions that led to them.
#[derive(Debug, Default)]
pub struct ChangeLog {
    key: Vec<usize>,
    rows: BTreeMap<Row, Arc<Record>>,
    rows_bytes: usize,
    /// The sum of the rows' digests.
    digest: u64,
    transactions: VecDeque<Arc<Transaction>>,
    transactions_bytes: usize,
    is_loaded: bool,
    /// The position of the oldest state that it still has.
    starts_at: u64,
    /// The position of the last read. Between two reads, it may have skipped states.
    read_at: u64,
}

impl ChangeLog {
    pub(crate) fn new(key: &[usize]) -> Self {
        Self {
            key: key.to_vec(),
            ..Self::default()
        }
    }

    /// Applies one commit.
    pub(crate) fn apply(&mut self, edits: Vec<Edit>, seq: u64, xid: u32) {
        let states = edits.into_iter().map(|edit| match edit {
            Edit::Put(record) => (self.key_of(&record), Some(record)),
            Edit::Remove(record) => (self.key_of(&record), None),
        });
        let mut last = BTreeMap::new();
        last.extend(states);
        self.commit(last, seq, xid);
    }

    /// Applies a read. The first one starts the log.
    pub(crate) fn replace(&mut self, records: &[Arc<Record>], seq: u64) {
        let read = records.iter().map(|it| (self.key_of(it), it.clone()));
        let read: BTreeMap<_, _> = read.collect();
        if self.is_loaded {
            let gone = self.rows.keys().filter(|it| !read.contains_key(*it));
            let differing = read
                .iter()
                .filter(|(key, new)| self.rows.get(*key).is_none_or(|it| it.digest != new.digest));
            let states = gone
                .map(|key| (key.clone(), None))
                .chain(differing.map(|(key, new)| (key.clone(), Some(new.clone()))));
            self.commit(states.collect(), seq, 0);
        } else {
            self.starts_at = seq;
            self.rows_bytes = read.values().map(|it| Value::bytes(&it.values)).sum();
            self.digest = read.values().map(|it| it.digest).fold(0, u64::wrapping_add);
        }
        // The window holds these records, so keeping the equal old ones would double the memory.
        (self.rows, self.is_loaded, self.read_at) = (read, true, seq);
    }

    /// The current rows, in the order of their keys.
    pub fn rows(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.rows.values()
    }

    /// The current row with this primary key.
    pub fn row(&self, key: &[Value]) -> Option<&Arc<Record>> {
        self.rows.get(key)
    }

    /// The digest of the current rows.
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// The position of the last transaction, or 0.
    pub fn changed_at(&self) -> u64 {
        self.transactions.back().map_or(0, |it| it.seq)
    }

    /// From this position on, it has every state that it has shown to a reader.
    pub const fn starts_at(&self) -> u64 {
        self.starts_at
    }

    /// From this position on, it has every commit, and so every state that any log has shown.
    pub fn exact_from(&self) -> u64 {
        self.starts_at.max(self.read_at)
    }

    /// The transactions that lead from `mark` to the current rows, if the log has that state.
    pub fn since(&self, mark: Mark) -> Option<impl ExactSizeIterator<Item = &Arc<Transaction>>> {
        let all = &self.transactions;
        let digest_at = |at: usize| all.get(at).map_or(self.digest, |it| it.digest_before);
        // Another server may have reached the same state at an earlier or a later position.
        let expected = all.partition_point(|it| it.seq <= mark.seq);
        let mut candidates = (0..=expected).rev().chain(expected + 1..=all.len());
        let start = candidates.find(|it| digest_at(*it) == mark.digest)?;
        Some(all.range(start..))
    }

    fn key_of(&self, record: &Record) -> Row {
        self.key
            .iter()
            .map(|it| record.values[*it].clone())
            .collect()
    }

    fn commit(&mut self, states: BTreeMap<Row, Option<Arc<Record>>>, seq: u64, xid: u32) {
        let (digest_before, mut changes) = (self.digest, Vec::new());
        let digest = |it: &Option<Arc<Record>>| it.as_ref().map(|it| it.digest);
        let size = |it: &Option<Arc<Record>>| it.as_ref().map_or(0, |it| Value::bytes(&it.values));
        let mut bytes = size_of::<Transaction>();
        for (key, new) in states {
            let old = match &new {
                Some(new) => self.rows.insert(key, new.clone()),
                None => self.rows.remove(&key),
            };
            self.rows_bytes = self.rows_bytes + size(&new) - size(&old);
            if digest(&old) != digest(&new) {
                let [added, removed] = [&new, &old].map(|it| digest(it).unwrap_or(0));
                self.digest = self.digest.wrapping_add(added).wrapping_sub(removed);
                // A new record is counted with the rows, or as the old one of a later change.
                bytes += size_of::<RowChange>() + size(&old);
                changes.push(RowChange { old, new });
            }
        }
        if changes.is_empty() {
            return;
        }
        changes.sort_by_key(|it| it.new.is_some());
        self.transactions_bytes += bytes;
        while self.transactions_bytes > self.rows_bytes.max(LOG_BYTES_MIN)
            && let Some(oldest) = self.transactions.pop_front()
        {
            self.transactions_bytes -= oldest.bytes;
            self.starts_at = oldest.seq;
        }
        self.transactions.push_back(Arc::new(Transaction {
            seq,
            xid,
            changes,
            digest_before,
            bytes,
        }));
    }
}

#[cfg(test)]
mod tests {
    use database::identity::Digest;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    type State = BTreeMap<i64, i64>;

    fn records(state: &State) -> Vec<Arc<Record>> {
        let record = |(key, value): (&i64, &i64)| Record {
            key: "".into(),
            digest: Digest::new()
                .row(&[Value::Int(*key), Value::Int(*value)])
                .finish(),
            values: [Value::Int(*key), Value::Int(*value)].into(),
        };
        state.iter().map(record).map(Arc::new).collect()
    }

    fn replay(mut state: State, log: &ChangeLog, mark: Mark) -> Option<State> {
        let pair = |it: &Arc<Record>| match it.values[..] {
            [Value::Int(key), Value::Int(value)] => (key, value),
            _ => unreachable!(),
        };
        for change in log.since(mark)?.flat_map(|it| &it.changes) {
            if let Some((key, value)) = change.old.as_ref().map(pair) {
                assert_eq!(state.remove(&key), Some(value));
            }
            if let Some((key, value)) = change.new.as_ref().map(pair) {
                assert_eq!(state.insert(key, value), None);
            }
        }
        Some(state)
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        /// One log follows every commit. The other reads some of the states, later.
        #[test]
        fn a_mark_from_another_log_is_correct_or_not_found(
            steps in vec((btree_map(0..3i64, 0..2i64, 0..3), any::<bool>()), 1..20),
        ) {
            let (mut exact, mut sampled) = (ChangeLog::new(&[0]), ChangeLog::new(&[0]));
            let (mut past, mut last_read) = (vec![(State::new(), Mark::default())], None);
            exact.replace(&[], 0);
            for ((state, is_read), seq) in steps.into_iter().zip((10..).step_by(10)) {
                let removed = records(&past[past.len() - 1].0).into_iter().map(Edit::Remove);
                let added = records(&state).into_iter().map(Edit::Put);
                exact.apply(removed.chain(added).collect(), seq, 1);
                if is_read {
                    sampled.replace(&records(&state), seq + 5);
                    last_read = Some(state.clone());
                }
                past.push((state.clone(), Mark { seq, digest: exact.digest() }));
                for (old, mark) in &past {
                    assert_eq!(replay(old.clone(), &exact, *mark).as_ref(), Some(&state));
                    if let Some(last) = &last_read {
                        let resumed = replay(old.clone(), &sampled, *mark);
                        assert!(resumed.map_or(old != last, |it| it == *last));
                    }
                }
            }
        }
    }

    #[test]
    fn old_transactions_are_dropped() {
        let mut log = ChangeLog::new(&[0]);
        let marks = Vec::from_iter((1..10_000).map(|seq| {
            log.replace(&records(&[(0, seq as i64)].into()), seq);
            let digest = log.digest();
            Mark { seq, digest }
        }));
        assert!(log.since(marks[0]).is_none());
        assert_eq!(log.since(marks[9_000]).unwrap().len(), 998);
    }
}
