//! A result's rows, with enough of their past to bring any recent cursor up to date in one patch.
//!
//! Each row records when it last changed and when it took its position, and each removal leaves a
//! tombstone. A move counts as a removal and an insertion. The stored form has keys and digests,
//! but no other values; `docs/formats.md` describes it.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use wire::Epoch;

use crate::results::diff;
use crate::results::record::{Record, write_json};

const FORMAT: u32 = 1;

/// Tombstones are kept up to the number of rows, beyond which a snapshot is smaller, or this many.
const TOMBSTONES_MIN: usize = 64;

const HOLES_MAX: usize = 16;

/// The rows of a result, and when each of them last changed.
#[derive(Debug, Serialize, Deserialize)]
pub struct History {
    format: u32,
    /// The epoch of its cursors. Only the same result on another server of a cluster shares it.
    #[serde(serialize_with = "write_epoch", deserialize_with = "read_epoch")]
    pub(crate) epoch: Epoch,
    /// A digest of the query's definition and the database's identity.
    pub(crate) definition: u64,
    /// The position of the last change.
    pub(crate) changed_at: u64,
    /// Earlier cursors cannot be resumed.
    floor: u64,
    /// Open intervals in which patches may have been sent that this history does not know.
    holes: Box<[(u64, u64)]>,
    pub(crate) rows: Vec<Entry>,
    removed: Tombstones,
    /// True if a subscriber that resumes may believe that the result lags.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_lagged: bool,
}

/// Oldest first. Boxed, because most results never lose a row.
#[derive(Debug, Default, Deserialize)]
#[expect(clippy::box_collection, reason = "it keeps an idle result small")]
struct Tombstones(Option<Box<VecDeque<Tombstone>>>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) record: Arc<Record>,
    pub(crate) version: u64,
    placed: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Tombstone {
    key: Box<str>,
    placed: u64,
    removed: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Patch {
    pub(crate) drop: Vec<Box<str>>,
    pub(crate) set: Vec<Set>,
}

#[derive(Debug)]
pub(crate) struct Set {
    pub(crate) entry: Entry,
    pub(crate) at: Option<usize>,
    /// What the receiver has, if that is known.
    pub(crate) old: Option<Arc<Record>>,
}

impl Patch {
    pub(crate) const fn is_empty(&self) -> bool {
        self.drop.is_empty() && self.set.is_empty()
    }
}

impl History {
    pub(crate) fn new(epoch: Epoch, definition: u64, records: &[Arc<Record>], seq: u64) -> Self {
        let entry = |record| Entry {
            record,
            version: seq,
            placed: seq,
        };
        Self {
            format: FORMAT,
            epoch,
            definition,
            changed_at: seq,
            floor: seq,
            rows: records.iter().cloned().map(entry).collect(),
            holes: Box::default(),
            removed: Tombstones::default(),
            has_lagged: false,
        }
    }

    /// Reads a stored history. Returns `None` if it is damaged or has another format.
    pub fn decode(data: &[u8]) -> Option<Self> {
        serde_json::from_slice(data)
            .ok()
            .filter(|it: &Self| it.format == FORMAT)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut data = Vec::new();
        write_json(self, &mut data);
        data
    }

    /// Records that nothing is known about the cursors between `after` and `before`.
    pub(crate) fn add_hole(&mut self, after: u64, before: u64) {
        let mut holes = std::mem::take(&mut self.holes).into_vec();
        holes.extend((after < before).then_some((after, before)));
        if holes.len() > HOLES_MAX {
            self.floor = self.floor.max(holes.remove(0).1);
        }
        self.holes = holes.into();
    }

    /// Replaces the rows with `records` at `seq`, and returns the difference.
    pub(crate) fn update(&mut self, records: &[Arc<Record>], seq: u64) -> Patch {
        let is_same = |(old, new): &(&Entry, &Arc<Record>)| Arc::ptr_eq(&old.record, new);
        let start = self.rows.iter().zip(records).take_while(is_same).count();
        let tails = self.rows[start..]
            .iter()
            .rev()
            .zip(records[start..].iter().rev());
        let tail = tails.take_while(is_same).count();
        let range = start..self.rows.len() - tail;
        let (old, new) = (
            &self.rows[range.clone()],
            &records[start..records.len() - tail],
        );

        let (origins, mut displaced) = match_rows(old, new);
        let drop = displaced
            .iter()
            .map(|it| old[*it].record.key.clone())
            .collect();
        let (mut set, mut rows) = (Vec::new(), Vec::with_capacity(new.len()));
        for ((record, origin), at) in new.iter().zip(&origins).zip(diff::placements(&origins)) {
            let old = origin.map(|it| &old[it]);
            let stayed = old.filter(|_| at.is_none());
            let unchanged = stayed.filter(|it| it.record.digest == record.digest);
            let entry = Entry {
                record: record.clone(),
                version: unchanged.map_or(seq, |it| it.version),
                placed: stayed.map_or(seq, |it| it.placed),
            };
            displaced.extend(at.and(*origin));
            if unchanged.is_none() {
                let (at, old) = (at.map(|it| start + it), old.map(|it| it.record.clone()));
                set.push(Set {
                    entry: entry.clone(),
                    at,
                    old,
                });
            }
            rows.push(entry);
        }
        for entry in displaced.into_iter().map(|it| &old[it]) {
            self.removed.push(Tombstone {
                key: entry.record.key.clone(),
                placed: entry.placed,
                removed: seq,
            });
        }
        self.rows.splice(range, rows);

        let forgotten = self.removed.keep_last(TOMBSTONES_MIN.max(self.rows.len()));
        self.floor = self.floor.max(forgotten);
        let patch = Patch { drop, set };
        if !patch.is_empty() {
            self.changed_at = seq;
        }
        patch
    }

    /// True if [`since`](Self::since) is valid for `seq`.
    pub(crate) fn covers(&self, seq: u64) -> bool {
        seq >= self.floor
            && !self
                .holes
                .iter()
                .any(|&(after, before)| after < seq && seq < before)
    }

    /// The patch from the rows at `seq` to the current ones.
    pub(crate) fn since(&self, seq: u64) -> Patch {
        let removed = self
            .removed
            .iter()
            .filter(|it| (it.placed..it.removed).contains(&seq));
        let changed = self.rows.iter().zip(0..).filter(|(it, _)| it.version > seq);
        let set = |(entry, index): (&Entry, usize)| Set {
            entry: entry.clone(),
            at: (entry.placed > seq).then_some(index),
            old: None,
        };
        Patch {
            drop: removed.map(|it| it.key.clone()).collect(),
            set: changed.map(set).collect(),
        }
    }
}

/// The history of a result that was not read yet.
impl Default for History {
    fn default() -> Self {
        Self {
            format: 0,
            ..Self::new(Epoch::from_random([0; 6]), 0, &[], 0)
        }
    }
}

impl Tombstones {
    fn push(&mut self, tombstone: Tombstone) {
        self.0.get_or_insert_default().push_back(tombstone);
    }

    /// Drops all but the last `count`. Returns the latest removal among the dropped, or 0.
    fn keep_last(&mut self, count: usize) -> u64 {
        let Some(all) = &mut self.0 else { return 0 };
        let dropped = all.drain(..all.len().saturating_sub(count));
        dropped.map(|it| it.removed).max().unwrap_or(0)
    }

    fn iter(&self) -> impl Iterator<Item = &Tombstone> {
        self.0.as_deref().into_iter().flatten()
    }
}

impl Serialize for Tombstones {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

/// Returns each new row's index among the old ones, and the indexes of those that are gone.
fn match_rows(old: &[Entry], new: &[Arc<Record>]) -> (Vec<Option<usize>>, Vec<usize>) {
    const LOOKAHEAD: usize = 16;
    // When a row moves far, those in between are the same records, and need no hashing.
    let mut skipped = Vec::new();
    let mut next = 0;
    let mut origins = Vec::from_iter(new.iter().map(|record| {
        let mut near = old[next..].iter().take(LOOKAHEAD);
        let index = next + near.position(|entry| Arc::ptr_eq(&entry.record, record))?;
        skipped.extend(next..index);
        next = index + 1;
        Some(index)
    }));
    let unmatched = skipped.into_iter().chain(next..old.len());
    let mut by_key: HashMap<_, _> = unmatched
        .map(|index| (&old[index].record.key, index))
        .collect();
    for (origin, record) in origins.iter_mut().zip(new) {
        *origin = origin.or_else(|| by_key.remove(&record.key));
    }
    let mut gone = Vec::from_iter(by_key.into_values());
    gone.sort_unstable();
    (origins, gone)
}

fn write_epoch<S: Serializer>(epoch: &Epoch, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(epoch.as_str())
}

fn read_epoch<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Epoch, D::Error> {
    Epoch::new(&String::deserialize(deserializer)?).map_err(de::Error::custom)
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    type List = Vec<(Box<str>, u64)>;

    fn apply(mut list: List, patch: Patch) -> List {
        for key in patch.drop {
            list.remove(list.iter().position(|it| it.0 == key).unwrap());
        }
        for Set { entry, at, .. } in patch.set {
            let index = list.iter().position(|it| it.0 == entry.record.key);
            list.retain(|it| it.0 != entry.record.key);
            list.insert(
                at.or(index).unwrap(),
                (entry.record.key.clone(), entry.record.digest),
            );
        }
        list
    }

    fn records(list: &List, history: &History) -> Vec<Arc<Record>> {
        let record = |(key, digest)| {
            let mut known = history.rows.iter().map(|it| it.record.clone());
            let (known, values) = (
                known.find(|it| it.key == key && it.digest == digest),
                [].into(),
            );
            known.unwrap_or_else(|| {
                Arc::new(Record {
                    key,
                    digest,
                    values,
                })
            })
        };
        list.iter().cloned().map(record).collect()
    }

    fn lists() -> impl Strategy<Value = Vec<List>> {
        let rows = btree_map("[a-l]".prop_map(Box::from), 0..2u64, 0..10);
        vec(rows.prop_map(Vec::from_iter).prop_shuffle(), 1..30)
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn every_patch_leads_to_the_current_rows(lists in lists()) {
            let mut history = History::new(Epoch::new("e").unwrap(), 0, &[], 0);
            let mut past = vec![List::new()];
            for (list, seq) in lists.into_iter().zip(1..) {
                let patch = history.update(&records(&list, &history), seq);
                assert_eq!(apply(past.last().unwrap().clone(), patch), list);
                history = History::decode(&history.encode()).unwrap();
                assert!(history.covers(seq.saturating_sub(5)));
                for (old, since) in past.iter().zip(0..).filter(|it| history.covers(it.1)) {
                    assert_eq!(apply(old.clone(), history.since(since)), list);
                }
                past.push(list);
            }
        }
    }

    #[test]
    fn moving_one_row_sends_one_row() {
        let mut list: List = (0..50).map(|it| (it.to_string().into(), 0)).collect();
        let mut history = History::new(
            Epoch::new("e").unwrap(),
            0,
            &records(&list, &History::default()),
            1,
        );
        for by in [1, 49] {
            list.rotate_left(by);
            assert_eq!(history.update(&records(&list, &history), 2).set.len(), 1);
        }
    }

    #[test]
    fn format_1_can_be_resumed() {
        let stored = br#"{"format":1,"epoch":"a.b","definition":7,"changed_at":9,"floor":2,
            "holes":[[4,6]],"removed":[{"key":"[\"1\"]","placed":2,"removed":9}],
            "rows":[{"record":{"key":"[\"2\"]","digest":5},"version":9,"placed":6}]}"#;
        let history = History::decode(stored).unwrap();
        assert_eq!(
            [1, 4, 5, 6].map(|it| history.covers(it)),
            [false, true, false, true]
        );
        let list = apply(vec![(r#"["1"]"#.into(), 0)], history.since(4));
        assert_eq!(list, [(r#"["2"]"#.into(), 5)]);
    }
}
