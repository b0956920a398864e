//! The handles, pinned names, indexes and `--record` token that release `1bc4ffb` wrote.

use testkit::postgres::Cluster as Postgres;

use super::transcript::replay;
use super::{create_sqlite, fixture, serve_copy};

#[test]
fn handles_tokens_and_indexes_are_used_as_they_are() {
    let dir = tempfile::tempdir().unwrap();
    let database = create_sqlite("1bc4ffb", &dir);
    let server = serve_copy("1bc4ffb", &dir, "tidings.toml", &database);
    server.expect_warnings(&["`notes.editor` is unknown"]);
    replay(&server, "1bc4ffb/data.ndjson");
    let (_, metrics) = server.admin_get("/metrics").unwrap();
    assert!(metrics.contains("\ntidings_search_updates_total 0\n"));
}

#[test]
fn a_handle_keeps_the_role_and_settings_of_its_connection() {
    testkit::needs!("postgres");
    let dir = tempfile::tempdir().unwrap();
    let postgres = Postgres::start();
    postgres.sql(&fixture("1bc4ffb/postgres.sql"));
    let server = serve_copy("1bc4ffb", &dir, "postgres.toml", &postgres.url());
    replay(&server, "1bc4ffb/postgres.ndjson");
}
