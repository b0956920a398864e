//! Transactions that Postgres streams while they run.

use std::sync::Arc;

use bus::{Bus, Config};
use database::Value::Int;
use database::{Commit, Database, Error, Options, TableId, Value};
use postgres::Postgres;
use testkit::nats::Nats;
use testkit::postgres::Cluster;

use crate::fixture::*;

/// `later` is published, but not captured at first. `audit` is neither.
const SCHEMA: &str = "
    create table t (id int primary key, n int);
    create table saved (id int primary key);
    create table later (id int primary key);
    create table migrated (id int primary key);
    create table audit (id int);
    create publication tidings for table later;
    alter role postgres set logical_decoding_work_mem = '64kB'";

const TABLES: [&str; 4] = ["t", "saved", "migrated", "later"];

/// Fills more than one block.
const FILL: &str = "insert into audit select generate_series(1, 1000)";

fn keys(commit: &Commit) -> Vec<(TableId, Value)> {
    let changes = commit.changes.iter();
    changes
        .map(|change| (change.table, change.row.as_ref().unwrap()[0].clone()))
        .collect()
}

/// Commits `session`, and returns the only commit that this causes.
async fn commit(session: &mut Session, stream: &Follower) -> Commit {
    session.run("commit");
    stream.commit("select").await
}

/// Returns the stream that runs at the end.
async fn interleave(cluster: &Cluster, db: &Arc<Postgres>) -> Follower {
    let mut stream = Follower::start(db, &TABLES[..3]).await;
    let [t, saved, _, later] = TABLES.map(|name| stream.id(name));
    let script = format!("insert into t values (1); insert into later values (1); {FILL}");
    let mut large = Session::begin(cluster, &script);
    let mut aborted = Session::begin(cluster, &format!("insert into t values (2); {FILL}"));
    let small = stream.commit("insert into t values (3)").await;
    assert_eq!(keys(&small), [(t, Int(3))]);
    wait_until(cluster, "stream_txns >= 2 from pg_stat_replication_slots");

    // The open transactions outlast a wider capture and a migration.
    db.extend(capture(db, &TABLES).await).await.unwrap();
    cluster.sql("alter table migrated add n int");
    assert_eq!(stream.end().await, Error::SchemaChanged);
    let stream = Follower::start(db, &TABLES).await;
    aborted.run("rollback");
    large.run(&format!(
        "savepoint s; insert into saved values (1); {FILL}; rollback to s; release s;
        insert into t values (4); insert into migrated values (1)"
    ));
    let large = commit(&mut large, &stream).await;
    let migrated = stream.id("migrated");
    assert_eq!(
        keys(&large),
        [
            (t, Int(1)),
            (later, Int(1)),
            (t, Int(4)),
            (migrated, Int(1))
        ]
    );
    // Postgres 18 can skip a subtransaction that has already aborted.
    assert!(large.invalidated.is_subset(&[saved].into()));

    // Postgres has described this table only in the streamed transaction.
    let small = stream.commit("insert into migrated values (2)").await;
    assert_eq!(keys(&small), [(migrated, Int(2))]);
    let spilled = cluster.sql("select spill_bytes from pg_stat_replication_slots");
    assert_eq!(spilled, "0");
    stream
}

/// DDL has no effect before its commit, and then ends the stream before a row is delivered.
async fn migrate(cluster: &Cluster, mut stream: Follower) {
    let script = format!(
        "insert into later values (7); alter table later add n int;
        insert into later values (8, 8); {FILL}"
    );
    let mut aborted = Session::begin(cluster, &script);
    stream.commit("insert into t values (7)").await;
    aborted.run("rollback");
    let small = stream.commit("insert into later values (9)").await;
    assert_eq!(keys(&small), [(stream.id("later"), Int(9))]);
    Session::begin(cluster, &script).run("commit");
    assert_eq!(stream.end().await, Error::SchemaChanged);
    assert_eq!(*stream.log.commits.lock().unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_delivers_only_what_streamed_transactions_commit() {
    testkit::needs!("postgres");
    let (cluster, db) = start(SCHEMA);
    let stream = interleave(&cluster, &db).await;
    migrate(&cluster, stream).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_does_too_even_if_its_leader_changes_meanwhile() {
    testkit::needs!("nats", "postgres");
    let (cluster, _) = start(SCHEMA);
    let nats = Nats::start(1);
    let config = Config {
        url: nats.url(),
        name: "streamed".into(),
        ..Config::default()
    };
    let bus = Bus::connect(&config).await.unwrap();
    let db = Postgres::new(&cluster.url(), Options::default()).unwrap();
    let db = Arc::new(db.join(&bus).await.unwrap());
    let lead = || {
        let db = db.clone();
        tokio::spawn(async move { db.lead().await })
    };
    let leader = lead();
    let stream = interleave(&cluster, &db).await;

    // The next sender spills what the slot has confirmed, and then omits the savepoint's rollback.
    let mut large = Session::begin(
        &cluster,
        "insert into t values (5); savepoint s; insert into saved select generate_series(1, 5000)",
    );
    stream.commit("insert into t values (6)").await;
    let end = cluster.sql("select pg_current_wal_lsn()");
    let is_confirmed = format!("confirmed_flush_lsn >= '{end}' from pg_replication_slots");
    wait_until(&cluster, &is_confirmed);
    let sender = cluster.sql("select active_pid from pg_replication_slots");
    leader.abort();
    let leader = lead();
    let is_replaced = format!("active_pid <> {sender} from pg_replication_slots");
    wait_until(&cluster, &is_replaced);
    large.run("insert into saved values (0); rollback to s");
    let large = commit(&mut large, &stream).await;
    assert_eq!(keys(&large), [(stream.id("t"), Int(5))]);

    migrate(&cluster, stream).await;
    leader.abort();
}
