//! Decodes chosen sequences of events. The tests with real servers cover each type of column.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Change, Commit, Error, Row, TableId, Value};

use super::framer::Part;
use super::fuzz::{PROJECTS, TASKS, coverage, fuzz_binlog};
use super::{Assembler, Coverage, Decoded, Decoder, Ending, Event, Transaction, decode, position};
use crate::cluster::Record;

const EVENT_LEN: u32 = 100;
const BOTH_COLUMNS: u8 = 0b11;

type Raw = (u8, Vec<u8>);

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
    query_in("app", sql)
}

fn query_in(database: &str, sql: &str) -> Raw {
    let header = [0, 0, 0, 0, 0, 0, 0, 0, database.len() as u8, 0, 0, 0, 0];
    let parts = [&header, database.as_bytes(), &[0], sql.as_bytes()];
    (2, parts.concat())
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
    assert_eq!(outcome(&events), (2, vec![TASKS]));
}

#[test]
fn a_cascade_has_the_keys_of_its_parents_unless_more_is_in_doubt() {
    let keys = |events: &[Raw]| {
        let commit = Log::new(4, usize::MAX).commit(&[&[map("projects")], events].concat());
        assert!(commit.invalidated.contains(&TASKS));
        let patterns = commit.patterns_of(TASKS).iter();
        Vec::from_iter(patterns.map(|pattern| pattern.to_vec()))
    };
    let key = |id| vec![Value::Int(id), Value::Unchanged];
    assert_eq!(keys(&[delete(3), update(1, 2)]), [key(1), key(2), key(3)]);
    assert_eq!(keys(&[rows(32, &[0b01], &[vec![0, 1, 0, 0, 0]])]), [key(1)]);
    let without_key = rows(32, &[0b10], &[vec![0, 1, b'a']]);
    for doubt in [without_key, rows(168, &[], &[]), query("truncate tasks")] {
        assert!(keys(&[delete(1), doubt]).is_empty());
    }
    assert!(keys(&Vec::from_iter((0..100).map(delete))).is_empty());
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
    let all = Some(&[PROJECTS, TASKS][..]);
    let tasks = Some(&[TASKS][..]);
    let nothing = Some(&[][..]);
    let schema_change = None;
    for (database, sql, invalidated) in [
        ("app", "/* a */ TRUNCATE `tasks`", tasks),
        ("other", "truncate tasks", nothing),
        ("other", "truncate app.tasks", tasks),
        ("other", "-- a\nupdate b set c = 1", all),
        ("app", "ANALYZE UPDATE b set c = 1", all),
        ("app", "ANALYZE TABLE tasks", nothing),
        ("app", "alter table tasks_old add a int", nothing),
        ("app", "grant select on tasks to a", nothing),
        ("app", "rename table a to b, c to Tasks", schema_change),
        ("app", "/*!40000 ALTER TABLE tasks FORCE */", schema_change),
        ("app", "/*M! DROP TABLE tasks */", schema_change),
        (
            "app",
            "set statement a=1 for drop table tasks",
            schema_change,
        ),
        ("", "DROP DATABASE `app`", schema_change),
        ("other", "drop database other", nothing),
    ] {
        let decoded = Log::new(4, usize::MAX).push(&[gtid(), query_in(database, sql)]);
        let expected = invalidated.map(|ids| BTreeSet::from_iter(ids.iter().copied()));
        assert_eq!(
            decoded.map(|decoded| decoded.unwrap().commit.invalidated),
            expected.ok_or(Error::SchemaChanged),
            "{sql}"
        );
    }
}

/// The record that the leader of a cluster appends for one transaction.
fn assemble(events: &[Raw], bytes_max: usize) -> Vec<u8> {
    let start = position("log.1", 4).unwrap();
    let mut assembler = Assembler::new(start, "app", bytes_max);
    let mut record = Record::at("a".into(), start);
    let all = [&[gtid(), query("BEGIN")], events, &[xid()]].concat();
    for (count, (type_code, body)) in (1..).zip(&all) {
        let event = Event {
            type_code: *type_code,
            end: 4 + count * EVENT_LEN,
            body,
        };
        record.transactions.extend(assembler.push(event).unwrap());
    }
    record.to = record.transactions[0].seq;
    record.encode()
}

fn follow(record: &[u8]) -> Result<Commit, Error> {
    let transaction = &Record::decode(record)?.transactions[0];
    Ok(decode(transaction, &coverage(&[PROJECTS, TASKS]), usize::MAX)?.commit)
}

#[test]
fn a_follower_decodes_what_a_single_server_does() {
    let rollback = || query("ROLLBACK TO `a`");
    for events in [
        vec![map("tasks"), insert(1), map("tasks"), update(1, 2)],
        vec![map("projects"), delete(1)],
        vec![map("tasks"), rollback(), insert(1), rollback()],
        vec![insert(1)],
        vec![query("delete from a")],
        vec![query("truncate tasks")],
    ] {
        let expected = Log::new(4, usize::MAX).commit(&events);
        assert_eq!(follow(&assemble(&events, usize::MAX)), Ok(expected));
    }
}

#[test]
fn a_record_has_no_rows_of_other_databases_and_no_passwords() {
    let (type_code, mut other_map) = map("tasks");
    other_map[9..12].copy_from_slice(b"crm");
    let events = [
        (type_code, other_map),
        rows(30, &[BOTH_COLUMNS], &[image(1, "hunter2")]),
        query("update crm.tasks set name = 'hunter2'"),
        query("CREATE USER a IDENTIFIED BY 'hunter2'"),
    ];
    let record = assemble(&events, usize::MAX);
    assert!(!String::from_utf8_lossy(&record).contains("hunter2"));
    let commit = follow(&assemble(&events[..2], usize::MAX)).unwrap();
    assert_eq!((commit.changes.len(), commit.invalidated.len()), (0, 0));
}

#[test]
fn a_record_has_no_string_or_comment_of_any_statement() {
    for (sql, is_harmless) in [
        ("CREATE OR REPLACE USER a IDENTIFIED BY 'c0ffee'", true),
        ("create server s options (password 'a''c0ffee')", true),
        ("create table `it's` (a blob default 0xc0ffee)", true),
        ("create table a /* it's c0ffee */ comment 'c0ffee'", true),
        ("create table a -- it's\n comment 'c0ffee' # c0ffee", true),
        ("/*!50000 create user a identified by 'c0ffee' */", true),
        ("alter table a comment 'c0ffee', rename tasks", false),
        ("alter table a comment \"c0ffee\"", false),
        (r"alter table a comment 'a\'c0ffee\'b'", false),
        ("alter table a /*M! ' */ comment 'c0ffee' /*M! ' */", false),
        ("create function f() as $$ c0ffee $$", false),
    ] {
        let record = assemble(&[query(sql)], usize::MAX);
        assert!(
            !String::from_utf8_lossy(&record).contains("c0ffee"),
            "{sql}"
        );
        assert_eq!(follow(&record).is_ok(), is_harmless, "{sql}");
    }
}

#[test]
fn no_damaged_byte_causes_a_panic() {
    let transaction = include_bytes!("../../../../../fuzz/seeds/binlog/transaction");
    let statement = include_bytes!("../../../../../fuzz/seeds/binlog/statement");
    for seed in [&transaction[..], statement] {
        for position in 0..seed.len() {
            fuzz_binlog(&seed[..position]);
            for byte in *b"\0\x01\x11\x12\x7f\xf6\xfc\xfe\xff'`$\\" {
                let mut damaged = seed.to_vec();
                damaged[position] = byte;
                fuzz_binlog(&damaged);
            }
        }
    }
    for type_code in 0..=u8::MAX {
        for metadata in [0, 1, 6, 7, 9, 247, 255] {
            fuzz_binlog(&[&[type_code, metadata][..], &[0xff; 140]].concat());
        }
    }
}

#[test]
fn an_offset_beyond_any_file_has_no_position() {
    assert_eq!(position("binlog.000001", u64::MAX), None);
}

#[test]
fn a_record_summarizes_the_rows_beyond_its_limit() {
    let mut events = vec![map("projects"), delete(1)];
    events.extend((0..1000).flat_map(|id| [map("projects"), insert(id)]));
    let record = assemble(&events, 1000);
    assert!(record.len() < 100, "{}", record.len());
    let commit = follow(&record).unwrap();
    assert_eq!(commit.invalidated, [PROJECTS, TASKS].into());
    let too_long = assemble(&[query("truncate other")], 1);
    assert_eq!(follow(&too_long), Err(Error::SchemaChanged));
}

#[test]
fn a_record_of_format_129_is_read() {
    // The origin, the range, and four transactions: a position, an ending and the parts of each.
    let stored = b"\x81\x01a\x05\x09\x04\
        \x06\x00\x06\x00\x01M\x01\x1e\x01R\x02\x03\x04\x01d\x01s\x05\
        \x07\x01\x00\x08\x02\x00\x09\x03\x00";
    let parts = vec![
        Part::TableMap(b"M".into()),
        Part::Rows {
            type_code: 30,
            body: b"R".into(),
        },
        Part::Doubt,
        Part::AnyWrite,
        Part::Statement {
            database: "d".into(),
            sql: "s".into(),
        },
        Part::AnyStatement,
    ];
    let transaction = |seq, ending, parts| Transaction { seq, ending, parts };
    let expected = Record {
        origin: "a".into(),
        from: 5,
        to: 9,
        transactions: vec![
            transaction(6, Ending::Xid, parts),
            transaction(7, Ending::XaCommit, Vec::new()),
            transaction(8, Ending::Statement, Vec::new()),
            transaction(9, Ending::Bookkeeping, Vec::new()),
        ],
    };
    assert_eq!(expected.encode(), stored);
    assert_eq!(Record::decode(stored), Ok(expected));
}
