//! The webhook checkpoints, recording IDs and Postgres setup script that release `1955d2f` wrote.

use std::net::{SocketAddr, TcpListener};

use tempfile::TempDir;
use testkit::postgres::Cluster as Postgres;
use testkit::process::{ServerProcess, free_tcp_port, wait_for};

use super::transcript::{assert_webhook_requests, replay};
use super::{TESTDATA, TIDINGS, copy_data, create_sqlite, fixture};

const WEBHOOKS: [&str; 2] = ["documents", "notes"];

#[test]
fn a_webhook_repeats_its_undelivered_request_and_continues_without_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let receivers = WEBHOOKS.map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = receivers
        .each_ref()
        .map(|receiver| receiver.local_addr().unwrap());
    let _server = serve_fixture(&dir, addresses);
    for (webhook, receiver) in WEBHOOKS.into_iter().zip(&receivers) {
        assert_webhook_requests(receiver, "1955d2f/webhooks.ndjson", webhook);
    }
}

#[test]
fn recording_ids_of_both_formats_are_accepted_and_pages_get_their_modes() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve_fixture(&dir, [free_tcp_port(); 2]);
    server.expect_warnings(&["a webhook is failing"]);
    replay(&server, "1955d2f/data.ndjson");
}

#[test]
fn a_separate_role_publishes_a_table_through_the_function_of_the_setup_script() {
    testkit::needs!("postgres");
    let dir = tempfile::tempdir().unwrap();
    let postgres = Postgres::start();
    postgres.sql(&fixture("1955d2f/postgres.sql"));
    postgres.sql(&fixture("1955d2f/setup.sql"));
    // A migration that recreates the table has this effect.
    postgres.sql("alter publication tidings drop table orders");

    let config = format!("{TESTDATA}/1955d2f/postgres.toml");
    let url = postgres.url().replace("postgres@", "live@");
    let flags = ["--config", &config, "--database", &url];
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &flags);
    let (status, body) = server.web("GET", "/v1/queries/orders", "", "").unwrap();
    assert_eq!(status, 200, "{body}");
    wait_for("the table to be published", || {
        postgres.sql("select tablename from pg_publication_tables") == "orders"
    });
}

/// `receivers` has an address for each of [`WEBHOOKS`].
fn serve_fixture(dir: &TempDir, receivers: [SocketAddr; 2]) -> ServerProcess {
    let data = dir.path().join("data");
    copy_data("1955d2f", &data);
    let config = format!("{TESTDATA}/1955d2f/tidings.toml");
    let database = create_sqlite("1955d2f", dir);
    let flags = ["--config", &config, "--database", &database];
    let urls: Vec<_> = WEBHOOKS
        .into_iter()
        .zip(receivers)
        .map(|(webhook, address)| {
            let variable = format!("TIDINGS_WEBHOOKS_{}_URL", webhook.to_uppercase());
            (variable, format!("http://{address}"))
        })
        .collect();
    ServerProcess::start_with_env(TIDINGS, &data, &flags, &urls)
}
