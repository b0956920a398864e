//! The same over TLS: both protocols, a bad handshake, a new certificate.

mod http2;
mod records;

use std::net::SocketAddr;
use std::sync::Arc;

use crate::world::{World, limits, within};
use auth::Authority;
use gate::Certificate;
use jiff::Timestamp;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{DEFAULT_CIPHER_SUITES, default_provider};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore, SupportedCipherSuite, SupportedProtocolVersion};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use web::Origins;

pub(crate) fn certificate(dir: &std::path::Path) -> Certificate {
    let (chain, key) = (dir.join("cert.pem"), dir.join("key.pem"));
    Certificate::load_or_create(&chain, &key, Timestamp::now()).unwrap()
}

async fn open() -> (World, Certificate) {
    let dir = tempfile::tempdir().unwrap();
    let certificate = certificate(dir.path());
    let shown = Some(certificate.clone());
    let world = World::start(dir, Authority::dev(), limits(), Origins::default(), shown).await;
    (world, certificate)
}

async fn connect(world: &World, certificate: &Certificate, alpn: &[u8]) -> TlsStream<TcpStream> {
    dial(world.addr, certificate, alpn).await
}

fn client_config(
    certificate: &Certificate,
    alpn: &[u8],
    versions: &[&'static SupportedProtocolVersion],
) -> ClientConfig {
    let suites = DEFAULT_CIPHER_SUITES.iter().copied();
    let suites = suites.filter(|suite| versions.contains(&suite.version()));
    config_with_suites(certificate, alpn, suites.collect())
}

fn config_with_suites(
    certificate: &Certificate,
    alpn: &[u8],
    cipher_suites: Vec<SupportedCipherSuite>,
) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.leaf()).unwrap();
    let versions: Vec<_> = cipher_suites.iter().map(|it| it.version()).collect();
    let provider = CryptoProvider {
        cipher_suites,
        ..default_provider()
    };
    let mut config = ClientConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&versions)
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![alpn.to_vec()];
    config
}

pub(crate) async fn dial(
    addr: SocketAddr,
    certificate: &Certificate,
    alpn: &[u8],
) -> TlsStream<TcpStream> {
    let config = client_config(certificate, alpn, rustls::DEFAULT_VERSIONS);
    let stream = within(TcpStream::connect(addr)).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let connector = TlsConnector::from(Arc::new(config));
    within(connector.connect(name, stream)).await.unwrap()
}

#[tokio::test]
async fn http1_over_tls_serves() {
    let (world, certificate) = open().await;
    let mut stream = connect(&world, &certificate, b"http/1.1").await;
    let request = b"GET /v1/whoami HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut said = String::new();
    within(stream.read_to_string(&mut said)).await.unwrap();
    assert!(said.starts_with("HTTP/1.1 200 OK"), "{said}");
    world.stop().await;
}

#[tokio::test]
async fn an_ambiguous_request_over_tls_is_refused() {
    let (world, certificate) = open().await;
    let mut stream = connect(&world, &certificate, b"http/1.1").await;
    let request = b"POST /v1/whoami HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\
                    Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut said = String::new();
    within(stream.read_to_string(&mut said)).await.unwrap();
    assert!(said.starts_with("HTTP/1.1 400 "), "{said}");
    world.stop().await;
}

#[tokio::test]
async fn http2_over_tls_serves() {
    use http_body_util::Empty;
    use hyper_util::rt::{TokioExecutor, TokioIo};

    let (world, certificate) = open().await;
    let stream = TokioIo::new(connect(&world, &certificate, b"h2").await);
    let shaken = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream);
    let (mut sender, connection) = within(shaken).await.unwrap();
    let driving = tokio::spawn(connection);
    let request = hyper::Request::get("https://localhost/v1/whoami");
    let request = request.body(Empty::<bytes::Bytes>::new()).unwrap();
    let answer = within(sender.send_request(request)).await.unwrap();
    assert_eq!(answer.status(), 200);
    world.stop().await;
    let _ = within(driving).await.unwrap();
}

#[tokio::test]
async fn what_is_no_handshake_is_counted_and_closed() {
    let (world, _) = open().await;
    let said = world
        .raw(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .await;
    assert!(!said.starts_with("HTTP"), "{said}");
    assert!(
        world
            .metrics()
            .contains("tidings_web_handshakes_failed_total 1")
    );
    world.stop().await;
}

#[tokio::test]
async fn connections_beyond_the_handshake_limit_wait_unless_their_client_has_left() {
    let dir = tempfile::tempdir().unwrap();
    let certificate = certificate(dir.path());
    let limits = web::Limits {
        handshakes: 1,
        handshake_timeout: std::time::Duration::from_secs(600),
        ..limits()
    };
    let shown = Some(certificate.clone());
    let world = World::start(dir, Authority::dev(), limits, Origins::default(), shown).await;
    let reports = async |metric: &str| {
        while !world.metrics().contains(&format!("tidings_web_{metric}\n")) {
            tokio::task::yield_now().await;
        }
    };
    let stalled = TcpStream::connect(world.addr).await.unwrap();
    within(reports("connections 1")).await;
    drop(TcpStream::connect(world.addr).await.unwrap());
    within(reports("connections 2")).await;

    // The first to finish stays open, so the second shows that it has released its permit.
    let queued = || connect(&world, &certificate, b"http/1.1");
    let (first, second, ()) = tokio::join!(queued(), queued(), async {
        within(reports("connections 4")).await;
        drop(stalled);
    });
    within(reports("refusals_total{limit=\"handshakes\"} 1")).await;
    within(reports("handshakes_failed_total 1")).await;
    drop((first, second));
    world.stop().await;
}

/// Reads until `what` was said.
async fn read_until(stream: &mut (impl AsyncRead + Unpin), said: &mut String, what: &str) {
    while !said.contains(what) {
        let mut bytes = [0; 4_096];
        let len = within(stream.read(&mut bytes)).await.unwrap();
        assert!(len > 0, "it ended after {said}");
        said.push_str(&String::from_utf8_lossy(&bytes[..len]));
    }
}

#[tokio::test]
async fn a_socket_is_held_for_a_back_end_over_tls() {
    let back_end = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = back_end.local_addr().unwrap();
    let (told, mut asked) = mpsc::channel(8);
    tokio::spawn(async move {
        while let Ok((mut io, _)) = back_end.accept().await {
            let mut request = String::new();
            while !request.contains("\r\n\r\n") || request.starts_with("POST") {
                let mut bytes = [0; 4_096];
                let len = io.read(&mut bytes).await.unwrap();
                request.push_str(&String::from_utf8_lossy(&bytes[..len]));
                if request.ends_with("hello") {
                    break;
                }
            }
            told.send(request).await.unwrap();
            let answer = b"HTTP/1.1 200 OK\r\nM0-Hold: websocket\r\nM0-Channel: room\r\n\
                Connection: close\r\nContent-Length: 0\r\n\r\n";
            io.write_all(answer).await.unwrap();
        }
    });
    let dir = tempfile::tempdir().unwrap();
    let (chain, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
    let certificate = Certificate::load_or_create(&chain, &key, Timestamp::now()).unwrap();
    let hub = holds::Hub::new(wire::Epoch::from_random([1; 6]), holds::Limits::default());
    let shown = Some(certificate.clone());
    let world = World::before_as(addr, limits(), hub.clone(), shown).await;
    let mut socket = dial(world.front.unwrap(), &certificate, b"http/1.1").await;
    let handshake = b"GET /chat HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n\
        Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
        Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    socket.write_all(handshake).await.unwrap();
    let mut heard = String::new();
    read_until(&mut socket, &mut heard, "\r\n\r\n").await;
    assert!(heard.starts_with("HTTP/1.1 101 "), "{heard}");
    let room = holds::Channel::new("room").unwrap();
    let item = holds::Item::event(room, None, "news");
    hub.publish(vec![item], std::time::Duration::ZERO).unwrap();
    read_until(&mut socket, &mut heard, "news").await;
    let hello = crate::listener::masked(0x81, b"hello");
    socket.write_all(&hello).await.unwrap();
    assert!(
        within(asked.recv())
            .await
            .unwrap()
            .starts_with("GET /chat ")
    );
    let message = within(asked.recv()).await.unwrap();
    assert!(message.starts_with("POST /ws/message "), "{message}");
    assert!(
        message.contains("x-forwarded-proto: https\r\n"),
        "{message}"
    );
    world.leave();
    read_until(&mut socket, &mut heard, "draining").await;
    drop(socket);
    world.stop().await;
}

#[tokio::test]
async fn many_streams_share_one_http2_connection() {
    let world = World::open().await;
    let socket = TcpStream::connect(world.addr).await.unwrap();
    let executor = hyper_util::rt::TokioExecutor::new();
    let io = hyper_util::rt::TokioIo::new(socket);
    let shaken = hyper::client::conn::http2::handshake(executor, io).await;
    let (sender, connection) = shaken.unwrap();
    let driving = tokio::spawn(connection);
    let mut bodies = Vec::new();
    for _ in 0..50 {
        let request = hyper::Request::get(format!("http://{}/v1/watch?scope=/", world.addr))
            .body(http_body_util::Empty::<bytes::Bytes>::new())
            .unwrap();
        let reply = within(sender.clone().send_request(request)).await.unwrap();
        assert_eq!(reply.status(), 200);
        bodies.push(reply.into_body());
    }
    // Nobody reads the first; one is given up.
    let unread = bodies.remove(0);
    bodies.pop();
    for version in 1..=200 {
        crate::listener::tell(&world.store, "/a", version);
        tokio::task::yield_now().await;
    }
    for body in &mut bodies {
        let mut said = String::new();
        while !said.contains(r#""version":200"#) {
            let frame = within(http_body_util::BodyExt::frame(body))
                .await
                .unwrap()
                .unwrap();
            said.push_str(&String::from_utf8_lossy(&frame.into_data().unwrap()));
        }
    }
    world.leave();
    for body in &mut bodies {
        let mut said = String::new();
        while let Some(Ok(frame)) = within(http_body_util::BodyExt::frame(body)).await {
            said.push_str(&String::from_utf8_lossy(&frame.into_data().unwrap()));
        }
        assert!(said.contains("event: closing"), "{said}");
    }
    drop((bodies, unread, sender));
    driving.abort();
    world.stop().await;
}
