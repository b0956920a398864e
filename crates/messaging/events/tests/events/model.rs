//! The event log in memory, as simply as possible, and random commands for it.

use std::collections::BTreeMap;

use events::{
    Append, Command, EventLog, Events, IdempotencyKey, ListOptions, LogOptions, ReadOptions,
};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use crate::support::{Subscriber, batch, beginning, head, summary};

pub(crate) const NAMES: [&str; 4] = ["a/orders/1", "a/orders/10", "a/carts/1", "a-b/orders/@1"];

/// A name, an expected version, and a payload unless it is a guard.
type Entry = (&'static str, Option<u64>, Option<u32>);

#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// With a sequence number of the one client.
    Append(Vec<Entry>, Option<u64>),
    Trim(&'static str, Option<u64>, u64),
    /// With `recreate` and `continue`.
    Delete(&'static str, Option<u64>, (bool, bool)),
    Compact,
    /// Cleanly, or without a checkpoint.
    Reopen(bool),
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let (name, expect) = (
        || select(&NAMES[..]),
        || prop::option::weighted(0.15, 0..4u64),
    );
    let entry = (name(), expect(), prop::option::weighted(0.9, 0..2u32)).prop_map(
        |(name, expect, data)| (name, expect.or_else(|| data.is_none().then_some(0)), data),
    );
    let sequence = prop::option::weighted(0.3, 0..4u64);
    let deletion =
        prop_oneof![4 => Just((true, false)), 4 => Just((true, true)), 1 => Just((false, false))];
    prop_oneof![
        24 => (prop::collection::vec(entry, 1..4), sequence).prop_map(|(a, b)| Step::Append(a, b)),
        4 => (name(), expect(), 0..14u64).prop_map(|(a, b, c)| Step::Trim(a, b, c)),
        2 => (name(), expect(), deletion).prop_map(|(a, b, c)| Step::Delete(a, b, c)),
        2 => Just(Step::Compact),
        1 => any::<bool>().prop_map(Step::Reopen),
    ]
}

impl Step {
    pub(crate) fn command(&self) -> Option<Command> {
        Some(match *self {
            Self::Append(ref entries, sequence) => Command::Append {
                appends: entries
                    .iter()
                    .map(|&(name, expect, data)| Append {
                        key: name.parse().unwrap(),
                        expect,
                        events: data.map_or_else(Events::default, |it| batch(&payload(it))),
                    })
                    .collect(),
                idempotency: sequence.map(|it| IdempotencyKey::new("", &format!("client:{it}"))),
            },
            Self::Trim(name, expect, keep_from) => Command::Trim {
                key: name.parse().unwrap(),
                expect,
                keep_from,
            },
            Self::Delete(name, expect, (recreate, continues)) => Command::Delete {
                key: name.parse().unwrap(),
                expect,
                recreate,
                continues,
            },
            Self::Compact | Self::Reopen(_) => return None,
        })
    }
}

fn payload(number: u32) -> String {
    format!("[ {number}.0, \"{}\" ]", "x".repeat(60))
}

#[derive(Clone, Debug, Default)]
struct Aggregate {
    incarnation: u64,
    version: u64,
    /// The readable versions, with their sequence number and payload.
    batches: BTreeMap<u64, (usize, String)>,
    deleted: Option<(bool, bool)>,
}

/// The batches of a request and their versions.
type Receipt = (Vec<(&'static str, u32)>, Vec<u64>);

#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    aggregates: BTreeMap<&'static str, Aggregate>,
    /// The summary of each notification.
    pub(crate) changes: Vec<String>,
    receipts: BTreeMap<(&'static str, u64), Receipt>,
}

impl Model {
    /// Returns the resulting versions, or the error code.
    pub(crate) fn apply(&mut self, step: &Step) -> Result<Vec<u64>, &'static str> {
        let mut next = self.clone();
        let versions = match *step {
            Step::Append(ref entries, sequence) => next.append_once(entries, sequence)?,
            Step::Trim(name, expect, keep_from) => {
                let aggregate = existing(&mut next.aggregates, name, expect)?;
                if !(1..=aggregate.version).contains(&keep_from) {
                    return Err("bad-parameter");
                }
                if aggregate
                    .batches
                    .extract_if(..keep_from, |_, _| true)
                    .count()
                    > 0
                {
                    next.changes
                        .push(format!("trim {name} {} {keep_from}", aggregate.incarnation));
                }
                vec![aggregate.version]
            }
            Step::Delete(name, expect, deletion) => {
                let aggregate = existing(&mut next.aggregates, name, expect)?;
                (aggregate.deleted, aggregate.batches) = (Some(deletion), BTreeMap::new());
                next.changes
                    .push(format!("delete {name} {}", aggregate.incarnation));
                vec![aggregate.version]
            }
            Step::Compact | Step::Reopen(_) => Vec::new(),
        };
        *self = next;
        Ok(versions)
    }

    /// Asserts that every way of reading `log` agrees with the model.
    pub(crate) fn check(&self, log: &EventLog) {
        let replayed = Subscriber::open(log, "*", &beginning(log)).read_to(&head(log));
        assert_eq!(
            replayed.iter().map(summary).collect::<Vec<_>>(),
            self.changes
        );
        let (mut in_order, mut live) = (BTreeMap::new(), Vec::new());
        for name in NAMES {
            let aggregate = self.aggregates.get(name).cloned().unwrap_or_default();
            let mut expected = match aggregate.deleted {
                Some(_) => Err("aggregate-deleted"),
                None if aggregate.version == 0 => Err("not-found"),
                None => Ok(aggregate.batches.clone().into_iter().collect::<Vec<_>>()),
            };
            live.extend(
                expected
                    .is_ok()
                    .then(|| format!("{name} {}", aggregate.version)),
            );
            for backwards in [false, true] {
                assert_eq!(read(log, name, backwards), expected, "{name}");
                expected.iter_mut().for_each(|it| it.reverse());
            }
            for (version, (seq, data)) in aggregate.batches {
                in_order.insert(
                    seq,
                    format!("write {name} {} {version} {data}", aggregate.incarnation),
                );
            }
        }
        let in_order: Vec<_> = in_order.into_values().collect();
        assert_eq!(read_log(log, false), in_order);
        assert_eq!(read_log(log, true), in_order);
        live.sort();
        assert_eq!(list(log, &[]), live);
        assert_eq!(log.stats().shards[0].aggregates, live.len() as u64);
    }

    fn append_once(
        &mut self,
        entries: &[Entry],
        sequence: Option<u64>,
    ) -> Result<Vec<u64>, &'static str> {
        let batches: Vec<_> = entries
            .iter()
            .filter_map(|it| Some((it.0, it.2?)))
            .collect();
        let Some(id) = batches.iter().map(|it| it.0).min().zip(sequence) else {
            return self.append(entries);
        };
        match self.receipts.range(id..=(id.0, u64::MAX)).next() {
            Some((own, _)) if *own != id => return Err("idempotency-key-superseded"),
            Some((_, (own, _))) if *own != batches => return Err("idempotency-key-reused"),
            Some((_, (_, versions))) => return Ok(versions.clone()),
            None => {}
        }
        let versions = self.append(entries)?;
        self.receipts.insert(id, (batches, versions.clone()));
        Ok(versions)
    }

    fn append(&mut self, entries: &[Entry]) -> Result<Vec<u64>, &'static str> {
        let (mut versions, mut has_conflict) = (Vec::new(), false);
        for &(name, expect, data) in entries {
            let aggregate = self.aggregates.entry(name).or_default();
            let accepted = match (aggregate.deleted, data) {
                (None, _) => vec![aggregate.version],
                (Some(_), None) => vec![],
                (Some((false, _)), Some(_)) => return Err("aggregate-deleted"),
                (Some((true, false)), Some(_)) => vec![0],
                (Some((true, true)), Some(_)) => vec![0, aggregate.version],
            };
            let is_accepted = expect.is_none_or(|it| accepted.contains(&it));
            has_conflict |= !is_accepted;
            let Some(data) = data.filter(|_| is_accepted) else {
                continue;
            };
            if aggregate.batches.is_empty() {
                aggregate.incarnation += 1;
                aggregate.version = accepted[accepted.len() - 1];
                aggregate.deleted = None;
                self.changes
                    .push(format!("create {name} {}", aggregate.incarnation));
            }
            aggregate.version += 1;
            let Aggregate {
                incarnation,
                version,
                ..
            } = *aggregate;
            self.changes
                .push(format!("write {name} {incarnation} {version} {version}"));
            aggregate
                .batches
                .insert(version, (self.changes.len(), payload(data)));
            versions.push(version);
        }
        if has_conflict {
            Err("version-conflict")
        } else {
            Ok(versions)
        }
    }
}

fn existing<'a>(
    aggregates: &'a mut BTreeMap<&'static str, Aggregate>,
    name: &str,
    expect: Option<u64>,
) -> Result<&'a mut Aggregate, &'static str> {
    match aggregates
        .get_mut(name)
        .filter(|it| it.incarnation > 0)
        .ok_or("not-found")?
    {
        it if it.deleted.is_some() => Err("aggregate-deleted"),
        it if expect.is_some_and(|expected| expected != it.version) => Err("version-conflict"),
        it => Ok(it),
    }
}

/// Versions with their sequence number and payload.
type Batches = Vec<(u64, (usize, String))>;

fn read(log: &EventLog, name: &str, backwards: bool) -> Result<Batches, &'static str> {
    let (mut options, mut batches) = (
        ReadOptions {
            backwards,
            limit: 3,
            ..Default::default()
        },
        Vec::new(),
    );
    loop {
        let page = log
            .read(&name.parse().unwrap(), &options)
            .map_err(|it| it.code.as_str())?;
        for batch in page.batches {
            let data = batch.events[0].data.as_ref().unwrap().to_string();
            batches.push((batch.version, (batch.cursor.seq.get() as usize, data)));
        }
        options.from = page.next;
        if page.next.is_none() {
            return Ok(batches);
        }
    }
}

fn read_log(log: &EventLog, split: bool) -> Vec<String> {
    let (mut options, mut entries) = (
        LogOptions {
            limit: 3,
            split,
            ..Default::default()
        },
        Vec::new(),
    );
    loop {
        let page = log.read_log(&"*".parse().unwrap(), &options).unwrap();
        assert!(!split || page.batches.len() <= 3);
        for entry in &page.batches {
            entries.push(format!(
                "{} {}",
                summary(&json!(entry)),
                entry.events[0].data.as_ref().unwrap()
            ));
        }
        options.since = page.next;
        if options.since.is_none() {
            return entries;
        }
    }
}

/// `NAME VERSION` of each aggregate below `parent`, found through the lists of every level.
pub(crate) fn list(log: &EventLog, parent: &[&str]) -> Vec<String> {
    let (mut options, mut names) = (
        ListOptions {
            limit: 1,
            ..Default::default()
        },
        Vec::new(),
    );
    loop {
        let page = log
            .list(&EventLog::list_scope(parent).unwrap(), &options)
            .unwrap();
        for item in page.items {
            let below = match item.version {
                Some(version) => vec![format!("{} {version}", item.name)],
                None => list(log, &item.name.split('/').collect::<Vec<_>>()),
            };
            assert!(!below.is_empty(), "{} is empty", item.name);
            names.extend(below);
        }
        options.after = page.next;
        if options.after.is_none() {
            return names;
        }
    }
}

/// The same `count` steps for the same `seed`.
pub(crate) fn history(seed: u8, count: usize) -> Vec<Step> {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let mut runner = TestRunner::new_with_rng(Default::default(), random);
    prop::collection::vec(step(), count)
        .new_tree(&mut runner)
        .unwrap()
        .current()
}
