//! Batched writes of HTTP/2 connections, with and without TLS, when TCP stops them.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use auth::Authority;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::ServerName;
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use web::Origins;

use super::{certificate, client_config};
use crate::listener::tell;
use crate::world::{World, limits, within};

/// A stream whose flow-control windows never fill.
struct Subscriber {
    world: World,
    /// Bytes travel only while this is polled.
    network: Pin<Box<dyn Future<Output = ()>>>,
    sender: SendRequest<Empty<Bytes>>,
    body: Incoming,
}

impl Subscriber {
    async fn open(is_tls: bool, write_stall: Duration) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let certificate = certificate(directory.path());
        let config = client_config(&certificate, b"h2", rustls::DEFAULT_VERSIONS);
        let limits = web::Limits {
            write_stall,
            // Otherwise an unanswered PING would close the connection too.
            head_timeout: Duration::from_secs(3_600),
            ..limits()
        };
        let (origins, certificate) = (Origins::default(), is_tls.then_some(certificate));
        let world = World::start(directory, Authority::dev(), limits, origins, certificate).await;
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        let mut socket = socket.connect(world.addr).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let (near, mut far) = tokio::io::duplex(4_096);
        let mut network = Box::pin(async move {
            let _ = tokio::io::copy_bidirectional(&mut socket, &mut far).await;
        });
        let connector = TlsConnector::from(Arc::new(config));
        let name = ServerName::try_from("localhost").unwrap();
        let subscribe = Box::pin(async {
            let io = match is_tls {
                true => Either::Left(connector.connect(name, near).await.unwrap()),
                false => Either::Right(near),
            };
            let (mut sender, connection) = Builder::new(TokioExecutor::new())
                .initial_stream_window_size(1 << 30)
                .initial_connection_window_size(1 << 30)
                .handshake(TokioIo::new(io))
                .await
                .unwrap();
            tokio::spawn(connection);
            let response = sender.send_request(get("/v1/watch?scope=/")).await.unwrap();
            (sender, response)
        });
        let (sender, response) = over(&mut network, subscribe).await;
        assert!(response.headers().contains_key("date"));
        let body = response.into_body();
        Self {
            world,
            network,
            sender,
            body,
        }
    }

    /// Publishes `burst` changes per frame until `metric` appears. Returns the last version.
    async fn publish_until(&self, metric: &str, burst: u64) -> u64 {
        let (path, mut last) = (format!("/{}", "x".repeat(900)), 0);
        // Rendering the metrics takes much longer than a delivery.
        while last % 32 != 0 || !self.world.metrics().contains(metric) {
            last += 1;
            tell(&self.world.store, &path, last);
            if last % burst == 0 {
                tokio::task::yield_now().await;
            }
        }
        last
    }
}

fn get(path: &str) -> Request<Empty<Bytes>> {
    let request = Request::get(format!("http://localhost{path}"));
    request.body(Empty::new()).unwrap()
}

async fn over<T>(network: impl Future<Output = ()>, work: impl Future<Output = T>) -> T {
    tokio::select! {
        () = network => panic!("the connection was closed"),
        result = within(work) => result,
    }
}

#[tokio::test]
async fn frames_stay_in_order_when_the_socket_is_full() {
    for is_tls in [false, true] {
        let mut it = Subscriber::open(is_tls, Duration::from_secs(3_600)).await;
        let last = within(it.publish_until("departed_total 1", 1)).await;
        let mut received = String::new();
        over(&mut it.network, async {
            let end = format!("\"version\":{last},");
            while !received[received.len().saturating_sub(20_000)..].contains(&end) {
                let frame = it.body.frame().await.unwrap().unwrap();
                received.push_str(str::from_utf8(frame.data_ref().unwrap()).unwrap());
            }
            drop(it.body);
            let response = it.sender.send_request(get("/v1/whoami")).await.unwrap();
            assert_eq!(response.status(), 200);
        })
        .await;
        let versions = received.split("\"version\":").skip(1);
        let versions = versions.map(|rest| rest.split(',').next().unwrap().parse::<u64>().unwrap());
        assert!(versions.eq(1..=last));

        // The client keeps the connection open until it receives GOAWAY.
        assert!(it.world.metrics().contains("tidings_web_connections 1\n"));
        it.world.leave();
        within(it.network).await;
        it.world.stop().await;
    }
}

#[tokio::test]
async fn a_connection_whose_socket_stays_full_is_closed() {
    // Frames of eight changes are too large for a batch.
    for (is_tls, burst) in [(false, 1), (false, 8), (true, 1), (true, 8)] {
        let it = Subscriber::open(is_tls, Duration::from_millis(200)).await;
        within(it.publish_until("tidings_web_connections 0\n", burst)).await;
        it.world.stop().await;
    }
}
