//! Publishes a backend's streamed response to a finite stream, whether or not its client stays.
//!
//! One publication is in flight at a time, and the next has everything that arrived meanwhile. The
//! stream is closed only if the response was complete. If the stream ends first, the response is
//! dropped, which closes the connection to the backend.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use holds::finite::{
    End, EventParser, Framing, Key, Part, Publication, Reconnect, Remainder, Start, State, Streams,
    Timeouts,
};
use holds::{Channel, Hold, Meta};
use http_body_util::BodyExt;
use hyper::body::Frame;
use hyper::http::response::Parts;
use proxy::Cut;
use quota::Account;
use source::{Code, Fault};
use tidings_http::Context;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;

use crate::encoding::StreamDecoder;
use crate::upstream::Coming;

/// While the backend is silent, the producer shows this often that it is alive.
const KEEP_ALIVE: Duration = Duration::from_secs(4);

/// The other nodes fail the stream this long after its node was lost. It outlasts a keep-alive that
/// waits for a NATS leader election.
const IDLE_MS: u64 = 20_000;

/// All producers publish at the same multiples of this, so that they share a sync to disk or a NATS
/// message. It is less than a frame on a screen.
const PUBLISH_INTERVAL_MS: u64 = 10;

/// No more of the response is read while this much waits to be published.
const BATCH_BYTES: usize = 256 << 10;

/// A backend's response, whose body is still to be read.
pub(crate) struct Streamed {
    pub(crate) head: Parts,
    pub(crate) body: Coming,
    /// False if the body ends with the connection, so that a crash looks like its end.
    pub(crate) is_delimited: bool,
}

pub(super) struct Producer {
    context: Arc<Context>,
    streams: Streams,
    name: Channel,
    body: Coming,
    decoder: StreamDecoder<EventParser>,
    is_delimited: bool,
}

type NextFrame = Option<Result<Frame<Bytes>, Cut>>;

/// How much of the response has been read.
enum Progress {
    Continues,
    Complete,
    /// It is incomplete for this reason.
    Broken(String),
}

impl Producer {
    pub(super) fn new(
        context: &Arc<Context>,
        streams: &Streams,
        hold: &Hold,
        response: Streamed,
    ) -> Result<Self, Fault> {
        let bytes_max = streams.limits().finite_stream_bytes;
        let parser = EventParser::new(bytes_max, hold.final_event.clone());
        Ok(Self {
            context: context.clone(),
            streams: streams.clone(),
            name: hold.channels[0].channel.clone(),
            body: response.body,
            decoder: StreamDecoder::new(&response.head.headers, parser)?,
            is_delimited: response.is_delimited,
        })
    }

    /// Returns once the stream is created. Cancelling does not stop the producer.
    pub(super) async fn start(
        self,
        owner: &Account,
        reconnect: Option<Reconnect>,
    ) -> Result<(), Fault> {
        let context = self.context.clone();
        let (created, result) = oneshot::channel();
        // A drain first lets it finish, and then waits until it has stored its failure.
        let run = self.run(owner.clone(), reconnect, created);
        context.connections.spawn(context.finite.track_future(run));
        result.await.map_err(|_| Code::Internal)?
    }

    async fn run(
        mut self,
        owner: Account,
        reconnect: Option<Reconnect>,
        created: oneshot::Sender<Result<(), Fault>>,
    ) {
        let timeouts = Timeouts {
            idle_ms: IDLE_MS,
            ..Timeouts::default()
        };
        let key = self
            .streams
            .create_proxied(&self.name, timeouts, owner, reconnect)
            .await;
        let _ = created.send(key.clone().map(drop));
        let Ok(key) = key else { return };
        if let Err(cause) = self.publish_response(key).await {
            warn!(stream = %self.name, cause, "a resumable response has failed");
            // If this cannot be stored, the stream fails when it is idle.
            let _ = self
                .publish(key, Publication::ending(End::Fail).parts)
                .await;
        }
    }

    /// Runs until the stream has ended. Returns the cause if it must be failed.
    async fn publish_response(&mut self, key: Key) -> Result<(), String> {
        let watcher = self.streams.read(
            &self.name,
            Start::Beginning,
            Framing::Unchanged,
            Meta::new(),
        );
        let watcher = watcher.ok_or("its stream was lost")?;
        let mut stopping = pin!(self.context.stopping.clone().cancelled_owned());
        let mut keep_alive = pin!(sleep(KEEP_ALIVE));
        loop {
            let progress = tokio::select! {
                biased;
                () = &mut stopping => return Err("the server is shutting down".into()),
                state = poll_fn(|cx| watcher.poll_end(cx)) => match state {
                    State::Open => return Err("this node cannot follow its stream".into()),
                    State::Closed | State::Failed => return Ok(()),
                },
                () = &mut keep_alive => Progress::Continues,
                frame = self.body.frame() => self.read_batch(frame).await,
            };
            let blocks = self.decoder.get_mut().take().into_iter();
            let mut parts: Vec<Part> = blocks.map(Part::from).collect();
            let progress = match progress {
                Progress::Complete => self.finish(&mut parts),
                progress => progress,
            };
            if !parts.is_empty() || keep_alive.is_elapsed() {
                match self.publish(key, parts).await {
                    Ok(()) => keep_alive.as_mut().reset(Instant::now() + KEEP_ALIVE),
                    Err(fault) if fault.code == Code::StreamClosed => return Ok(()),
                    Err(fault) => return Err(fault.text()),
                }
            }
            match progress {
                Progress::Continues => {}
                Progress::Complete => return Ok(()),
                Progress::Broken(cause) => return Err(cause),
            }
        }
    }

    /// Parses `frame`, and what follows it until the next publication is due.
    async fn read_batch(&mut self, frame: NextFrame) -> Progress {
        if let Some(progress) = self.read_available(frame) {
            return progress;
        }
        sleep_until(self.next_publication()).await;
        let frame = self.body.frame().now_or_never();
        let progress = frame.and_then(|frame| self.read_available(frame));
        progress.unwrap_or(Progress::Continues)
    }

    fn next_publication(&self) -> Instant {
        let started = Instant::from_std(self.context.started);
        let elapsed_ms = started.elapsed().as_millis() as u64;
        started + Duration::from_millis((elapsed_ms + 1).next_multiple_of(PUBLISH_INTERVAL_MS))
    }

    /// Parses `frame`, and the frames that can be read without waiting. Returns `None` if the batch
    /// has room for more.
    fn read_available(&mut self, mut frame: NextFrame) -> Option<Progress> {
        loop {
            let bytes = match frame {
                Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
                Some(Err(cut)) => return Some(Progress::Broken(cut.to_string())),
                None => return Some(Progress::Complete),
            };
            if let Err(error) = self.decoder.push(&bytes) {
                return Some(Progress::Broken(error.to_string()));
            }
            if self.decoder.get_mut().ready_bytes() >= BATCH_BYTES {
                return Some(Progress::Continues);
            }
            frame = self.body.frame().now_or_never()?;
        }
    }

    /// Adds the close to `parts`, unless the body was cut short.
    fn finish(&mut self, parts: &mut Vec<Part>) -> Progress {
        if let Err(error) = self.decoder.finish() {
            return Progress::Broken(error.to_string());
        }
        let parser = self.decoder.get_mut();
        if let Some(name) = parser.final_event().filter(|_| !parser.has_end_marker()) {
            return Progress::Broken(format!("it ends without its final event, {name:?}"));
        }
        if !self.is_delimited && !parser.has_end_marker() {
            let cause = "it has neither chunks nor a length, so its end looks like a crash; send \
                         the line `: end` last, or use a server such as gunicorn or uvicorn";
            return Progress::Broken(cause.into());
        }
        let block = match parser.finish() {
            Remainder::Nothing => None,
            Remainder::Event(block) => Some(block),
            Remainder::PartialLine => {
                let cause = "it ends inside an event; end each event with a blank line";
                return Progress::Broken(cause.into());
            }
        };
        parts.push(Part {
            id: None,
            block,
            end: Some(End::Close),
        });
        Progress::Complete
    }

    async fn publish(&mut self, key: Key, parts: Vec<Part>) -> Result<(), Fault> {
        let publication = Publication {
            producer: Some(key),
            parts,
            ..Publication::default()
        };
        let published = self.streams.publish(&self.name, publication).await;
        published.map(drop)
    }
}
