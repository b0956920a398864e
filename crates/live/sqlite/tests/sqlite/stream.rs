//! Installation, limits and breaks in the stream.

use std::fs;

use database::{Database, Error, Mutations, Options};

use crate::support::{App, Stream};

const SCHEMA: &str = "CREATE TABLE t (k INTEGER PRIMARY KEY, u UNIQUE);";

fn insert(rows: usize) -> String {
    format!(
        "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows})
        INSERT INTO t (u) SELECT NULL FROM n"
    )
}

#[tokio::test]
async fn large_commits_invalidate_and_the_log_stays_bounded() {
    let app = App::new(&format!("{SCHEMA} CREATE TABLE untouched (k)"));
    let db = app.server(Options {
        transaction_bytes: 1000,
        ..Options::default()
    });
    let mut stream = Stream::start(&db).await;
    for (rows, expected) in [(2, (2, 0)), (20, (0, 1)), (70_000, (0, 2)), (1, (1, 0))] {
        app.run(&insert(rows));
        let commit = stream.commits().await.unwrap().remove(0);
        assert_eq!((commit.changes.len(), commit.invalidated.len()), expected);
    }
    stream.task.abort();
    assert!(stream.task.await.is_err() && db.sync().await.is_err());
    app.run(&insert(5000));
    assert!(app.integer("SELECT count(*) FROM _tidings_changes") < 66_000);
}

#[tokio::test]
async fn a_second_server_can_capture_more_tables() {
    let app = App::new(SCHEMA);
    let first = Stream::start(&app.db).await;
    app.run("CREATE TABLE more (k PRIMARY KEY)");
    let second = Stream::start(&app.server(Options::default())).await;
    assert_eq!(first.history, second.history);
    app.run("BEGIN; INSERT INTO t VALUES (1, 1); INSERT INTO more VALUES (1); COMMIT");
    for (mut stream, expected) in [(first, 1), (second, 2)] {
        let commits = stream.commits().await.unwrap();
        assert!(commits.iter().all(|it| it.invalidated.is_empty()));
        assert_eq!(commits.last().unwrap().changes.len(), expected);
    }
}

#[tokio::test]
async fn interrupted_and_renamed_triggers_end_the_stream_and_are_repaired() {
    let app = App::new(SCHEMA);
    let mut stream = Stream::start(&app.db).await;
    let sql = "SELECT sql FROM sqlite_schema WHERE name = '_tidings_insert_t'";
    let trigger: String = app.connection.query_row(sql, [], |row| row.get(0)).unwrap();
    for migration in [
        format!("DROP TRIGGER _tidings_insert_t; {}; {trigger};", insert(1)),
        format!("ALTER TABLE t RENAME TO old; {SCHEMA}"),
    ] {
        app.run(&format!("BEGIN; {migration} COMMIT"));
        assert!(stream.commits().await.is_err());
        assert_eq!(stream.task.await.unwrap(), Error::SchemaChanged);
        stream = Stream::start(&app.db).await;
        app.run(&insert(1));
        assert_eq!(stream.commits().await.unwrap()[0].changes.len(), 1);
    }
}

#[tokio::test]
async fn a_failure_in_a_newer_trigger_does_not_hide_a_row() {
    let app = App::new(SCHEMA);
    app.run("CREATE TABLE audit (n UNIQUE ON CONFLICT FAIL); INSERT INTO audit VALUES (1)");
    let mut stream = Stream::start(&app.db).await;
    app.run("CREATE TRIGGER newer AFTER INSERT ON T BEGIN INSERT INTO audit VALUES (1); END");
    assert!(stream.commits().await.is_err());
    assert_eq!(stream.task.await.unwrap(), Error::SchemaChanged);
    stream = Stream::start(&app.db).await;
    app.connection.execute_batch(&insert(1)).unwrap_err();
    assert_eq!(stream.commits().await.unwrap()[0].changes.len(), 1);
}

#[tokio::test]
async fn a_restored_backup_never_reuses_a_position() {
    for is_restarted in [false, true] {
        let app = App::new(SCHEMA);
        let mut stream = Stream::start(&app.db).await;
        let backup = app.path.with_extension("backup");
        app.run(&format!(
            "VACUUM INTO '{}'; {}",
            backup.display(),
            insert(3)
        ));
        stream.commits().await.unwrap();
        for extension in ["db", "db-wal", "db-shm"] {
            fs::remove_file(app.path.with_extension(extension)).unwrap();
        }
        fs::rename(backup, &app.path).unwrap();
        assert!(stream.task.await.unwrap().to_string().contains("app.db"));
        let db = if is_restarted {
            app.server(Options::default())
        } else {
            app.db
        };
        let next = Stream::start(&db).await;
        assert!(next.seq > stream.seq);
        assert_eq!(next.history == stream.history, is_restarted);
    }
}

#[tokio::test]
async fn format_version_1_is_used_unchanged_and_can_be_uninstalled() {
    let app = App::new(include_str!("installed-v1-values.sql"));
    let version = app.integer("PRAGMA schema_version");
    let mut stream = Stream::start(&app.db).await;
    assert_eq!(stream.history, "0123456789abcdef");
    assert_eq!(app.integer("PRAGMA schema_version"), version);
    assert_eq!(app.db.receipt("key").await.unwrap().unwrap().response, "{}");
    app.run(&insert(1));
    assert_eq!(stream.commits().await.unwrap()[0].changes.len(), 1);

    app.run("UPDATE _tidings_meta SET version = 2");
    assert!(app.db.diagnose(&stream.capture).await.unwrap()[0].contains("format version 2"));
    assert_eq!(app.db.uninstall().await.unwrap().len(), 9);
    assert_eq!(app.integer("SELECT count(sql) FROM sqlite_schema"), 1);
}

#[tokio::test]
async fn triggers_that_insert_a_select_are_replaced_in_the_same_history() {
    let earlier = App::new(include_str!("installed-v1.sql"));
    let current = App::new(include_str!("installed-v1-values.sql"));
    let mut outcomes = Vec::new();
    for app in [&earlier, &current] {
        let mut stream = Stream::start(&app.db).await;
        assert_eq!(stream.history, "0123456789abcdef");
        app.run(
            "BEGIN; INSERT INTO t VALUES (1, 1), (2, 2); UPDATE t SET u = -u;
            UPDATE t SET rowid = 3 WHERE k = 1; DELETE FROM t WHERE k = 2; COMMIT",
        );
        let commit = stream.commits().await.unwrap().remove(0);
        assert_eq!(commit.changes.len(), 3);
        outcomes.push((commit.changes, commit.rewritten));
    }
    assert_eq!(outcomes[0], outcomes[1]);
    let selects = "SELECT count(*) FROM sqlite_schema WHERE sql LIKE '%SELECT%'";
    assert_eq!(earlier.integer(selects), 0);
}
