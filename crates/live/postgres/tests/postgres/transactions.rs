//! Read transactions, their prepared statements and locks.

use database::Value::Int;
use database::{Database, Error};

use crate::fixture::*;

const PID: &str = "select pg_backend_pid()";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_keeps_its_snapshot_until_an_error() {
    testkit::needs!("postgres");
    let (_cluster, db) = start(TABLE);
    let stream = Follower::start(&db, &["t"]).await;
    drop(db.begin_read().await.unwrap());
    let pid = select(&db, PID).await.unwrap();
    let mut transaction = db.begin_read().await.unwrap();
    let all = sql("table t", &[]);
    for script in ["insert into t values (1)", "update t set n = 1"] {
        let commit = stream.commit(script).await;
        assert!(!transaction.visibility().includes(commit.seq, commit.xid));
        assert_eq!(
            transaction.run(vec![all.clone()], 0).await,
            Ok(vec![vec![]])
        );
    }
    let echo = |value: &str| sql("select $1::int", &[value.into()]);
    let skipped = sql("select 2", &[]);
    let statements = vec![echo("1"), echo("x"), skipped.clone()];
    let error = transaction.run(statements, 100).await.unwrap_err();
    assert!(matches!(error, Error::Parameter { statement: 1, .. }));
    assert!(transaction.run(vec![all], 1000).await.is_err());
    assert!(transaction.finish().await.is_err());
    db.read(vec![echo("1"), skipped]).await.unwrap();
    assert_eq!(select(&db, PID).await, Ok(pid));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepared_statements_are_bounded_and_optional() {
    testkit::needs!("postgres");
    let (_cluster, db) = start(TABLE);
    let _stream = Follower::start(&db, &["t"]).await;
    let list = "select from pg_prepared_statements";
    for _ in 0..2 {
        let statements = (0..400).map(|number| sql(&format!("select {number}"), &[]));
        let snapshot = db.read(statements.collect()).await.unwrap();
        assert_eq!(*snapshot.results[399][0], [Int(399)]);
        assert!((256..260).contains(&select(&db, list).await.unwrap().len()));
    }
    for _ in 0..2 {
        let rows = select(&db, "select 'now' = now()").await.unwrap();
        assert_eq!(*rows[0], [Int(1)]);
    }
    // The session loses its statements, as it would behind an undetected pooler.
    select(&db, "deallocate all").await.unwrap();
    assert_eq!(select(&db, list).await, Ok(vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepared_statements_survive_migrations() {
    testkit::needs!("postgres");
    let (cluster, db) = start(TABLE);
    cluster.sql("create table unwatched (n int)");
    let mut stream = Follower::start(&db, &["t"]).await;
    for (query, migration) in [
        ("select * from unwatched where n = $1", "add m int"),
        ("select from unwatched where n = $1", "alter n type text"),
    ] {
        db.read(vec![sql(query, &[Int(1)])]).await.unwrap();
        cluster.sql(&format!("alter table unwatched {migration}"));
        db.read(vec![sql(query, &[Int(1)])]).await.unwrap();
    }
    let find = |number| vec![sql("select from t where n = $1", &[Int(number)])];
    db.read(find(1)).await.unwrap();
    let old = db.begin_read().await.unwrap();
    cluster.sql("alter table t alter n type bigint");
    assert_eq!(stream.end().await, Error::SchemaChanged);
    let _stream = Follower::start(&db, &["t"]).await;
    assert!(old.finish().await.is_err());
    db.read(find(i64::MAX)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_locked_table_does_not_keep_a_connection() {
    testkit::needs!("postgres");
    let (cluster, db) = start(TABLE);
    let _stream = Follower::start(&db, &["t"]).await;
    let description = db.describe("table t").await.unwrap();
    select(&db, "table t").await.unwrap();
    let pid = select(&db, PID).await.unwrap();
    let _session = Session::begin(&cluster, "lock t");
    for query in ["table t", "select n from t"] {
        assert_eq!(select(&db, query).await, Err(Error::Locked));
    }
    assert_eq!(db.describe("table t").await, Err(Error::Locked));
    assert_eq!(
        db.reads(&database::Session::default(), "table t", &description)
            .await,
        Err(Error::Locked)
    );
    assert_eq!(select(&db, PID).await, Ok(pid));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_read_with_definitions_that_a_migration_has_replaced() {
    testkit::needs!("postgres");
    let (cluster, db) = start(&format!(
        "{TABLE}; create table secrets (id int primary key); create view v as select id from t;
        create function f() returns int return 1"
    ));
    for migration in [
        "create or replace view v as select id from secrets",
        "alter table t enable row level security",
        "create or replace function f() returns int return 2",
    ] {
        let mut stream = Follower::start(&db, &["t", "v", "f"]).await;
        cluster.sql("truncate t");
        select(&db, "select f() from v").await.unwrap();
        // Its snapshot has the old definitions, but Postgres runs the query with the new ones.
        let mut transaction = db.begin_read().await.unwrap();
        cluster.sql(migration);
        let query = sql("select f() from v", &[]);
        transaction.run(vec![query], 1000).await.unwrap();
        assert!(db.sync().await.is_err(), "{migration}");
        assert!(transaction.finish().await.is_err(), "{migration}");
        assert_eq!(stream.end().await, Error::SchemaChanged);
    }
}
