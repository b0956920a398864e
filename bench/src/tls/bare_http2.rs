//! A server that only copies each POST's body to every open response: what hyper, h2 and rustls
//! cost alone.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use clap::Parser;
use futures_channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use gate::Certificate;
use http_body_util::{BodyExt, Either, Empty, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tidings_http::tls::{self, TlsStream};
use tokio::net::TcpListener;

type Event = Result<Frame<Bytes>, Infallible>;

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
    let listener = TcpListener::bind(options.address).await?;
    loop {
        let (socket, config) = (listener.accept().await?.0, config.clone());
        socket.set_nodelay(true)?;
        tokio::spawn(async move {
            let stream = TlsStream::accept(socket, config).await?;
            let (is_http2, stream) = (stream.is_http2(), TokioIo::new(stream));
            let service = service_fn(respond);
            // A task of its own is only as large as its protocol needs.
            anyhow::Ok(match is_http2 {
                true => tokio::spawn(
                    http2::Builder::new(TokioExecutor::new()).serve_connection(stream, service),
                ),
                false => tokio::spawn(http1::Builder::new().serve_connection(stream, service)),
            })
        });
    }
}

async fn respond(
    request: Request<Incoming>,
) -> hyper::Result<Response<Either<StreamBody<UnboundedReceiver<Event>>, Empty<Bytes>>>> {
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
