//! The catalog, reads, writes and scripts.

use std::time::Duration;

use database::{Comparison, Database, Error, Mutations, Options, Receipt, Type, Write, Written};
use sqlite::Sqlite;

use crate::support::{App, Stream, read, statement};

#[test]
fn opening_a_missing_or_foreign_file_names_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("other.db");
    let error = || {
        Sqlite::open(&path, Options::default())
            .unwrap_err()
            .to_string()
    };
    assert!(error().contains("other.db") && !path.exists());
    std::fs::write(&path, "not a database").unwrap();
    assert!(error().contains("other.db"));
}

#[tokio::test]
async fn the_catalog_follows_declarations() {
    let app = App::new(
        "CREATE TABLE a (k INTEGER PRIMARY KEY, b bool NOT NULL, j json, f double, d decimal,
            t varchar(9) COLLATE NOCASE);
        CREATE VIEW broken AS SELECT * FROM missing;
        CREATE VIRTUAL TABLE search USING fts5 (body);
        CREATE VIEW valid AS SELECT b FROM a;
        CREATE TABLE w (k); CREATE TRIGGER skip AFTER INSERT ON w BEGIN SELECT RAISE (IGNORE); END",
    );
    let tables = app.db.catalog().await.unwrap().tables;
    let problems: Vec<_> = tables.iter().map(|it| it.problem.is_some()).collect();
    assert_eq!(problems, [false, true, true, false, true]);
    let columns = tables[0]
        .columns
        .iter()
        .map(|it| (it.kind, it.is_nullable, it.comparison));
    let expected = [
        (Type::Int, false, Comparison::Order),
        (Type::Bool, false, Comparison::Order),
        (Type::Json, true, Comparison::Order),
        (Type::Float, true, Comparison::Order),
        (Type::Any, true, Comparison::Order),
        (Type::Text, true, Comparison::None),
    ];
    assert_eq!(columns.collect::<Vec<_>>(), expected);
    assert_eq!(tables[3].columns[0].kind, Type::Bool);
}

#[tokio::test]
async fn statements_are_strict_and_bounded() {
    let app = App::new(
        r#"CREATE TABLE t (k); CREATE VIEW legacy AS SELECT "text" AS v FROM t;
        CREATE TRIGGER quoted AFTER INSERT ON t BEGIN SELECT "text"; END"#,
    );
    let db = &app.db;
    let stream = Stream::start(db).await;
    assert_eq!(stream.capture.catalog.tables[0].problem, None);
    assert_eq!(
        db.execute("INSERT INTO t VALUES (1), (2); SELECT 1; -- end")
            .await,
        Ok(2)
    );
    assert!(db.execute("BEGIN; DELETE FROM t").await.is_err());
    for _ in 0..2 {
        let rows = read(db, "SELECT v FROM legacy WHERE sqrt(4) = 2")
            .await
            .unwrap();
        assert_eq!(rows[0][0], "text".into());
        assert!(matches!(
            db.describe(r#"SELECT "typo" FROM t"#).await,
            Err(Error::Sql(_))
        ));
    }
    assert!(read(db, "DELETE FROM t").await.is_err());
    let endless = "WITH n(i) AS (SELECT zeroblob(9999) UNION ALL SELECT i FROM n) SELECT i FROM n";
    assert_eq!(read(db, endless).await, Err(Error::TooLarge));
    let db = app.server(Options {
        timeout: Duration::from_millis(20),
        ..Options::default()
    });
    assert_eq!(db.execute(endless).await.unwrap_err().error, Error::Timeout);
}

#[tokio::test]
async fn a_write_commits_once_with_its_receipt() {
    let app = App::new(
        "CREATE TABLE t (k INTEGER PRIMARY KEY, p REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
    );
    let stream = Stream::start(&app.db).await;
    let write = |is_allowed: bool, parent: i64| {
        app.db.write(Write {
            key: Some(("key".into(), "digest".into())),
            session: None,
            guard: Some(statement(&format!("SELECT 1 WHERE {is_allowed}"))),
            statements: vec![statement(&format!(
                "INSERT INTO t (p) VALUES ({parent}) RETURNING k"
            ))],
            required: Vec::new(),
            outbox: None,
            render: Box::new(|rows, txid| format!("{:?} {txid}", rows.unwrap()[0][0][0])),
        })
    };
    assert_eq!(write(false, 1).await, Ok(Written::Denied));
    assert!(matches!(write(true, 9).await, Err(Error::Constraint(_))));
    let response = format!("Int(1) {}", stream.seq + 1);
    let (first, second) = tokio::join!(write(true, 1), write(true, 1));
    assert_eq!(first, Ok(Written::Applied(response.clone())));
    assert_eq!(
        second,
        Ok(Written::Repeated(Receipt {
            digest: "digest".into(),
            response
        }))
    );
    app.run("UPDATE _tidings_mutations SET expires_at = expires_at - 7 * 86400");
    assert!(matches!(write(true, 1).await, Ok(Written::Applied(_))));
    assert_eq!(app.integer("SELECT count(*) FROM t"), 2);
}

#[tokio::test]
async fn writes_recover_once_a_dropped_log_is_restored() {
    let app = App::new(include_str!("installed-v1.sql"));
    let write = || {
        app.db.write(Write {
            key: None,
            session: None,
            guard: None,
            statements: vec![statement("INSERT INTO t (u) VALUES (1)")],
            required: Vec::new(),
            outbox: None,
            render: Box::new(|_, _| String::new()),
        })
    };
    app.run("DROP TABLE _tidings_changes");
    write().await.unwrap_err();
    let _stream = Stream::start(&app.db).await;
    write().await.unwrap();
}

#[tokio::test]
async fn a_transaction_keeps_its_snapshot_until_an_error() {
    let app = App::new("CREATE TABLE t (k INTEGER PRIMARY KEY)");
    let _stream = Stream::start(&app.db).await;
    let all = "SELECT * FROM t";
    let mut transaction = app.db.begin_read().await.unwrap();
    for _ in 0..2 {
        app.run("INSERT INTO t DEFAULT VALUES");
        let seq = app.db.sync().await.unwrap();
        assert!(!transaction.visibility().includes(seq, 0));
        assert_eq!(
            transaction.run(vec![statement(all)], 0).await,
            Ok(vec![vec![]])
        );
    }
    let failed = transaction.run(vec![statement("SELECT 1")], 0).await;
    assert_eq!(failed, Err(Error::TooLarge));
    assert!(transaction.finish().await.is_err());
    drop(app.db.begin_read().await.unwrap());
    app.run("INSERT INTO t DEFAULT VALUES");
    assert_eq!(read(&app.db, all).await.unwrap().len(), 3);
}

#[tokio::test]
async fn indexes_include_the_key_and_end_at_their_first_expression() {
    let app = App::new(
        "CREATE TABLE a (k INTEGER PRIMARY KEY, n); CREATE TABLE b (k, n, PRIMARY KEY (n, k));
        CREATE INDEX mixed ON a (n, abs(n), k); CREATE INDEX computed ON a (abs(n))",
    );
    let tables = app.db.catalog().await.unwrap().tables;
    assert_eq!(app.db.indexes(&tables[0]).await.unwrap(), [["k"], ["n"]]);
    assert_eq!(app.db.indexes(&tables[1]).await.unwrap(), [["n", "k"]]);
}
