//! Channels over HTTP: who may publish, and who is told of whom.

use std::time::{Duration, Instant};

use crate::listener::{Socket, Stream};
use crate::world::{World, limits, token, within};
use auth::{Authority, Files};
use channels::{Declaration, Declarations, Hub, Limits};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use web::{Origins, StreamConfig};
use wire::Epoch;

/// Two rooms: one that anybody may follow and nobody publish to, one that is for nobody.
fn hub() -> Hub {
    hub_with(Limits::default())
}

fn hub_with(limits: Limits) -> Hub {
    let room = Declaration::named("room").param("id", "int");
    let room = room.policy("true").events(["message"]).history(10);
    let room = room.catch_up("/rooms/{id}");
    let closed = Declaration::named("closed").policy("false");
    let closed = closed.presence().events(["message"]);
    let open = Declaration::named("open").policy("true").publish("true");
    let open = open.presence().events(["message"]);
    let token = Declaration::named("token").policy("claims.token != null");
    let token = token.presence().events(["message"]);
    let all = [room, closed, open, token].map(|it| it.build().unwrap());
    let declarations = Declarations::new(all).unwrap();
    Hub::new(declarations, Epoch::from_random([7; 6]), limits)
}

async fn world(tokens: Option<&str>) -> World {
    world_of(hub(), tokens).await
}

async fn world_of(hub: Hub, tokens: Option<&str>) -> World {
    let dir = tempfile::tempdir().unwrap();
    let authority = tokens.map_or_else(Authority::dev, |tokens| {
        std::fs::write(dir.path().join("tokens.toml"), tokens).unwrap();
        let files = Files {
            tokens: dir.path().join("tokens.toml"),
            tokens_required: true,
            closed: dir.path().join("closed.toml"),
        };
        Authority::open(files).unwrap()
    });
    let streams = StreamConfig {
        channels: Some(hub),
        ..StreamConfig::default()
    };
    World::stream(dir, authority, limits(), Origins::default(), None, streams).await
}

const MESSAGE: &[u8] = br#"{"event":"message","data":{"text":"hello"}}"#;

#[tokio::test]
async fn an_event_has_a_position_where_a_history_is_kept() {
    let world = world(None).await;
    let kept = world
        .ask("POST", "/v1/channels/room?id=42", &[], MESSAGE)
        .await;
    assert_eq!(kept.status, 200);
    assert!(kept.json()["cursor"].as_str().unwrap().ends_with(":1"));
    let ephemeral = world.ask("POST", "/v1/channels/open", &[], MESSAGE).await;
    assert_eq!(ephemeral.json(), json!({}));
    world.stop().await;
}

#[tokio::test]
async fn what_is_denied_and_what_is_not_declared_are_one_refusal() {
    let tokens = token("app", "/.channels/*", &["publish"]) + &token("editor", "/**", &["publish"]);
    let world = world(Some(&tokens)).await;
    let editor = [("Authorization", "Bearer editor")];
    let mut refusals = Vec::new();
    for target in [
        "/v1/channels/closed",
        "/v1/channels/room?id=42",
        "/v1/channels/room?id=many",
        "/v1/channels/nowhere",
        "/v1/channels/room?id=1&id=2",
    ] {
        let refused = world.ask("POST", target, &editor, MESSAGE).await;
        assert_eq!(refused.code(), "not-permitted", "{target}");
        refusals.push(refused.json());
    }
    assert!(refusals.iter().all(|it| *it == refusals[0]), "{refusals:?}");
    let opened = world
        .ask("POST", "/v1/channels/open", &editor, MESSAGE)
        .await;
    assert_eq!(opened.status, 200);
    let app = [("Authorization", "Bearer app")];
    let published = world
        .ask("POST", "/v1/channels/closed", &app, MESSAGE)
        .await;
    assert_eq!(published.status, 200, "the application needs no policy");
    let nowhere = world
        .ask("POST", "/v1/channels/nowhere", &app, MESSAGE)
        .await;
    assert_eq!(nowhere.code(), "not-permitted");
    world.stop().await;
}

#[tokio::test]
async fn what_is_no_event_is_refused_by_name() {
    let world = world(None).await;
    let deep = format!(
        r#"{{"event":"message","data":{}1{}}}"#,
        "[".repeat(40),
        "]".repeat(40)
    );
    let long = format!(r#"{{"event":"message","data":"{}"}}"#, "x".repeat(65 << 10));
    for (body, code) in [
        ("", "bad-body"),
        ("[]", "bad-body"),
        (r#"{"data":1}"#, "bad-body"),
        (r#"{"event":"message","data":1e400}"#, "bad-body"),
        (&deep, "bad-body"),
        (&long, "too-large"),
        (r#"{"event":"unheard"}"#, "undeclared-event"),
    ] {
        let target = "/v1/channels/room?id=42";
        let refused = world.ask("POST", target, &[], body.as_bytes()).await;
        let start: String = body.chars().take(40).collect();
        assert_eq!(refused.code(), code, "{start}");
    }
    world.stop().await;
}

#[tokio::test]
async fn a_roster_is_for_those_who_may_follow() {
    let world = world(Some(&token("app", "/.channels/*", &["publish"]))).await;
    let roster = world.get("/v1/channels/open/presence").await;
    assert_eq!(roster.json()["total"], 0);
    assert_eq!(roster.json()["scope"], "channel:open");
    let none = world.get("/v1/channels/room/presence?id=42").await;
    assert_eq!(none.code(), "not-found");
    let closed = world.get("/v1/channels/closed/presence").await;
    assert_eq!(closed.code(), "not-permitted");
    world.stop().await;
}

#[tokio::test]
async fn what_was_missed_of_a_channel_is_told_with_where_to_read_it_on_every_way_in() {
    let world = world(None).await;
    for (since, reason) in [("e:7", "epoch"), ("e:007", "malformed")] {
        let target = format!("/v1/watch?scope=channel:room?id=42&since={since}");
        let gap = Stream::open(world.addr, &target, &[])
            .await
            .next_told()
            .await;
        assert_eq!(gap.event, "gap");
        let mut socket = Socket::greet(world.addr).await;
        let ack = socket
            .subscribe("1", "channel:room?id=42", Some(since))
            .await;
        assert_eq!(ack["resumed"], false);
        for gap in [gap.data, socket.frame().await] {
            assert_eq!(gap["reason"], reason);
            assert_eq!(gap["catch_up"], "/rooms/42", "{gap}");
        }
        // To a client of HTTP/1.0 a stream is an ordinary body.
        let mut plain = within(TcpStream::connect(world.addr)).await.unwrap();
        let request = format!("GET {target} HTTP/1.0\r\n\r\n");
        plain.write_all(request.as_bytes()).await.unwrap();
        read_until(&mut plain, r#""catch_up":"/rooms/42""#).await;
    }
    world.stop().await;
}

#[tokio::test]
async fn the_acknowledgement_of_a_channel_has_its_catch_up_url() {
    let world = world(None).await;
    let opening = async |query: &str| {
        let mut stream = Stream::open(world.addr, &format!("/v1/watch?{query}"), &[]).await;
        stream.next().await.unwrap().data
    };
    for (scope, expected) in [
        ("channel:room?id=42", Some(json!("/rooms/42"))),
        ("channel:open", Some(json!(null))),
        ("doc:/", None),
    ] {
        let mut socket = Socket::greet(world.addr).await;
        let ack = socket.subscribe("1", scope, None).await;
        socket
            .send(&json!({"t": "subscribe", "id": "2", "scope": scope}))
            .await;
        let mut repeated = socket.frame().await;
        while repeated["t"] != "ack" {
            repeated = socket.frame().await;
        }
        for frame in [ack, repeated, opening(&format!("scope={scope}")).await] {
            assert_eq!(frame.get("catch_up"), expected.as_ref(), "{frame}");
        }
    }
    let beat = opening("scope=channel:open&scope=channel:room?id=7").await;
    assert_eq!(beat["catch_ups"], json!({"channel:room?id=7": "/rooms/7"}));
    world.stop().await;
}

/// Reads a stream that is an ordinary body, as it is to a client of HTTP/1.0, until it says `text`.
async fn read_until(stream: &mut TcpStream, text: &str) {
    let mut said = Vec::new();
    while !String::from_utf8_lossy(&said).contains(text) {
        let read = within(stream.read_buf(&mut said)).await.unwrap();
        assert!(read > 0, "{}", String::from_utf8_lossy(&said));
    }
}

// P10
#[tokio::test]
async fn a_stream_of_a_channel_ends_when_its_token_is_revoked() {
    let world = world(Some(&token("app", "/**", &["read"]))).await;
    let target = "/v1/watch?scope=channel:token";
    let fields = [("Authorization", "Bearer app")];
    let mut stream = Stream::open(world.addr, target, &fields).await;
    assert_eq!(stream.next_told().await.event, "presence");
    let mut plain = within(TcpStream::connect(world.addr)).await.unwrap();
    let request = format!("GET {target} HTTP/1.0\r\nAuthorization: Bearer app\r\n\r\n");
    plain.write_all(request.as_bytes()).await.unwrap();
    read_until(&mut plain, "event: presence").await;
    let others = token("other", "/**", &["read"]);
    std::fs::write(world.dir.path().join("tokens.toml"), others).unwrap();
    world.authority.reload();
    let mut closing = stream.next_told().await;
    while closing.event == "presence" {
        closing = stream.next_told().await;
    }
    let reason = &closing.data["reason"];
    assert_eq!((&*closing.event, reason), ("closing", &json!("revoked")));
    read_until(&mut plain, r#""reason":"revoked""#).await;
    world.stop().await;
}

/// How far ahead of the clock leases are looked at: only one that is renewed outlives it.
const AHEAD: Duration = Duration::from_secs(20);

#[tokio::test]
async fn a_stream_is_present_for_as_long_as_it_is_open() {
    let (hub, began) = (hub(), Instant::now());
    let world = world_of(hub.clone(), None).await;
    let mut stream = Stream::open(world.addr, "/v1/watch?scope=channel:open", &[]).await;
    assert_eq!(stream.next_told().await.data["total"], 1);
    let mut silent = Socket::greet(world.addr).await;
    silent.subscribe("1", "channel:open", None).await;
    let sweeping = tokio::spawn(async move {
        let mut ticks = tokio::time::interval(channels::limits::SWEEP_INTERVAL);
        loop {
            ticks.tick().await;
            hub.sweep(channels::Now {
                elapsed: began.elapsed() + AHEAD,
                unix_ms: 0,
            });
        }
    });
    let joined = stream.next_told().await;
    assert_eq!(joined.data["kind"], "join");
    let left = stream.next_told().await;
    assert_eq!(left.data["kind"], "leave");
    assert_eq!(
        left.data["members"], joined.data["members"],
        "the silent one alone"
    );
    sweeping.abort();
    world.stop().await;
}

#[tokio::test]
async fn whose_limit_is_reached_is_told() {
    let limits = Limits {
        topics: 1,
        ..Limits::default()
    };
    let world = world_of(hub_with(limits), None).await;
    let mut first = Socket::greet(world.addr).await;
    first.subscribe("1", "channel:room?id=1", None).await;
    let mut second = Socket::greet(world.addr).await;
    let refused = second.subscribe("1", "channel:room?id=2", None).await;
    assert_eq!(refused["code"], "subscription-limit");
    let detail = refused["detail"].as_str().unwrap();
    assert!(detail.contains("limits.channels.topics"), "{detail}");
    world.stop().await;
}
