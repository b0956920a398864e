//! What the change stream delivers, and what ends it.

use std::sync::Arc;

use database::Value::{Int, Unchanged};
use database::{Database, Error, Options};
use postgres::Postgres;
use testkit::process::wait_for;

use crate::fixture::*;

const PARTITIONS: &str = "
    create table p (id int primary key, n int) partition by range (id);
    create table low partition of p for values from (0) to (10);
    create table high (n int, id int primary key);
    alter table p attach partition high for values from (10) to (20)";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streamed_values_equal_selected_values() {
    testkit::needs!("postgres");
    let (cluster, db) = start(
        "create domain positive as int check (value > 0);
        create table v (id positive primary key, a bool, b real, c float8, d numeric, e bytea,
            f timestamptz, g interval, h text[], i jsonb, j char(3), k float8, l text);
        alter role postgres set datestyle = 'German';
        alter role postgres set timezone = 'Etc/GMT-9';
        alter role postgres set extra_float_digits = -5;
        alter role postgres set bytea_output = 'escape';
        create table big (id text primary key, body text, n int,
            twice int generated always as (n * 2) stored);
        alter table big alter id set storage external, alter body set storage external",
    );
    let stream = Follower::start(&db, &["v", "big"]).await;
    let insert = r"insert into v values (1, true, 0.1, pi(), 1.10, '\x00ff', '2020-01-02 09:00',
        '1 day', '{é,NULL}', '[1]', 'a', '-Infinity', null)";
    let row = stream.commit(insert).await.changes.remove(0).row.unwrap();
    assert_eq!(row, select(&db, "table v").await.unwrap()[0]);
    assert_eq!(row[..2], [Int(1), Int(1)]);
    assert_eq!(row[3], database::Value::Float(std::f64::consts::PI));
    assert_eq!(
        row[4..7],
        ["1.10", r"\x00ff", "2020-01-02 00:00:00+00"].map(Into::into)
    );

    let key = database::Value::from(&*"k".repeat(2500));
    stream
        .commit("insert into big values (repeat('k', 2500), repeat('b', 200000), 1)")
        .await;
    for (set, id) in [("n = 2", key.clone()), ("id = 'new'", "new".into())] {
        let change = stream
            .commit(&format!("update big set {set}"))
            .await
            .changes
            .remove(0);
        assert_eq!(change.old_key, Some([key.clone()].into()));
        assert_eq!(change.old_row, None);
        assert_eq!(change.row, Some([id, Unchanged, Int(2), Unchanged].into()));
    }
    cluster.sql("alter table v replica identity full, set (toast_tuple_target = 128)");
    stream.commit("update v set l = repeat('x', 1000000)").await;
    let previous = select(&db, "table v").await.unwrap().pop();
    let change = stream.commit("update v set id = 2").await.changes.remove(0);
    assert_eq!(change.old_key, Some([Int(1)].into()));
    assert!(change.old_row == previous);
    assert!(change.row == select(&db, "table v").await.unwrap().pop());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_truncation_and_large_transactions() {
    testkit::needs!("postgres");
    let (cluster, _) = start(PARTITIONS);
    cluster.sql(
        "create table parent (id int primary key);
        create table child (extra int primary key) inherits (parent);
        create table wide (id serial primary key, body text)",
    );
    let options = Options {
        transaction_bytes: 10_000,
        ..Options::default()
    };
    let db = Arc::new(Postgres::new(&cluster.url(), options).unwrap());
    let stream = Follower::start(&db, &["p", "high", "parent", "wide"]).await;
    let [p, high, parent, wide] = ["p", "high", "parent", "wide"].map(|it| stream.id(it));
    stream.commit("insert into p values (1, 7)").await;
    let moved = stream.commit("update p set id = 11").await.changes;
    assert_eq!(
        Vec::from_iter(moved.into_iter().map(|it| (it.table, it.row))),
        [
            (p, None),
            (high, Some([Int(7), Int(11)].into())),
            (p, Some([Int(11), Int(7)].into()))
        ]
    );
    for (script, expected) in [
        ("truncate low", vec![p]),
        ("truncate p, wide", vec![high, p, wide]),
        ("insert into child values (1, 2)", vec![parent]),
    ] {
        assert_eq!(
            Vec::from_iter(stream.commit(script).await.invalidated),
            expected
        );
    }
    for rows in ["generate_series(1, 20000)", "repeat('x', 3000000)"] {
        let script = format!(
            "insert into low values (1); insert into wide (body) select {rows}; delete from low"
        );
        let commit = stream.commit(&script).await;
        assert_eq!(
            (commit.changes.len(), commit.invalidated),
            (2, [wide].into())
        );
    }
    cluster.sql("vacuum full analyze");
    assert!(stream.capture.is_current(&db.catalog().await.unwrap()));

    // Changes to other tables must not accumulate WAL.
    cluster.sql("create table other as select 1");
    let end = cluster.sql("select pg_current_wal_lsn()");
    wait_until(
        &cluster,
        &format!("confirmed_flush_lsn >= '{end}' from pg_replication_slots"),
    );
    wait_for("a sample", || db.health().retained_wal_bytes > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schema_changes_end_the_stream() {
    testkit::needs!("postgres");
    let (cluster, db) = start(PARTITIONS);
    cluster.sql(TABLE);
    cluster.sql("create type mood as enum ('a'); create view v as select 1 as n");
    for script in [
        "alter table t add m mood; insert into t values (1, 1)",
        "alter table t alter n type int using n + 1",
        "alter type mood rename value 'a' to 'b'",
        "create or replace view v as select 2 as n",
        "create table later (id int primary key)",
        "drop table later; create table later (id int primary key)",
        "alter table p detach partition high",
        "alter table p attach partition high default; insert into p values (11)",
        "alter table t drop constraint t_pkey; alter table low replica identity nothing",
    ] {
        let mut stream = Follower::start(&db, &["t", "p", "v", "later"]).await;
        cluster.sql(script);
        assert_eq!(stream.end().await, Error::SchemaChanged, "{script}");
        assert!(
            !stream.capture.is_current(&db.catalog().await.unwrap()),
            "{script}"
        );
        assert_eq!(*stream.log.commits.lock().unwrap(), []);
    }
    assert_eq!(
        db.execute("update t set n = 0; update p set n = 0").await,
        Ok(2)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_stream_recovers_from_each_interruption() {
    testkit::needs!("postgres");
    let (mut cluster, db) = start(TABLE);
    let mut stream = Follower::start(&db, &["t"]).await;
    for script in [
        Some("select pg_terminate_backend(active_pid) from pg_replication_slots"),
        Some("drop publication tidings"),
        Some("alter publication tidings set (publish = 'update')"),
        Some("alter publication tidings drop table t; alter publication tidings add table t"),
        None,
    ] {
        match script {
            Some(script) => drop(cluster.sql(script)),
            None => cluster.restart(),
        }
        assert!(
            matches!(stream.end().await, Error::Unavailable(_)),
            "{script:?}"
        );
        assert_mentions(&db.sync().await.unwrap_err(), "not running");
        let (history, seq) = stream.position();
        stream = Follower::start(&db, &["t"]).await;
        assert!(stream.position().0 == history && stream.position().1 > seq);
        assert_eq!(
            stream
                .commit("insert into t values (1); delete from t")
                .await
                .changes
                .len(),
            2
        );
    }

    let standby = cluster.standby();
    let replica = open(&standby.url());
    assert_mentions(
        &Follower::spawn(&replica, &["t"]).await.end().await,
        "standby",
    );
    let (first, second) = (standby.port(), cluster.port());
    let both = open(&format!(
        "postgres://postgres@127.0.0.1:{first},127.0.0.1:{second}"
    ));
    assert_eq!(both.execute("delete from t").await, Ok(0));
    standby.sql("select pg_promote()");
    assert_ne!(
        Follower::start(&replica, &["t"]).await.position().0,
        stream.position().0
    );
    let mixed = Postgres::new(&cluster.url(), Options::default()).unwrap();
    let mixed = Arc::new(mixed.with_replication_url(&standby.url()).unwrap());
    assert_mentions(
        &Follower::spawn(&mixed, &["t"]).await.end().await,
        "different databases",
    );

    assert_eq!(db.uninstall().await.unwrap().len(), 4);
    stream.end().await;
    assert_eq!(db.uninstall().await, Ok(vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_starts_wait_for_an_earlier_writer() {
    testkit::needs!("postgres");
    let (cluster, db) = start(TABLE);
    let mut writer = Session::begin(&cluster, "insert into t values (1)");
    let other = open(&cluster.url());
    let (stream, abandoned) = tokio::join!(
        Follower::spawn(&db, &["t"]),
        Follower::spawn(&other, &["t"])
    );
    for db in [&db, &other] {
        wait_for("the blocker", || {
            db.health()
                .waiting_for
                .is_some_and(|it| it.ends_with(&writer.pid))
        });
    }
    drop(abandoned);
    wait_until(&cluster, "count(*) = 1 from pg_replication_slots");
    writer.send("commit");
    wait_for("the stream", || {
        let health = db.health();
        stream.position().1 > 0 && health.waiting_for.is_none() && health.polling_cause.is_none()
    });
    assert_eq!(select(&db, "table t").await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_rows_follow_the_identity_of_each_partition() {
    testkit::needs!("postgres");
    let (cluster, db) = start(PARTITIONS);
    cluster.sql("alter table p replica identity full; alter table high replica identity full");
    cluster.sql("insert into p values (1, 7), (11, 8)");
    let stream = Follower::start(&db, &["p"]).await;
    let changes = stream.commit("delete from p").await.changes;
    assert_eq!(changes[0].old_row, None);
    assert_eq!(changes[1].old_row, Some([Int(11), Int(8)].into()));
}
