//! The handles, attachment, search index and outbox that release `448cdbb` wrote.

use testkit::postgres::Cluster as Postgres;

use super::transcript::replay;
use super::{create_sqlite, fixture, serve_copy};

#[test]
fn handles_and_attachments_are_used_as_they_are_and_the_search_index_is_upgraded() {
    let dir = tempfile::tempdir().unwrap();
    let database = create_sqlite("448cdbb", &dir);
    let server = serve_copy("448cdbb", &dir, "tidings.toml", &database);
    replay(&server, "448cdbb/data.ndjson");
    // Each of the two documents is read once.
    let (_, metrics) = server.admin_get("/metrics").unwrap();
    assert!(metrics.contains("\ntidings_search_updates_total 2\n"));
}

#[test]
fn a_handle_keeps_its_role_claims_and_search_path_after_a_rotation() {
    testkit::needs!("postgres");
    let dir = tempfile::tempdir().unwrap();
    let postgres = Postgres::start();
    postgres.sql(&fixture("448cdbb/postgres.sql"));
    let server = serve_copy("448cdbb", &dir, "postgres.toml", &postgres.url());
    replay(&server, "448cdbb/postgres.ndjson");
}
