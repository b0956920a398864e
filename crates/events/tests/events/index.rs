//! An index that is large enough for merged tables with several filter and index partitions.

use events::{Append, Command, EventLog, ListOptions, Recovery};

use crate::support::{batch, config, open, recover};

const AGGREGATES: u64 = 18_000;
const PER_COMMAND: u64 = 3_000;

fn name(id: u64) -> String {
    format!("a/b/{id}")
}

/// Appends to every aggregate, each of which must be at `version`.
fn append_to_all(log: &EventLog, version: u64) {
    let commands = AGGREGATES / PER_COMMAND;
    for number in 0..commands {
        let append = |at| Append {
            key: name(at * commands + number).parse().unwrap(),
            expect: Some(version),
            events: batch("1"),
        };
        let command = Command::Append {
            appends: (0..PER_COMMAND).map(append).collect(),
            idempotency: None,
        };
        log.execute_blocking(command).unwrap();
    }
}

#[test]
fn merged_tables_return_the_newest_version_of_every_aggregate() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path(), &config());
    (0..8).for_each(|version| append_to_all(&log, version));
    drop(log);
    // Unlike the writer, a rebuild waits for its merges. It flushes nine times here.
    drop(recover(dir.path(), &config(), Recovery::Reindex).unwrap());
    let log = open(dir.path(), &config());
    let tables = dir.path().join(EventLog::DIR).join("0/index/tables");
    assert_eq!(std::fs::read_dir(tables).unwrap().count(), 1, "not merged");
    append_to_all(&log, 8);

    let scope = EventLog::list_scope(&["a", "b"]).unwrap();
    let mut options = ListOptions {
        limit: 1_000,
        ..ListOptions::default()
    };
    let mut listed = Vec::new();
    loop {
        let page = log.list(&scope, &options).unwrap();
        listed.extend(page.items.into_iter().map(|it| (it.name, it.version)));
        options.after = page.next;
        if options.after.is_none() {
            break;
        }
    }
    let mut expected: Vec<_> = (0..AGGREGATES).map(|id| (name(id), Some(9))).collect();
    expected.sort();
    assert!(listed == expected, "listed {} aggregates", listed.len());
}
