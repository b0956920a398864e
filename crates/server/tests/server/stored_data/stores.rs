//! The data directory, databases and backup that release `6ed87b7` wrote on a single server.

use serde_json::Value;
use tempfile::TempDir;
use testkit::postgres::Cluster as Postgres;
use testkit::process::ServerProcess;

use super::transcript::{assert_changes_are_captured, replay};
use super::{TESTDATA, TIDINGS, copy_data, create_sqlite, fixture, run};

#[test]
fn the_data_directory_and_sqlite_open_whole_and_cursors_resume() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve_fixture(&dir);
    replay(&server, "6ed87b7/data.ndjson");
    assert_changes_are_captured(&server);
}

#[test]
fn mailbox_messages_keep_their_state() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve_fixture(&dir);
    let url = server.http_url();
    let claimed = run(&format!("mailbox claim editor --as bo --json --url {url}"));
    let claimed: Value = serde_json::from_str(&claimed).unwrap();
    assert_eq!(claimed["body"], "# Preface");
    assert_eq!(claimed["attempt"], 1);

    // Only its claimant can close a message, whether or not the lease has expired.
    let message = "/agents/translator/inbox/06K7MS3B4ZBSH5R2V6F0D6DP5E.md";
    let closed = run(&format!("mailbox close {message} --as ann --url {url}"));
    let text = run(&format!("fetch {closed} --url {url}"));
    assert_eq!(text, "# Menu\n\n## Reply\n\nHalf done.");
}

#[test]
fn postgres_keeps_its_publication_and_receipts() {
    testkit::needs!("postgres");
    let dir = tempfile::tempdir().unwrap();
    let postgres = Postgres::start();
    postgres.sql(&fixture("6ed87b7/postgres.sql"));
    let server = serve(&dir, &postgres.url());
    replay(&server, "6ed87b7/postgres.ndjson");
    assert_changes_are_captured(&server);
}

#[test]
fn the_backup_is_restored() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().display();
    run(&format!(
        "restore {TESTDATA}/6ed87b7/backup.tar --data {root}/data --database {root}/app.db"
    ));
    let server = serve(&dir, &format!("{root}/app.db"));
    replay(&server, "6ed87b7/backup.ndjson");
    assert_changes_are_captured(&server);
}

fn serve_fixture(dir: &TempDir) -> ServerProcess {
    copy_data("6ed87b7", &dir.path().join("data"));
    serve(dir, &create_sqlite("6ed87b7", dir))
}

/// Starts a server with the fixture's configuration on `DIR/data`.
fn serve(dir: &TempDir, database: &str) -> ServerProcess {
    let config = format!("{TESTDATA}/6ed87b7/tidings.toml");
    let flags = ["--dev", "--config", &config, "--database", database];
    ServerProcess::start(TIDINGS, &dir.path().join("data"), &flags)
}
