//! Connections that leave HTTP.

use tokio::io::AsyncWriteExt;

use crate::stage::{Front, back_end, mirror, read_head, read_until, rest};

const ASKING: &str = "GET /ws HTTP/1.1\r\nHost: a\r\nConnection: keep-alive, Upgrade\r\n\
                      Upgrade: websocket\r\nSec-WebSocket-Key: abc\r\n\r\n";

#[tokio::test]
async fn an_upgraded_connection_passes_bytes_both_ways_to_its_end() {
    let back_end = back_end(|_, mut stream| async move {
        let head = read_head(&mut stream).await.unwrap();
        for kept in [
            "connection: upgrade",
            "upgrade: websocket",
            "sec-websocket-key: abc",
        ] {
            assert!(head.contains(kept), "{kept} in {head}");
        }
        // The first words come right behind the answer.
        let answer = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\
                       Upgrade: websocket\r\nSec-WebSocket-Accept: x\r\n\r\nhello ";
        stream.write_all(answer).await.unwrap();
        let question = read_until(&mut stream, "?").await.unwrap();
        stream.write_all(question.as_bytes()).await.unwrap();
    });
    let front = Front::to(back_end.await).await;
    let mut client = front.dial().await;
    client.write_all(ASKING.as_bytes()).await.unwrap();
    let head = read_head(&mut client).await.unwrap();
    assert!(head.starts_with("HTTP/1.1 101 "), "{head}");
    for kept in [
        "connection: upgrade",
        "upgrade: websocket",
        "sec-websocket-accept: x",
    ] {
        assert!(head.contains(kept), "{kept} in {head}");
    }
    assert_eq!(read_until(&mut client, "hello ").await.unwrap(), "hello ");
    assert_eq!(front.proxy.back_ends()[0].pending, 1);
    client.write_all(b"you?").await.unwrap();
    assert_eq!(rest(&mut client).await, "you?");
    assert_eq!(front.proxy.stats().tunnels, 1);
}

#[tokio::test]
async fn a_back_end_may_refuse_an_upgrade_and_may_not_force_one() {
    let back_end = back_end(|_, mut stream| async move {
        let head = read_head(&mut stream).await.unwrap();
        let answer = if head.contains("upgrade") {
            "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"
        } else {
            "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n"
        };
        stream.write_all(answer.as_bytes()).await.unwrap();
    });
    let front = Front::to(back_end.await).await;
    let mut client = front.dial().await;
    client.write_all(ASKING.as_bytes()).await.unwrap();
    let head = read_head(&mut client).await.unwrap();
    assert!(head.starts_with("HTTP/1.1 403 "), "{head}");
    let plain = "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let answer = front.ask(plain).await;
    assert!(answer.starts_with("HTTP/1.1 502 "), "{answer}");
}

#[tokio::test]
async fn no_client_gets_past_the_proxy_by_another_protocol_than_websocket() {
    let front = Front::to(mirror().await).await;
    for upgrade in [
        "Upgrade: h2c",
        "Upgrade: websocket, h2c",
        "Upgrade: websocket\r\nUpgrade: h2c",
    ] {
        let asking = format!(
            "GET / HTTP/1.1\r\nHost: a\r\nConnection: close, Upgrade\r\n{upgrade}\r\n\
             HTTP2-Settings: AAMAAABk\r\n\r\n"
        );
        let seen = front.ask(&asking).await;
        let (_, seen) = seen.split_once("\r\n\r\n").unwrap();
        assert!(seen.starts_with("GET / HTTP/1.1\r\n"), "{seen}");
        assert!(!seen.contains("h2c") && !seen.contains("http2"), "{seen}");
        assert!(!seen.contains("upgrade"), "{seen}");
    }
}
