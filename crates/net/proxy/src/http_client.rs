//! The client for the server's own requests to an application. It follows no redirect.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::Full;
use hyper::Uri;
use hyper::http::uri::Scheme;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::failure::BoxError;
use crate::system_tls::system_tls;

static TLS: LazyLock<ClientConfig> = LazyLock::new(system_tls);

/// An HTTP/1.1 client with a pool of connections.
pub type HttpClient = Client<HttpsConnector<Connector>, Full<Bytes>>;

/// A new client that connects directly. The first one reads the system's root certificates.
pub fn http_client() -> HttpClient {
    http_client_with(None, false)
}

/// A client that connects through an HTTP `proxy`, if there is one. A request to an `http://` URL
/// must have its own `Proxy-Authorization`. `has_title_case` writes names as in `Content-Type`.
pub fn http_client_with(proxy: Option<Intercept>, has_title_case: bool) -> HttpClient {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    // Otherwise the end of a large body waits for a delayed acknowledgement.
    tcp.set_nodelay(true);
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(TLS.clone())
        .https_or_http()
        .enable_http1()
        .wrap_connector(Connector { tcp, proxy });
    Client::builder(TokioExecutor::new())
        .http1_title_case_headers(has_title_case)
        .build(connector)
}

/// An error with its causes, which the client's own text leaves out.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// Opens the connection below TLS: to the host, to a proxy, or through a proxy's tunnel.
#[derive(Clone, Debug)]
pub struct Connector {
    tcp: HttpConnector,
    proxy: Option<Intercept>,
}

impl Connector {
    async fn connect(mut self, url: Uri) -> Result<Socket, BoxError> {
        let is_https = url.scheme() == Some(&Scheme::HTTPS);
        let is_to_proxy = self.proxy.is_some() && !is_https;
        let io = match self.proxy {
            None => self.tcp.call(url).await?,
            Some(proxy) if is_to_proxy => self.tcp.call(proxy.uri().clone()).await?,
            Some(proxy) => {
                let mut tunnel = Tunnel::new(proxy.uri().clone(), self.tcp);
                if let Some(credentials) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                tunnel.call(url).await?
            }
        };
        Ok(Socket { io, is_to_proxy })
    }
}

impl Service<Uri> for Connector {
    type Response = Socket;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Socket, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(self.clone().connect(url))
    }
}

/// A TCP connection. On one to a proxy, hyper writes the whole URL in each request.
#[derive(Debug)]
pub struct Socket {
    io: TokioIo<TcpStream>,
    is_to_proxy: bool,
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        self.io.connected().proxy(self.is_to_proxy)
    }
}

impl Read for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl Write for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
