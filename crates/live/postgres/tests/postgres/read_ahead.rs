//! Statements that run in the round trip that takes their snapshot.

use std::process::Command;
use std::time::Duration;

use database::Value::Int;
use database::{Database, Error, ReadAhead};
use testkit::process::wait_for;

use crate::fixture::*;

const COUNT: &str = "select count(*) from t";

fn ahead(text: &str) -> ReadAhead {
    ReadAhead {
        statements: vec![(None, sql(text, &[]))],
        bytes_max: 1000,
        time_max: Duration::MAX,
        ..ReadAhead::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_are_read_ahead_count_only_in_a_valid_snapshot() {
    testkit::needs!("postgres");
    let (mut cluster, db) = start(TABLE);
    delay_visibility(&mut cluster, "");
    let stream = Follower::start(&db, &["t"]).await;
    // A connection first verifies that its server has the slot.
    select(&db, COUNT).await.unwrap();

    let error = db.begin_read_ahead(&mut ahead("select 1 / 0")).await.err();
    assert!(matches!(error, Some(Error::Sql(_))));
    let mut count = ahead(COUNT);
    let transaction = db.begin_read_ahead(&mut count).await.unwrap();
    assert_eq!(count.results, Some(vec![vec![[Int(0)].into()]]));
    transaction.finish().await.unwrap();

    // The commit is streamed, but stays invisible until its wait for the standby is cancelled.
    let mut session = Session::begin(&cluster, "set client_min_messages = error");
    session.send("set synchronous_commit = on; insert into t values (1); commit");
    wait_for("the commit", || {
        stream.log.commits.lock().unwrap().len() == 1
    });
    let mut count = ahead(COUNT);
    let retries = "exists (select from pg_stat_activity where query = 'rollback')";
    let reader = tokio::spawn(async move {
        let mut transaction = db.begin_read_ahead(&mut count).await.unwrap();
        let rows = transaction.run(vec![sql(COUNT, &[])], 1000).await;
        (count.results, rows)
    });
    wait_until(&cluster, retries);
    cluster.sql(&format!("select pg_cancel_backend({})", session.pid));
    assert_eq!(
        reader.await.unwrap(),
        (None, Ok(vec![vec![[Int(1)].into()]]))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_after_reading_ahead_voids_the_rows() {
    testkit::needs!("postgres");
    let (cluster, db) = start(&format!(
        "{TABLE}; create function f() returns int return 1"
    ));
    let _stream = Follower::start(&db, &["t", "f"]).await;
    select(&db, COUNT).await.unwrap();
    let mut call = ahead("select f()");
    let transaction = db.begin_read_ahead(&mut call).await.unwrap();
    assert!(call.results.is_some());
    cluster.sql("create or replace function f() returns int return 2");
    assert!(transaction.finish().await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_that_waits_for_the_stream_yields_its_locks_to_a_migration() {
    testkit::needs!("postgres");
    let (cluster, db) = start(TABLE);
    let _stream = Follower::start(&db, &["t"]).await;
    select(&db, COUNT).await.unwrap();
    let wal_sender = cluster.sql("select active_pid from pg_replication_slots");
    let signal = |name| {
        Command::new("kill")
            .args(["-s", name, &wal_sender])
            .status()
    };
    assert!(signal("STOP").unwrap().success());
    cluster.sql("insert into t values (1)");

    let reader = tokio::spawn(async move { db.begin_read_ahead(&mut ahead(COUNT)).await.err() });
    let holds_lock = "exists (select from pg_locks join pg_stat_activity using (pid)
        where relation = 't'::regclass and state = 'idle in transaction')";
    wait_until(&cluster, holds_lock);
    cluster.sql("alter table t add note text");
    assert!(signal("CONT").unwrap().success());
    assert_eq!(reader.await.unwrap(), Some(Error::Locked));
}
