//! The server of a floor over HTTP/1: hyper on a multi-threaded runtime, and one handler.

use std::net::{Ipv4Addr, SocketAddr};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

/// Serves until it is dropped.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    runtime: Option<Runtime>,
}

impl Server {
    /// `handler` takes a request's target and body, and returns the body of the response.
    pub(crate) fn start<H, F>(handler: H) -> anyhow::Result<Self>
    where
        H: Fn(Uri, Bytes) -> F + Clone + Send + 'static,
        F: Future<Output = anyhow::Result<Bytes>> + Send + 'static,
    {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let respond = move |request: Request<Incoming>| {
            let handler = handler.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await?.to_bytes();
                let response = handler(head.uri, body);
                anyhow::Ok(Response::new(Full::new(response.await?)))
            }
        };
        let runtime = crate::runtime()?;
        runtime.spawn(async move {
            let listener = TcpListener::from_std(listener)?;
            while let Ok((socket, _)) = listener.accept().await {
                socket.set_nodelay(true)?;
                let service = service_fn(respond.clone());
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
            }
            anyhow::Ok(())
        });
        Ok(Self {
            address,
            runtime: Some(runtime),
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
