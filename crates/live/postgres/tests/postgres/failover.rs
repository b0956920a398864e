//! Only what the primary shows is delivered, by one server and by a cluster.

use std::sync::Arc;
use std::time::Duration;

use bus::{Bus, Config};
use database::Value::Int;
use database::{Database, Error, Mutations, Options};
use postgres::Postgres;
use testkit::nats::Nats;
use testkit::postgres::Cluster;
use testkit::process::wait_for;

use crate::fixture::*;
use crate::writes::write;

/// A standby that streams from `primary`, with the name `standby`.
fn standby_of(primary: &Cluster) -> Cluster {
    let mut standby = primary.standby();
    let source = format!("{}?application_name=standby", primary.url());
    let settings = format!("primary_conninfo = '{source}'");
    standby.write_file("postgresql.auto.conf", &settings);
    standby.restart();
    standby
}

/// A single server, and the only node of a cluster.
async fn server_and_node(url: &str, nats: &Nats) -> [Arc<Postgres>; 2] {
    let options = Options {
        timeout: Duration::from_secs(60),
        ..Options::default()
    };
    let config = Config {
        url: nats.url(),
        name: "failover".into(),
        ..Config::default()
    };
    let bus = Bus::connect(&config).await.unwrap();
    let [server, node] = [(); 2].map(|()| Postgres::new(url, options).unwrap());
    let node = Arc::new(node.join(&bus).await.unwrap());
    let leader = node.clone();
    tokio::spawn(async move { leader.lead().await });
    [Arc::new(server), node]
}

fn set(cluster: &Cluster, name: &str, value: &str) {
    cluster.sql(&format!("alter system set {name} = '{value}'"));
    cluster.sql("select pg_reload_conf()");
    wait_until(cluster, &format!("current_setting('{name}') = '{value}'"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_is_not_delivered_before_the_synchronous_standby_has_it() {
    testkit::needs!("nats", "postgres");
    let (primary, _) = start(TABLE);
    let mut standby = standby_of(&primary);
    set(&primary, "synchronous_standby_names", "standby");
    let nats = Nats::start(1);
    let servers = server_and_node(&primary.url(), &nats).await;
    let mut streams = Vec::new();
    for db in &servers {
        streams.push(Follower::start(db, &["t"]).await);
        wait_for("the stream", || db.health().polling_cause.is_none());
    }
    primary.sql("insert into t values (1, 1)");
    for stream in &streams {
        assert_eq!(stream.commit("").await.changes.len(), 1);
    }

    standby.stop();
    let mut writer = Session::begin(&primary, "update t set n = 2");
    writer.send("commit");
    let waits = "exists (select from pg_stat_activity where wait_event = 'SyncRep')";
    wait_until(&primary, waits);
    for (db, stream) in servers.iter().zip(&streams) {
        // A sync cannot return before the stream has come to the commit.
        db.sync().await.unwrap();
        assert_eq!(*stream.log.commits.lock().unwrap(), []);
        let rows = select(db, "select n from t").await;
        assert_eq!(rows, Ok(vec![[Int(1)].into()]));
    }

    let positions = Vec::from_iter(streams.iter().map(Follower::position));
    standby.restart();
    wait_until(&primary, "n = 2 from t");
    for ((db, stream), before) in servers.iter().zip(&streams).zip(positions) {
        let rows = select(db, "select n from t").await;
        assert_eq!(rows, Ok(vec![[Int(2)].into()]));
        assert!(stream.position() > before);
        wait_for("the stream", || db.health().polling_cause.is_none());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_and_writes_move_to_a_promoted_standby() {
    testkit::needs!("nats", "postgres");
    for is_former_writable in [false, true] {
        let (former, _) = start(TABLE);
        let promoted = standby_of(&former);
        // With the standby first, only new connections move, as behind a proxy.
        let [first, second] = match is_former_writable {
            true => [promoted.port(), former.port()],
            false => [former.port(), promoted.port()],
        };
        let url = format!("postgres://postgres@127.0.0.1:{first},127.0.0.1:{second}");
        let nats = Nats::start(1);
        let servers = server_and_node(&url, &nats).await;
        let mut streams = Vec::new();
        for db in &servers {
            streams.push(Follower::start(db, &["t"]).await);
            db.write(write("before", "select")).await.unwrap();
        }

        promoted.sql("select pg_promote()");
        if !is_former_writable {
            set(&former, "default_transaction_read_only", "on");
        }
        for stream in &mut streams {
            assert!(matches!(stream.end().await, Error::Unavailable(_)));
        }
        wait_until(&promoted, "bool_or(active) from pg_replication_slots");
        for (id, (db, old)) in servers.iter().zip(&streams).enumerate() {
            let stream = Follower::start(db, &["t"]).await;
            assert_ne!(stream.position().0, old.position().0);
            let insert = format!("insert into t values ({id})");
            db.write(write(&insert, &insert)).await.unwrap();
            assert_eq!(select(db, "table t").await.unwrap().len(), id + 1);
        }
        assert_eq!(promoted.sql("select count(*) from t"), "2");
        assert_eq!(former.sql("select count(*) from t"), "0");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_server_is_followed_only_on_request() {
    testkit::needs!("postgres");
    let (cluster, db) = start(TABLE);
    cluster.sql("create user reader superuser");
    cluster.sql("alter role reader set default_transaction_read_only = on");
    let mut stream = Follower::start(&db, &["t"]).await;
    let reader = open(&cluster.url().replace("postgres@", "reader@"));
    drop(Follower::start(&reader, &["t"]).await);

    set(&cluster, "default_transaction_read_only", "on");
    let line = "target_session_attrs=any";
    assert_mentions(&stream.end().await, line);
    assert_mentions(&Follower::spawn(&db, &["t"]).await.end().await, line);
    let accepting = open(&format!("{}?{line}", cluster.url()));
    let _stream = Follower::start(&accepting, &["t"]).await;
    assert_eq!(select(&accepting, "table t").await, Ok(vec![]));
}
