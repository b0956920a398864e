//! Random commands under retention, and what every reader must then see.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::time::Duration;

use events::{
    Command, Config, Effect, EventLog, IdempotencyKey, ListOptions, LogOptions, Op, ReadOptions,
    RetentionRule, Write,
};
use jiff::Timestamp;
use proptest::prelude::RngExt;
use proptest::test_runner::{RngAlgorithm, TestRng};
use serde_json::{Value, json};
use wire::events::{LogEntry, Omitted};
use wire::{Cursor, Seq};

use crate::support::{batch, config, head};

pub(super) const AGE: Duration = Duration::from_secs(24 * 60 * 60);
const VERSIONS_MAX: usize = 2;

const AGED: [&str; 4] = ["a/aged/1", "a/aged/2", "a/aged/3", "b/mixed/aged"];
const COUNTED: [&str; 2] = ["a/counted/1", "a/counted/2"];
const KEPT: [&str; 2] = ["a/kept/1", "b/mixed/kept"];

pub(super) fn with_retention() -> Config {
    let rule = |scope: &str, max_age, max_versions| RetentionRule {
        scope: scope.parse().unwrap(),
        max_age,
        max_versions: NonZeroU64::new(max_versions),
    };
    let retention = vec![
        rule("a", Some(AGE), 0),
        rule("a/kept", Some(AGE * 100), 0),
        rule("b/mixed/aged", Some(AGE), 0),
        rule("a/counted", None, VERSIONS_MAX as u64),
    ];
    Config {
        retention,
        ..config()
    }
}

/// A batch that must be readable.
struct Kept {
    version: u64,
    at: Timestamp,
    command: Command,
}

pub(super) struct Oracle {
    random: TestRng,
    /// Every change, as it was read right after its commit.
    pub(super) changes: Vec<LogEntry>,
    kept: BTreeMap<String, Vec<Kept>>,
    created: BTreeSet<(String, u64)>,
    commands: u64,
}

impl Oracle {
    pub(super) fn new(seed: u8) -> Self {
        Self {
            random: TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]),
            changes: Vec::new(),
            kept: BTreeMap::new(),
            created: BTreeSet::new(),
            commands: 0,
        }
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    /// Executes random commands. Some span several aggregates, and all have a key.
    pub(super) fn write(&mut self, log: &EventLog, count: usize) {
        for _ in 0..count {
            let len = 1 + usize::from(self.below(5) == 0);
            let writes = Vec::from_iter((0..len).map(|_| self.random_write()));
            self.commands += 1;
            let key = match self.below(2) {
                0 => format!("client:{}", self.commands),
                _ => format!("opaque-{}", self.commands),
            };
            let idempotency = Some(IdempotencyKey::new("", &key));
            let command = Command {
                writes,
                idempotency,
            };
            if let Err(fault) = log.execute_blocking(command.clone()) {
                assert!(!fault.is_temporary(), "{fault:?}");
            }
            for change in self.read_new_changes(log) {
                let kept = self.kept.entry(change.name).or_default();
                match change.op {
                    Op::Write => kept.push(Kept {
                        version: change.version.unwrap(),
                        at: change.at.parse().unwrap(),
                        command: command.clone(),
                    }),
                    Op::Trim => kept.retain(|batch| Some(batch.version) >= change.keep_from),
                    _ => kept.clear(),
                }
            }
        }
    }

    /// Expires everything up to one of the last changes.
    pub(super) fn expire(&mut self, log: &EventLog) {
        let index = self.changes.len() - 1 - self.below(self.changes.len().min(20));
        let cutoff: Timestamp = self.changes[index].at.parse().unwrap();
        log.expire(cutoff + AGE).unwrap();
        self.read_new_changes(log);
        for (name, kept) in &mut self.kept {
            if AGED.contains(&name.as_str()) {
                kept.retain(|batch| batch.at > cutoff);
            } else if COUNTED.contains(&name.as_str()) {
                kept.drain(..kept.len().saturating_sub(VERSIONS_MAX));
            }
        }
    }

    pub(super) fn check(&mut self, log: &EventLog) {
        for (name, kept) in &self.kept {
            let expected = Vec::from_iter(kept.iter().map(|batch| batch.version));
            assert_eq!(versions(log, name), expected, "{name}");
            for batch in kept {
                let retry = log.execute_blocking(batch.command.clone()).unwrap();
                assert!(retry.is_replayed, "{name} {}", batch.version);
            }
        }
        let live = self.kept.values().filter(|kept| !kept.is_empty());
        assert_eq!(log.stats().shards[0].aggregates, live.count() as u64);
        let since = self.below(head(log).seq.get() as usize + 1) as u64;
        for since in [0, since] {
            self.check_reader(log, since, "*", false);
            self.check_reader(log, since, "*;op=create,write,trim,delete", false);
            self.check_reader(log, since, "a/aged/2;op=write,delete", false);
        }
        self.check_reader(log, 0, "*", true);
        for name in KEPT {
            let (_, omitted) = read_log(log, name, 0, false);
            assert!(omitted.iter().all(|range| !range.expired), "{name}");
        }
    }

    /// Each change after `since` is either returned or reported.
    fn check_reader(&self, log: &EventLog, since: u64, scope: &str, backwards: bool) {
        let (entries, omitted) = read_log(log, scope, since, backwards);
        let (names, ops) = scope.split_once(";op=").unwrap_or((scope, "write"));
        let is_selected = |change: &&LogEntry| {
            change.cursor.seq.get() > since
                && ops.contains(change.op.as_str())
                && (names == "*" || names == change.name)
        };
        for change in self.changes.iter().filter(is_selected) {
            let is_returned = entries.iter().any(|entry| entry.cursor == change.cursor);
            let is_reported = omitted.iter().any(|range| reports(range, change));
            assert!(
                is_returned || is_reported,
                "{scope} from {since}: {change:?}"
            );
        }
    }

    fn random_write(&mut self) -> Write {
        let names = [&AGED[..], &COUNTED, &KEPT].concat();
        let name = names[self.below(names.len())];
        let kept = self.kept.get(name);
        let last = kept.and_then(|kept| Some(kept.last()?.version));
        let effect = match self.below(12) {
            0 => Effect::Trim {
                keep_from: last.unwrap_or(1),
            },
            1 => Effect::delete(Some(true), self.below(2) == 0).unwrap(),
            _ => Effect::Append(batch("1")),
        };
        Write::new(name.parse().unwrap(), None, effect)
    }

    fn read_new_changes(&mut self, log: &EventLog) -> Vec<LogEntry> {
        let since = self.changes.last().map_or(0, |last| last.cursor.seq.get());
        let (changes, _) = read_log(log, "*;op=create,write,trim,delete", since, false);
        for change in changes.iter().filter(|change| change.op == Op::Create) {
            let is_new = self
                .created
                .insert((change.name.clone(), change.incarnation));
            assert!(is_new, "an incarnation is used twice: {change:?}");
        }
        self.changes.extend(changes.iter().cloned());
        changes
    }
}

/// Everything that callers can learn about the aggregates.
pub(super) fn aggregates(log: &EventLog) -> Value {
    let options = ListOptions {
        after: None,
        deleted: true,
        limit: 100,
    };
    let types = [
        ["a", "aged"],
        ["a", "counted"],
        ["a", "kept"],
        ["b", "mixed"],
    ];
    let lists = types
        .iter()
        .map(|parent| EventLog::list_scope(parent).unwrap());
    let items = lists.flat_map(|scope| log.list(&scope, &options).unwrap().items);
    let described = items.map(|item| json!([item, versions(log, &item.name)]));
    json!([Vec::from_iter(described), log.stats().shards[0].aggregates])
}

pub(super) fn read_log(
    log: &EventLog,
    scope: &str,
    since: u64,
    backwards: bool,
) -> (Vec<LogEntry>, Vec<Omitted>) {
    let start = Cursor::new(head(log).epoch, Seq::new(since));
    let mut options = LogOptions {
        since: (!backwards).then_some(start),
        backwards,
        limit: 20,
        ..LogOptions::default()
    };
    let mut entries = Vec::new();
    let mut omitted = Vec::new();
    loop {
        let page = log.read_log(&scope.parse().unwrap(), &options).unwrap();
        entries.extend(page.batches);
        omitted.extend(page.omitted);
        options.since = page.next;
        if options.since.is_none() {
            return (entries, omitted);
        }
    }
}

fn reports(range: &Omitted, change: &LogEntry) -> bool {
    if range.expired {
        return change.name.starts_with(&range.name);
    }
    let has_version = |version| (range.from..=range.to).contains(&version);
    range.name == change.name
        && range.incarnation == change.incarnation
        && change.version.is_some_and(has_version)
}

fn versions(log: &EventLog, name: &str) -> Vec<u64> {
    let options = ReadOptions {
        limit: 1_000,
        ..ReadOptions::default()
    };
    match log.read(&name.parse().unwrap(), &options) {
        Ok(page) => page.batches.iter().map(|batch| batch.version).collect(),
        Err(fault) => {
            assert!(
                matches!(fault.code.as_str(), "not-found" | "aggregate-deleted"),
                "{fault:?}"
            );
            Vec::new()
        }
    }
}
