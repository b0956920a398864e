//! The subscriptions of a WebSocket continue under its new token, without silent loss.

use std::fs;
use std::time::Duration;

use auth::{Authority, Files};
use serde_json::json;
use web::{Origins, StreamConfig};

use crate::listener::{Socket, tell};
use crate::world::{World, limits, token};

fn other_tokens() -> String {
    token("equal", "/** /.holds/**", &["read"]) + &token("weaker", "/notes/**", &["read"])
}

/// A server and a socket that is signed in with the token `first`.
async fn connect() -> (World, holds::Hub, Socket) {
    let dir = tempfile::tempdir().unwrap();
    let files = Files {
        tokens: dir.path().join("tokens.toml"),
        tokens_required: true,
        closed: dir.path().join("closed.toml"),
    };
    fs::write(
        &files.tokens,
        token("first", "/** /.holds/**", &["read"]) + &other_tokens(),
    )
    .unwrap();
    let hub = holds::Hub::new(wire::Epoch::from_random([1; 6]), holds::Limits::default());
    let streams = StreamConfig {
        holds: Some(hub.clone()),
        ..StreamConfig::default()
    };
    let authority = Authority::open(files).unwrap();
    let world = World::stream(dir, authority, limits(), Origins::default(), None, streams).await;
    let mut socket = Socket::greet(world.addr).await;
    change_token(&mut socket, "first").await;
    (world, hub, socket)
}

async fn change_token(socket: &mut Socket, token: &str) {
    socket.send(&json!({"t": "token", "token": token})).await;
}

#[tokio::test]
async fn a_lapped_subscription_gets_its_gap() {
    let (world, _, mut socket) = connect().await;
    socket
        .send(&json!({"t": "subscribe", "id": "1", "scope": "/", "min_gap_ms": 60_000}))
        .await;
    socket.frame_of("1").await;
    for version in 0..=documents::Config::default().ring_len {
        tell(&world.store, "/a.md", version as u64);
    }
    change_token(&mut socket, "equal").await;
    let gap = socket.frame().await;
    assert_eq!(
        (&gap["t"], &gap["reason"]),
        (&json!("gap"), &json!("lapped")),
        "{gap}"
    );
}

#[tokio::test]
async fn a_hold_subscription_follows_the_current_token() {
    let (world, hub, mut socket) = connect().await;
    assert_eq!(socket.subscribe("1", "hold:x", None).await["t"], "ack");
    change_token(&mut socket, "equal").await;
    assert_eq!(socket.subscribe("2", "hold:x", None).await["resumed"], true);
    fs::write(world.dir.path().join("tokens.toml"), other_tokens()).unwrap();
    world.authority.reload();
    let channel = holds::Channel::new("x").unwrap();
    let item = holds::Item::event(channel.clone(), None, "delivered");
    hub.publish(vec![item], Duration::ZERO).unwrap();
    let frame = socket.frame().await;
    assert!(frame.to_string().contains("delivered"), "{frame}");
    assert_eq!(hub.receivers(&channel), 1);

    change_token(&mut socket, "weaker").await;
    let frame = socket.frame().await;
    assert_eq!(
        (&frame["code"], &frame["ended"]),
        (&json!("not-permitted"), &json!(true))
    );
    assert_eq!(hub.receivers(&channel), 0);
}
