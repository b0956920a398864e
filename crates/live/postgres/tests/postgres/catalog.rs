//! Types, unsupported tables, privileges and settings.

use database::Comparison::{self, Equality, Order};
use database::{Database, Error, Type};

use crate::fixture::*;

const TYPES: &[(&str, Type, Comparison)] = &[
    ("flag", Type::Bool, Order),
    ("varchar(3)", Type::Text, Order),
    ("text collate \"en-x-icu\"", Type::Text, Equality),
    ("text collate loose", Type::Text, Comparison::None),
    ("char(3)", Type::Text, Comparison::None),
    ("citext", Type::Text, Comparison::None),
    ("real", Type::Float, Comparison::None),
    ("numeric", Type::Other, Comparison::None),
    ("jsonb", Type::Json, Comparison::None),
    ("int[]", Type::Array, Comparison::None),
    ("mood", Type::Enum, Equality),
    ("uuid", Type::Uuid, Order),
    ("date", Type::Time, Order),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn types_keys_and_problems() {
    testkit::needs!("postgres");
    let (cluster, db) = start(
        "create extension citext; create domain flag as bool; create type mood as enum ('a');
        create collation loose (provider = icu, locale = 'und', deterministic = false);
        create function lookup() returns int stable return 1;
        create table keyed (gone int, a int, b int, c int, primary key (b, a) include (c));
        alter table keyed drop gone;
        create table keyless (a int);
        create table deferred (a int primary key deferrable);
        create unlogged table unlogged (a int primary key);
        create access method other type table handler heap_tableam_handler;
        create table columnar (a int primary key) using other;
        create materialized view stored as select 1 as a;
        create table whole (a int); alter table whole replica identity full;
        create table computed (a int, b int generated always as (a) stored);
        alter table computed replica identity full",
    );
    let columns = Vec::from_iter(
        TYPES
            .iter()
            .zip(0..)
            .map(|(it, n)| format!("c{n} {}", it.0)),
    );
    cluster.sql(&format!("create table typed ({})", columns.join(",")));
    let names = [
        "keyed", "keyless", "deferred", "unlogged", "columnar", "whole", "computed",
    ];
    let stream = Follower::start(&db, &names).await;
    let catalog = &stream.capture.catalog;
    let table = |name| &catalog.tables[stream.id(name)];
    let described = db
        .describe("select * from typed where c0 = $1::flag")
        .await
        .unwrap();
    assert_eq!(described.params, [Type::Bool]);
    for (index, &(name, kind, comparison)) in TYPES.iter().enumerate() {
        let column = &table("typed").columns[index];
        assert_eq!(
            (column.kind, column.comparison),
            (kind, comparison),
            "{name}"
        );
        assert_eq!(described.columns[index].1, kind);
    }
    assert_mentions(&db.describe("select absent").await.unwrap_err(), "absent");
    let volatile =
        ["random", "lookup", "to_char"].map(|it| catalog.volatile_functions.contains(it));
    assert_eq!(volatile, [true, true, false]);
    assert_eq!(table("keyed").key, [1, 0]);
    for name in ["keyless", "deferred", "unlogged", "columnar", "stored"] {
        assert_mentions(table(name).problem.as_ref().unwrap(), name);
    }
    for name in names {
        cluster.sql(&format!("update {name} set a = 1"));
    }
    let commit = stream.commit("insert into whole values (1)").await;
    assert_eq!(commit.invalidated, [stream.id("whole")].into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_encodings_and_locales_do_not_sort_by_bytes() {
    testkit::needs!("postgres");
    let (cluster, _) = start("");
    for (name, options) in [
        ("latin", "encoding 'LATIN9'"),
        ("icu", "locale_provider icu icu_locale 'en'"),
    ] {
        cluster.sql(&format!(
            "create database {name} template template0 {options}"
        ));
        let db = open(&format!("{}?dbname={name}", cluster.url()));
        db.execute("create table t (a text primary key)")
            .await
            .unwrap();
        let stream = Follower::start(&db, &["t"]).await;
        assert_eq!(
            stream.capture.catalog.tables[0].columns[0].comparison,
            Equality
        );
        let commit = stream.commit("insert into t values ('€')").await;
        assert_eq!(commit.changes[0].row, Some(["€".into()].into()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_suggested_statements_fix_missing_privileges() {
    testkit::needs!("postgres");
    let (mut cluster, _) = start(TABLE);
    cluster.sql("create role app login; alter table t enable row level security");
    let db = open(&format!("{}?user=app", cluster.url()));
    let fix = |problem: &str| cluster.sql(problem.split_once("run: ").expect(problem).1);
    for expected in ["GRANT SELECT", "BYPASSRLS"] {
        let problem = db.catalog().await.unwrap().tables[0]
            .problem
            .clone()
            .unwrap();
        assert_mentions(&problem, expected);
        fix(&problem);
    }
    let capture = capture(&db, &["t"]).await;
    let problems = db.diagnose(&capture).await.unwrap();
    assert_eq!(problems.len(), 2);
    for problem in problems {
        assert_eq!(
            Follower::spawn(&db, &["t"]).await.end().await,
            Error::Setup(problem.clone())
        );
        fix(&problem);
    }
    assert_eq!(db.diagnose(&capture).await, Ok(vec![]));
    cluster.sql(
        "alter role app nobypassrls; alter table t disable row level security;
        create table private (); grant select on private to app;
        alter table private enable row level security",
    );
    let _stream = Follower::start(&db, &["t"]).await;
    assert_eq!(select(&db, "table t").await, Ok(vec![]));
    assert_mentions(
        &select(&db, "table private").await.unwrap_err(),
        "row-level security",
    );

    cluster.sql("alter publication tidings set table t where (id > 0)");
    let settings =
        "wal_level = replica\nmax_replication_slots = 0\nsynchronous_standby_names = '*'";
    cluster.write_file("postgresql.auto.conf", settings);
    cluster.restart();
    let capture = crate::fixture::capture(&db, &["t"]).await;
    let problems = db.diagnose(&capture).await.unwrap().join("\n");
    for part in [
        "wal_level",
        "max_replication_slots",
        "synchronous_standby_names",
        "row filter",
    ] {
        assert_mentions(&problems, part);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_end_at_their_first_expression() {
    testkit::needs!("postgres");
    let (cluster, db) = start(TABLE);
    cluster.sql("create index on t (n, id); create index on t (n) include (id)");
    cluster.sql("create index on t (n, abs(n), id); create index on t (abs(n))");
    let table = &db.catalog().await.unwrap().tables[0];
    assert_eq!(
        db.indexes(table).await.unwrap(),
        [&["id"][..], &["n", "id"], &["n"], &["n"]]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_restarts_while_the_table_of_a_view_is_locked() {
    testkit::needs!("postgres");
    let (cluster, db) = start(TABLE);
    cluster.sql("create view kept as select id from t; create view renamed as select n from t");
    let names = ["kept", "renamed", "t"];
    let mut first = Follower::start(&db, &names).await;
    cluster.sql("alter table t rename n to m");
    let mut session = Session::begin(&cluster, "lock t");
    assert_eq!(first.end().await, Error::SchemaChanged);

    let mut second = Follower::start(&db, &names).await;
    let tables = &second.capture.catalog.tables;
    assert_eq!(tables[0], first.capture.catalog.tables[0]);
    assert_eq!(tables[1].problem, Some(Error::Locked.to_string()));
    session.send("rollback");
    assert_eq!(second.end().await, Error::SchemaChanged);
    assert_eq!(db.catalog().await.unwrap().tables[1].problem, None);
}
