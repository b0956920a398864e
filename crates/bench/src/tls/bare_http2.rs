//! A server that only holds HTTP/2 responses open over TLS: what hyper, h2 and rustls cost alone.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use clap::Parser;
use hyper::Response;
use hyper::body::{Body, Frame};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tidings_http::tls::TlsStream;
use tokio::net::TcpListener;

#[derive(Debug, Parser)]
pub(crate) struct Options {
    address: SocketAddr,
    certificate: PathBuf,
    key: PathBuf,
}

/// One frame, and then nothing.
struct Endless(Option<Bytes>);

impl Body for Endless {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = self.0.take().map(Frame::data);
        frame.map_or(Poll::Pending, |frame| Poll::Ready(Some(Ok(frame))))
    }
}

pub(crate) async fn serve(options: Options) -> anyhow::Result<()> {
    let chain = vec![CertificateDer::from_pem_file(options.certificate)?];
    let key = PrivateKeyDer::from_pem_file(options.key)?;
    let mut config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    let (config, listener) = (Arc::new(config), TcpListener::bind(options.address).await?);
    loop {
        let (socket, config) = (listener.accept().await?.0, config.clone());
        socket.set_nodelay(true)?;
        tokio::spawn(async move {
            let stream = TokioIo::new(TlsStream::accept(socket, config).await?);
            let service = service_fn(|_| async {
                let body = Endless(Some(Bytes::from_static(b"event: beat\n\n")));
                Ok::<_, Infallible>(Response::new(body))
            });
            let connection =
                http2::Builder::new(TokioExecutor::new()).serve_connection(stream, service);
            anyhow::Ok(connection.await?)
        });
    }
}
