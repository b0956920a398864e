//! The connection to NATS, as an operator sees it.

use testkit::process::wait_for;
use testkit::server_log::NATS_OUTAGE;
use testkit::tcp::Link;

use super::Cluster;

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
