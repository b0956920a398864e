//! The guarantees and limits of reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use database::Value::{Float, Int};
use database::{Database, Error, Mutations, Options, Write};
use postgres::Postgres;
use testkit::process::wait_for;

use crate::fixture::*;

async fn write_randomly(db: Arc<Postgres>, seed: u64) {
    let mut random = random(seed);
    for _ in 0..150 {
        let text = [
            "insert into t values ($1, $2) on conflict (id) do update set n = t.n + 1",
            "insert into t values ($1, $2) on conflict do nothing",
            "update t set id = $2 + 20 where id = $1",
            "delete from t where id = $1 + $2::int",
        ][random(4)];
        let mode = format!("set local synchronous_commit = {}", random(2));
        let params = [random(20), random(20)].map(|it| Int(it as i64));
        let statements = vec![sql(&mode, &[]), sql(text, &params)];
        let write = Write {
            key: None,
            session: None,
            guard: None,
            statements,
            required: Vec::new(),
            outbox: None,
            render: Box::new(|_, _| String::new()),
        };
        assert!(matches!(
            db.write(write).await,
            Ok(_) | Err(Error::Constraint(_))
        ));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_snapshot_equals_the_commits_that_it_includes() {
    testkit::needs!("postgres");
    let (_cluster, db) = start(TABLE);
    let stream = Follower::start(&db, &["t"]).await;
    let writers = [1, 2, 3].map(|seed| tokio::spawn(write_randomly(db.clone(), seed)));
    let mut is_done = false;
    while !is_done {
        is_done = writers.iter().all(|it| it.is_finished());
        let delivered = stream.log.commits.lock().unwrap().len();
        let snapshot = db
            .read(vec![sql("table t order by id", &[])])
            .await
            .unwrap();
        let mut model = BTreeMap::new();
        for (index, commit) in stream.log.commits.lock().unwrap().iter().enumerate() {
            let is_included = snapshot.visibility.includes(commit.seq, commit.xid);
            assert!(is_included || index >= delivered);
            for change in commit.changes.iter().filter(|_| is_included) {
                assert!(
                    change
                        .old_key
                        .iter()
                        .all(|key| model.remove(&key[0]).is_some())
                );
                model.extend(change.row.clone().map(|row| (row[0].clone(), row)));
            }
        }
        assert_eq!(snapshot.results[0], Vec::from_iter(model.into_values()));
    }
    for writer in writers {
        writer.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_handle_unflushed_truncated_and_invisible_writes() {
    testkit::needs!("postgres");
    let (mut cluster, db) = start(TABLE);
    cluster.sql("insert into t values (0)");
    delay_visibility(&mut cluster, "autovacuum = off\nwal_writer_delay = 10s");
    let stream = Follower::start(&db, &["t"]).await;

    let mut session = Session::begin(&cluster, "insert into t values (1)");
    assert_eq!(select(&db, "table t").await.unwrap().len(), 1);
    session.send("rollback");
    wait_for_read_without_a_write(&db).await;

    // A snapshot in which the schema has been checked ends in another way.
    for is_checked in [false, true] {
        cluster.sql("update t set n = 1");
        if is_checked {
            db.sync().await.unwrap();
        }
        let mut transaction = db.begin_read().await.unwrap();
        cluster.sql("truncate t; insert into t values (2), (3)");
        transaction
            .run(vec![sql("table t", &[])], 1000)
            .await
            .unwrap();
        assert_mentions(&transaction.finish().await.unwrap_err(), "truncated");
        assert_eq!(select(&db, "table t").await.unwrap().len(), 2);
    }

    let options = Options {
        timeout: Duration::from_secs(1),
        ..Options::default()
    };
    let impatient = Arc::new(Postgres::new(&cluster.url(), options).unwrap());
    let second = Follower::start(&impatient, &["t"]).await;
    session.send("set client_min_messages = error");
    session.send("set synchronous_commit = on; insert into t values (4)");
    for (stream, count) in [(&stream, 5), (&second, 1)] {
        wait_for("the commit", || {
            stream.log.commits.lock().unwrap().len() == count
        });
    }
    let (rows, ()) = tokio::join!(select(&db, "table t"), async {
        assert_mentions(
            &select(&impatient, "table t").await.unwrap_err(),
            "not visible",
        );
        cluster.sql(&format!("select pg_cancel_backend({})", session.pid));
    });
    assert_eq!(rows.unwrap().len(), 3);
    assert_eq!(
        select(&impatient, "select pg_sleep(60)").await,
        Err(Error::Timeout)
    );
}

/// Postgres writes some WAL by itself, after which one flush is legitimate.
async fn wait_for_read_without_a_write(db: &Postgres) {
    for _ in 0..10 {
        let before = db.sync().await;
        select(db, "table t").await.unwrap();
        if db.sync().await == before {
            return;
        }
    }
    panic!("reads write to an idle database");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parameters_and_limits() {
    testkit::needs!("postgres");
    let (_cluster, db) = start(TABLE);
    assert_mentions(&select(&db, "select 1").await.unwrap_err(), "not running");
    let _stream = Follower::start(&db, &["t"]).await;
    let params = [Int(1), Float(f64::INFINITY), "{1,2}".into(), "'; \\".into()];
    let echo = sql("select $1::bool, $2::float8, $3::int[], $4::text", &params);
    assert_eq!(
        *db.read(vec![echo.clone()]).await.unwrap().results[0][0],
        params
    );
    for (kind, value) in [
        ("uuid", "$9"),
        ("int2", "99999"),
        ("text", "\0"),
        ("json", "{$7"),
    ] {
        let bad = sql(
            &format!("select $1::int, $2::{kind}"),
            &[Int(1), value.into()],
        );
        let error = db.read(vec![echo.clone(), bad]).await.unwrap_err();
        assert!(
            matches!(
                error,
                Error::Parameter {
                    statement: 1,
                    index: 1,
                    ..
                }
            ),
            "{error:?}"
        );
    }
    for text in [
        "select repeat('x', 17000000)",
        "select repeat('x', 99999), generate_series(1, 1e9)",
    ] {
        assert_eq!(select(&db, text).await, Err(Error::TooLarge));
    }
    for text in ["select 1 / 0", "delete from t", "select 1; select 2"] {
        assert!(
            matches!(select(&db, text).await, Err(Error::Sql(_))),
            "{text}"
        );
    }
    // More than the socket buffers hold, in both directions.
    let large = sql("select $1::text", &["x".repeat(4 << 20).as_str().into()]);
    assert_eq!(db.read(vec![large; 6]).await.unwrap().results.len(), 6);
}
