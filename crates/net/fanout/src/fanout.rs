//! Turns HTTP requests into connections of the workers.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::available_parallelism;
use std::time::Instant;

use bytes::Bytes;
use gate::Rate;
use http_body_util::BodyExt;
use hyper::header::SEC_WEBSOCKET_EXTENSIONS;
use hyper::{HeaderMap, Response, StatusCode};
use prometheus_client::registry::Registry;
use source::{Code, Fault, Principal, RETRY_SOON, Sources};
use sync::Session;
use tidings_http::Context;
use tidings_http::admission::Admitted;
use tidings_http::answer::Answer;
use tidings_http::held::{self, Held};
use tidings_http::http2::LongLived;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot, watch};

use crate::arrival::{Arrival, ForeignSession, Permits, Protocol, Stream, WebSocket};
use crate::backpressure::Backpressure;
use crate::body::BodyPipe;
use crate::format::SyncFrames;
use crate::io::Io;
use crate::metrics::StreamMetrics;
use crate::shared::Shared;
use crate::worker::Worker;

/// Until the other workers have this many connections each, one core is left for requests. A worker
/// on every core raises the delivery rate, but delays publishes and costs 10% more per delivery.
const CONNECTIONS_PER_WORKER: usize = 2048;

/// Connections that may wait for one worker: a reconnect storm during one long broadcast. Further
/// ones are closed, and reconnect.
const ARRIVALS_MAX: usize = 4_096;

/// The delivery tasks of one listener.
#[derive(Debug)]
pub struct Fanout {
    shared: Arc<Shared>,
    sessions: Arc<sync::Config>,
    formats: SyncFormats,
    workers: Vec<mpsc::Sender<Arrival>>,
    next_worker: AtomicUsize,
    backpressure: Backpressure,
}

/// The formats of sync sessions, which all connections share.
#[derive(Debug)]
struct SyncFormats {
    websocket: Arc<SyncFrames>,
    compressed_websocket: Arc<SyncFrames>,
    webtransport: Arc<SyncFrames>,
}

impl SyncFormats {
    fn new(context: &Context) -> Self {
        let format = |transport, compressor| {
            Arc::new(SyncFrames {
                transport,
                compressor,
            })
        };
        Self {
            websocket: format("websocket", None),
            compressed_websocket: format("websocket", Some(context.compressor.clone())),
            webtransport: format("webtransport", None),
        }
    }
}

/// Limits a WebSocket to one kind of scope, whatever its token allows.
#[derive(Debug)]
pub struct Restriction(Arc<sync::Config>);

impl Fanout {
    /// Spawns the workers, which end when the listener stops or this is dropped.
    pub fn start(context: Arc<Context>, sources: Sources, registry: &mut Registry) -> Arc<Self> {
        let limits = &context.limits.streams;
        let sessions = Arc::new(sync::Config {
            sources,
            frames: Rate {
                per_second: limits.frames_per_second,
                burst: limits.frames_burst,
            },
            heartbeat: limits.heartbeat,
            hello_timeout: limits.hello_timeout,
            idle_timeout: limits.idle_timeout,
            min_gap_max: limits.min_gap_max,
            subscriptions: limits.watches_per_socket,
            tenant_claim: context.deployment.custom_tenant_claim().map(str::to_owned),
        });
        let shared = Arc::new(Shared {
            context,
            metrics: StreamMetrics::register(registry),
            build: watch::Sender::new(None),
            rechecks: watch::Sender::new(()),
        });
        let mut backpressure = Backpressure::default();
        let spawn = |_| {
            let (sender, arrivals) = mpsc::channel(ARRIVALS_MAX);
            // The worker yields by itself. A poll budget would make it visit sockets twice.
            let run = Worker::new(shared.clone()).run(arrivals, backpressure.add_worker());
            tokio::spawn(tokio::task::unconstrained(run));
            sender
        };
        let cores = available_parallelism().map_or(1, usize::from);
        Arc::new(Self {
            workers: (0..cores).map(spawn).collect(),
            formats: SyncFormats::new(&shared.context),
            shared,
            sessions,
            next_worker: AtomicUsize::new(0),
            backpressure,
        })
    }

    /// Waits until `events` more fit into a ring without overwriting any that a worker has yet to
    /// read. Other callers wait until the returned guard is dropped. Cancel-safe.
    pub async fn reserve(&self, events: usize, ring_len: usize) -> impl Send {
        self.backpressure.reserve(events, ring_len).await
    }

    /// Waits up to a second until the workers have delivered what is ready. Cancel-safe.
    pub async fn flush(&self) {
        self.backpressure.flush().await;
    }

    /// Responds with `response` and continues its body with `stream`. The subscription is open
    /// before the client receives the headers. With `take_socket`, the worker takes over the TCP
    /// socket.
    pub async fn stream(
        self: &Arc<Self>,
        stream: Stream,
        response: Response<Bytes>,
        admitted: Admitted,
        take_socket: bool,
    ) -> Result<Answer, Fault> {
        let (protocol, permits) = (Protocol::Stream(Box::new(stream)), self.permits(admitted));
        let (mut head, preface) = response.into_parts();
        if take_socket {
            return Ok(self.take_socket(head.status, head.headers, preface, protocol, permits));
        }
        head.extensions.insert(LongLived);
        let (writer, body) = BodyPipe::pair();
        self.assign(Arrival {
            io: Io::Body(writer),
            input: Bytes::new(),
            output: preface.into(),
            protocol,
            permits,
        });
        match body.started().await {
            true => Ok(Response::from_parts(head, body.boxed_unsync()).into()),
            false => {
                let detail = format!(
                    "no delivery task took the stream; at most {ARRIVALS_MAX} can wait for each"
                );
                Err(Fault::detailed(Code::Busy, detail).retry_after(RETRY_SOON))
            }
        }
    }

    /// Completes a WebSocket handshake with `headers` and runs a sync session. The worker takes
    /// over the socket.
    pub fn websocket(
        self: &Arc<Self>,
        principal: Principal,
        restriction: Option<&Restriction>,
        build: Option<&str>,
        headers: HeaderMap,
        admitted: Admitted,
    ) -> Answer {
        let is_compressed = headers.contains_key(SEC_WEBSOCKET_EXTENSIONS);
        let config = restriction.map_or(&self.sessions, |restriction| &restriction.0);
        let format = match is_compressed {
            true => &self.formats.compressed_websocket,
            false => &self.formats.websocket,
        };
        let protocol = self.session(config, format, principal, build);
        self.upgrade(headers, protocol, admitted)
    }

    /// Like [`websocket`](Self::websocket), for another protocol.
    pub fn foreign_websocket(
        self: &Arc<Self>,
        session: ForeignSession,
        headers: HeaderMap,
        admitted: Admitted,
    ) -> Answer {
        let socket = WebSocket::new(session.protocol, false);
        let protocol = Protocol::WebSocket(socket, session.format, None);
        self.upgrade(headers, protocol, admitted)
    }

    fn upgrade(
        self: &Arc<Self>,
        headers: HeaderMap,
        protocol: Protocol,
        admitted: Admitted,
    ) -> Answer {
        let status = StatusCode::SWITCHING_PROTOCOLS;
        let permits = self.permits(admitted);
        self.take_socket(status, headers, Bytes::new(), protocol, permits)
    }

    /// Runs a sync session on a WebTransport stream, and returns when the stream has been dropped.
    ///
    /// Cancelling the call does not end a session that has started.
    pub async fn webtransport(
        &self,
        stream: impl AsyncRead + AsyncWrite + Debug + Send + Unpin + 'static,
        principal: Principal,
        build: Option<&str>,
        admitted: Admitted,
    ) {
        let (owner, dropped) = oneshot::channel();
        let format = &self.formats.webtransport;
        self.assign(Arrival {
            io: Io::Duplex {
                stream: Box::new(stream),
                _owner: owner,
            },
            input: Bytes::new(),
            output: Vec::new(),
            protocol: self.session(&self.sessions, format, principal, build),
            permits: self.permits(admitted),
        });
        let _ = dropped.await;
    }

    /// Sets the application's current build. Sessions that run another one are notified.
    pub fn set_build(&self, build: Option<&str>) {
        let replace = |current: &mut Option<Arc<str>>| {
            std::mem::replace(current, build.map(Arc::from)).as_deref() != build
        };
        self.shared.build.send_if_modified(replace);
    }

    /// Checks the permissions of every connection now, instead of at its next heartbeat.
    pub fn recheck_permissions(&self) {
        self.shared.rechecks.send_replace(());
    }

    /// The limits and timeouts of WebSockets.
    pub const fn session_config(&self) -> &Arc<sync::Config> {
        &self.sessions
    }

    /// What clients can subscribe to.
    pub fn sources(&self) -> &Sources {
        &self.sessions.sources
    }

    /// Allows only scopes of `kind`. Other subscriptions, and publishing, fail with `fault`.
    pub fn restriction(&self, kind: &str, fault: &Fault) -> Restriction {
        Restriction(Arc::new(sync::Config {
            sources: self.sessions.sources.only(kind, fault),
            ..sync::Config::clone(&self.sessions)
        }))
    }

    /// The `tidings_stream_*` metrics.
    pub fn metrics(&self) -> &StreamMetrics {
        &self.shared.metrics
    }

    fn session(
        &self,
        config: &Arc<sync::Config>,
        format: &Arc<SyncFrames>,
        principal: Principal,
        build: Option<&str>,
    ) -> Protocol {
        let credential = principal.credential();
        let client = self.shared.context.client(principal);
        let session = Box::new(Session::new(config.clone(), client, build, Instant::now()));
        let socket = WebSocket::new(session, format.compressor.is_some());
        Protocol::WebSocket(socket, format.clone(), credential)
    }

    fn permits(&self, mut admitted: Admitted) -> Permits {
        admitted.begin();
        Permits {
            _connection: None,
            _drain: self.shared.context.held.token(),
            stream: admitted,
        }
    }

    fn take_socket(
        self: &Arc<Self>,
        status: StatusCode,
        mut headers: HeaderMap,
        preface: Bytes,
        protocol: Protocol,
        mut permits: Permits,
    ) -> Answer {
        let fanout = self.clone();
        Answer::Hold(Box::new(move |held: Held| {
            headers.extend(held.headers);
            permits._connection = Some(Box::new((held.place, held.seat)));
            let mut output = held::response_head(status, &headers);
            output.extend_from_slice(&preface);
            fanout.assign(Arrival {
                io: Io::new(held.io),
                input: held.read_buf,
                output,
                protocol,
                permits,
            });
        }))
    }

    fn assign(&self, arrival: Arrival) {
        let count = workers_in_use(self.workers.len(), self.shared.context.held.len());
        let index = self.next_worker.fetch_add(1, Ordering::Relaxed) % count;
        if self.workers[index].try_send(arrival).is_err() {
            self.shared.metrics.turned_away.inc();
        }
    }
}

/// How many workers take new connections.
fn workers_in_use(cores: usize, connections: usize) -> usize {
    match connections > (cores - 1) * CONNECTIONS_PER_WORKER {
        true => cores,
        false => (cores - 1).max(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_core_delivers_only_when_the_others_have_many_connections() {
        let cases = [
            (1, 0),
            (1, 9_000),
            (2, 2_048),
            (2, 2_049),
            (8, 9_000),
            (8, 15_000),
        ];
        let workers = cases.map(|(cores, connections)| workers_in_use(cores, connections));
        assert_eq!(workers, [1, 1, 1, 2, 7, 8]);
    }
}
