//! Under random statements, a replica built from the stream equals the tables, and the
//! application gets the same outcomes as from a database without Tidings.

use std::collections::BTreeMap;

use database::{Commit, Error, Row, TableId};
use rusqlite::Connection;

use crate::support::{App, Stream, read};

const TABLES: [(&str, &str); 11] = [
    ("plain", "(k INTEGER PRIMARY KEY, u, v)"),
    (
        "child",
        "(k INTEGER PRIMARY KEY, u REFERENCES plain ON DELETE CASCADE ON UPDATE CASCADE, v)",
    ),
    (
        "replacing",
        "(k INTEGER PRIMARY KEY, u UNIQUE ON CONFLICT REPLACE, v)",
    ),
    (
        "nocase",
        "(k TEXT COLLATE NOCASE PRIMARY KEY, u, v) WITHOUT ROWID",
    ),
    ("nocase_key", "(k, u, v, PRIMARY KEY (k COLLATE NOCASE))"),
    (
        "nocase_column",
        "(k COLLATE NOCASE, u, v, PRIMARY KEY (k COLLATE BINARY))",
    ),
    (
        "it's \"composite\"",
        "(k REAL, u, v, PRIMARY KEY (u, k)) WITHOUT ROWID",
    ),
    (
        "derived",
        "(g AS (lower(v)) UNIQUE, k INTEGER PRIMARY KEY, u, v)",
    ),
    (
        "partial",
        "(k INTEGER PRIMARY KEY, u, v); CREATE UNIQUE INDEX p ON partial (u) WHERE v > 2",
    ),
    (
        "lowered",
        "(k INTEGER PRIMARY KEY, u, v); CREATE UNIQUE INDEX l ON lowered (lower(u))",
    ),
    (
        "keyless",
        "(k, u, v); CREATE TRIGGER nested AFTER INSERT ON keyless
        BEGIN UPDATE plain SET v = new.v WHERE k = new.k; END",
    ),
];

const VALUES: [&str; 14] = [
    "1",
    "2",
    "3",
    "1",
    "2",
    "3",
    "'a'",
    "'A'",
    "'1'",
    "NULL",
    "x'00ff'",
    "0.1 + 0.2",
    "9007199254740993",
    "'a' || char(0) || 'b'",
];

const WRITES: [&str; 8] = [
    "INSERT $or INTO $t (k, u, v) VALUES (?, ?, ?)",
    "INSERT $or INTO $t (k, u, v) VALUES (?, ?, ?), (?, ?, ?)",
    "INSERT INTO $t (k, u, v) VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET u = ?",
    "UPDATE $or $t SET k = ? WHERE k = ?",
    "UPDATE $or $t SET u = ? WHERE k > ?",
    "UPDATE $or $t SET v = ? WHERE k < ?",
    "DELETE FROM $t WHERE k = ? OR u = ?",
    "SAVEPOINT s; DELETE FROM $t; ROLLBACK TO s; DELETE FROM $t WHERE v = ?; RELEASE s",
];

const MIGRATIONS: [&str; 5] = [
    "ALTER TABLE plain ADD x; CREATE UNIQUE INDEX x ON plain (x)",
    "ALTER TABLE plain RENAME x TO y; DROP INDEX x; ALTER TABLE plain DROP y",
    "ALTER TABLE $t RENAME TO moved; DELETE FROM moved; ALTER TABLE moved RENAME TO $t",
    "CREATE TABLE copy (k INTEGER PRIMARY KEY, u UNIQUE ON CONFLICT REPLACE, v);
        INSERT INTO copy SELECT k, u, ? FROM replacing; DROP TABLE replacing;
        ALTER TABLE copy RENAME TO replacing",
    "VACUUM",
];

struct Random(u64);

impl Random {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        choices[(self.0 >> 33) as usize % choices.len()]
    }

    fn sql(&mut self, templates: &[&str]) -> String {
        let clauses = [
            "",
            "OR REPLACE",
            "OR REPLACE",
            "OR IGNORE",
            "OR FAIL",
            "OR ROLLBACK",
        ];
        let mut sql = self.pick(templates).replace("$or", self.pick(&clauses));
        while sql.contains('?') {
            sql = sql.replacen('?', self.pick(&VALUES), 1);
        }
        sql.replace("$t", &database::quote(self.pick(&TABLES).0))
    }
}

type Tables = BTreeMap<TableId, Vec<Row>>;

async fn read_tables(app: &App, stream: &Stream) -> Tables {
    let mut tables = Tables::new();
    for (id, table) in stream.capture.catalog.tables.iter().enumerate() {
        let mut rows = read(&app.db, &format!("SELECT * FROM {}", table.sql_name()))
            .await
            .unwrap();
        rows.sort();
        tables.insert(id, rows);
    }
    tables
}

fn apply(replica: &mut Tables, stream: &Stream, commit: &Commit) {
    for change in &commit.changes {
        let key = &stream.capture.catalog.tables[change.table].key;
        let rows = replica.get_mut(&change.table).unwrap();
        rows.retain(|row| {
            key.iter()
                .map(|at| &row[*at])
                .ne(change.old_key.iter().flatten())
        });
        rows.extend(change.row.clone());
        rows.sort();
    }
}

#[tokio::test]
async fn the_stream_is_complete_and_the_application_is_unaffected() {
    let schema = TABLES
        .map(|(name, rest)| format!("CREATE TABLE [{name}] {rest};"))
        .concat();
    let app = App::new(&schema);
    let control = Connection::open_in_memory().unwrap();
    control.execute_batch(&schema).unwrap();
    let run = |sql: &str| {
        let [actual, expected] = [&app.connection, &control].map(|db| {
            let result = db.execute_batch(sql).map_err(|error| error.to_string());
            if result.is_err() || sql == "VACUUM" {
                // Any trigger defers the foreign key check until after the rowid is assigned, so
                // `last_insert_rowid` is not comparable after a failure. VACUUM overwrites it.
                let reset = "CREATE TEMP TABLE IF NOT EXISTS r (k INTEGER PRIMARY KEY);
                    REPLACE INTO r VALUES (0)";
                db.execute_batch(reset).unwrap();
            }
            (result.map(|()| db.changes()), db.last_insert_rowid())
        });
        assert_eq!(actual, expected, "{sql}");
    };
    let mut random = Random(1);
    let mut stream = Stream::start(&app.db).await;
    let mut replica = read_tables(&app, &stream).await;
    let (mut listed, mut invalidated) = (0, 0);
    for round in 0..20 {
        run(&format!("PRAGMA recursive_triggers = {}", round % 4 == 3));
        for _ in 0..60 {
            let script: Vec<_> = (0..random.pick(&[1, 4, 12]))
                .map(|_| random.sql(&WRITES))
                .collect();
            run("BEGIN");
            script.iter().for_each(|sql| run(sql));
            run(random.pick(&["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"]));
            let commits = stream.commits().await.unwrap();
            let actual = read_tables(&app, &stream).await;
            for commit in &commits {
                apply(&mut replica, &stream, commit);
                listed += commit.changes.len();
            }
            for id in commits.iter().flat_map(|it| &it.invalidated) {
                replica.insert(*id, actual[id].clone());
                invalidated += 1;
            }
            assert_eq!(replica, actual, "{script:#?}");
        }
        run(&random.sql(&[MIGRATIONS[round % MIGRATIONS.len()]]));
        assert!(read(&app.db, "SELECT 1").await.is_err());
        assert_eq!(stream.task.await.unwrap(), Error::SchemaChanged);
        let version = app.integer("PRAGMA data_version");
        let next = Stream::start(&app.db).await;
        let has_written = app.integer("PRAGMA data_version") != version;
        assert!(next.history == stream.history && next.seq >= stream.seq + u64::from(has_written));
        stream = next;
        replica = read_tables(&app, &stream).await;
    }
    assert!(
        listed > 3 * invalidated && invalidated > 0,
        "{listed}, {invalidated}"
    );
}
