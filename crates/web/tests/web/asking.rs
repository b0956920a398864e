//! Channels whose policy is a question to a back end.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::listener::{Socket, masked};
use crate::world::{World, limits, token, within};
use auth::{Authority, Files};
use channels::{Declaration, Declarations, Hub, Rule};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Barrier;
use web::{Origins, StreamConfig};
use wire::Epoch;

/// A back end that answers by the params, and counts.
struct BackEnd {
    url: String,
    asked: Arc<AtomicUsize>,
    /// Met when the first question about room 5 has come, and again before its answer.
    meeting: Arc<Barrier>,
}

impl BackEnd {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/may", listener.local_addr().unwrap());
        let asked = Arc::new(AtomicUsize::new(0));
        let meeting = Arc::new(Barrier::new(2));
        let (count, met) = (asked.clone(), meeting.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, count.clone(), met.clone()));
            }
        });
        Self {
            url,
            asked,
            meeting,
        }
    }
}

async fn answer(mut stream: TcpStream, count: Arc<AtomicUsize>, meeting: Arc<Barrier>) {
    let mut bytes = Vec::new();
    while stream.read_buf(&mut bytes).await.is_ok_and(|len| len > 0) {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let Some((head, body)) = text.split_once("\r\n\r\n") else {
            continue;
        };
        if !body.ends_with('}') {
            continue;
        }
        let before = count.fetch_add(1, Ordering::Relaxed);
        assert!(head.contains("authorization: Bearer tea"), "{head}");
        let question: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(question["channel"], "room");
        let status = match question["params"]["id"].as_i64() {
            Some(1) => "204 No Content",
            Some(2) => "403 Forbidden",
            // It never answers.
            Some(3 | 1000..) => return std::future::pending().await,
            Some(5) => {
                if before == 0 {
                    meeting.wait().await;
                    meeting.wait().await;
                }
                "204 No Content"
            }
            _ => "500 Internal Server Error",
        };
        let reply = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(reply.as_bytes()).await.unwrap();
        bytes.clear();
    }
}

/// A room that `join` and `publish` decide about.
fn streams(join: &BackEnd, publish: &BackEnd) -> StreamConfig {
    let room = Declaration::named("room")
        .param("id", "int")
        .policy(Rule::ask(&join.url))
        .publish(Rule::ask(&publish.url))
        .anonymous()
        .events(["message"])
        .build()
        .unwrap();
    let epoch = Epoch::from_random([7; 6]);
    let declarations = Declarations::new([room]).unwrap();
    StreamConfig {
        channels: Some(Hub::new(declarations, epoch, channels::Limits::default())),
        ..StreamConfig::default()
    }
}

async fn world(back_end: &BackEnd) -> World {
    World::with_streams(limits(), streams(back_end, back_end)).await
}

async fn greet(world: &World) -> Socket {
    let mut socket = Socket::open(world.addr, &[]).await;
    socket
        .send(&json!({"t": "hello", "v": 1, "token": "tea"}))
        .await;
    assert_eq!(socket.frame().await["t"], "hello");
    socket
}

#[tokio::test]
async fn a_back_end_decides_and_one_that_hangs_delays_nobody() {
    let back_end = BackEnd::start().await;
    let world = world(&back_end).await;
    let mut socket = greet(&world).await;
    let hanging = json!({"t": "subscribe", "id": "3", "scope": "channel:room?id=3"});
    socket.send(&hanging).await;
    let taken = socket.subscribe("3b", "channel:room?id=3", None).await;
    assert_eq!(taken["code"], "subscription-taken");
    assert_eq!(
        socket.subscribe("1", "channel:room?id=1", None).await["t"],
        "ack"
    );
    assert_eq!(socket.subscribe("d", "/notes/", None).await["t"], "ack");
    let denied = socket.subscribe("2", "channel:room?id=2", None).await;
    assert_eq!(
        (&denied["code"], &denied["retry"]),
        (&json!("not-permitted"), &json!(false))
    );
    let asked = back_end.asked.load(Ordering::Relaxed);
    for _ in 0..50 {
        let denied = socket.subscribe("2", "channel:room?id=2", None).await;
        assert_eq!(denied["code"], "not-permitted");
    }
    assert_eq!(
        back_end.asked.load(Ordering::Relaxed),
        asked,
        "a denial is remembered"
    );
    let broken = socket.subscribe("4", "channel:room?id=4", None).await;
    assert_eq!(
        (&broken["code"], &broken["retry"]),
        (&json!("policy-undecided"), &json!(true))
    );
    let late = socket.frame_of("3").await;
    assert_eq!(
        late["code"], "policy-undecided",
        "it is given up after its time"
    );
    world.stop().await;
}

#[tokio::test]
async fn what_is_dropped_while_it_is_decided_leaves_nothing_and_a_herd_asks_once() {
    let back_end = BackEnd::start().await;
    let world = world(&back_end).await;
    let mut socket = greet(&world).await;
    let hanging = json!({"t": "subscribe", "id": "3", "scope": "channel:room?id=3"});
    socket.send(&hanging).await;
    let drop = json!({"t": "unsubscribe", "id": "u", "scope": "channel:room?id=3"});
    socket.send(&drop).await;
    assert_eq!(socket.frame().await["id"], "u");
    assert_eq!(
        socket.subscribe("1", "channel:room?id=1", None).await["t"],
        "ack"
    );
    let asked = back_end.asked.load(Ordering::Relaxed);
    for _ in 0..10 {
        let mut other = greet(&world).await;
        assert_eq!(
            other.subscribe("1", "channel:room?id=1", None).await["t"],
            "ack"
        );
    }
    assert_eq!(back_end.asked.load(Ordering::Relaxed), asked);
    world.stop().await;
}

#[tokio::test]
async fn one_back_end_that_hangs_leaves_turns_to_another() {
    let (hanging, other) = (BackEnd::start().await, BackEnd::start().await);
    let world = World::with_streams(limits(), streams(&hanging, &other)).await;
    let mut sockets = Vec::new();
    // More than may be asked at once of all back ends together.
    for _ in 0..6 {
        let mut socket = greet(&world).await;
        for id in 1000..1050 {
            let scope = format!("channel:room?id={id}");
            let subscribe = json!({"t": "subscribe", "id": "s", "scope": scope});
            socket.send(&subscribe).await;
        }
        assert_eq!(socket.subscribe("d", "/notes/", None).await["t"], "ack");
        sockets.push(socket);
    }
    let mut socket = greet(&world).await;
    let publish = json!({"t": "publish", "id": "p", "channel": "room?id=1", "event": "message"});
    socket.send(&publish).await;
    tokio::select! {
        biased;
        given_up = sockets[0].frame() => panic!("it had to wait for {given_up}"),
        published = socket.frame_of("p") => assert_eq!(published["t"], "ack", "{published}"),
    }
    world.stop().await;
}

#[tokio::test]
async fn an_answer_does_not_outlive_the_grants_that_it_was_asked_under() {
    let back_end = BackEnd::start().await;
    let dir = tempfile::tempdir().unwrap();
    let tokens = dir.path().join("tokens.toml");
    let tea = token("tea", "/**", &["read"]);
    std::fs::write(&tokens, &tea).unwrap();
    let files = Files {
        tokens: tokens.clone(),
        tokens_required: true,
        closed: dir.path().join("closed.toml"),
    };
    let authority = Authority::open(files).unwrap();
    let streams = streams(&back_end, &back_end);
    let world = World::stream(dir, authority, limits(), Origins::default(), None, streams).await;
    let fields = [("Authorization", "Bearer tea")];
    let publish = || {
        let target = "/v1/channels/room?id=5";
        world.ask("POST", target, &fields, br#"{"event":"message"}"#)
    };
    let change = async {
        within(back_end.meeting.wait()).await;
        std::fs::write(&tokens, tea + &token("other", "/**", &["read"])).unwrap();
        world.authority.reload();
        within(back_end.meeting.wait()).await;
    };
    let (published, ()) = tokio::join!(publish(), change);
    assert_eq!(published.status, 200);
    for _ in 0..2 {
        assert_eq!(publish().await.status, 200);
    }
    assert_eq!(
        back_end.asked.load(Ordering::Relaxed),
        2,
        "once under each grants"
    );
    world.stop().await;
}

#[tokio::test]
async fn a_publish_completes_after_its_connection_has_closed() {
    let world = world(&BackEnd::start().await).await;
    let (mut member, mut leaving) = (greet(&world).await, greet(&world).await);
    member.subscribe("1", "channel:room?id=1", None).await;
    let publish = json!({"t": "publish", "id": "p", "channel": "room?id=1", "event": "message"});
    let frames = [
        masked(0x81, publish.to_string().as_bytes()),
        masked(0x88, b""),
    ];
    leaving.send_bytes(&frames.concat()).await;
    drop(leaving);
    assert_eq!(member.frame().await["t"], "events");
}

#[tokio::test]
async fn token_changes_without_a_verdict_suspend_delivery_and_end_in_a_gap() {
    let world = world(&BackEnd::start().await).await;
    let mut socket = greet(&world).await;
    socket.subscribe("1", "channel:room?id=1", None).await;
    let change = masked(0x81, br#"{"t":"token","token":"tea"}"#);
    socket.send_bytes(&change.repeat(20)).await;
    assert_eq!(socket.frame().await["reason"], "revoked");
    let publish = json!({"t": "publish", "id": "p", "channel": "room?id=1", "event": "message"});
    greet(&world).await.send(&publish).await;
    assert_eq!(socket.frame().await["t"], "events");
}
