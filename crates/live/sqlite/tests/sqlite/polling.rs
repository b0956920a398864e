//! Following a database without triggers.

use std::collections::BTreeMap;
use std::fs;

use database::{CaptureMode, Database, Error, Options, Value, Visibility};
use rusqlite::Connection;

use crate::support::{App, Stream, read, statement};

const SCHEMA: &str = "CREATE TABLE t (k INTEGER PRIMARY KEY, n); INSERT INTO t VALUES (1, 0);";

fn polling() -> Options {
    Options {
        capture: CaptureMode::Poll,
        ..Options::default()
    }
}

#[tokio::test]
async fn polling_leaves_the_file_unchanged_and_notices_commits_and_migrations() {
    let app = App::new(SCHEMA);
    let bytes = fs::read(&app.path).unwrap();
    let db = app.server(polling());
    let mut stream = Stream::start(&db).await;
    assert!(stream.is_polled() && db.health().polling_cause.is_none());
    read(&db, "SELECT * FROM t").await.unwrap();
    assert_eq!(stream.commits().await.unwrap(), []);
    assert_eq!(fs::read(&app.path).unwrap(), bytes);
    assert!(db.warnings().await.unwrap()[0].contains("not in WAL mode"));

    app.run("BEGIN; UPDATE t SET n = 1; CREATE TABLE unrelated (k); COMMIT");
    assert_eq!(stream.commits().await.unwrap().len(), 1);
    app.run("ALTER TABLE t ADD more");
    assert_eq!(read(&db, "SELECT 1").await, Err(Error::SchemaChanged));
    assert_eq!(stream.task.await.unwrap(), Error::SchemaChanged);
    let next = Stream::start(&db).await;
    assert!(next.history == stream.history && next.seq > stream.seq);
    let restarted = Stream::start(&app.server(polling())).await;
    assert_ne!(restarted.history, stream.history);
}

#[tokio::test]
async fn a_position_has_one_state_under_constant_writes() {
    let app = App::new(&format!("PRAGMA journal_mode = WAL; {SCHEMA}"));
    let db = app.server(polling());
    let mut stream = Stream::start(&db).await;
    let writer = Connection::open(&app.path).unwrap();
    let writer = std::thread::spawn(move || {
        writer.execute_batch("PRAGMA synchronous = OFF").unwrap();
        for _ in 0..3000 {
            writer.execute_batch("UPDATE t SET n = n + 1").unwrap();
            std::thread::yield_now();
        }
    });
    let mut states = BTreeMap::new();
    let mut is_last = false;
    while !is_last {
        is_last = writer.is_finished();
        let committed = Value::Int(app.integer("SELECT n FROM t"));
        let snapshot = db.read(vec![statement("SELECT n FROM t")]).await.unwrap();
        let Visibility::UpTo(position) = snapshot.visibility else {
            panic!("{snapshot:?}")
        };
        let state = &snapshot.results[0][0][0];
        assert!(*state >= committed);
        let first = states.entry(position).or_insert_with(|| state.clone());
        assert_eq!(first, state);
    }
    writer.join().unwrap();
    assert!(states.values().is_sorted());
    stream.commits().await.unwrap();
}

#[tokio::test]
async fn the_triggers_of_a_stream_stay_and_are_reported_as_unused() {
    let app = App::new(SCHEMA);
    let mut streamed = Stream::start(&app.db).await;
    let db = app.server(polling());
    let polled = Stream::start(&db).await;
    assert_ne!(polled.history, streamed.history);
    assert_eq!(db.unused_tables(&polled.capture).await.unwrap(), ["t"]);
    db.close().await;
    app.run("UPDATE t SET n = 1");
    assert_eq!(streamed.commits().await.unwrap()[0].changes.len(), 1);
}

#[tokio::test]
async fn tables_are_polled_while_a_transaction_prevents_wal_mode() {
    let app = App::new(SCHEMA);
    app.run("BEGIN; UPDATE t SET n = 1");
    let stream = Stream::start(&app.db).await;
    assert!(stream.is_polled() && app.db.health().polling_cause.is_some());
    let rows = read(&app.db, "SELECT n FROM t").await.unwrap();
    assert_eq!(rows[0][0], Value::Int(0));
    app.run("COMMIT");
    assert_eq!(stream.task.await.unwrap(), Error::SchemaChanged);
    assert!(!Stream::start(&app.db).await.is_polled());
    assert_eq!(app.db.health().polling_cause, None);
}

#[tokio::test]
async fn a_stream_does_not_wait_for_the_write_lock() {
    let app = App::new(&format!("PRAGMA journal_mode = WAL; {SCHEMA}"));
    // A lock of our own process looks like a quiet moment, as any lock does after a long wait.
    app.run("BEGIN; UPDATE t SET n = 1");
    let mut stream = Stream::start(&app.db).await;
    let rows = read(&app.db, "SELECT n FROM t").await.unwrap();
    assert_eq!(rows[0][0], Value::Int(0));
    stream.commits().await.unwrap();
    app.run("COMMIT");
    assert!(!stream.commits().await.unwrap()[0].invalidated.is_empty());
}
