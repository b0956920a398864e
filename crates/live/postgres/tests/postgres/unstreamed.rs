//! Changes that Postgres does not stream are noticed without the monitor, which these tests pause.

use std::sync::Arc;
use std::time::Duration;

use database::{Error, Options};
use postgres::Postgres;
use testkit::postgres::Cluster;
use testkit::process::wait_for;

use crate::fixture::*;

/// Follows `names`, and keeps the monitor from its next sample until the session is dropped.
async fn follow_unmonitored(
    cluster: &Cluster,
    names: &[&str],
) -> (Arc<Postgres>, Follower, Session) {
    let options = Options {
        timeout: Duration::from_secs(600),
        ..Options::default()
    };
    let db = Arc::new(Postgres::new(&cluster.url(), options).unwrap());
    let stream = Follower::start(&db, names).await;
    // A connection reads `pg_replication_slots` only in its first transaction.
    select(&db, "table t").await.unwrap();
    let lock = "set allow_system_table_mods = on;
        alter view pg_replication_slots set (security_barrier)";
    let session = Session::begin(cluster, lock);
    wait_until(cluster, "exists (select from pg_locks where not granted)");
    (db, stream, session)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_fails_if_the_stream_lacks_a_part_of_its_snapshot() {
    testkit::needs!("postgres");
    let (cluster, _) = start(TABLE);
    cluster.sql("create table owners (id int primary key); insert into t values (1, 0), (2, 0)");
    for change in [
        "drop table t",
        "drop table t; alter publication tidings add table t where (id = 1)",
        "set (publish = 'insert')",
    ] {
        let (db, _stream, _pause) = follow_unmonitored(&cluster, &["t", "owners"]).await;
        cluster.sql(&format!("alter publication tidings {change}"));
        cluster.sql("update t set n = n + 1 where id = 2");
        let join = "select * from t left join owners using (id)";
        assert_mentions(&select(&db, join).await.unwrap_err(), "publication");
        cluster.sql("drop publication tidings");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_row_is_read_or_streamed_after_a_role_has_lost_a_privilege() {
    testkit::needs!("postgres");
    let (cluster, _) = start(TABLE);
    cluster.sql(
        "create role staff; create role managers in role staff;
        create role app bypassrls in role managers; alter table t enable row level security",
    );
    for change in ["alter role app nobypassrls", "revoke staff from managers"] {
        let names = ["t", "access of role app"];
        let (db, _stream, _pause) = follow_unmonitored(&cluster, &names).await;
        cluster.sql(change);
        assert_eq!(select(&db, "table t").await, Err(Error::SchemaChanged));
    }

    let names = ["t", "access of role app"];
    let (_db, mut stream, _pause) = follow_unmonitored(&cluster, &names).await;
    // Postgres describes a table before its first change, which has the schema checked anyway.
    cluster.sql("insert into t values (1)");
    let count = || stream.log.commits.lock().unwrap().len();
    wait_for("the commit", || count() == 1);
    cluster.sql("alter role app bypassrls");
    cluster.sql("insert into t values (2)");
    assert_eq!(stream.end().await, Error::SchemaChanged);
    assert_eq!(stream.log.commits.lock().unwrap().len(), 1);
}
