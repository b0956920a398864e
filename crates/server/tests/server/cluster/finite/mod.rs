//! Finite streams through the binary. Each scenario runs on a single server and on a cluster.

mod site;

use std::io::Write;
use std::process::Command;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use testkit::process::wait_for;

use super::BINARY;
use site::{Site, finite_hold, resumable};

const SETTINGS: &str = "
[holds]
finite_stream_bytes = 100000
[limits.web]
drain_timeout_ms = 600000
heartbeat_ms = 1000
";

const SCENARIOS: &[fn(&mut Site)] = &[
    readers_receive_the_whole_stream_and_its_end,
    a_close_from_elsewhere_reaches_the_producer,
    a_silent_producer_aborts_its_readers_until_the_stream_expires,
    an_ordinary_channel_and_a_finite_stream_refuse_each_others_requests,
    a_resumable_response_can_be_split_anywhere_and_outlives_its_client,
    a_resumable_response_that_is_cut_fails_its_stream,
    a_second_response_is_refused_unless_its_client_resumes,
    a_stream_survives_kill_9_with_its_ids,
    a_drain_lets_open_streams_finish,
];

#[test]
fn on_a_single_server() {
    let mut site = Site::start(false, SETTINGS);
    SCENARIOS.iter().for_each(|scenario| scenario(&mut site));
}

#[test]
fn on_two_nodes() {
    testkit::needs!("nats");
    let mut site = Site::start(true, SETTINGS);
    SCENARIOS.iter().for_each(|scenario| scenario(&mut site));
}

/// Creates the stream `name` on the last node, and publishes `a` with the ID 1 on the first.
fn begin(site: &Site, name: &str, options: &str) {
    assert_eq!(
        site.last().api("PUT", name, options).unwrap()["state"],
        "open"
    );
    site.first()
        .api("POST", name, r#"{"id":"1","data":"a"}"#)
        .unwrap();
}

fn readers_receive_the_whole_stream_and_its_end(site: &mut Site) {
    begin(site, "whole", "");
    let mut early = site.read("whole", "");
    early.wait_for("data: a\n\n:\n");
    let first_id = early.last_id().to_owned();
    assert_eq!(early.body, format!("id: {first_id}\ndata: a\n\n:\n"));
    assert_eq!(site.last().api("GET", "whole", "").unwrap()["receivers"], 1);

    let mut batch = vec![json!({"data": "b"}); 400];
    batch.push(json!({"close": true, "event": "done", "data": null}));
    let published = site
        .first()
        .api("POST", "whole", &Value::from(batch).to_string());
    let rest = "b".repeat(400) + "null.";
    assert_eq!(early.finish(), format!("a{rest}"));
    assert_eq!(published.unwrap()["items"][400]["id"], early.last_id());
    assert_eq!(site.read("whole", "").finish(), format!("a{rest}"));
    assert_eq!(site.read("whole", &first_id).finish(), rest);
    assert_eq!(site.read("whole", early.last_id()).status(), 204);
    assert_eq!(site.read("unknown", "").status(), 204);
    let (mut old, _) = site.request(site.last(), "GET / HTTP/1.0", &finite_hold("whole"));
    assert_eq!(old.finish(), format!("a{rest}"));
}

fn a_close_from_elsewhere_reaches_the_producer(site: &mut Site) {
    begin(site, "stopped", "");
    site.last().api("DELETE", "stopped", "").unwrap();
    let late = site.first().api("POST", "stopped", r#"{"data":"b"}"#);
    assert_eq!(late.unwrap_err(), "stream-closed");
    assert_eq!(site.read("stopped", "").finish(), "a.");

    let (mut client, mut backend) = site.produce("stopped-response", "");
    backend.send("data: a\n\n");
    client.wait_for("data: a");
    site.last()
        .api("POST", "stopped-response", r#"{"close":true,"data":"z"}"#)
        .unwrap();
    backend.wait_until_dropped();
    assert_eq!(client.finish(), "az.");
}

fn a_silent_producer_aborts_its_readers_until_the_stream_expires(site: &mut Site) {
    site.first()
        .api("PUT", "silent", r#"{"idle_ms":1}"#)
        .unwrap();
    site.first()
        .api("PUT", "expiring", r#"{"idle_ms":1,"keep_ms":0}"#)
        .unwrap();
    site.last().wait_for_status("silent", "state", "failed");
    assert_eq!(site.read("silent", "").status(), 410);
    site.last()
        .wait_for_status("expiring", "state", Value::Null);
    assert_eq!(site.read("expiring", "").status(), 204);
    let late = site
        .first()
        .api("POST", "expiring?producer=p", r#"{"data":"a"}"#);
    assert_eq!(late.unwrap_err(), "not-finite");
}

fn an_ordinary_channel_and_a_finite_stream_refuse_each_others_requests(site: &mut Site) {
    let node = site.last();
    let hold = |name| format!("M0-Hold: stream\r\nM0-Channel: {name}\r\nContent-Length: 0");
    let (mut ordinary, _) = site.request(node, "GET / HTTP/1.1", &hold("news"));
    begin(site, "kinds", "");
    let too_large = json!({ "data": "x".repeat(100_000) }).to_string();
    for (method, target, body, code) in [
        ("PUT", "news", "", "not-finite"),
        ("POST", "news", r#"{"close":true}"#, "not-finite"),
        (
            "POST",
            "news",
            r#"[{"data":"x"},{"fail":true}]"#,
            "not-finite",
        ),
        (
            "POST",
            "news?also=kinds",
            r#"{"data":"x"}"#,
            "finite-stream",
        ),
        (
            "POST",
            "kinds?also=news",
            r#"{"data":"x"}"#,
            "finite-stream",
        ),
        (
            "POST",
            "news?also=staff",
            r#"[{"data":"x"}]"#,
            "bad-parameter",
        ),
        (
            "POST",
            "kinds",
            r#"[{"close":true},{"data":"x"}]"#,
            "bad-body",
        ),
        ("POST", "kinds", "{}", "bad-body"),
        ("POST", "kinds", &too_large, "too-large"),
        ("PUT", "other", r#"{"idle_ms":0}"#, "bad-body"),
        ("PUT", "other", r#"{"keep":1}"#, "bad-body"),
    ] {
        assert_eq!(
            node.api(method, target, body).unwrap_err(),
            code,
            "{method} {target}"
        );
    }
    assert_eq!(
        site.request(node, "GET / HTTP/1.1", &hold("kinds"))
            .0
            .status(),
        409
    );
    node.process
        .expect_warnings(&["a finite hold reads one stream"]);
    assert_eq!(site.read("kinds, whole", "").status(), 502);

    let batch = node.api(
        "POST",
        "news",
        r#"[{"id":"1","data":"b"},{"id":"1","data":"x"}]"#,
    );
    assert_eq!(batch.unwrap()["items"][1]["repeated"], true);
    node.api("POST", "kinds", r#"{"close":true}"#).unwrap();
    node.api("DELETE", "news", "").unwrap();
    assert_eq!(ordinary.finish(), "b.");
    assert_eq!(site.read("kinds", "").finish(), "a.");
}

fn a_resumable_response_can_be_split_anywhere_and_outlives_its_client(site: &mut Site) {
    let body =
        "\u{FEFF}: ping\r\n\r\nid: 9\r\nevent: delta\r\ndata: é😀\r\n\r\ndata: [DONE]\n".as_bytes();
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(body).unwrap();
    let compressed = gzip.finish().unwrap();
    for (name, headers, body) in [
        ("plain", "", body),
        ("gzip", "Content-Encoding: gzip\r\n", &compressed),
    ] {
        let (client, mut backend) = site.produce(name, headers);
        assert!(!client.head.contains("resumable") && !client.head.contains("gzip"));
        drop(client);
        site.first().wait_for_status(name, "receivers", 0);
        body.chunks(1).for_each(|byte| backend.send(byte));
        backend.finish();
        let mut reader = site.read(name, "");
        assert_eq!(reader.finish(), "é😀[DONE].");
        let (mut plain, _) = site.request(site.last(), "GET / HTTP/1.1", &finite_hold(name));
        plain.finish();
        let expected = ": ping\r\n\r\nid: 9\r\nevent: delta\r\ndata: é😀\r\n\r\ndata: [DONE]\n\n";
        assert_eq!(plain.body, expected);
    }
}

fn a_resumable_response_that_is_cut_fails_its_stream(site: &mut Site) {
    type Cut = fn(site::Backend);
    let cuts: [(&str, Cut); 3] = [
        ("crashed", drop),
        ("truncated", |mut backend| {
            backend.send("data: {\"te");
            backend.finish();
        }),
        ("oversized", |mut backend| {
            backend.send(format!("data: {}\n\n", "x".repeat(99_990)));
            backend.wait_until_dropped();
        }),
    ];
    for (name, cut) in cuts {
        let (mut client, mut backend) = site.produce(name, "");
        backend.send("data: a\n\n");
        client.wait_for("data: a");
        cut(backend);
        assert_eq!(client.finish(), "a!", "{name}");
        assert_eq!(site.read(name, client.last_id()).status(), 410);
    }
    // Without chunks, only the body can show that it is complete.
    for (name, rest, expected) in [
        ("unmarked", "", "a!"),
        ("marked", ": end\n\n", "a."),
        ("done", "data: [DONE]\n\n", "a[DONE]."),
        ("continued", ": end\n\ndata: b\n\n", "ab!"),
    ] {
        let headers = format!("Tidings-Resumable: {name}\r\nContent-Type: text/event-stream");
        let (mut client, backend) = site.request(site.first(), "GET / HTTP/1.1", &headers);
        backend.finish_unchunked(&format!("data: a\n\n{rest}"));
        assert_eq!(client.finish(), expected, "{name}");
    }
    for start in ["GET / HTTP/1.1", "GET / HTTP/1.0"] {
        let (mut late, _) = site.request(site.last(), start, &finite_hold("crashed"));
        assert_eq!(late.finish(), "a!", "{start}");
    }
}

fn a_second_response_is_refused_unless_its_client_resumes(site: &mut Site) {
    let (mut client, mut backend) = site.produce(
        "taken",
        "Access-Control-Allow-Origin: *\r\nSet-Cookie: a=1\r\n",
    );
    backend.send("data: a\n\n");
    client.wait_for("data: a");
    let (second, second_backend) = site.request(site.last(), "GET / HTTP/1.1", &resumable("taken"));
    assert_eq!(second.status(), 409);
    assert!(second.head.contains("x-should-retry: false"));
    second_backend.wait_until_dropped();
    let other = site.last().api("POST", "taken", r#"{"data":"x"}"#);
    assert_eq!(other.unwrap_err(), "stream-taken");

    let start = format!("GET / HTTP/1.1\r\nLast-Event-ID: {}", client.last_id());
    let (mut resumed, repeated_backend) = site.request(site.last(), &start, &resumable("taken"));
    repeated_backend.wait_until_dropped();
    let (renamed, renamed_backend) = site.request(site.last(), &start, &resumable("renamed"));
    assert_eq!(renamed.status(), 410);
    renamed_backend.wait_until_dropped();
    let mut repeated = Site::request_alone(site.last(), &start.replace("GET", "POST"));
    assert!(repeated.head.contains("access-control-allow-origin: *"));
    assert!(!repeated.head.contains("cookie"));
    backend.send("data: b\n\n");
    backend.finish();
    assert_eq!(
        [client.finish(), resumed.finish(), repeated.finish()],
        ["ab.", "b.", "b."]
    );
}

fn a_stream_survives_kill_9_with_its_ids(site: &mut Site) {
    begin(site, "killed", "");
    let (mut proxied, mut backend) = site.produce("killed-response", "");
    backend.send("data: a\n\n");
    proxied.wait_for("data: a");
    let (mut old, _) = site.request(
        site.first(),
        "GET / HTTP/1.0\r\nLast-Event-ID:",
        &finite_hold("killed"),
    );
    old.wait_for("data: a\n");
    site.nodes[0].process.kill();
    assert_eq!((proxied.finish(), old.finish()), ("a!".into(), "a!".into()));

    site.nodes[0].process.restart();
    let retry = r#"[{"id":"1","data":"a"},{"id":"2","data":"b","close":true}]"#;
    site.first().api("POST", "killed", retry).unwrap();
    assert_eq!(site.read("killed", "").finish(), "ab.");
    assert_eq!(site.read("killed", old.last_id()).finish(), "b.");
    assert_eq!(site.read("killed-response", "").finish(), "a!");
}

fn a_drain_lets_open_streams_finish(site: &mut Site) {
    begin(site, "drained", "");
    let (mut reader, _) = site.request(site.first(), "GET / HTTP/1.1", &finite_hold("drained"));
    let (client, mut backend) = site.produce("drained-response", "");
    drop(client);
    let log = || site.first().process.log();
    site.first().process.signal("TERM");
    wait_for("the drain", || log().contains("draining HTTP listeners"));
    site.first()
        .api("POST", "drained", r#"{"data":"b","close":true}"#)
        .unwrap();
    assert_eq!(reader.finish(), "ab.");
    backend.send("data: a\n\n");
    backend.finish();
    assert!(site.nodes[0].process.wait().success());
    site.nodes[0].process.restart();
    assert_eq!(site.read("drained-response", "").finish(), "a.");
}

#[test]
fn the_deadline_of_a_drain_aborts_readers_and_keeps_streams_that_can_continue() {
    let mut site = Site::start(false, "[limits.web]\ndrain_timeout_ms = 500");
    begin(&site, "continued", "");
    let mut reader = site.read("continued", "");
    let (mut client, mut backend) = site.produce("cut", "");
    backend.send("data: a\n\n");
    client.wait_for("data: a");
    assert!(site.nodes[0].process.stop().success());
    assert_eq!(
        (reader.finish(), client.finish()),
        ("a!".into(), "a!".into())
    );
    let log = site.nodes[0].process.log();
    assert!(!log.contains("waiting for proxied requests"), "{log}");
    site.nodes[0].process.restart();
    site.first().wait_for_status("cut", "state", "failed");
    site.first().wait_for_status("continued", "state", "open");
}

#[test]
fn a_restore_keeps_ended_streams_and_fails_those_that_may_lack_events() {
    let mut site = Site::start(false, "");
    begin(&site, "open", "");
    begin(&site, "closed", "");
    site.first().api("DELETE", "closed", "").unwrap();
    for command in ["backup b.tar --data first", "restore b.tar --data restored"] {
        let mut tidings = Command::new(BINARY);
        let output = tidings
            .current_dir(&site.directory)
            .args(command.split(' '))
            .output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    }
    site.add_node("restored");
    assert_eq!(site.read("closed", "").finish(), "a.");
    assert_eq!(site.read("open", "").finish(), "a!");
}

#[test]
fn expired_streams_leave_nothing_on_disk() {
    let mut site = Site::start(false, "");
    site.first().api("PUT", "gone", r#"{"keep_ms":0}"#).unwrap();
    site.first()
        .api("POST", "gone", r#"{"data":"private text"}"#)
        .unwrap();
    let journal = site.first().process.data().join(".tidings/streams");
    let is_stored = || {
        let mut grep = Command::new("grep");
        grep.args(["-rqs", "private text"])
            .arg(&journal)
            .status()
            .unwrap()
            .success()
    };
    assert!(is_stored());
    site.first().api("DELETE", "gone", "").unwrap();
    wait_for("the journal to be freed", || !is_stored());
    begin(&site, "gone", "");
    site.nodes[0].process.kill();
    site.nodes[0].process.restart();
    site.first().api("DELETE", "gone", "").unwrap();
    assert_eq!(site.read("gone", "").finish(), "a.");
}

#[test]
fn a_new_node_has_the_streams_of_a_log_whose_start_was_discarded() {
    testkit::needs!("nats");
    let mut site = Site::start(true, "");
    begin(&site, "expired", r#"{"keep_ms":0}"#);
    for _ in 0..100 {
        site.first()
            .api("POST", "expired", r#"{"data":"x"}"#)
            .unwrap();
    }
    begin(&site, "kept", "");
    // NATS stores it as several messages.
    let text = "b".repeat(1_500_000);
    site.first()
        .api(
            "POST",
            "kept",
            &json!({"data": text, "close": true}).to_string(),
        )
        .unwrap();
    site.first().api("DELETE", "expired", "").unwrap();
    let cluster = site.cluster.as_ref().unwrap();
    let name = format!("{}_streams", cluster.name);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(async_nats::connect(cluster.nats.url()));
    let client = client.unwrap();
    let first_sequence = async || {
        let jetstream = async_nats::jetstream::new(client.clone());
        let stream = jetstream.get_stream(&name).await.unwrap();
        stream.cached_info().state.first_sequence
    };
    wait_for("the purge", || runtime.block_on(first_sequence()) > 1);
    site.add_node("late");
    assert_eq!(site.read("kept", "").finish(), format!("a{text}."));
    assert_eq!(site.read("expired", "").status(), 204);
}
