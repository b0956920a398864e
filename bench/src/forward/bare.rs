//! The floors of the proxy: hyper's server and client on the same runtime.
//!
//! By default, each client connection has its own connection to the backend, and one task drives
//! both. That has no pool, no timeouts and no retries, and changes no header.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use clap::Parser;
use hyper::body::Incoming;
use hyper::client::conn::http1 as client;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1 as server;
use hyper::service::service_fn;
use hyper::{Request, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

type Pool = Client<HttpConnector, Incoming>;

#[derive(Debug, Parser)]
pub(crate) struct Options {
    listen: SocketAddr,
    backend: SocketAddr,
    /// Add what every proxy needs: hyper-util's pool, timeouts and `X-Forwarded-For`.
    #[arg(long)]
    pooled: bool,
}

/// Serves until the process is killed.
pub(crate) async fn serve(options: Options) -> anyhow::Result<()> {
    let listener = TcpListener::bind(options.listen).await?;
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let pool = Client::builder(TokioExecutor::new()).build(connector);
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        match options.pooled {
            true => tokio::spawn(forward_pooled(socket, options.backend, pool.clone())),
            false => tokio::spawn(forward(socket, options.backend)),
        };
    }
}

async fn forward(socket: TcpStream, backend: SocketAddr) -> anyhow::Result<()> {
    let upstream = TcpStream::connect(backend).await?;
    upstream.set_nodelay(true)?;
    let (sender, upstream) = client::handshake::<_, Incoming>(TokioIo::new(upstream)).await?;
    let sender = Mutex::new(sender);
    let service = service_fn(|request| mutex::lock(&sender).send_request(request));
    let downstream = server::Builder::new().serve_connection(TokioIo::new(socket), service);
    tokio::select! {
        served = downstream => Ok(served?),
        driven = upstream => Ok(driven?),
    }
}

async fn forward_pooled(socket: TcpStream, backend: SocketAddr, pool: Pool) -> anyhow::Result<()> {
    let client_address = HeaderValue::try_from(socket.peer_addr()?.ip().to_string())?;
    let origin = Uri::try_from(format!("http://{backend}"))?;
    let respond = async |mut request: Request<Incoming>| {
        let mut target = origin.clone().into_parts();
        target.path_and_query = request.uri().path_and_query().cloned();
        *request.uri_mut() = Uri::from_parts(target)?;
        let headers = request.headers_mut();
        headers.remove(CONNECTION);
        headers.insert("x-forwarded-for", client_address.clone());
        anyhow::Ok(timeout(RESPONSE_TIMEOUT, pool.request(request)).await??)
    };
    let downstream = server::Builder::new()
        .timer(TokioTimer::new())
        .serve_connection(TokioIo::new(socket), service_fn(respond));
    Ok(downstream.await?)
}
