//! A reload that reaches the nodes one after the other.

use std::fs;

use serde_json::{Value, json};
use testkit::postgres;
use testkit::process::{ServerProcess, wait_for};

use super::Cluster;
use crate::channel_history::{CHANNELS, Stream, call, publish};

const ADDED: &str = r#"
[channels.team]
policy = "claims.sub in (select login from members)"
events = ["message"]
history = 10
presence = true
"#;

fn reload(node: &ServerProcess) -> Value {
    let (status, report) = node.admin_put("/reload").unwrap();
    assert_eq!(status, 200, "{report}");
    serde_json::from_str(&report).unwrap()
}

#[test]
fn a_node_that_is_reloaded_later_reports_what_it_has_missed() {
    testkit::needs!("nats", "postgres");
    let database = postgres::Cluster::start();
    database.sql("create table members (login text primary key)");
    database.sql("insert into members values ('ann')");
    let cluster = Cluster::new(&format!("[database]\nurl = {:?}{CHANNELS}", database.url()));
    let late = cluster.node("late");
    let early = cluster.node("early");
    let mut unchanged = Stream::open(&late, "live", "");
    early.expect_warnings(&["other nodes with different declarations"]);
    let config = fs::read_to_string(cluster.config()).unwrap();
    fs::write(cluster.config(), config + ADDED).unwrap();

    assert_eq!(
        reload(&early)["changes"],
        json!({ "channels.team": "added" })
    );
    wait_for("the other node's digest", || {
        reload(&early)["differing_nodes"] == 1
    });
    let mut first = Stream::open(&early, "team", "dev-user:ann");
    let cursor = publish(&early, "team", 1);
    publish(&early, "team", 2);
    assert_eq!(reload(&late)["differing_nodes"], 0);
    wait_for("the other node's member", || {
        call(&late, "GET", "/v1/channels/team/presence", &Value::Null)["total"] == 1
    });
    let mut second = Stream::open(&late, &format!("team&since={cursor}"), "dev-user:ann");
    assert_eq!(second.op("gap")["reason"], "too-old");
    publish(&early, "team", 3);
    assert_eq!(second.event()["data"], 3);

    database.sql("delete from members");
    for stream in [&mut first, &mut second] {
        assert_eq!(stream.op("closing")["reason"], "revoked");
    }
    publish(&early, "live", 4);
    assert_eq!(unchanged.event()["data"], 4);
}
