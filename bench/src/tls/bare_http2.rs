//! What hyper, h2 and rustls cost alone: a server that only copies each POST's body to every open
//! response, and acknowledges the subscriptions of WebSockets.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anyhow::anyhow;
use bytes::Bytes;
use clap::Parser;
use futures_channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use gate::Certificate;
use http_body_util::{BodyExt, Either, Empty, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tidings_http::limits::Limits;
use tidings_http::semaphore::Semaphore;
use tidings_http::tls::{self, TlsStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::{Instant, timeout};
use wire::websocket::{self, Decoder, Message};
use wire::{Cursor, Epoch, Seq};

type Event = Result<Frame<Bytes>, Infallible>;

/// The same as that of Tidings. The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;

/// Room for a client's `subscribe` frame.
const MESSAGE_BYTES_MAX: usize = 256;

/// As many as Tidings allows one address. Without a limit, the handshakes of a burst would all
/// advance together, and on a slow machine all reach their clients' deadline together.
const HANDSHAKES_MAX: usize = 512;

static SUBSCRIBERS: Mutex<Vec<UnboundedSender<Event>>> = Mutex::new(Vec::new());

#[derive(Debug, Parser)]
pub(crate) struct Options {
    address: SocketAddr,
    certificate: PathBuf,
    key: PathBuf,
}

pub(crate) async fn serve(options: Options) -> anyhow::Result<()> {
    let certificate = Certificate::load(&options.certificate, &options.key)?;
    let config = Arc::new(tls::config(Arc::new(certificate))?);
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(options.address)?;
    let listener = socket.listen(BACKLOG)?;
    let handshakes = Semaphore::new(HANDSHAKES_MAX);
    let wait_max = Limits::default().handshake_timeout;
    loop {
        let (socket, config) = (listener.accept().await?.0, config.clone());
        socket.set_nodelay(true)?;
        let handshakes = handshakes.clone();
        tokio::spawn(async move {
            let overdue_at = Instant::now() + wait_max / 2;
            let _permit = timeout(wait_max, handshakes.acquire(overdue_at)).await?;
            let stream = TlsStream::accept(socket, config).await?;
            let (is_http2, stream) = (stream.is_http2(), TokioIo::new(stream));
            let service = service_fn(respond);
            // A task of its own is only as large as its protocol needs.
            anyhow::Ok(match is_http2 {
                true => tokio::spawn(
                    http2::Builder::new(TokioExecutor::new()).serve_connection(stream, service),
                ),
                false => tokio::spawn(
                    http1::Builder::new()
                        .serve_connection(stream, service)
                        .with_upgrades(),
                ),
            })
        });
    }
}

async fn respond(
    request: Request<Incoming>,
) -> hyper::Result<Response<Either<StreamBody<UnboundedReceiver<Event>>, Empty<Bytes>>>> {
    if request.headers().contains_key(hyper::header::UPGRADE)
        && let Ok(headers) = tidings_http::websocket::accept(request.headers())
    {
        tokio::spawn(acknowledge(hyper::upgrade::on(request)));
        let mut response = Response::new(Either::Right(Empty::new()));
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        *response.headers_mut() = headers;
        return Ok(response);
    }
    let subscribers = || SUBSCRIBERS.lock().expect("no task panics");
    if request.method() == Method::GET {
        let (sender, frames) = mpsc::unbounded();
        let _ = sender.unbounded_send(Ok(Frame::data("event: beat\n\n".into())));
        subscribers().push(sender);
        return Ok(Response::new(Either::Left(StreamBody::new(frames))));
    }
    let event = request.into_body().collect().await?.to_bytes();
    subscribers().retain(|it| it.unbounded_send(Ok(Frame::data(event.clone()))).is_ok());
    Ok(Response::new(Either::Right(Empty::new())))
}

/// Replies to a WebSocket's `hello` and `subscribe` frames, until the client disconnects.
async fn acknowledge(upgrade: OnUpgrade) -> anyhow::Result<()> {
    let mut socket = TokioIo::new(upgrade.await?);
    let mut decoder = Decoder::new(MESSAGE_BYTES_MAX);
    let mut buffer = [0; MESSAGE_BYTES_MAX];
    while let len @ 1.. = socket.read(&mut buffer).await? {
        let mut input = &buffer[..len];
        let mut output = Vec::new();
        let invalid = |violation| anyhow!("{violation:?}");
        while let Some(Message::Text(text)) = decoder.next(&mut input).map_err(invalid)? {
            if let Some(reply) = reply(&serde_json::from_str(&text)?) {
                websocket::text(reply.to_string().as_bytes(), &mut output);
            }
        }
        socket.write_all(&output).await?;
        socket.flush().await?;
    }
    Ok(())
}

fn reply(frame: &Value) -> Option<Value> {
    match frame["t"].as_str()? {
        "hello" => Some(json!({"t": "hello", "v": 1})),
        "subscribe" => {
            let cursor = Cursor::new(Epoch::from_random([1; 6]), Seq::ZERO);
            Some(json!({"t": "ack", "id": frame["id"], "cursor": cursor}))
        }
        _ => None,
    }
}
