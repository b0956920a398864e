//! Channels on several nodes.

use std::thread;

use serde_json::{Value, json};
use testkit::postgres;
use testkit::process::{ServerProcess, ask, wait_for};
use testkit::server_log::NATS_OUTAGE;
use testkit::tcp::Link;

use super::Cluster;
use crate::channel_history::{CHANNELS, Stream, call, history, publish, publish_once};
use crate::web_callers::{SECRET, in_an_hour, web_token};

fn get(node: &ServerProcess, path: &str) -> Value {
    call(node, "GET", path, &Value::Null)
}

fn wait_for_members(node: &ServerProcess, total: u64) {
    wait_for("the roster", || {
        get(node, "/v1/channels/room/presence")["total"] == total
    });
}

fn wait_for_peers(node: &ServerProcess, count: usize) {
    let metric = format!("tidings_channels_peers {count}");
    wait_for("the other nodes", || {
        node.admin_get("/metrics").unwrap().1.contains(&metric)
    });
}

#[test]
fn every_node_has_the_same_events_order_and_cursors() {
    testkit::needs!("nats");
    let cluster = Cluster::new(CHANNELS);
    let (a, mut b) = (cluster.node("a"), cluster.node("b"));
    let mut streams = [&a, &b].map(|it| Stream::open(it, "room", ""));
    thread::scope(|scope| {
        scope.spawn(|| (0..10).for_each(|it| drop(publish(&a, "room", it))));
        (10..20).for_each(|it| drop(publish(&b, "room", it)));
    });
    let [on_a, on_b] = streams.each_mut().map(|it| [(); 20].map(|()| it.event()));
    assert_eq!(on_a, on_b);

    let mut live = [&a, &b].map(|it| Stream::open(it, "live", ""));
    for channel in ["room", "live"] {
        let first = publish_once(&a, channel, 20);
        assert_eq!((first.0, publish_once(&b, channel, 20)), (200, first));
        assert_eq!(publish_once(&b, channel, 21).0, 409);
    }
    let large = json!({ "channel": "live", "event": "message", "data": "x".repeat(60_000) });
    call(
        &a,
        "POST",
        "/v1/channels",
        &json!({ "events": vec![large; 20] }),
    );
    publish(&a, "live", 22);
    for stream in &mut live {
        let mut data = [(); 22].map(|()| stream.event()["data"].take());
        data.sort_by_key(Value::as_u64);
        assert_eq!(data[20..], [20, 22]);
    }

    b.kill();
    let empty = cluster.node("empty");
    assert_eq!(history(&empty), history(&a));
    let since = format!("room&since={}", on_b[17]["cursor"].as_str().unwrap());
    let mut resumed = Stream::open(&empty, &since, "");
    assert_eq!([resumed.event(), resumed.event()], on_b[18..]);
    let cleared = call(&empty, "DELETE", "/v1/channels/room/history", &Value::Null);
    assert_eq!((&cleared["count"], history(&a)), (&json!(21), json!([])));
    assert_eq!(Stream::open(&a, &since, "").op("gap")["reason"], "too-old");
}

#[test]
fn concurrent_batches_reach_the_subscribers_of_another_node() {
    testkit::needs!("nats");
    let cluster = Cluster::new(CHANNELS);
    let a = cluster.node("a");
    let b = cluster.node("b");
    // One channel is broadcast, and the other is logged.
    for channel in ["live", "room"] {
        let mut stream = Stream::open(&b, channel, "");
        let event = json!({ "channel": vec![channel; 1_000], "event": "message", "data": 1 });
        let batch = json!({ "events": [event] });
        // The node finds the whole burst waiting.
        b.signal("STOP");
        thread::scope(|scope| {
            for _ in 0..10 {
                scope.spawn(|| call(&a, "POST", "/v1/channels", &batch));
            }
        });
        b.signal("CONT");
        publish(&a, channel, 2);
        let received = (0..).take_while(|_| stream.event()["data"] == 1);
        assert_eq!(received.count(), 10_000);
    }
}

#[test]
fn an_event_does_not_overtake_a_revocation_on_another_node() {
    testkit::needs!("nats", "postgres");
    let database = postgres::Cluster::start();
    database
        .sql("create table members (name text primary key); insert into members values ('ada')");
    let cluster = Cluster::new(&format!(
        r#"
        [auth]
        jwt_secret = {SECRET:?}
        [database]
        url = {:?}
        [channels.team]
        policy = "claims.sub in (select name from members)"
        events = ["message"]
        [mutations.remove]
        sql = "delete from members where name = :name"
        policy = "true"
        publish = [{{ channel = "team", event = "message" }}]"#,
        database.url()
    ));
    let [ada, bob] =
        ["ada", "bob"].map(|name| web_token(SECRET, &json!({ "sub": name, "exp": in_an_hour() })));
    let a = cluster.node("a");
    let b = cluster.node("b");
    let mut member = Stream::open(&b, "team", &ada);
    for round in 0..20 {
        database.sql("insert into members values ('bob')");
        let mut removed = Stream::open(&b, "team", &bob);
        // The node finds the commit and the event waiting together.
        b.signal("STOP");
        if round % 2 == 0 {
            database.sql("delete from members where name = 'bob'");
            publish(&a, "team", round);
        } else {
            call(
                &a,
                "POST",
                "/v1/mutations/remove",
                &json!({ "name": "bob" }),
            );
        }
        b.signal("CONT");
        let last = removed.until(|record| record["op"] == "closing" || record["event"].is_string());
        assert_eq!(last["reason"], "revoked", "{last}");
        member.event();
    }
}

#[test]
fn members_senders_and_disconnects_span_the_nodes() {
    testkit::needs!("nats");
    let cluster = Cluster::new(&format!("[auth]\njwt_secret = {SECRET:?}\n{CHANNELS}"));
    let [ada, bob] =
        ["ada", "bob"].map(|it| web_token(SECRET, &json!({ "sub": it, "exp": in_an_hour() })));
    let (a, mut b) = (cluster.node("a"), cluster.node("b"));
    let mut on_a = Stream::open(&a, "room&client=tab", &ada);
    let member = on_a.until(|it| it["self"].is_string())["self"].take();
    let mut on_b = Stream::open(&b, "room", &bob);
    let c = cluster.node("c");
    wait_for_peers(&c, 2);
    wait_for_members(&c, 2);
    let topics = json!([{ "scope": "channel:room", "subscriptions": 2 }]);
    assert_eq!(get(&c, "/v1/channels")["topics"], topics);

    let body = json!({ "event": "message", "data": 1, "client": "tab", "exclude": "tab" });
    for (token, expected) in [(&ada, &member), (&bob, &Value::Null)] {
        let response = c.web("POST", "/v1/channels/room", token, &body.to_string());
        assert_eq!(response.unwrap().0, 200);
        assert_eq!(&on_b.event()["member"], expected);
    }
    publish(&c, "room", 2);
    assert_eq!(on_a.event()["data"], 2);

    // The client reconnects to another node while its old connection lingers.
    let mut moved = Stream::open(&b, "room&client=tab", &ada);
    let moved_id = moved.until(|it| it["self"].is_string())["self"].take();
    wait_for("one member to replace the other", || {
        let roster = get(&c, "/v1/channels/room/presence");
        let members = roster["members"].as_array().unwrap();
        let is_ada = |it: &&Value| it["id"] == moved_id || it["id"] == member;
        assert_eq!(
            (members.iter().filter(is_ada).count(), members.len()),
            (1, 2)
        );
        members.iter().any(|it| it["id"] == moved_id)
    });

    let namesake = json!({ "user": "ada", "tenant": "other" });
    assert_eq!(call(&c, "POST", "/v1/disconnect", &namesake)["count"], 0);
    let ended = call(&c, "POST", "/v1/disconnect", &json!({ "user": "ada" }));
    assert_eq!(ended["count"], 2);
    publish(&c, "room", 3);
    for stream in [&mut on_a, &mut moved] {
        let last = stream.until(|it| it["op"] == "ended" || it["data"] == 3);
        assert_eq!(last["code"], "disconnected");
    }
    wait_for_members(&a, 1);
    drop(on_b);
    assert!(b.stop().success());
    wait_for_members(&a, 0);
    wait_for_peers(&a, 1);
}

#[test]
fn an_observer_of_a_channel_follows_the_topics_of_other_nodes() {
    testkit::needs!("nats");
    let cluster = Cluster::new(&CHANNELS.replace("history", "params = { id = 'int' }\nhistory"));
    let a = cluster.node("a");
    let b = cluster.node("b");
    wait_for_peers(&a, 1);
    let mut observer = Stream::open(&a, "room&observe=true", "");
    let member = Stream::open(&b, "room%3Fid%3D1", "");
    let joined = observer.until(|record| record["kind"] == "join");
    assert_eq!(joined["topic"], "channel:room?id=1");
    let first = publish(&b, "room?id=2", 1);
    assert_eq!(observer.event()["topic"], "channel:room?id=2");
    drop(member);
    let left = observer.until(|record| record["kind"] == "leave");
    assert_eq!(left["topic"], joined["topic"]);
    assert_eq!(left["members"][0]["id"], joined["members"][0]["id"]);

    publish(&a, "room?id=3", 2);
    let mut moved = Stream::open(&b, &format!("room&observe=true&since={first}"), "");
    assert_eq!(moved.event()["topic"], "channel:room?id=3");
}

#[test]
fn an_isolated_node_ends_its_streams_and_its_members_expire() {
    testkit::needs!("nats");
    let cluster = Cluster::new(&format!("[limits.web]\nheartbeat_ms = 500\n{CHANNELS}"));
    let link = Link::to(cluster.nats.addresses()[0]);
    let url = format!("nats://{}", link.address());
    let a = cluster.node("a");
    let b = cluster.node_with("b", &["--dev"], &[("TIDINGS_BUS_URL", &url)]);
    let mut stream = Stream::open(&b, "room", "");
    wait_for_members(&a, 1);

    b.expect_warnings(NATS_OUTAGE);
    link.cut();
    let missed = publish(&a, "room", 1);
    let closing = stream.op("closing");
    assert!(closing["retry_after_ms"].is_number(), "{closing}");
    let (status, body) = publish_once(&b, "room", 2);
    assert!(status == 503 && body.contains("bus-unavailable"), "{body}");
    wait_for_members(&a, 0);

    link.restore();
    wait_for("the node to recover", || {
        b.admin_get("/readyz").unwrap().0 == 200
    });
    let since = format!("room&since={}", closing["cursor"].as_str().unwrap());
    let mut resumed = Stream::open(&b, &since, "");
    assert_eq!(resumed.event()["cursor"], missed);
    wait_for_members(&a, 1);
}

#[test]
fn records_arrive_once_and_a_member_that_moves_gets_them_all() {
    testkit::needs!("nats", "postgres");
    let database = postgres::Cluster::start();
    database.sql("create table tasks (id integer primary key, title text)");
    let cluster = Cluster::new(&format!(
        "[database]\nurl = {:?}\n[entities.task]\ntable = 'tasks'\n\
         [channels.board]\npolicy = 'true'\nevents = ['message']\nrecords = ['task']\nhistory = 9",
        database.url()
    ));
    let (a, b) = (cluster.node("a"), cluster.node("b"));
    let mut streams = [&a, &b].map(|it| Stream::open(it, "board", ""));
    streams.iter_mut().for_each(|it| drop(it.op("gap")));
    let mut cursor = Value::Null;
    for id in 1..=2 {
        database.sql(&format!("insert into tasks values ({id}, 'task')"));
        for stream in &mut streams {
            let mut frame = stream.op("records");
            assert_eq!(frame["adopt"][0]["row"]["id"], id, "{frame}");
            cursor = frame["cursor"].take();
        }
    }

    database.sql("delete from tasks where id = 1");
    publish(&b, "board", 1);
    let since = format!("board&since={}", cursor.as_str().unwrap());
    let mut moved = Stream::open(&a, &since, "");
    let all = moved.op("records");
    assert_eq!(
        (&all["reset"], all["adopt"].as_array().unwrap().len()),
        (&json!(true), 1)
    );
    assert_eq!(moved.event()["data"], 1);
}

/// Sets the size above which NATS refuses the entries of the channel stream. -1 is no limit.
fn limit_entries(cluster: &Cluster, bytes: i32) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = ::bus::async_nats::connect(cluster.nats.url()).await;
        let jetstream = ::bus::async_nats::jetstream::new(client.unwrap());
        let stream = jetstream.get_stream(format!("{}_channels", cluster.name));
        let mut config = stream.await.unwrap().cached_info().config.clone();
        config.max_message_size = bytes;
        jetstream.update_stream(config).await.unwrap();
    });
}

#[test]
fn the_events_of_a_mutation_are_retried_by_its_node_or_after_its_death_by_the_caller() {
    testkit::needs!("nats", "postgres");
    let postgres = postgres::Cluster::start();
    postgres.sql("create table notes (id int primary key)");
    let cluster = Cluster::new(&format!(
        r#"{CHANNELS}
        [database]
        url = {:?}
        [mutations.add]
        sql = "insert into notes values (:id)"
        policy = "true"
        publish = [{{ channel = "room", event = "message" }}]"#,
        postgres.url()
    ));
    let node = cluster.node("a");
    assert_eq!(node.admin_get("/readyz/channels").unwrap().0, 200);
    let mut stream = Stream::open(&node, "room", "");
    node.expect_warnings(&["cannot publish the events of a committed mutation"]);
    limit_entries(&cluster, 1);
    call(&node, "POST", "/v1/mutations/add", &json!({ "id": 1 }));
    assert_eq!(history(&node), json!([]));
    limit_entries(&cluster, -1);
    assert_eq!(stream.event()["data"], json!({ "id": 1 }));
    call(&node, "POST", "/v1/mutations/add", &json!({ "id": 2 }));
    assert_eq!(stream.event()["data"], json!({ "id": 2 }));

    let add = |node: &ServerProcess| {
        let (key, body) = ("idempotency-key: k\r\n", r#"{"id":3}"#);
        let response = ask(node.http(), "POST", "/v1/mutations/add", key, body).unwrap();
        assert_eq!(response.0, 200, "{response:?}");
    };
    let mut dying = cluster.node("b");
    dying.expect_warnings(&["cannot publish the events of a committed mutation"]);
    limit_entries(&cluster, 1);
    add(&dying);
    dying.kill();
    limit_entries(&cluster, -1);
    add(&node);
    add(&node);
    publish(&node, "room", 4);
    assert_eq!(stream.event()["data"], json!({ "id": 3 }));
    assert_eq!(stream.event()["data"], 4);
}
