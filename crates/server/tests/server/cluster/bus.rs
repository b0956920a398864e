//! The connection to NATS, as an operator sees it.

use std::process::Command;

use testkit::nats::Nats;
use testkit::process::wait_for;
use testkit::server_log::NATS_OUTAGE;
use testkit::tcp::Link;

use super::{BINARY, Cluster};
use crate::token::said;

#[test]
fn readiness_follows_the_connection_to_nats() {
    testkit::needs!("nats");
    let cluster = Cluster::new("");
    let link = Link::to(cluster.nats.addresses()[0]);
    let url = format!("nats://{}", link.address());
    let direct = cluster.node("direct");
    let node = cluster.node_with("proxied", &["--dev"], &[("TIDINGS_BUS_URL", &url)]);
    assert!(node.log().contains(&cluster.name), "{}", node.log());

    node.expect_warnings(NATS_OUTAGE);
    link.cut();
    wait_for("the node to report the outage", || {
        let (status, body) = node.admin_get("/readyz/bus").unwrap();
        status == 503 && body.contains("NATS is unavailable")
    });
    assert_eq!(node.admin_get("/readyz").unwrap().0, 503);
    assert_eq!(direct.admin_get("/readyz").unwrap().0, 200);

    link.restore();
    wait_for("the node to recover", || {
        node.admin_get("/readyz").unwrap().0 == 200
    });
}

#[test]
fn a_node_starts_only_if_nats_is_known_to_sync_every_write() {
    testkit::needs!("nats");
    let cluster = Cluster::new("");
    let monitor_urls = cluster.nats.monitor_urls();
    let unassumed = ("TIDINGS_BUS_ASSUME_SYNC_ALWAYS", "false");
    let monitored = [unassumed, ("TIDINGS_BUS_MONITOR_URLS", &monitor_urls)];
    drop(cluster.node_with("verified", &["--dev"], &monitored));

    let refusal = |variables: &[(&str, &str)]| {
        let mut command = Command::new(BINARY);
        command.args([
            "serve",
            "--dev",
            "--http=127.0.0.1:0",
            "--admin=127.0.0.1:0",
        ]);
        command
            .arg("--mark=127.0.0.1:0")
            .current_dir(&cluster.directory);
        said(
            &command
                .env_clear()
                .envs(variables.iter().copied())
                .output()
                .unwrap(),
        )
    };
    let text = refusal(&[unassumed]);
    assert!(text.contains("`assume_sync_always = true`"), "{text}");
    // The later block replaces the first.
    let lazy = Nats::start_with(1, "jetstream { store_dir: lazy }");
    let (url, monitor_urls) = (lazy.url(), lazy.monitor_urls());
    let text = refusal(&[
        ("TIDINGS_BUS_URL", &url),
        ("TIDINGS_BUS_MONITOR_URLS", &monitor_urls),
    ]);
    assert!(text.contains("does not sync every write"), "{text}");
}
