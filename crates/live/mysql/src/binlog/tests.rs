//! Decodes chosen sequences of events. The tests with real servers cover each type of column.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Change, Commit, Error, Row, TableId, Value};

use super::coverage::CoveredTable;
use super::statement::{Effect, effect};
use super::{Coverage, Decoded, Decoder, Ending, Event, position};
use crate::schema::{Casing, Encoding};

const PROJECTS: TableId = 0;
const TASKS: TableId = 1;
const EVENT_LEN: u32 = 100;
const BOTH_COLUMNS: u8 = 0b11;

type Raw = (u8, Vec<u8>);

/// Each table is `(id int primary key, name varchar(9))`. Changes to `projects` cascade to `tasks`.
fn coverage(captured: &[TableId]) -> Arc<Coverage> {
    let table = |id| CoveredTable {
        id: captured.contains(&id).then_some(id),
        key: vec![0],
        encodings: vec![Encoding::Signed, Encoding::Utf8],
        ..CoveredTable::default()
    };
    let projects = CoveredTable {
        on_delete: [TASKS].into(),
        on_update: [(0, [TASKS].into())].into(),
        ..table(PROJECTS)
    };
    let tables = [("projects", projects), ("tasks", table(TASKS))];
    let tables = BTreeMap::from(tables.map(|(name, table)| (name.to_owned(), Arc::new(table))));
    Arc::new(Coverage {
        database: "app".into(),
        casing: Casing::Sensitive,
        names: tables.keys().cloned().collect(),
        tables,
        captured: captured.iter().copied().collect(),
    })
}

struct Log {
    decoder: Decoder,
    coverage: Arc<Coverage>,
    end: u32,
}

impl Log {
    fn new(end: u32, bytes_max: usize) -> Self {
        Self {
            decoder: Decoder::new(position("log.1", end.into()).unwrap(), bytes_max),
            coverage: coverage(&[PROJECTS, TASKS]),
            end,
        }
    }

    /// Only the last event may end a commit.
    fn push(&mut self, events: &[Raw]) -> Result<Option<Decoded>, Error> {
        let mut last = None;
        for (type_code, body) in events {
            assert_eq!(last, None);
            self.end = self.end.wrapping_add(EVENT_LEN);
            let event = Event {
                type_code: *type_code,
                end: self.end,
                body,
            };
            last = self.decoder.push(event, &self.coverage)?;
        }
        Ok(last)
    }

    fn commit(&mut self, events: &[Raw]) -> Commit {
        let all = [&[gtid(), query("BEGIN")], events, &[xid()]].concat();
        self.push(&all).unwrap().unwrap().commit
    }
}

/// The number of changes and the invalidated tables of one transaction.
fn outcome(events: &[Raw]) -> (usize, Vec<TableId>) {
    let commit = Log::new(4, usize::MAX).commit(events);
    (commit.changes.len(), Vec::from_iter(commit.invalidated))
}

fn gtid() -> Raw {
    (34, Vec::new())
}

fn xid() -> Raw {
    (16, Vec::new())
}

fn query(sql: &str) -> Raw {
    let header = [0, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0];
    (2, [&header, &b"app\0"[..], sql.as_bytes()].concat())
}

fn map(table: &str) -> Raw {
    let name = [&[table.len() as u8], table.as_bytes(), &[0]].concat();
    let columns = [2, 3, 15, 2, 36, 0, 0];
    (
        19,
        [
            &[7, 0, 0, 0, 0, 0, 0, 0],
            &b"\x03app\0"[..],
            &name,
            &columns,
        ]
        .concat(),
    )
}

fn image(id: i32, name: &str) -> Vec<u8> {
    [
        &[0][..],
        &id.to_le_bytes(),
        &[name.len() as u8],
        name.as_bytes(),
    ]
    .concat()
}

fn rows(type_code: u8, present: &[u8], images: &[Vec<u8>]) -> Raw {
    let header = [7, 0, 0, 0, 0, 0, 0, 0, 2, 0, 2];
    (type_code, [&header, present, &images.concat()].concat())
}

fn insert(id: i32) -> Raw {
    rows(30, &[BOTH_COLUMNS], &[image(id, "a")])
}

fn update(old_id: i32, id: i32) -> Raw {
    rows(
        31,
        &[BOTH_COLUMNS; 2],
        &[image(old_id, "a"), image(id, "b")],
    )
}

fn delete(id: i32) -> Raw {
    rows(32, &[BOTH_COLUMNS], &[image(id, "a")])
}

#[test]
fn an_update_has_its_old_and_new_values() {
    let commit = Log::new(4, usize::MAX).commit(&[map("tasks"), update(-1, 2)]);
    let change = Change {
        table: TASKS,
        old_key: Some(Row::from([Value::Int(-1)])),
        old_row: Some(Row::from([Value::Int(-1), "a".into()])),
        row: Some(Row::from([Value::Int(2), "b".into()])),
    };
    let expected = Commit {
        seq: position("log.1", 504).unwrap(),
        changes: vec![change],
        ..Commit::default()
    };
    assert_eq!(commit, expected);
    assert_eq!(outcome(&[map("other"), insert(1)]), (0, vec![]));
}

#[test]
fn only_a_delete_or_a_new_key_cascades() {
    assert_eq!(outcome(&[map("projects"), update(1, 1)]), (1, vec![]));
    assert_eq!(outcome(&[map("projects"), update(1, 2)]), (1, vec![TASKS]));
    let events = [map("tasks"), insert(1), map("projects"), delete(1)];
    assert_eq!(outcome(&events), (1, vec![TASKS]), "the task may be gone");
}

#[test]
fn a_parent_cascades_although_it_is_not_captured() {
    let mut log = Log::new(4, usize::MAX);
    log.coverage = coverage(&[TASKS]);
    let commit = log.commit(&[map("projects"), update(1, 1), update(1, 2)]);
    assert_eq!(
        (commit.changes.len(), commit.invalidated),
        (0, [TASKS].into())
    );
}

#[test]
fn rows_in_doubt_invalidate_their_table() {
    let minimal = rows(31, &[0b01, 0b10], &[vec![0, 1, 0, 0, 0], vec![0, 1, b'b']]);
    assert_eq!(outcome(&[map("projects"), minimal]), (0, vec![PROJECTS]));
    for opaque_update in [39, 167] {
        let events = [map("projects"), rows(opaque_update, &[], &[])];
        assert_eq!(outcome(&events), (0, vec![PROJECTS, TASKS]));
    }
    let events = [map("tasks"), insert(1), query("SAVEPOINT `a`")];
    assert_eq!(outcome(&events), (1, vec![]));
    let events = [map("tasks"), insert(1), query("ROLLBACK TO `a`")];
    assert_eq!(outcome(&events), (0, vec![TASKS]));
    assert_eq!(outcome(&[(99, Vec::new())]), (0, vec![PROJECTS, TASKS]));
}

#[test]
fn a_truncated_event_is_never_taken_for_fewer_rows() {
    let (map_code, map_body) = map("tasks");
    for len in 0..map_body.len() - 1 {
        let (_, invalidated) = outcome(&[(map_code, map_body[..len].to_vec()), insert(1)]);
        assert!(invalidated.contains(&TASKS), "{len}");
    }
    let (type_code, body) = update(1, 2);
    let header_len = rows(type_code, &[BOTH_COLUMNS; 2], &[]).1.len();
    for len in (0..body.len()).filter(|len| *len != header_len) {
        let (_, invalidated) = outcome(&[map("tasks"), (type_code, body[..len].to_vec())]);
        assert!(invalidated.contains(&TASKS), "{len}");
    }
}

#[test]
fn a_large_transaction_stays_within_its_memory() {
    let mut events = vec![map("projects"), insert(1), map("tasks")];
    events.extend((0..100).map(insert));
    let commit = Log::new(4, 1000).commit(&events);
    assert_eq!(
        (commit.changes.len(), commit.invalidated),
        (1, [TASKS].into())
    );
}

#[test]
fn a_table_that_is_added_during_a_transaction_is_invalidated() {
    let mut log = Log::new(4, usize::MAX);
    log.coverage = coverage(&[PROJECTS]);
    log.push(&[gtid(), query("BEGIN"), map("tasks"), insert(1)])
        .unwrap();
    log.coverage = coverage(&[PROJECTS, TASKS]);
    let commit = log.push(&[xid()]).unwrap().unwrap().commit;
    assert_eq!(commit.invalidated, [TASKS].into());
}

#[test]
fn the_rows_of_xa_count_at_its_commit() {
    let mut log = Log::new(4, usize::MAX);
    let prepare = [
        gtid(),
        query("XA START X'61',X'',1"),
        map("tasks"),
        insert(1),
    ];
    let end = [query("XA END X'61',X'',1"), (38, Vec::new())];
    let prepared = log.push(&[&prepare[..], &end].concat()).unwrap().unwrap();
    assert_eq!(prepared.commit.changes, []);
    let committed = log.push(&[gtid(), query("XA COMMIT X'61',X'',1")]);
    let Decoded { commit, ending } = committed.unwrap().unwrap();
    assert_eq!((commit.invalidated.len(), ending), (2, Ending::XaCommit));
}

#[test]
fn the_flags_of_mariadb_say_where_a_transaction_ends() {
    let mariadb_gtid = |flags| (162, [vec![0; 12], vec![flags]].concat());
    let mut log = Log::new(4, usize::MAX);
    let standalone = log.push(&[mariadb_gtid(1), query("truncate tasks")]);
    assert!(standalone.unwrap().is_some());
    assert_eq!(
        log.push(&[mariadb_gtid(0), query("delete from a")]),
        Ok(None)
    );
    assert!(log.push(&[mariadb_gtid(0)]).is_err(), "its end is lost");
}

#[test]
fn positions_grow_beyond_4_gib_and_into_the_next_file() {
    let mut log = Log::new(u32::MAX - 9, usize::MAX);
    let wrapped = log.commit(&[]).seq;
    assert_eq!(Some(wrapped), position("log.1", (1 << 32) + 290));
    let rotate = |file: &str| (4, [&4_u64.to_le_bytes(), file.as_bytes()].concat());
    let commit = log.push(&[rotate("log.000002")]).unwrap().unwrap().commit;
    assert!(commit.seq > wrapped && commit.is_visible);
    assert!(log.push(&[rotate("log.000001")]).is_err());
}

#[test]
fn statements_are_judged_by_their_words() {
    let coverage = coverage(&[PROJECTS, TASKS]);
    let invalidate = |ids: &[TableId]| Effect::Invalidate(BTreeSet::from_iter(ids.iter().copied()));
    for (database, sql, expected) in [
        ("app", "/* a */ TRUNCATE `tasks`", invalidate(&[TASKS])),
        ("other", "truncate tasks", invalidate(&[])),
        ("other", "truncate app.tasks", invalidate(&[TASKS])),
        (
            "other",
            "-- a\nupdate b set c = 1",
            invalidate(&[PROJECTS, TASKS]),
        ),
        ("app", "alter table tasks_old add a int", invalidate(&[])),
        ("app", "grant select on tasks to a", invalidate(&[])),
        (
            "app",
            "rename table a to b, c to Tasks",
            Effect::SchemaChange,
        ),
        (
            "app",
            "/*!40000 ALTER TABLE tasks DISABLE KEYS */",
            Effect::SchemaChange,
        ),
        (
            "app",
            "set statement a = 1 for drop table tasks",
            Effect::SchemaChange,
        ),
        ("", "DROP DATABASE `app`", Effect::SchemaChange),
        ("other", "drop database other", invalidate(&[])),
    ] {
        assert_eq!(effect(sql, database, &coverage), expected, "{sql}");
    }
}
