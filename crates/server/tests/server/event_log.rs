//! The event log through the binary, with the Rust client. The guides cover the usual commands.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use client::http::HttpClient;
use client::http::events::{
    AppendOptions, Event, EventLog, Op, Position, ReadOptions, Recreate, WatchUpdate, Write,
    WriteOptions,
};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::process::{ServerProcess, wait_for};
use tokio::task::JoinSet;

use crate::web_callers::{SECRET, in_an_hour, subscribe, web_token};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

fn start(config: &str, flags: &[&str]) -> (ServerProcess, EventLog, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tidings.toml");
    fs::write(&file, config).unwrap();
    let flags = [&["--config", file.to_str().unwrap()], flags].concat();
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &flags);
    let log = connect(&server);
    (server, log, dir)
}

fn connect(server: &ServerProcess) -> EventLog {
    HttpClient::new(server.http_url().parse().unwrap()).events()
}

/// Appends the versions 1 to `count`, and retries each with its key until it is acknowledged.
async fn write(log: EventLog, id: u64, count: u64) {
    for version in 1..=count {
        let (name, events) = (
            format!("acme/orders/{id}"),
            [Event::json("noted", &version).unwrap()],
        );
        let idempotency_key = Some(format!("writer:{version}"));
        let options = AppendOptions {
            expect: Some(version - 1),
            idempotency_key,
        };
        let appended = loop {
            match log.append(&name, &events, &options).await {
                Err(error) if error.is_transient() => tokio::task::yield_now().await,
                result => break result.unwrap(),
            }
        };
        assert_eq!(appended.version, version);
    }
}

/// Asserts that `version` is the one after the last of `name`.
fn advance(versions: &mut BTreeMap<String, u64>, name: &str, version: Option<u64>) {
    let last = versions.entry(name.to_owned()).or_default();
    *last += 1;
    assert_eq!(version, Some(*last), "{name}");
}

#[tokio::test]
async fn writers_watches_and_projections_of_four_shards_survive_kills() {
    const WRITERS: u64 = 8;
    const VERSIONS: u64 = 100;
    let (mut server, log, _dir) = start("[events]\nshards = 4", &["--dev"]);
    let mut watch = log
        .watch("acme;op=write", Position::default())
        .await
        .unwrap();
    let writers: JoinSet<_> = (0..WRITERS)
        .map(|id| write(log.clone(), id, VERSIONS))
        .collect();
    let (mut watched, mut projected) = (BTreeMap::new(), BTreeMap::new());
    let (mut checkpoint, mut interruptions) = (String::new(), 0);
    for quarter in 1..=4 {
        let goal = WRITERS * VERSIONS * quarter / 4;
        while watched.values().sum::<u64>() < goal {
            match watch.next().await.unwrap() {
                WatchUpdate::Change(change) => advance(&mut watched, &change.name, change.to),
                WatchUpdate::Interrupted(_) => interruptions += 1,
                other => assert!(matches!(other, WatchUpdate::Heartbeat), "{other:?}"),
            }
        }
        let mut projection = connect(&server).project("acme", checkpoint.parse().unwrap());
        while projected.values().sum::<u64>() < goal {
            let step = projection.next().await.unwrap();
            for entry in &step.entries {
                advance(&mut projected, &entry.name, entry.version);
                assert_eq!(
                    (entry.op, entry.events[0].parse().ok()),
                    (Op::Write, entry.version)
                );
            }
            checkpoint = step.checkpoint.to_string();
        }
        server.kill();
        server.restart();
    }
    writers.join_all().await;
    assert!(interruptions > 0);
    assert_eq!((checkpoint.split(',').count(), &watched), (4, &projected));
}

#[tokio::test]
async fn late_writes_spare_a_recreated_aggregate_and_late_readers_learn_what_they_missed() {
    const CART: &str = "a/carts/1";
    let (server, log, _dir) = start("", &["--dev"]);
    let run = |command: &str| {
        let mut process = Command::new(TIDINGS);
        process.arg("events").args(command.split(' '));
        let output = process
            .args(["--url", &server.http_url()])
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let events = [Event::json("noted", &1).unwrap()];
    let twice = [Write::append(CART, &events), Write::append(CART, &events)];
    log.write_atomically(&twice, None).await.unwrap();
    let removals = [
        "trim a/carts/1 2 --idempotency-key t",
        "delete a/carts/1 --recreate --idempotency-key d",
    ];
    assert!(
        removals
            .iter()
            .all(|command| run(command).starts_with("2\t"))
    );
    log.write_atomically(&twice, None).await.unwrap();
    assert!(
        removals
            .iter()
            .all(|command| run(command).contains("already applied"))
    );
    assert!(run("delete a/carts/1 --incarnation 1").contains("incarnation 2, expected 1"));
    assert_eq!(
        run("read a/carts/1 --json")
            .matches(r#""incarnation":2"#)
            .count(),
        2
    );
    assert!(run("log").contains("omitted versions 1 to 2 of a/carts/1 (incarnation 1)"));

    let stale = WriteOptions::default().expect(2).incarnation(1);
    let conflict = log.append_with(CART, &events, &stale).await.unwrap_err();
    assert_eq!(conflict.integer("current_incarnation"), Some(2));
    let mut projection = log.project("a;op=write", Position::default());
    let error = projection.next().await.unwrap_err().to_string();
    assert!(error.contains("versions 1 to 2 of `a/carts/1`"), "{error}");
    let mut projection = projection.warn_omitted(false);
    let first = projection.next().await.unwrap();
    assert_eq!(
        (&first.previous, first.entries.len()),
        (&Position::default(), 2)
    );
    let options = WriteOptions::default();
    log.append_with(CART, &events, &options).await.unwrap();
    let close = Write::delete(CART, Recreate::Never).incarnation(2);
    log.write_atomically(&[close], None).await.unwrap();
    let second = projection.next().await.unwrap();
    assert_eq!(
        (second.previous, second.entries.len()),
        (first.checkpoint, 0)
    );
    let omitted = json!([{ "name": CART, "incarnation": 2, "from": 3, "to": 3 }]);
    assert_eq!(json!(second.omitted), omitted);
}

#[tokio::test]
async fn a_quiet_projections_checkpoint_follows_the_log() {
    let (_server, log, _dir) = start("[limits.web]\nheartbeat_ms = 100", &["--dev"]);
    let mut projection = log.project("a/carts/7", Position::default());
    let first = projection.next().await.unwrap();
    let events = [Event::json("added", &1).unwrap()];
    let options = WriteOptions::default();
    log.append_with("a/carts/8", &events, &options)
        .await
        .unwrap();
    let step = projection.next().await.unwrap();
    assert!(step.entries.is_empty() && step.is_caught_up);
    assert_eq!(step.previous, first.checkpoint);
    assert_ne!(step.checkpoint, first.checkpoint);
}

#[tokio::test]
async fn watchers_that_join_a_busy_latency_window_get_each_version_once_and_stay_live() {
    const WATCHERS: u32 = 5;
    let (server, log, _dir) = start("", &["--dev"]);
    let _writers: JoinSet<_> = (0..4).map(|id| write(log.clone(), id, u64::MAX)).collect();
    let mut watches = Vec::new();
    for _ in 0..WATCHERS {
        let watch = log
            .watch("acme;op=write;latency=20ms", Position::default())
            .await;
        watches.push((watch.unwrap(), BTreeMap::new()));
        for (watch, versions) in &mut watches {
            for _ in 0..24 {
                if let WatchUpdate::Change(change) = watch.next().await.unwrap() {
                    let previous = versions.insert(change.name, change.to.unwrap());
                    assert!(previous.is_none_or(|it| change.from == Some(it + 1)));
                }
            }
        }
    }
    let metrics = server.admin_get("/metrics").unwrap().1;
    let departed = metrics
        .lines()
        .find_map(|it| it.strip_prefix("tidings_stream_departed_total "));
    assert!(
        departed.unwrap().parse::<u32>().unwrap() <= WATCHERS,
        "{departed:?}"
    );
}

#[test]
fn errors_carry_their_numbers_on_every_transport() {
    let flags = ["--dev", "--max-requested-latency-ms", "100"];
    let (server, _, _dir) = start("[events]\nshards = 2", &flags);
    let error = |method: &str, path: &str, body: &str| {
        let (status, body) = server.web(method, path, "", body).unwrap();
        let error = serde_json::from_str::<Value>(&body).unwrap()["error"].take();
        (status, error["number"].as_u64().unwrap_or(0), error)
    };
    for (scope, number) in [
        ("a/b/1;latency=101ms", 8001),
        ("a/b/1,2", 9001),
        ("a/b", 9002),
    ] {
        for error in [
            error("GET", &format!("/v1/watch?scope=events:{scope}"), "")
                .2
                .to_string(),
            subscribe(&server, "", &format!("events:{scope}")),
        ] {
            assert!(error.contains(&format!(r#""number":{number}"#)), "{error}");
            assert_eq!(error.contains(r#""num_shards":2"#), number > 9000);
        }
    }
    let event = r#"{"type":"a"}"#;
    for _ in 0..3 {
        assert_eq!(
            server.web("POST", "/v1/events/a/b/1", "", event).unwrap().0,
            200
        );
    }
    let (status, number, conflict) = error("POST", "/v1/events/a/b/1?expect=1", event);
    assert_eq!(
        (status, number, &conflict["current_version"]),
        (409, 2003, &json!(3))
    );
    assert_eq!(
        server
            .web("POST", "/v1/events/a/b/1?trim=2", "", "")
            .unwrap()
            .0,
        200
    );
    let (status, number, trimmed) = error("GET", "/v1/events/a/b/1?from=1", "");
    assert_eq!((status, number, &trimmed["floor"]), (410, 1000, &json!(2)));
    assert_eq!(
        server.web("DELETE", "/v1/events/a/b/1", "", "").unwrap().0,
        200
    );
    assert_eq!(error("POST", "/v1/events/a/b/1", event).1, 2006);
    assert_eq!(error("GET", "/v1/events/a/b/2", "").1, 1001);
    let guards =
        json!({ "appends": vec![json!({ "name": "a/b/2", "expect": 0 }); 4_097] }).to_string();
    let (status, _, oversized) = error("POST", "/v1/events", &guards);
    assert!(
        status == 413 && oversized.to_string().contains("4096"),
        "{oversized}"
    );
}

#[tokio::test]
async fn the_subscriber_limit_is_per_shard() {
    let (_server, log, _dir) = start(
        "[events]\nshards = 2",
        &["--dev", "--max-watch-subscribers", "1"],
    );
    let watch = |scope| log.watch(scope, Position::default());
    let _open = [watch("a/b/0").await.unwrap(), watch("a/b/1").await.unwrap()];
    assert_eq!(
        watch("a/b/2").await.unwrap_err().integer("number"),
        Some(8005)
    );
}

#[test]
fn every_route_needs_permission_outside_dev_mode() {
    let policy = "claims.org == params.org";
    let config = format!(
        "[auth]\njwt_secret = {SECRET:?}\n[events.policy]\nread = {policy:?}\nappend = {policy:?}"
    );
    let (server, _, _dir) = start(&config, &[]);
    let user = |org| web_token(SECRET, &json!({ "org": org, "exp": in_an_hour() }));
    let batch = r#"[{"type":"a"}]"#;
    let atomic = |other| {
        let append = json!({ "name": "acme/b/1", "events": [{ "type": "a" }] });
        json!({ "appends": [append, { "name": format!("{other}/b/2"), "expect": 0 }] }).to_string()
    };
    let delete = r#"{"appends":[{"name":"acme/b/1","delete":{}}]}"#;
    for (method, path, body, status) in [
        ("POST", "events/acme/b/1", batch, 200),
        ("POST", "events", &atomic("acme"), 200),
        ("POST", "events", &atomic("third"), 403),
        ("POST", "events", delete, 403),
        ("GET", "events/acme/b/1", "", 200),
        ("GET", "events/acme/b", "", 200),
        ("GET", "events/acme", "", 200),
        ("GET", "events", "", 403),
        ("GET", "event-log?scope=events:acme", "", 200),
        ("GET", "event-log", "", 403),
        ("HEAD", "watch?scope=events:acme", "", 200),
        (
            "HEAD",
            "watch?scope=events:acme&scope=events:third",
            "",
            403,
        ),
        ("POST", "events/acme/b/1?trim=1", "", 403),
        ("DELETE", "events/acme/b/1", "", 403),
        ("GET", "event-log/stats", "", 403),
        ("POST", "event-log/compact", "", 403),
    ] {
        let send = |token: &str| {
            server
                .web(method, &format!("/v1/{path}"), token, body)
                .unwrap()
                .0
        };
        let statuses = [send(""), send(&user("other")), send(&user("acme"))];
        assert_eq!(statuses, [401, 403, status], "{method} {path}");
    }
}

#[tokio::test]
async fn damage_ends_reads_watches_and_projections_instead_of_being_skipped() {
    let (server, log, dir) = start("", &["--dev"]);
    let events = [Event::json("noted", &"intact").unwrap()];
    let mut start = log
        .append("a/b/c", &events, &AppendOptions::default())
        .await
        .unwrap()
        .cursor;
    start.seq = wire::Seq::ZERO;
    let name = "00000000000000000001.seg";
    let segment = dir.path().join("data/.tidings/events/0").join(name);
    let mut bytes = fs::read(&segment).unwrap();
    bytes[160] ^= 1;
    server.expect_warnings(&["is damaged"]);
    fs::write(segment, bytes).unwrap();
    let error = log
        .read("a/b/c", &ReadOptions::default())
        .await
        .unwrap_err();
    assert!(error.to_string().contains(name), "{error}");
    let error = log
        .project("*", Position::default())
        .next()
        .await
        .unwrap_err();
    assert_eq!(error.code(), Some("log-damaged"));
    let mut watch = log.watch("*", start.clone().into()).await.unwrap();
    assert!(
        watch
            .next()
            .await
            .unwrap_err()
            .to_string()
            .contains("log-damaged")
    );
    assert_eq!(*watch.position(), start.into());
}

#[tokio::test]
async fn a_new_epoch_after_a_rollback_rejects_the_cursors_that_were_lost() {
    let (mut server, log, dir) = start("", &["--dev"]);
    let (events, options) = (
        [Event::binary("scanned", &[0, 255])],
        AppendOptions::default(),
    );
    let kept = log.append("a/b/c", &events, &options).await.unwrap().cursor;
    assert!(server.stop().success());
    let mut doctor = Command::new(TIDINGS);
    doctor
        .args(["doctor", "--new-epoch", "--data", "data"])
        .current_dir(&dir);
    assert!(doctor.output().unwrap().status.success());
    server.restart();
    let log = connect(&server);
    let mut lost = log.append("a/b/c", &events, &options).await.unwrap().cursor;
    lost.epoch = kept.epoch.clone();
    let mut watch = log.watch("*", kept.into()).await.unwrap();
    assert!(matches!(watch.next().await.unwrap(), WatchUpdate::Change(it) if it.from == Some(2)));
    let mut watch = log.watch("*", lost.clone().into()).await.unwrap();
    assert!(
        matches!(watch.next().await.unwrap(), WatchUpdate::Gap { reason, .. } if reason == "epoch")
    );
    let error = log.project("*", lost.into()).next().await.unwrap_err();
    assert_eq!(error.code(), Some("cursor-invalid"));
    let page = log.read("a/b/c", &ReadOptions::default()).await.unwrap();
    assert_eq!(page.batches[0].events[0].bytes(), Some(vec![0, 255]));
}

#[test]
fn retention_counts_its_removals_and_warns_of_a_rule_that_matches_nothing() {
    const UNMATCHED: &str = "matches no aggregate";
    let rule = |scope| format!("[[events.retention]]\nscope = '{scope}'\nmax_versions = 1\n");
    let config = ["acme/carts", "acme/cart"].map(rule).concat();
    let (mut server, _log, _dir) = start(&config, &["--dev"]);
    server.expect_warnings(&[UNMATCHED]);
    for _version in 1..=2 {
        let event = r#"{"type":"filled"}"#;
        let appended = server.web("POST", "/v1/events/acme/carts/1", "", event);
        assert!(appended.unwrap().0 < 300);
    }
    wait_for("the trim", || {
        let (_status, metrics) = server.admin_get("/metrics").unwrap();
        metrics.contains("tidings_events_retention_removals_total 1\n")
    });
    server.kill();
    server.restart();
    wait_for("the warning", || server.log().contains(UNMATCHED));
    let log = server.log();
    for warning in log.lines().filter(|line| line.contains(UNMATCHED)) {
        assert!(warning.contains("events:acme/cart/*"), "{warning}");
    }
}
