//! TLS, authentication and poolers.

use std::sync::Arc;

use database::{Database, Error, Mutations, Options, Written};
use postgres::Postgres;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::fixture::*;
use crate::writes::write;

const HBA: &str = "local all all trust\nhostssl all scram all scram-sha-256\n\
    hostnossl all old all md5\nhostnossl all clear all password\nhostssl all cert all cert";

fn authority() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_modes_and_authentication_methods() {
    testkit::needs!("postgres");
    let (mut cluster, _) = start(
        "create user scram superuser password 'secret'; create user clear password 'secret';
        create user cert; set password_encryption = md5; create user old password 'secret'",
    );
    let port = cluster.port();
    let base = format!("host=127.0.0.1 port={port} dbname=postgres user=scram password=secret");
    let connect = |more: &str| open(&format!("{base} {more}"));
    assert_mentions(
        &connect("sslmode=require").execute("").await.unwrap_err(),
        "no TLS",
    );

    let (issuer, key) = (authority(), KeyPair::generate().unwrap());
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, "cert");
    let file = |name, text: &str| cluster.write_file(name, text).display().to_string();
    let cert = file(
        "server.crt",
        &params.signed_by(&key, &issuer).unwrap().pem(),
    );
    let key = file("server.key", &key.serialize_pem());
    let (root, other) = (
        file("root.crt", &issuer.pem()),
        file("other.crt", &authority().pem()),
    );
    file("postgresql.auto.conf", "ssl = on\nssl_ca_file = 'root.crt'");
    file("pg_hba.conf", HBA);
    cluster.restart();
    for accepted in [
        "sslmode=allow",
        "user=old",
        "user=clear sslmode=disable",
        "channel_binding=disable options='-c work_mem=1MB'",
        &format!("sslmode=verify-ca sslrootcert={root}"),
        &format!("sslmode=verify-full sslrootcert={root} host=localhost hostaddr=127.0.0.1"),
        &format!("user=cert sslcert={cert} sslkey={key}"),
        &format!("host={}", cluster.socket_directory().display()),
    ] {
        assert_eq!(connect(accepted).execute("").await, Ok(0), "{accepted}");
    }
    for refused in [
        "sslmode=disable",
        "password=secret2",
        "user=clear",
        "user=old channel_binding=require",
        "sslrootcert=system",
        &format!("sslmode=verify-ca sslrootcert={other}"),
        &format!("sslmode=verify-full sslrootcert={root}"),
    ] {
        let db = connect(refused);
        let result = db.execute("").await.map_err(|failure| failure.error);
        assert!(
            matches!(result, Err(Error::Setup(_))),
            "{refused}: {result:?}"
        );
        assert!(!format!("{db:?} {result:?}").contains("secret"));
    }
    let db = connect("sslmode=require channel_binding=require");
    db.execute(TABLE).await.unwrap();
    let stream = Follower::start(&db, &["t"]).await;
    assert_eq!(
        stream
            .commit("insert into t values (1)")
            .await
            .changes
            .len(),
        1
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sql_works_through_a_transaction_pooler() {
    testkit::needs!("pgbouncer", "postgres");
    let (mut cluster, _) = start(TABLE);
    let db = Postgres::new(&cluster.pooler(), Options::default()).unwrap();
    // PgBouncer forwards replication connections since version 1.23.
    for problem in db.diagnose(&capture(&db, &["t"]).await).await.unwrap() {
        assert_mentions(&problem, "database.replication_url");
    }
    let db = Arc::new(db.with_replication_url(&cluster.url()).unwrap());
    let stream = Follower::start(&db, &["t"]).await;
    let written = db.write(write("a", "insert into t values (1)")).await;
    assert!(matches!(written, Ok(Written::Applied(_))));
    assert_eq!(db.describe("table t").await.unwrap().columns.len(), 2);
    let (bad, good) = tokio::join!(select(&db, "select 1 / 0"), select(&db, "table t"));
    assert_mentions(&bad.unwrap_err(), "division by zero");
    assert_eq!(good.unwrap().pop(), stream.commit("").await.changes[0].row);
    assert_eq!(
        select(&db, "table pg_prepared_statements").await,
        Ok(vec![])
    );
    let unchanged = "do $$ begin assert current_setting('row_security')::bool; end $$";
    assert_eq!(db.execute(unchanged).await, Ok(0));
}
