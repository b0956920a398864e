//! Produces and reads one answer over HTTP/1.1, with the retries that a fault requires.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::model::Script;
use super::reader::{End, Reader};
use crate::clock;

/// Longer than the default `idle_ms`, after which a stream without a producer must have failed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug)]
pub(super) struct Node {
    pub(super) proxy: SocketAddr,
    pub(super) api: SocketAddr,
}

/// The servers that answers pass through, and a pool of connections to them.
#[derive(Clone, Debug)]
pub(super) struct Service {
    nodes: Vec<Node>,
    authorization: Option<String>,
    http: Client<HttpConnector, Full<Bytes>>,
}

impl Service {
    pub(super) fn new(nodes: Vec<Node>, token: Option<&str>) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        Self {
            nodes,
            authorization: token.map(|token| format!("Bearer {token}")),
            http: Client::builder(TokioExecutor::new()).build(connector),
        }
    }

    /// The backend itself, or a peer in front of it.
    pub(super) fn at(address: SocketAddr) -> Self {
        let node = Node {
            proxy: address,
            api: address,
        };
        Self::new(vec![node], None)
    }

    /// Returns `None` if the request should be repeated.
    async fn send(
        &self,
        request: Builder,
        body: Bytes,
    ) -> anyhow::Result<Option<Response<Incoming>>> {
        let response = self.http.request(request.body(Full::new(body))?).await;
        let is_available = |response: &Response<_>| !response.status().is_server_error();
        Ok(response.ok().filter(is_available))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Producer {
    /// The backend streams its response with `Tidings-Resumable`.
    Header,
    /// The backend streams its response without that header, so nothing is stored.
    Forwarded,
    /// Events are posted with IDs, and one request is in flight at a time.
    Api { batch_len: usize },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Reloads {
    Never,
    /// From the start, after this many events.
    Once(u32),
    /// After every so many new events, alternately from the start and with `Last-Event-ID`.
    Every(u32),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) script: Script,
    pub(super) producer: Producer,
    pub(super) reloads: Reloads,
    pub(super) keep_ms: Option<u32>,
}

/// One answer with its producer and its reader.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) plan: Plan,
    pub(super) reader: Reader,
    pub(super) end: End,
    pub(super) reloads: u32,
    /// Requests of the producer or the reader that failed.
    pub(super) retries: u32,
    /// Responses that the server aborted.
    pub(super) aborts: u32,
    stream: Stream,
}

/// A stream's name, and the node that the next request goes to.
#[derive(Clone, Debug)]
struct Stream {
    service: Service,
    number: u32,
    turn: usize,
}

impl Answer {
    /// Produces and reads an answer until it has ended.
    pub(super) async fn run(service: Service, plan: Plan) -> anyhow::Result<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let mut stream = Stream {
            service,
            number,
            turn: number as usize,
        };
        let mut answer = Self {
            plan,
            reader: Reader::new(plan.script),
            end: End::Failed,
            reloads: 0,
            retries: 0,
            aborts: 0,
            stream: stream.clone(),
        };
        let is_streamed = matches!(plan.producer, Producer::Header | Producer::Forwarded);
        let run = async {
            let retries = stream.create(plan).await?;
            let (publish_retries, end) =
                tokio::try_join!(stream.publish(plan), answer.read(is_streamed, plan.reloads))?;
            anyhow::Ok((retries + publish_retries, end))
        };
        let result = timeout(ANSWER_TIMEOUT, run).await;
        let (retries, end) = result.with_context(|| format!("no end of {answer:?}"))??;
        answer.retries += retries;
        answer.end = end;
        Ok(answer)
    }

    /// Reads the stored stream from its start, as a second device would.
    pub(super) async fn replay(&mut self) -> anyhow::Result<End> {
        self.reader.rewind();
        let result = timeout(ANSWER_TIMEOUT, self.read(false, Reloads::Never)).await;
        result.with_context(|| format!("no end of the replay of {self:?}"))?
    }

    /// Without faults, an answer must arrive whole and without a retry.
    pub(super) fn ensure_undisturbed(&self) -> anyhow::Result<()> {
        let is_whole = self.end == End::Clean && !self.reader.is_cut_cleanly;
        let errors = self.reader.lost_or_repeated + self.retries + self.aborts;
        ensure!(is_whole && errors == 0, "disturbed: {self:?}");
        Ok(())
    }

    async fn read(&mut self, mut must_start: bool, reloads: Reloads) -> anyhow::Result<End> {
        let end = loop {
            let response = self.request(must_start).await?;
            match response.map(|response| (response.status(), response.into_body())) {
                Some((StatusCode::OK, body)) => {
                    must_start = false;
                    if self.read_body(body, reloads).await? {
                        break End::Clean;
                    }
                }
                Some((StatusCode::NO_CONTENT, _)) => break End::Clean,
                Some((StatusCode::GONE, _)) => break End::Failed,
                // An earlier attempt started the answer, and its response was lost.
                Some((StatusCode::CONFLICT, _)) if must_start => must_start = false,
                Some((status, body)) => bail!("{status} {:?}", body.collect().await?.to_bytes()),
                None => {
                    self.retries += 1;
                    sleep(RETRY_DELAY).await;
                }
            }
        };
        self.reader.finish(end);
        Ok(end)
    }

    async fn request(&mut self, must_start: bool) -> anyhow::Result<Option<Response<Incoming>>> {
        self.stream.turn += 1;
        let proxy = self.stream.node().proxy;
        let url = format!("http://{proxy}/answer-{}", self.stream.number);
        let script = self.plan.script;
        let request = match must_start {
            true => {
                let url = format!("{url}?{},{}", script.tokens, script.interval_ms);
                match self.plan.producer {
                    Producer::Forwarded => Request::put(url),
                    Producer::Header | Producer::Api { .. } => Request::post(url),
                }
            }
            false => Request::get(url),
        };
        // An empty ID asks for IDs.
        let last_id = self.reader.last_id.as_deref().filter(|_| !must_start);
        let request = request.header("last-event-id", last_id.unwrap_or_default());
        self.stream.service.send(request, Bytes::new()).await
    }

    /// Returns true if the body ended cleanly, and false after a reload or an abort.
    async fn read_body(&mut self, mut body: Incoming, reloads: Reloads) -> anyhow::Result<bool> {
        let reload_at = match reloads {
            Reloads::Once(events) if self.reloads == 0 => events,
            Reloads::Every(events) => self.reader.received + events,
            Reloads::Once(_) | Reloads::Never => u32::MAX,
        };
        self.reader.begin_response();
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else {
                self.aborts += 1;
                sleep(RETRY_DELAY).await;
                return Ok(false);
            };
            self.reader
                .receive(&frame.into_data().unwrap_or_default())?;
            // `resumable-stream` cannot resume an answer that has ended.
            if (reload_at..self.plan.script.events()).contains(&self.reader.received) {
                self.reloads += 1;
                if !self.reloads.is_multiple_of(2) {
                    self.reader.rewind();
                }
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Stream {
    fn node(&self) -> Node {
        self.service.nodes[self.turn % self.service.nodes.len()]
    }

    /// Creates the stream, unless the backend's response suffices. Returns the number of retries.
    async fn create(&mut self, plan: Plan) -> anyhow::Result<u32> {
        let body = match (plan.keep_ms, plan.producer) {
            (Some(keep_ms), _) => json!({"keep_ms": keep_ms}),
            (None, Producer::Api { .. }) => json!({}),
            (None, Producer::Header | Producer::Forwarded) => return Ok(0),
        };
        self.call(Method::PUT, "", body.to_string().into()).await
    }

    /// Posts the events, unless the backend streams them. Returns the number of retries.
    async fn publish(&mut self, plan: Plan) -> anyhow::Result<u32> {
        let Producer::Api { batch_len } = plan.producer else {
            return Ok(0);
        };
        let start = clock::now();
        let mut retries = 0;
        let mut batch = Vec::new();
        for position in 0..plan.script.events() {
            let data = plan.script.generate(start, position).await;
            let mut event = json!({"id": position.to_string(), "data": data});
            let is_last = position + 1 == plan.script.events();
            if is_last {
                event["close"] = true.into();
            }
            batch.push(event);
            if is_last || batch.len() == batch_len {
                let body = serde_json::to_vec(&std::mem::take(&mut batch))?;
                retries += self.call(Method::POST, "?producer=1", body.into()).await?;
            }
        }
        Ok(retries)
    }

    /// Repeats an API request, each time on the next node, until it has a complete response.
    async fn call(&mut self, method: Method, query: &str, body: Bytes) -> anyhow::Result<u32> {
        let mut retries = 0;
        loop {
            let api = self.node().api;
            let url = format!("http://{api}/v1/holds/answer-{}{query}", self.number);
            let mut request = Request::builder().method(&method).uri(&url);
            if let Some(authorization) = &self.service.authorization {
                request = request.header("authorization", authorization);
            }
            if let Some(response) = self.service.send(request, body.clone()).await? {
                let status = response.status();
                if let Ok(text) = response.collect().await {
                    let text = text.to_bytes();
                    ensure!(status.is_success(), "{method} {url}: {status} {text:?}");
                    return Ok(retries);
                }
            }
            retries += 1;
            self.turn += 1;
            sleep(RETRY_DELAY).await;
        }
    }
}
