//! HTTP/1.1 connections that are kept alive, and whose requests must succeed.

use std::fmt::Display;
use std::net::SocketAddr;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::client::conn::http1;
use hyper::header::{HOST, HeaderValue};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::queries::fixture::TIMEOUT;

pub(super) struct Connection(http1::SendRequest<String>);

impl Connection {
    pub(super) async fn open(server: SocketAddr) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(server).await?;
        socket.set_nodelay(true)?;
        let (sender, driver) = http1::handshake(TokioIo::new(socket)).await?;
        tokio::spawn(driver);
        Ok(Self(sender))
    }

    /// Returns the body of the response.
    pub(super) async fn send(&mut self, mut request: Request<String>) -> anyhow::Result<Bytes> {
        let line = format!("{} {}", request.method(), request.uri());
        let host = HeaderValue::from_static("localhost");
        request.headers_mut().insert(HOST, host);
        self.0.ready().await?;
        let response = timeout(TIMEOUT, self.0.send_request(request)).await;
        let (head, body) = response.with_context(|| line.clone())??.into_parts();
        let body = body.collect().await?.to_bytes();
        ensure!(head.status.is_success(), "{line}: {} {body:?}", head.status);
        Ok(body)
    }

    pub(super) async fn get(&mut self, target: &str) -> anyhow::Result<Value> {
        let body = self.send(request(Method::GET, target, "")).await?;
        Ok(serde_json::from_slice(&body)?)
    }
}

pub(super) fn request(method: Method, target: &str, body: impl Display) -> Request<String> {
    let request = Request::builder().method(method).uri(target);
    let request = request.body(body.to_string());
    request.expect("the benchmarks' targets are valid")
}

pub(super) fn post(target: &str, body: impl Display) -> Request<String> {
    request(Method::POST, target, body)
}

/// Sends the requests of the steps `0..steps`. Each of the `connections` takes one step at a time.
pub(super) async fn load(
    server: SocketAddr,
    connections: usize,
    steps: u64,
    requests: impl Fn(u64) -> Vec<Request<String>> + Copy + Send + 'static,
) -> anyhow::Result<()> {
    let run = |first: u64| async move {
        let mut connection = Connection::open(server).await?;
        for step in (first..steps).step_by(connections) {
            for request in requests(step) {
                connection.send(request).await?;
            }
        }
        Ok(())
    };
    let writers = JoinSet::from_iter((0..connections as u64).map(run));
    writers.join_all().await.into_iter().collect()
}
