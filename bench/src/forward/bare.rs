//! The floor of the proxy: hyper's server and client on the same runtime, and nothing else.
//!
//! Each client connection has its own connection to the backend, and one task drives both. It has
//! no pool, no timeouts and no retries, and changes no header.

use std::net::SocketAddr;
use std::sync::Mutex;

use clap::Parser;
use hyper::body::Incoming;
use hyper::client::conn::http1 as client;
use hyper::server::conn::http1 as server;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

#[derive(Debug, Parser)]
pub(crate) struct Options {
    listen: SocketAddr,
    backend: SocketAddr,
}

/// Serves until the process is killed.
pub(crate) async fn serve(options: Options) -> anyhow::Result<()> {
    let listener = TcpListener::bind(options.listen).await?;
    loop {
        let (socket, _) = listener.accept().await?;
        tokio::spawn(forward(socket, options.backend));
    }
}

async fn forward(socket: TcpStream, backend: SocketAddr) -> anyhow::Result<()> {
    let upstream = TcpStream::connect(backend).await?;
    socket.set_nodelay(true)?;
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
