//! What a client does to the stream of its watch, and what a leaving server has in store for it.

use std::fmt;
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use gate::KeyWaker;
use quinn::{StoppedError, VarInt};

use crate::reply::Reply;

type Stopped = Pin<Box<dyn Future<Output = Result<Option<VarInt>, StoppedError>> + Send>>;

/// The client's side of a watch's stream.
pub(super) struct Line {
    /// Completes when the client wants no more, has everything, or is gone.
    stopped: Stopped,
    /// Names the watch when that happens, or when a stream that was full takes more.
    pub(super) waker: KeyWaker,
}

impl Line {
    pub(super) fn new(reply: &Reply, waker: KeyWaker) -> Self {
        Self {
            stopped: Box::pin(reply.stopped()),
            waker,
        }
    }

    /// How the client left, if it listens no more. Not to be asked again after that. Wakes from
    /// here on name the watch again.
    pub(super) fn left(&mut self) -> Option<Left> {
        self.waker.rearm();
        let mut cx = self.waker.context();
        match self.stopped.as_mut().poll(&mut cx) {
            Poll::Pending => None,
            Poll::Ready(Ok(_)) => Some(Left::Content),
            Poll::Ready(Err(_)) => Some(Left::Lost),
        }
    }
}

/// How a client left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Left {
    /// It has everything, or wants no more.
    Content,
    /// Its connection is gone.
    Lost,
}

impl fmt::Debug for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Line").finish_non_exhaustive()
    }
}

/// How a drain ends a watch, of the server or of its connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leaving {
    /// When its client is told.
    pub(super) at: Instant,
    /// How long it is asked to stay away.
    pub(super) stay_away: Duration,
}
