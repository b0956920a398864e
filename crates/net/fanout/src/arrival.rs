//! A new connection on its way to a worker.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use gate::Seat;
use source::{Credential, ForwardedCookies, Since, Subscription};
use tidings_http::admission::Admitted;
use tidings_http::held::Place;
use tokio_util::task::task_tracker::TaskTrackerToken;
use wire::limits::SYNC_FRAME_LEN_MAX;
use wire::websocket::Decoder;

use crate::format::Format;
use crate::io::Io;

/// An HTTP response that delivers one subscription.
#[derive(Debug)]
pub struct Stream {
    /// What is delivered.
    pub subscription: Arc<dyn Subscription>,
    /// How it is encoded.
    pub format: Arc<dyn Format>,
    /// Where it starts.
    pub since: Since,
    /// The client's `Last-Event-ID`, for formats that echo it in a gap.
    pub last_event_id: Option<Box<str>>,
    /// The stream ends when this is no longer valid.
    pub credential: Option<Credential>,
    /// The client is asked to reconnect when an endpoint has replaced these.
    pub cookies: Option<Arc<ForwardedCookies>>,
    /// The stream ends at this time at the latest.
    pub deadline: Option<Instant>,
    /// The application build that the client runs, if it wants to learn of others.
    pub build: Option<Arc<str>>,
}

impl Stream {
    /// A stream that depends on no token.
    pub fn new(subscription: Arc<dyn Subscription>, format: Arc<dyn Format>, since: Since) -> Self {
        Self {
            subscription,
            format,
            since,
            last_event_id: None,
            credential: None,
            cookies: None,
            deadline: None,
            build: None,
        }
    }
}

/// A WebSocket client of another protocol than ours. It has no compression, and its session
/// authenticates it.
#[derive(Debug)]
pub struct ForeignSession {
    /// Handles its frames.
    pub protocol: Box<dyn sync::Protocol>,
    /// Encodes its subscriptions.
    pub format: Arc<dyn Format>,
}

/// A session with WebSocket framing, which WebTransport streams use too.
#[derive(Debug)]
pub(crate) struct WebSocket {
    pub(crate) session: Box<dyn sync::Protocol>,
    is_compressed: bool,
    /// Only while a message has arrived in part.
    decoder: Option<Box<Decoder>>,
}

impl WebSocket {
    pub(crate) fn new(session: Box<dyn sync::Protocol>, is_compressed: bool) -> Box<Self> {
        Box::new(Self {
            session,
            is_compressed,
            decoder: None,
        })
    }

    /// The decoder of the next input. It must be [put back](Self::put_decoder).
    pub(crate) fn take_decoder(&mut self) -> Decoder {
        match self.decoder.take() {
            Some(decoder) => *decoder,
            None if self.is_compressed => Decoder::new(SYNC_FRAME_LEN_MAX).with_deflate(),
            None => Decoder::new(SYNC_FRAME_LEN_MAX),
        }
    }

    pub(crate) fn put_decoder(&mut self, decoder: Decoder) {
        self.decoder = (!decoder.is_idle()).then(|| Box::new(decoder));
    }
}

#[derive(Debug)]
pub(crate) enum Protocol {
    Stream(Box<Stream>),
    /// The format is that of its subscriptions.
    WebSocket(Box<WebSocket>, Arc<dyn Format>, Option<Credential>),
}

#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) io: Io,
    /// Bytes that the client sent after its request.
    pub(crate) input: Bytes,
    /// Bytes to write first.
    pub(crate) output: Vec<u8>,
    pub(crate) protocol: Protocol,
    pub(crate) permits: Permits,
}

/// What a connection counts against until it is dropped.
#[derive(Debug)]
pub(crate) struct Permits {
    /// The connection limits, unless the HTTP server still owns the socket.
    pub(crate) _connection: Option<Box<(Place, Seat)>>,
    pub(crate) _drain: TaskTrackerToken,
    pub(crate) stream: Admitted,
}
