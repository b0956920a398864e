//! What the tests play on: a front, back ends of raw bytes, and a client of raw bytes.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::RecvStream;
use h2::server::SendResponse;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use proxy::{AnswerBody, Aside, Beside, Client, Config, Interim, Origin, Proxy, Route, Trailing};
use rcgen::generate_simple_self_signed;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// Far longer than anything here takes; a test that waits for it has failed.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// A server that passes everything on, as the owner of a proxy does.
pub(crate) struct Front {
    pub(crate) addr: SocketAddr,
    pub(crate) proxy: Arc<Proxy>,
}

impl Front {
    pub(crate) async fn to(back_end: Origin) -> Self {
        Self::limited(back_end, proxy::Limits::default()).await
    }

    pub(crate) async fn limited(back_end: Origin, limits: proxy::Limits) -> Self {
        Self::with(Config {
            routes: vec![Route::to(back_end)],
            limits,
            ..Config::default()
        })
        .await
    }

    pub(crate) async fn with(config: Config) -> Self {
        let proxy = Arc::new(Proxy::new(config).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let serving = proxy.clone();
        tokio::spawn(async move {
            while let Ok((stream, peer)) = listener.accept().await {
                tokio::spawn(serve(stream, peer, serving.clone()));
            }
        });
        Self { addr, proxy }
    }

    /// Sends bytes and gives all that comes back until the connection's end.
    pub(crate) async fn ask(&self, request: &str) -> String {
        let mut stream = self.dial().await;
        stream.write_all(request.as_bytes()).await.unwrap();
        rest(&mut stream).await
    }

    pub(crate) async fn dial(&self) -> TcpStream {
        TcpStream::connect(self.addr).await.unwrap()
    }
}

async fn serve(stream: TcpStream, addr: SocketAddr, proxy: Arc<Proxy>) {
    let client = Client {
        addr,
        is_tls: false,
    };
    let aside = Aside::default();
    let io = TokioIo::new(Beside::new(stream, aside.clone()));
    let service = service_fn(move |request| answer(proxy.clone(), client, aside.clone(), request));
    let _ = http1::Builder::new()
        .timer(TokioTimer::new())
        .serve_connection(io, service)
        .with_upgrades()
        .await;
}

async fn answer(
    proxy: Arc<Proxy>,
    client: Client,
    aside: Aside,
    mut request: Request<Incoming>,
) -> Result<Response<Either<Trailing<AnswerBody>, Full<Bytes>>>, Infallible> {
    let telling = aside.clone();
    let interim = Interim::new(move |status, headers| telling.say(status, headers));
    request.extensions_mut().insert(interim);
    let upgrade = hyper::upgrade::on(&mut request);
    Ok(match proxy.forward(request, &client).await {
        Ok(forwarded) => {
            if let Some(tunnel) = forwarded.upgrade {
                tokio::spawn(async move {
                    let client = upgrade.await.unwrap();
                    tunnel.splice(TokioIo::new(client)).await
                });
            }
            let response = forwarded.response;
            response.map(|body| Either::Left(aside.trailing(body)))
        }
        Err(failure) => {
            let mut response = Response::new(Either::Right(Full::from(failure.told())));
            *response.status_mut() = failure.status();
            response
        }
    })
}

/// Starts a back end that does with each connection what it is told; the number counts them.
pub(crate) async fn back_end<F, S>(serve: F) -> Origin
where
    F: Fn(usize, TcpStream) -> S + Send + 'static,
    S: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        for number in 0.. {
            let Ok((stream, _)) = listener.accept().await else {
                return;
            };
            tokio::spawn(serve(number, stream));
        }
    });
    format!("http://{addr}").parse().unwrap()
}

/// Starts a back end that answers each request with its own head, and keeps connections.
pub(crate) async fn mirror() -> Origin {
    back_end(|_, mut stream| async move {
        while let Some(head) = read_head(&mut stream).await {
            let answer = format!(
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{head}",
                head.len()
            );
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    })
    .await
}

/// Starts a back end that speaks HTTP/2 alone and does with each request what it is told; the
/// number is that of its connection.
pub(crate) async fn http2_back_end<F, S>(serve: F) -> Origin
where
    F: Fn(usize, Request<RecvStream>, SendResponse<Bytes>) -> S + Clone + Send + 'static,
    S: Future<Output = ()> + Send + 'static,
{
    let origin = back_end(move |number, stream| {
        let serve = serve.clone();
        async move {
            let mut connection = h2::server::handshake(stream).await.unwrap();
            while let Some(Ok((request, respond))) = connection.accept().await {
                tokio::spawn(serve(number, request, respond));
            }
        }
    });
    let origin = origin.await.as_str().replace("http:", "h2c:");
    origin.parse().unwrap()
}

/// A server with a new certificate for `localhost`, which speaks one of `protocols`.
pub(crate) fn certified(protocols: &[&str]) -> (TlsAcceptor, CertificateDer<'static>) {
    let made = generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let certificate = made.cert.der().clone();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let mut server = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.clone()], key)
        .unwrap();
    server.alpn_protocols = protocols
        .iter()
        .map(|name| name.as_bytes().to_vec())
        .collect();
    (TlsAcceptor::from(Arc::new(server)), certificate)
}

/// A client's side that believes this certificate alone.
pub(crate) fn believing(certificate: Option<CertificateDer<'static>>) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificate);
    let client = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    Arc::new(client)
}

/// Reads up to the empty line; none at the connection's end.
pub(crate) async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> Option<String> {
    read_until(stream, "\r\n\r\n").await
}

/// Reads byte by byte until the text ends so; none if the connection ends before.
pub(crate) async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> Option<String> {
    let mut read = Vec::new();
    while !read.ends_with(end.as_bytes()) {
        let byte = tokio::time::timeout(PATIENCE, stream.read_u8()).await;
        read.push(byte.expect("something comes or the connection ends").ok()?);
    }
    Some(String::from_utf8(read).unwrap())
}

/// All that comes until the connection's end, however it ends.
pub(crate) async fn rest(stream: &mut TcpStream) -> String {
    let mut read = Vec::new();
    let reading = stream.read_to_end(&mut read);
    let _ = tokio::time::timeout(PATIENCE, reading)
        .await
        .expect("the connection ends");
    String::from_utf8(read).unwrap()
}
