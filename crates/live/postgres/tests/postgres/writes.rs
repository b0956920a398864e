//! Mutations, receipts and scripts.

use database::{Database, Error, Mutations, Receipt, Write, Written};

use crate::fixture::*;

pub(crate) fn write(key: &str, text: &str) -> Write {
    Write {
        key: Some((key.into(), "digest".into())),
        session: None,
        guard: Some(sql("select where $1 <> 'denied'", &[key.into()])),
        statements: vec![sql(text, &[])],
        required: Vec::new(),
        outbox: None,
        render: Box::new(|rows, xid| format!("{:?} {xid}", rows.unwrap())),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_is_applied_once_until_it_expires() {
    testkit::needs!("postgres");
    let (cluster, db) = start(TABLE);
    assert_eq!(db.receipt("a").await, Ok(None));
    db.write(write("first", "insert into t values (1, 0)"))
        .await
        .unwrap();
    let stream = Follower::start(&db, &["t"]).await;
    let increment = |key| db.write(write(key, "update t set n = n + 1 returning n"));
    let outcomes: [_; 3] = tokio::join!(increment("a"), increment("a"), increment("a")).into();
    let response = format!("[[[Int(1)]]] {}", stream.commit("").await.xid);
    assert!(outcomes.contains(&Ok(Written::Applied(response.clone()))));
    let receipt = Receipt {
        digest: "digest".into(),
        response,
    };
    let repeated = Ok(Written::Repeated(receipt.clone()));
    assert_eq!(outcomes.iter().filter(|it| **it == repeated).count(), 2);
    assert_eq!(db.receipt("a").await, Ok(Some(receipt)));
    assert_eq!(increment("denied").await, Ok(Written::Denied));
    assert_eq!(db.receipt("denied").await, Ok(None));

    cluster.sql("update _tidings.receipts_v1 set expires_at = now()");
    assert_eq!(db.receipt("a").await, Ok(None));
    assert!(matches!(increment("a").await, Ok(Written::Applied(_))));
    let _restarted = Follower::start(&db, &["t"]).await;
    wait_until(&cluster, "count(*) = 1 from _tidings.receipts_v1");
    assert_eq!(db.catalog().await.unwrap().tables.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_receipts_failures_and_scripts() {
    testkit::needs!("postgres");
    let (cluster, db) = start(
        "create schema _tidings;
        create table _tidings.receipts_v1 (key_sha256 bytea primary key, digest text not null,
            response text not null, expires_at timestamptz not null);
        insert into _tidings.receipts_v1 values (sha256('old'), 'd', 'r', 'infinity');
        create table u (name text unique deferrable initially deferred, n int check (n > 0));
        insert into u values ('secret', 1);
        create sequence attempts",
    );
    let receipt = Receipt {
        digest: "d".into(),
        response: "r".into(),
    };
    assert_eq!(
        db.write(write("old", "select")).await,
        Ok(Written::Repeated(receipt))
    );
    for text in [
        "update u set n = 0",
        "insert into u table u",
        "update u set n = name::int",
        "do $$ begin raise 'closed'; end $$",
    ] {
        let error = db.write(write("k", text)).await.unwrap_err();
        assert!(
            matches!(&error, Error::Constraint(it) if !it.contains("secret")),
            "{error:?}"
        );
    }
    let mut bad = write("k", "select $1::int");
    bad.statements[0].params.push("x".into());
    assert!(matches!(
        db.write(bad).await,
        Err(Error::Parameter { statement: 1, .. })
    ));
    let conflict = "do $$ begin
        if nextval('attempts') < 3 then raise deadlock_detected; end if; end $$";
    assert!(matches!(
        db.write(write("k", conflict)).await,
        Ok(Written::Applied(_))
    ));
    assert_eq!(db.execute("vacuum u").await, Ok(0));
    assert_mentions(
        &db.execute("begin; delete from u").await.unwrap_err(),
        "COMMIT",
    );
    assert_eq!(cluster.sql("table u"), "secret|1");
}
