//! The event log and the documents that release `53e26c3` left after retention, its finite streams
//! and its journal of Pusher's events.

use std::net::TcpListener;

use super::finite_streams::Backend;
use super::transcript::{assert_webhook_requests, replay};
use super::{TESTDATA, TIDINGS, copy_data};
use testkit::process::ServerProcess;

#[test]
fn retained_data_finite_streams_and_pushers_journal_open_whole() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    copy_data("53e26c3", &data);
    let backend = Backend::start();
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut environment = backend.environment();
    let url = format!("http://{}", receiver.local_addr().unwrap());
    environment.push(("TIDINGS_PUSHER_SHOP_WEBHOOK".into(), url));
    let config = format!("{TESTDATA}/53e26c3/tidings.toml");
    let flags = ["--dev", "--config", &config];
    let server = ServerProcess::start_with_env(TIDINGS, &data, &flags, &environment);

    assert_webhook_requests(&receiver, "53e26c3/webhooks.ndjson", "pusher.shop");
    replay(&server, "53e26c3/data.ndjson");
    backend.assert_reads("53e26c3/data-streams.ndjson");
}
