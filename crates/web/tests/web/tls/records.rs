//! The TLS stream against a rustls client: fragments, key updates, full sockets and closing.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::cipher_suite::{
    TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384,
    TLS13_CHACHA20_POLY1305_SHA256,
};
use rustls::pki_types::ServerName;
use rustls::version::{TLS12, TLS13};
use rustls::{AlertDescription, ClientConfig, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpListener, TcpSocket};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{certificate, client_config, config_with_suites, dial, open, read_until};
use crate::listener::tell;
use crate::world::{World, limits, within};

/// Connects with a small receive buffer. Bytes travel in pieces of at most `piece`.
async fn connect(
    world: &World,
    config: ClientConfig,
    piece: usize,
) -> std::io::Result<TlsStream<DuplexStream>> {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut socket = socket.connect(world.addr).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let (near, mut far) = tokio::io::duplex(piece);
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut socket, &mut far).await });
    let name = ServerName::try_from("localhost").unwrap();
    within(TlsConnector::from(Arc::new(config)).connect(name, near)).await
}

fn update_keys(stream: &mut TlsStream<DuplexStream>, version: &SupportedProtocolVersion) {
    if version == &TLS13 {
        stream.get_mut().1.refresh_traffic_keys().unwrap();
    }
}

#[tokio::test]
async fn a_document_survives_any_fragmentation_and_key_updates() {
    let (world, certificate) = open().await;
    let shapes = [
        (7, Some(32), 500),
        (1_000, Some(700), 30_000),
        (1 << 20, None, 60_000),
    ];
    // The server selects the last of each offer.
    let offers = [
        vec![TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256],
        vec![TLS13_AES_128_GCM_SHA256],
        vec![TLS13_CHACHA20_POLY1305_SHA256],
        vec![TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384],
    ];
    for offer in offers {
        let suite = *offer.last().unwrap();
        for (piece, record, lines) in shapes {
            let mut config = config_with_suites(&certificate, b"http/1.1", offer.clone());
            config.max_fragment_size = record;
            let mut stream = connect(&world, config, piece).await.unwrap();
            assert_eq!(stream.get_ref().1.negotiated_cipher_suite(), Some(suite));
            let text: String = (0..lines).map(|line| format!("{line}\n")).collect();
            let start = format!("/v1/documents/{piece}.md HTTP/1.1\r\nHost: localhost\r\n");
            let requests = format!(
                "PUT {start}Content-Length: {}\r\n\r\n{text}GET {start}Connection: close\r\n\r\n",
                text.len()
            );
            for part in requests.as_bytes().chunks(requests.len() / 3 + 1) {
                within(stream.write_all(part)).await.unwrap();
                update_keys(&mut stream, suite.version());
            }
            within(stream.flush()).await.unwrap();
            // This fails unless the server sends `close_notify`.
            let mut responses = String::new();
            within(stream.read_to_string(&mut responses)).await.unwrap();
            assert!(
                responses.ends_with(&format!("\r\n\r\n{text}")),
                "{suite:?} {piece}"
            );
        }
    }
    world.stop().await;
}

#[tokio::test]
async fn batched_records_stay_in_order_when_the_socket_is_full() {
    for version in [&TLS12, &TLS13] {
        let (world, certificate) = open().await;
        let config = client_config(&certificate, b"http/1.1", &[version]);
        let mut stream = connect(&world, config, 4_096).await.unwrap();
        let request = b"GET /v1/watch?scope=/ HTTP/1.1\r\nHost: localhost\r\n\r\n";
        stream.write_all(request).await.unwrap();
        let mut received = String::new();
        read_until(&mut stream, &mut received, "event: beat").await;
        update_keys(&mut stream, version);
        stream.flush().await.unwrap();
        let (path, mut last) = (format!("/{}", "x".repeat(900)), 0);
        while !world.metrics().contains("departed_total 1") {
            last += 1;
            tell(&world.store, &path, last);
            tokio::task::yield_now().await;
        }
        read_until(&mut stream, &mut received, &format!("\"version\":{last},")).await;
        let versions = received.split("\"version\":").skip(1);
        let versions = versions.map(|rest| rest.split(',').next().unwrap().parse::<u64>().unwrap());
        assert!(versions.eq(1..=last));
        drop(stream);
        world.stop().await;
    }
}

#[tokio::test]
async fn a_failed_handshake_ends_with_an_alert() {
    let (world, certificate) = open().await;
    let config = client_config(&certificate, b"imap", &[&TLS13]);
    let error = connect(&world, config, 4_096).await.unwrap_err();
    let alert = rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol);
    assert_eq!(error.get_ref().unwrap().downcast_ref(), Some(&alert));
    world.stop().await;
}

#[tokio::test]
async fn held_streams_end_with_close_notify() {
    // A stream with a link has a task of its own instead of a cohort.
    for extra in ["", "Grip-Link: </n>; rel=gone\r\n"] {
        let backend = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let directory = tempfile::tempdir().unwrap();
        let certificate = certificate(directory.path());
        let hub = holds::Hub::new(wire::Epoch::from_random([1; 6]), holds::Limits::default());
        let address = backend.local_addr().unwrap();
        let world = World::before_as(address, limits(), hub, Some(certificate.clone())).await;
        let mut stream = dial(world.front.unwrap(), &certificate, b"http/1.1").await;
        stream
            .write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .await
            .unwrap();
        let (mut upstream, _) = within(backend.accept()).await.unwrap();
        assert!(upstream.read(&mut [0; 4_096]).await.unwrap() > 0);
        let response = format!(
            "HTTP/1.1 200 OK\r\nGrip-Hold: stream\r\nGrip-Channel: room\r\n{extra}\
             Content-Length: 7\r\n\r\nopened\n"
        );
        upstream.write_all(response.as_bytes()).await.unwrap();
        let mut received = String::new();
        read_until(&mut stream, &mut received, "opened").await;
        world.leave();
        within(stream.read_to_string(&mut received)).await.unwrap();
        drop(stream);
        world.stop().await;
    }
}
