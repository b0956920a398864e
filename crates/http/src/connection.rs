//! One connection: TLS if there is any, HTTP/1 or HTTP/2, and the hand-over of held sockets.
//!
//! On a plain connection the first bytes tell the two versions apart, on TLS the protocol that was
//! negotiated. Each step has a deadline: the handshake, the first bytes, every head; a client that
//! reads nothing ends by the stall limit of `Pipe`. A drain tells HTTP/2 to go away and ends
//! HTTP/1 after the answer under way.

use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};

use gate::Seat;
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::ServerConfig;
use source::BoxFuture;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::debug;

use crate::answer::Body;
use crate::call::Peer;
use crate::context::Context;
use crate::held::{Held, Link, Place, Socket};
use crate::limits::Limit;
use crate::pipe::{Ahead, Pipe};
use crate::tls::TlsStream;

/// HTTP/2 windows: one request's body flows at this much per round trip, and all bodies of one
/// connection together take four times it.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 256 << 10;
/// What one HTTP/2 stream may have waiting to be sent.
const STREAM_SEND_BYTES: usize = 64 << 10;

/// Responds to the requests of one listener.
pub type Handler = Arc<dyn Fn(Peer, Arc<Link>, Request<Incoming>) -> Serving + Send + Sync>;

/// A handler that calls `serve` with `state`.
pub fn handler<S, F>(
    state: Arc<S>,
    serve: fn(Arc<S>, Peer, Arc<Link>, Request<Incoming>) -> F,
) -> Handler
where
    S: Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    Arc::new(move |peer, link, request| {
        let state = state.clone();
        Box::pin(async move { Ok(serve(state, peer, link, request).await) })
    })
}

/// An admitted connection.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct Client {
    /// The server's shared state.
    pub context: Arc<Context>,
    /// Responds to its requests.
    pub handler: Handler,
    /// The remote end.
    pub peer: Peer,
    /// Counts against the connection limit.
    pub place: Place,
    /// Counts against the limit of its address.
    pub seat: Seat,
}

/// Detects the protocol of a plain connection. Returns the future that serves it to its end, or
/// until its socket is handed over.
pub async fn open_plain(mut stream: TcpStream, client: Client) -> Option<BoxFuture<()>> {
    let context = client.context.clone();
    let reading = timeout(context.limits.head_timeout, read_ahead(&mut stream));
    let ahead = tokio::select! {
        read = reading => read,
        () = context.stopping.cancelled() => return None,
    };
    let ahead = ahead.ok()?.ok()?;
    Some(serve(
        Socket::Left(stream),
        ahead,
        ahead.is_preface(),
        client,
    ))
}

/// Like [`open_plain`], with a TLS handshake.
pub async fn open_tls(
    stream: TcpStream,
    mut client: Client,
    config: Arc<ServerConfig>,
) -> Option<BoxFuture<()>> {
    let context = client.context.clone();
    let handshake = TlsStream::accept(stream, config);
    let shaken = timeout(context.limits.handshake_timeout, handshake).await;
    let stream = match shaken {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            context.metrics.handshakes_failed.inc();
            debug!(peer = %client.peer.addr, %error, "TLS handshake failed");
            return None;
        }
        Err(_) => {
            context.metrics.handshakes_failed.inc();
            context.metrics.refused(Limit::HandshakeTimeout);
            return None;
        }
    };
    client.seat.established();
    let is_h2 = stream.is_http2();
    Some(serve(
        Socket::Right(stream),
        Ahead::default(),
        is_h2,
        client,
    ))
}

/// The future is boxed, so that a connection pays only for the protocol that it uses.
fn serve(socket: Socket, ahead: Ahead, is_h2: bool, client: Client) -> BoxFuture<()> {
    let link = Arc::new(Link::default());
    let pipe = Pipe::new(socket, ahead, is_h2, link.clone(), &client.context.limits);
    match is_h2 {
        true => Box::pin(serve_h2(pipe, client, &link)),
        false => Box::pin(serve_h1(pipe, client, link)),
    }
}

/// Reads until it is clear which version the client speaks.
async fn read_ahead(stream: &mut TcpStream) -> io::Result<Ahead> {
    let mut ahead = Ahead::default();
    while !ahead.is_decided() {
        match stream.read(ahead.room()).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            len => ahead.add(len),
        }
    }
    Ok(ahead)
}

fn http1(context: &Context) -> http1::Builder {
    // hyper's timeout includes the idle time before a request. `Pipe` times the head itself.
    let idle = context
        .limits
        .head_timeout
        .max(context.deployment.keep_alive);
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(idle)
        .max_buf_size(context.limits.head_bytes)
        .max_headers(context.limits.head_fields);
    builder
}

/// An answer in time.
type Serving = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

/// Responds to the requests of one connection, and determines the client address of each.
fn service(
    client: &Client,
    link: &Arc<Link>,
) -> impl Fn(Request<Incoming>) -> Serving + Clone + use<> {
    let (handler, peer, link) = (client.handler.clone(), client.peer, link.clone());
    let context = client.context.clone();
    move |request| {
        let proxies = &context.deployment.trusted_proxies;
        let forwarded_for = request.headers().get_all("x-forwarded-for").iter();
        let client = proxies.client(peer.addr.ip(), forwarded_for.map(HeaderValue::as_bytes));
        handler(Peer { client, ..peer }, link.clone(), request)
    }
}

async fn serve_h1(pipe: Pipe<Socket>, client: Client, link: Arc<Link>) {
    let context = client.context.clone();
    let service = service_fn(service(&client, &link));
    let mut connection = http1(&context)
        .serve_connection(TokioIo::new(pipe), service)
        .with_upgrades();
    let mut stopping = pin!(context.stopped());
    let mut is_told = false;
    let ended = std::future::poll_fn(|cx| {
        if !is_told && stopping.as_mut().poll(cx).is_ready() {
            is_told = true;
            Pin::new(&mut connection).graceful_shutdown();
        }
        poll_h1(&mut connection, &link, cx)
    })
    .await;
    match ended {
        Ended::Over(result) => tell_end(&context, &client.peer, result),
        Ended::Taken(holder, headers) => {
            let Some(parts) = connection.into_parts() else {
                return;
            };
            holder(Held {
                io: parts.io.into_inner().into_inner(),
                read_buf: parts.read_buf,
                headers,
                place: client.place,
                seat: client.seat,
            });
        }
    }
}

/// How serving an HTTP/1 connection ended.
enum Ended {
    Over(hyper::Result<()>),
    Taken(crate::held::Holder, hyper::HeaderMap),
}

/// Drives the connection until it is over or a request on it asks for the socket.
///
/// The wish is looked for after the connection was driven: by then it has offered the kernel
/// everything that it had to write, and [`Link`] knows whether all was taken.
fn poll_h1<C>(connection: &mut C, link: &Link, cx: &mut task::Context<'_>) -> Poll<Ended>
where
    C: Future<Output = hyper::Result<()>> + Unpin,
{
    if let Poll::Ready(result) = Pin::new(connection).poll(cx) {
        return Poll::Ready(Ended::Over(result));
    }
    match link.granted() {
        Some((holder, headers)) => Poll::Ready(Ended::Taken(holder, headers)),
        None => Poll::Pending,
    }
}

/// Not `async`: the future would keep the arguments and the builder beside the connection.
fn serve_h2(
    pipe: Pipe<Socket>,
    client: Client,
    link: &Arc<Link>,
) -> impl Future<Output = ()> + use<> {
    let context = &client.context;
    let service = service_fn(service(&client, link));
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(context.limits.streams_per_connection)
        .max_header_list_size(u32::try_from(context.limits.head_bytes).unwrap_or(u32::MAX))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(STREAM_SEND_BYTES)
        .keep_alive_interval(context.limits.head_timeout)
        .keep_alive_timeout(context.limits.head_timeout);
    let mut connection = Box::pin(builder.serve_connection(TokioIo::new(pipe), service));
    async move {
        let result = tokio::select! {
            biased;
            () = client.context.stopped() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
            result = connection.as_mut() => result,
        };
        tell_end(&client.context, &client.peer, result);
        // Captures all of it, so that the connection keeps counting against the limits.
        drop(client);
    }
}

/// A client that leaves or that sends what is no request is no fault of ours.
fn tell_end(context: &Context, peer: &Peer, result: hyper::Result<()>) {
    let Err(error) = result else {
        return;
    };
    if error.is_parse() {
        context.metrics.malformed.inc();
    }
    debug!(peer = %peer.addr, %error, "connection closed with an error");
}
