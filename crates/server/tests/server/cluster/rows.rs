//! Live queries and mutations on several nodes that share one replication slot.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::thread;

use serde_json::{Value, json};
use testkit::postgres::Cluster as Postgres;
use testkit::process::{ServerProcess, ask, wait_for};
use testkit::server_log::{DATABASE_OUTAGE, NATS_OUTAGE};
use wire::Cursor;

use super::live_query::{Ndjson, QueryRows, cursor_of};
use super::{BINARY, Cluster};

const DECLARATIONS: &str = r#"
[holds]
publish_listen = "off"

[queries.notes]
sql = "select id, body from notes order by id"
policy = "true"

[mutations.add]
sql = "insert into notes values (:id, 'added')"
policy = "true"
"#;

fn start(more: &str) -> (Postgres, Cluster) {
    let postgres = Postgres::start();
    postgres.sql("create table notes (id int primary key, body text)");
    let url = postgres.url();
    let cluster = Cluster::new(&format!("[database]\nurl = {url:?}\n{DECLARATIONS}{more}"));
    (postgres, cluster)
}

/// Runs a command with the cluster's configuration, and returns its success and output.
pub(super) fn run(cluster: &Cluster, command: &str) -> (bool, String) {
    let mut tidings = Command::new(BINARY);
    tidings.args(command.split(' ')).arg("--config");
    tidings.arg(cluster.config());
    let output = tidings.current_dir(&cluster.directory).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), text)
}

pub(super) fn metric(node: &ServerProcess, name: &str) -> u64 {
    let (_, metrics) = node.admin_get("/metrics").unwrap();
    let line = metrics.lines().find(|it| it.starts_with(name)).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

/// Allows what `nodes` can log when one of them, or the reader of the slot, is paused or killed.
pub(super) fn expect_failover<'a>(nodes: impl IntoIterator<Item = &'a ServerProcess>) {
    for node in nodes {
        node.expect_warnings(&[DATABASE_OUTAGE, NATS_OUTAGE].concat());
    }
}

fn mutate(node: &ServerProcess, name: &str, key: &str, body: &str) -> (u16, Value) {
    let (path, headers) = (
        format!("/v1/mutations/{name}"),
        format!("idempotency-key: {key}\r\n"),
    );
    let (status, body) = ask(node.http(), "POST", &path, &headers, body).unwrap();
    (status, serde_json::from_str(&body).unwrap())
}

struct Subscriber {
    stream: Ndjson,
    rows: QueryRows,
    cursor: Option<Cursor>,
}

impl Subscriber {
    fn on(node: &ServerProcess, postgres: &Postgres) -> Self {
        let mut subscriber = Self {
            stream: Ndjson::open(node.http(), "query:notes", None).unwrap(),
            rows: QueryRows::default(),
            cursor: None,
        };
        assert_eq!(subscriber.catch_up(postgres), ["snapshot"]);
        subscriber
    }

    fn move_to(&mut self, node: &ServerProcess) {
        self.stream = Ndjson::open(node.http(), "query:notes", self.cursor.as_ref()).unwrap();
    }

    /// Reads until a frame gives it the database's rows. Returns the kinds of all but heartbeats.
    fn catch_up(&mut self, postgres: &Postgres) -> Vec<String> {
        let sql = "select coalesce(json_agg(notes order by id), '[]') from notes";
        let expected: Vec<Value> = serde_json::from_str(&postgres.sql(sql)).unwrap();
        let mut kinds = Vec::new();
        wait_for("the database's rows", || {
            let Some(frame) = self.stream.poll().unwrap() else {
                return false;
            };
            self.rows.apply(&frame);
            self.cursor = cursor_of(&frame);
            let kind = frame["op"].as_str().unwrap_or_else(|| panic!("{frame}"));
            kinds.extend((kind != "beat").then(|| kind.to_owned()));
            matches!(kind, "patch" | "snapshot") && self.rows.rows() == expected
        });
        kinds
    }
}

#[test]
fn nodes_share_one_slot_and_resume_each_others_cursors() {
    testkit::needs!("nats", "postgres");
    let (postgres, cluster) = start("");
    let (mut a, mut b) = (cluster.node("a"), cluster.node("b"));
    let (mut roaming, mut on_b) = (Subscriber::on(&a, &postgres), Subscriber::on(&b, &postgres));
    let slots = "select count(*) from pg_replication_slots";
    assert_eq!(postgres.sql(slots), "1");

    let (status, first) = mutate(&b, "add", "k", r#"{"id":1}"#);
    assert_eq!(status, 200, "{first}");
    assert_eq!(
        mutate(&a, "add", "k", r#"{"id":1}"#).1["txid"],
        first["txid"]
    );
    assert_eq!(roaming.catch_up(&postgres), ["patch"]);
    assert_eq!(on_b.catch_up(&postgres), ["patch"]);

    // Three times NATS's `max_payload`, in one patch and without another read.
    postgres.sql("insert into notes select n, repeat('x', 100000) from generate_series(10, 39) n");
    assert_eq!(on_b.catch_up(&postgres), ["patch"]);
    assert_eq!(metric(&b, "tidings_queries_reads"), 1);
    postgres.sql("delete from notes where id <> 10; update notes set body = 'short'");
    roaming.move_to(&b);
    assert_eq!(roaming.catch_up(&postgres), ["patch"]);

    postgres.sql("insert into notes values (2, 'while away')");
    let mut empty = cluster.node("empty");
    roaming.move_to(&empty);
    assert_eq!(roaming.catch_up(&postgres), ["gap", "snapshot"]);

    // A rewrite changes rows without a trace in the stream.
    postgres.sql("alter table notes alter body type text using upper(body)");
    assert_eq!(roaming.catch_up(&postgres), ["gap", "snapshot"]);
    on_b.catch_up(&postgres);
    postgres.sql("insert into notes values (3, 'after the migration')");
    assert_eq!(roaming.catch_up(&postgres), ["patch"]);
    postgres.sql("delete from notes where id = 2");
    roaming.move_to(&b);
    assert_eq!(roaming.catch_up(&postgres), ["patch"]);

    assert!(
        run(&cluster, "doctor")
            .1
            .contains("a node reads the cluster's slot")
    );
    expect_failover([&b, &empty]);
    for node in [&mut a, &mut b, &mut empty] {
        node.kill();
    }
    wait_for("the doctor to warn", || {
        run(&cluster, "doctor")
            .1
            .contains("no node reads the cluster's slot")
    });
    assert!(
        run(&cluster, "uninstall")
            .1
            .contains("replication slot tidings_cluster_")
    );
    assert_eq!(postgres.sql(slots), "0");
}

#[test]
fn a_successor_takes_the_slot_from_a_paused_leader_without_a_break() {
    testkit::needs!("nats", "postgres");
    let (postgres, cluster) = start("");
    let nodes = [cluster.node("leader"), cluster.node("successor")];
    let mut subscribers = nodes.each_ref().map(|it| Subscriber::on(it, &postgres));
    // Postgres has no acknowledgement of this yet, so the successor publishes it again.
    postgres.sql("insert into notes values (1, 'before')");
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.catch_up(&postgres), ["patch"]);
    }
    assert!(
        !nodes[1]
            .log()
            .contains("reading the cluster's replication slot")
    );
    expect_failover(&nodes);
    nodes[0].signal("STOP");
    postgres.sql("update notes set id = 2");
    assert_eq!(subscribers[1].catch_up(&postgres), ["patch"]);
    nodes[0].signal("CONT");
    assert_eq!(subscribers[0].catch_up(&postgres), ["patch"]);
    postgres.sql("update notes set id = 3");
    for (node, subscriber) in nodes.iter().zip(&mut subscribers) {
        assert_eq!(subscriber.catch_up(&postgres), ["patch"]);
        assert_eq!(metric(node, "tidings_queries_reads"), 1, "{}", node.log());
    }
}

#[test]
fn results_are_read_again_after_changes_were_lost() {
    testkit::needs!("nats", "postgres");
    let (mut postgres, cluster) = start("");
    let (leader, follower) = (cluster.node("leader"), cluster.node("follower"));
    expect_failover([&leader, &follower]);
    let mut subscriber = Subscriber::on(&follower, &postgres);

    for node in [&leader, &follower] {
        node.expect_warnings(&[
            "messages of the stream are missing",
            "keeps failing at one position",
        ]);
    }
    // The stream is deleted with a change that Postgres no longer has and one node has not seen.
    let mut on_leader = Subscriber::on(&leader, &postgres);
    follower.signal("STOP");
    postgres.sql("insert into notes select n, repeat('x', 100000) from generate_series(1, 30) n");
    on_leader.catch_up(&postgres);
    let config = bus::Config {
        url: cluster.nats.url(),
        name: cluster.name.clone(),
        ..bus::Config::default()
    };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let bus = bus::Bus::connect(&config).await.unwrap();
        let stream = format!("{}_rows", cluster.name);
        bus.jetstream().delete_stream(stream).await.unwrap();
    });
    follower.signal("CONT");
    postgres.sql("delete from notes where id > 1; update notes set body = 'short'");
    subscriber.catch_up(&postgres);

    // The slot skips a change, in the interval before a node takes it again.
    let reads = metric(&follower, "tidings_queries_reads");
    [&leader, &follower].iter().for_each(|it| it.signal("STOP"));
    postgres.sql("select pg_terminate_backend(active_pid, 5000) from pg_replication_slots");
    postgres.sql("insert into notes values (2, 'skipped')");
    postgres.sql("select pg_drop_replication_slot(slot_name) from pg_replication_slots");
    [&leader, &follower].iter().for_each(|it| it.signal("CONT"));
    assert_eq!(subscriber.catch_up(&postgres), ["patch"]);
    assert!(metric(&follower, "tidings_queries_reads") > reads);

    for script in ["drop publication tidings", "select"] {
        postgres.sql(&format!("{script}; update notes set body = body || '.'"));
        subscriber.catch_up(&postgres);
    }
    postgres.restart();
    postgres.sql("insert into notes values (3, 'after a restart')");
    subscriber.catch_up(&postgres);
}

#[test]
fn a_transaction_that_cannot_be_decoded_is_skipped_and_results_are_read_again() {
    testkit::needs!("nats", "postgres");
    let (postgres, cluster) = start("");
    let nodes = [cluster.node("a"), cluster.node("b")];
    let mut subscribers = nodes.each_ref().map(|node| Subscriber::on(node, &postgres));
    for node in &nodes {
        node.expect_warnings(DATABASE_OUTAGE);
        node.expect_warnings(&["keeps failing at one position"]);
    }
    // Postgres evaluates the filter while it decodes, and divides by zero at every attempt.
    postgres.sql(
        "create table other (n int primary key);
        alter publication tidings add table other where (1 / n > 0)",
    );
    for script in [
        "insert into notes values (1, 'undecodable'); insert into other values (0)",
        "insert into notes values (2, 'later')",
    ] {
        postgres.sql(script);
        for subscriber in &mut subscribers {
            subscriber.catch_up(&postgres);
        }
    }
    let logs = nodes.each_ref().map(ServerProcess::log).concat();
    assert!(logs.contains("division by zero"), "{logs}");
    assert_eq!(logs.matches("keeps failing at one position").count(), 1);
}

#[test]
fn an_action_runs_once_for_a_key_that_two_nodes_receive() {
    testkit::needs!("nats", "postgres");
    let application = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = application.local_addr().unwrap();
    let (_postgres, cluster) = start(&format!(
        "[mutations.pay]\naction = \"http://{address}/pay\"\npolicy = \"true\"\n"
    ));
    let (a, b) = (cluster.node("a"), cluster.node("b"));
    a.expect_warnings(&["a mutation's action failed"]);
    for (status, expected) in [("500 Failed", None), ("200 OK", Some(json!(7)))] {
        thread::scope(|scope| {
            let first = scope.spawn(|| mutate(&a, "pay", "k", "{}").1);
            let (mut call, _) = application.accept().unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"{}") {
                let mut byte = [0];
                call.read_exact(&mut byte).unwrap();
                request.extend(byte);
            }
            let (_, refused) = mutate(&b, "pay", "k", "{}");
            assert_eq!(refused["error"]["code"], "idempotency-key-in-progress");
            let headers = "content-length: 1\r\nconnection: close";
            write!(call, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n7").unwrap();
            assert_eq!(first.join().unwrap().get("result"), expected.as_ref());
        });
    }
    drop(application);
    assert_eq!(mutate(&b, "pay", "k", "{}").1["result"], 7);
}

#[test]
fn no_node_reads_a_result_again_for_the_migration_of_another_table() {
    testkit::needs!("nats", "postgres");
    let orders = "[queries.orders]\nsql = \"select id, c from orders\"\npolicy = \"true\"\n";
    let (postgres, cluster) = start(orders);
    postgres.sql("create table orders (id int primary key, c int); insert into orders values (1)");
    let nodes = ["a", "b"].map(|name| cluster.node(name));
    let mut subscribers = nodes.each_ref().map(|node| Subscriber::on(node, &postgres));
    for number in 1..=3 {
        // The stream ends inside this transaction, after its first change.
        postgres.sql(&format!(
            "insert into notes values ({number}, 'before');
            alter table orders add c{number} int;
            update orders set c = {number};
            insert into notes values (-{number}, 'after')"
        ));
        for (subscriber, node) in subscribers.iter_mut().zip(&nodes) {
            assert_eq!(subscriber.catch_up(&postgres), ["patch"]);
            wait_for("the new plans", || {
                metric(node, "tidings_database_interruptions") >= number
                    && metric(node, "tidings_database_connected") == 1
            });
        }
    }
    let [roaming, _] = &mut subscribers;
    postgres.sql("delete from notes where id < 0");
    roaming.move_to(&nodes[1]);
    assert_eq!(roaming.catch_up(&postgres), ["patch"]);
    for node in &nodes {
        assert_eq!(metric(node, "tidings_queries_reads"), 1);
        let (_, body) = ask(node.http(), "GET", "/v1/queries/orders", "", "").unwrap();
        assert!(body.contains(r#""c":3"#), "{body}");
    }
}

#[test]
fn sqlite_is_refused() {
    testkit::needs!("nats");
    let cluster = Cluster::new(&format!(
        "[database]\nurl = \"sqlite:a.db\"\n{DECLARATIONS}"
    ));
    for command in ["serve --dev", "serve --check", "check"] {
        let (succeeded, output) = run(&cluster, command);
        assert!(
            !succeeded && output.contains("cannot be combined with SQLite"),
            "{output}"
        );
    }
}
