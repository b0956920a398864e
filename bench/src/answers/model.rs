//! The scripted model, and the backend that serves it.
//!
//! `POST /NAME?TOKENS,INTERVAL_MS` streams an answer with `Tidings-Resumable`, and `PUT` without
//! it. `GET /NAME` responds with a finite hold.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use futures_channel::mpsc::{self, UnboundedReceiver};
use http_body_util::{Either, Empty, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpSocket;
use tokio::time::sleep;

use crate::clock;

const OPENING: [&str; 2] = [r#"{"type":"start"}"#, r#"{"type":"text-start","id":"0"}"#];
const CLOSING: [&str; 3] = [
    r#"{"type":"text-end","id":"0"}"#,
    r#"{"type":"finish"}"#,
    "[DONE]",
];
const DELTA_PREFIX: &str = r#"{"type":"text-delta","id":"0","delta":""#;
const DELTA_SUFFIX: &str = r#""}"#;

/// Room for every answer of a load to connect at once.
const BACKLOG: u32 = 4096;

type Body = Either<StreamBody<UnboundedReceiver<Result<Frame<Bytes>, Infallible>>>, Empty<Bytes>>;

/// The events of an answer, as the AI SDK sends them. A token's text is its position among the
/// events and the time at which it was due, so that a reader can check both.
#[derive(Clone, Copy, Debug)]
pub(super) struct Script {
    pub(super) tokens: u32,
    pub(super) interval_ms: u32,
}

impl Script {
    pub(super) fn at_50_per_second(tokens: u32) -> Self {
        Self {
            tokens,
            interval_ms: 20,
        }
    }

    pub(super) fn events(self) -> u32 {
        self.tokens + (OPENING.len() + CLOSING.len()) as u32
    }

    /// Waits until the event at `position` is due, and returns its data.
    pub(super) async fn generate(self, start: Duration, position: u32) -> String {
        let Some(token) = position.checked_sub(OPENING.len() as u32) else {
            return OPENING[position as usize].to_owned();
        };
        if let Some(index) = token.checked_sub(self.tokens) {
            return CLOSING[index as usize].to_owned();
        }
        let due = start + Duration::from_millis(self.interval_ms.into()) * (token + 1);
        if let Some(wait) = due.checked_sub(clock::now()) {
            sleep(wait).await;
        }
        format!("{DELTA_PREFIX}{position} {}{DELTA_SUFFIX}", due.as_micros())
    }

    /// The position of the event with `data` and, if it is a token, the time at which it was due.
    pub(super) fn parse(self, data: &str) -> Option<(u32, Option<Duration>)> {
        if let Some(delta) = data.strip_prefix(DELTA_PREFIX) {
            let (position, due) = delta.strip_suffix(DELTA_SUFFIX)?.split_once(' ')?;
            let due = Duration::from_micros(due.parse().ok()?);
            return Some((position.parse().ok()?, Some(due)));
        }
        let closing = (self.events() - CLOSING.len() as u32..).zip(CLOSING);
        let mut events = (0..).zip(OPENING).chain(closing);
        events.find_map(|(position, text)| (text == data).then_some((position, None)))
    }
}

/// Starts the backend, which runs until the runtime ends.
pub(super) fn serve() -> anyhow::Result<SocketAddr> {
    let socket = TcpSocket::new_v4()?;
    socket.set_nodelay(true)?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    let listener = socket.listen(BACKLOG)?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let service = service_fn(async |request| respond(&request));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
        }
    });
    Ok(address)
}

fn respond(request: &Request<Incoming>) -> anyhow::Result<Response<Body>> {
    let name = request.uri().path().trim_start_matches('/');
    let response = Response::builder().header("content-type", "text/event-stream");
    if request.method() == Method::GET {
        let hold = response
            .header("m0-hold", "finite")
            .header("m0-channel", name);
        return Ok(hold.body(Either::Right(Empty::new()))?);
    }
    let query = request.uri().query().unwrap_or_default();
    let (tokens, interval_ms) = query.split_once(',').context("the script is missing")?;
    let script = Script {
        tokens: tokens.parse()?,
        interval_ms: interval_ms.parse()?,
    };
    let (sender, frames) = mpsc::unbounded();
    tokio::spawn(async move {
        let start = clock::now();
        for position in 0..script.events() {
            let event = format!("data: {}\n\n", script.generate(start, position).await);
            if sender
                .unbounded_send(Ok(Frame::data(event.into())))
                .is_err()
            {
                break;
            }
        }
    });
    let response = match *request.method() {
        Method::POST => response.header("tidings-resumable", name),
        _ => response,
    };
    Ok(response.body(Either::Left(StreamBody::new(frames)))?)
}
