//! The handles, attachment, search index and outbox that release `448cdbb` wrote.

use tempfile::TempDir;
use testkit::postgres::Cluster as Postgres;
use testkit::process::ServerProcess;

use super::transcript::replay;
use super::{TESTDATA, TIDINGS, copy_data, create_sqlite, fixture};

#[test]
fn handles_and_attachments_are_used_as_they_are_and_the_search_index_is_upgraded() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve_fixture(&dir);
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
    let server = serve(&dir, "postgres.toml", &postgres.url());
    replay(&server, "448cdbb/postgres.ndjson");
}

pub(super) fn serve_fixture(dir: &TempDir) -> ServerProcess {
    serve(dir, "tidings.toml", &create_sqlite("448cdbb", dir))
}

fn serve(dir: &TempDir, config: &str, database: &str) -> ServerProcess {
    let data = dir.path().join("data");
    copy_data("448cdbb", &data);
    let config = format!("{TESTDATA}/448cdbb/{config}");
    ServerProcess::start(
        TIDINGS,
        &data,
        &["--config", &config, "--database", database],
    )
}
