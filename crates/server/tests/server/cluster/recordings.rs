//! The three calls of a recording reach three nodes, which share one refetch budget.

use serde_json::{Value, json};
use testkit::postgres::Cluster as Postgres;
use testkit::process::{ServerProcess, wait_for};

use super::Cluster;
use super::live_query::Ndjson;
use super::rows::{expect_failover, metric};

/// More than NATS's default `max_payload`.
const PADDING_BYTES: usize = 3 << 19;

/// The cluster has no `live.secret`.
fn start(refetch_budget: f64) -> (Postgres, Cluster) {
    let postgres = Postgres::start();
    postgres.sql(
        "create table tasks (id int primary key, points int);
         insert into tasks values (1, 0), (2, 0)",
    );
    let cluster = Cluster::new(&format!(
        "database.url = {:?}\nholds.publish_listen = 'off'\n\
         [recordings]\nrefetch_budget = {refetch_budget}",
        postgres.url()
    ));
    (postgres, cluster)
}

fn post(node: &ServerProcess) -> String {
    let (status, body) = node.web("POST", "/v1/recordings", "", "").unwrap();
    assert_eq!(status, 201, "{body}");
    let response: Value = serde_json::from_str(&body).unwrap();
    response["id"].as_str().unwrap().to_owned()
}

fn put(node: &ServerProcess, id: &str, body: &Value) {
    let path = format!("/v1/recordings/{id}");
    let (status, body) = node.web("PUT", &path, "", &body.to_string()).unwrap();
    assert_eq!(status, 204, "{body}");
}

fn reading_task(id: u32) -> Value {
    json!({ "statements": [{ "sql": "select points from tasks where id = $1", "params": [id] }] })
}

fn write_task(postgres: &Postgres, id: u32) {
    postgres.sql(&format!(
        "update tasks set points = points + 1 where id = {id}"
    ));
}

/// An acknowledged subscription.
struct Page(Ndjson);

impl Page {
    fn open(node: &ServerProcess, id: &str) -> Self {
        let mut stream = Ndjson::open(node.http(), &format!("recording:{id}"), None).unwrap();
        wait_for("the acknowledgement", || stream.poll().unwrap().is_some());
        Self(stream)
    }

    fn poll(&mut self) -> Option<String> {
        let frame = self.0.poll().unwrap()?;
        assert!(frame.get("error").is_none(), "{frame}");
        Some(frame["reason"].as_str()?.to_owned())
    }

    fn reason(&mut self) -> String {
        let mut reason = None;
        wait_for("a refetch", || {
            reason = self.poll();
            reason.is_some()
        });
        reason.unwrap()
    }
}

#[test]
fn a_page_is_signalled_whichever_nodes_its_calls_reach() {
    testkit::needs!("nats", "postgres");
    let (postgres, cluster) = start(1000.0);
    let issuer = cluster.node("issuer");
    let holder = cluster.node("holder");
    let mut watcher = cluster.node("watcher");

    // The subscription precedes a PUT that takes several messages.
    let id = post(&issuer);
    let mut page = Page::open(&watcher, &id);
    let mut body = reading_task(1);
    body["padding"] = "x".repeat(PADDING_BYTES).into();
    put(&holder, &id, &body);
    wait_for("a change", || {
        write_task(&postgres, 1);
        let reason = page.poll();
        assert_ne!(reason.as_deref(), Some("expired"));
        reason.as_deref() == Some("changed")
    });

    // Another node's start position counts: the write precedes the PUT.
    let id = post(&issuer);
    write_task(&postgres, 2);
    put(&holder, &id, &reading_task(2));
    assert_ne!(Page::open(&watcher, &id).reason(), "expired");

    // The watcher announces these statements before it asks the holder for the next ones.
    let lost = post(&issuer);
    put(&watcher, &lost, &reading_task(2));

    // A page moves from a node that is killed, and a write happens in between.
    let id = post(&issuer);
    put(&holder, &id, &reading_task(1));
    let _page = Page::open(&watcher, &id);
    let unfinished = post(&issuer);
    let _page = Page::open(&watcher, &lost);
    expect_failover([&issuer, &holder]);
    watcher.kill();
    write_task(&postgres, 1);
    assert_ne!(Page::open(&issuer, &id).reason(), "expired");

    // Statements that only that node had are not awaited like those of a request that still runs.
    let mut waiting = Page::open(&issuer, &unfinished);
    assert_eq!(Page::open(&issuer, &lost).reason(), "expired");
    assert_eq!(waiting.poll(), None);
}

#[test]
fn the_refetches_of_one_node_delay_those_of_another() {
    testkit::needs!("nats", "postgres");
    let (_postgres, cluster) = start(0.001);
    let other = cluster.node("other");
    // With a larger budget it pays for a refetch in one turn, which costs the other node a minute.
    let budget = [("TIDINGS_RECORDINGS_REFETCH_BUDGET", "1")];
    let spender = cluster.node_with("spender", &["--dev"], &budget);
    assert_eq!(Page::open(&spender, "unavailable").reason(), "expired");

    // These expire at once and cost nothing, so only the first node's refetch can hold them back.
    let free = json!({ "statements": [], "duration_ms": 0, "max_age_s": 0.001 });
    let mut pages = Vec::new();
    wait_for("signals that wait", || {
        let id = post(&other);
        put(&other, &id, &free);
        let mut page = Page::open(&other, &id);
        if page.poll().is_none() {
            pages.push(page);
        }
        metric(&other, "tidings_recordings_waiting_signals") >= 3
    });
}

#[test]
fn an_echo_is_recognised_on_another_node() {
    testkit::needs!("nats", "postgres");
    let (postgres, cluster) = start(1000.0);
    let issuer = cluster.node("issuer");
    let watcher = cluster.node("watcher");
    let mut body = reading_task(1);
    body["refetch"] = true.into();
    let write = json!({ "sql": "update tasks set points = NULL", "rows": 1 });
    body["statements"].as_array_mut().unwrap().push(write);
    let refetch = || {
        let started = issuer.web("POST", "/v1/recordings", "", r#"{"refetch": true}"#);
        let response: Value = serde_json::from_str(&started.unwrap().1).unwrap();
        let id = response["id"].as_str().unwrap().to_owned();
        write_task(&postgres, 1);
        put(&issuer, &id, &body);
        id
    };
    // The first requests find the table unfollowed, and their route not known to write.
    wait_for("a page that outlasts the refetch of another", || {
        let mut page = Page::open(&watcher, &refetch());
        let id = post(&watcher);
        put(&watcher, &id, &reading_task(1));
        let mut reader = Page::open(&watcher, &id);
        refetch();
        reader.reason() == "changed" && (0..3).all(|_| page.poll().is_none())
    });
}
