//! Changes that Postgres does not stream are noticed without the monitor, which these tests pause.

use std::sync::Arc;
use std::time::Duration;

use database::Options;
use postgres::Postgres;
use testkit::postgres::Cluster;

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
