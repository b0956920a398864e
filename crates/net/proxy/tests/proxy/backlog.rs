//! Back ends whose listen backlog is full.

use std::sync::Arc;
use std::time::Duration;

use proxy::{Config, Limits, Route};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

use crate::stage::{Front, PATIENCE, read_head};

const REQUEST: &str = "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
const BURST: u64 = 60;

/// Sends a burst of requests towards a listener that has accepted nothing yet.
async fn burst(limits: Limits) -> (Arc<Front>, TcpListener, JoinSet<String>) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(5).unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    let config = Config {
        routes: vec![Route::to(origin.parse().unwrap())],
        limits,
        ..Config::default()
    };
    let front = Arc::new(Front::with(config).await);
    let mut responses = JoinSet::new();
    for _ in 0..BURST {
        let front = front.clone();
        responses.spawn(async move { front.ask(REQUEST).await });
    }
    (front, listener, responses)
}

#[tokio::test]
async fn a_burst_waits_for_room_in_the_backlog() {
    let (front, listener, responses) = burst(Limits::default()).await;
    let serving = async {
        while front.proxy.stats().queued < BURST / 2 {
            yield_now().await;
        }
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            if read_head(&mut stream).await.is_some() {
                let response = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
                stream.write_all(response).await.unwrap();
            }
        }
    };
    let responses = tokio::select! {
        responses = timeout(PATIENCE, responses.join_all()) => responses.unwrap(),
        () = serving => unreachable!(),
    };
    for response in responses {
        assert!(response.starts_with("HTTP/1.1 204 "), "{response}");
    }
}

#[tokio::test]
async fn the_queue_fails_when_the_back_end_accepts_nothing() {
    let limits = Limits {
        connect_timeout: Duration::from_millis(200),
        ..Limits::default()
    };
    let (_front, _listener, mut responses) = burst(limits).await;
    // The others are in the backlog, and wait for `head_timeout`.
    for _ in 0..BURST / 2 {
        let response = timeout(PATIENCE, responses.join_next()).await.unwrap();
        assert!(response.unwrap().unwrap().starts_with("HTTP/1.1 502 "));
    }
}
