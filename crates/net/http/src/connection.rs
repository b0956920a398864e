//! One connection: TLS if there is any, HTTP/1 or HTTP/2, and the hand-over of held sockets.
//!
//! On a plain connection the first bytes tell the two versions apart, on TLS the protocol that was
//! negotiated. Each step has a deadline: the handshake, the first bytes, every head; a client that
//! reads nothing ends by the stall limit of `Pipe`. A drain tells HTTP/2 to go away and ends
//! HTTP/1 after the answer under way.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use source::BoxFuture;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::debug;

pub use crate::client::{Client, Handler, handler};
use crate::client::{log_close, respond};
use crate::context::Context;
use crate::held::{Held, Link, Socket};
use crate::http2::{self, Workers};
use crate::limits::Limit;
use crate::pipe::{Ahead, Pipe};
use crate::tls::TlsStream;

/// Detects the protocol of a plain connection. For HTTP/1, returns the future that serves it to its
/// end, or until its socket is handed over. HTTP/2 is served by a task of its own.
pub async fn open_plain(
    mut stream: TcpStream,
    client: Client,
    workers: &Workers,
) -> Option<BoxFuture<()>> {
    let context = client.context.clone();
    let reading = timeout(context.limits.head_timeout, read_ahead(&mut stream));
    let ahead = tokio::select! {
        read = reading => read,
        () = context.stopping.cancelled() => return None,
    };
    let ahead = ahead.ok()?.ok()?;
    serve(
        Socket::Left(stream),
        ahead,
        ahead.is_preface(),
        client,
        workers,
    )
}

/// Like [`open_plain`], with a TLS handshake.
pub async fn open_tls(
    stream: TcpStream,
    mut client: Client,
    config: Arc<ServerConfig>,
    workers: &Workers,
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
    serve(
        Socket::Right(stream),
        Ahead::default(),
        is_h2,
        client,
        workers,
    )
}

/// The future is boxed, so that an HTTP/2 connection does not pay for it.
fn serve(
    socket: Socket,
    ahead: Ahead,
    is_h2: bool,
    client: Client,
    workers: &Workers,
) -> Option<BoxFuture<()>> {
    if is_h2 {
        http2::spawn(socket, ahead.is_preface(), client, workers);
        return None;
    }
    let link = Arc::new(Link::default());
    let pipe = Pipe::new(socket, ahead, link.clone(), &client.context.limits);
    Some(Box::pin(serve_h1(pipe, client, link)))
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

async fn serve_h1(pipe: Pipe<Socket>, client: Client, link: Arc<Link>) {
    let context = client.context.clone();
    let service =
        service_fn(|it| respond(&context, &client.handler, client.peer, link.clone(), it));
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
        Ended::Over(result) => log_close(&context, &client.peer, result),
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
