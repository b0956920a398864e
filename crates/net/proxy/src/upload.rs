//! The body of a request on its way to a back end.
//!
//! It streams, and leaves a trace for the one who waits for the answer: whether it still goes on,
//! and who is to blame when it doesn't. A client that asked to be invited (`Expect: 100-continue`)
//! is not read before the back end invites it, so that an upload that is refused isn't sent.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Frame, SizeHint};
use thiserror::Error;
use tokio::time::{Instant, Sleep, sleep, timeout};

use crate::failure::BoxError;
use crate::idle::Idle;

/// A back end that knows nothing of invitations gets the body after this.
const INVITATION_WAIT: Duration = Duration::from_secs(1);

/// How much of a body is read for nothing after its back end had enough, and for how long.
const WASTE_BYTES_MAX: usize = 256 << 10;
const WASTE_WAIT: Duration = Duration::from_secs(1);

/// A request's body.
pub(crate) enum Upload {
    None,
    Whole(Full<Bytes>),
    Flow(Flow),
}

/// A body that comes from a client while it is sent on.
pub(crate) struct Flow {
    body: Pin<Box<dyn Body<Data = Bytes, Error = BoxError> + Send>>,
    idle: Idle,
    progress: Arc<Progress>,
    /// Runs while the body waits for its invitation.
    invitation: Option<Pin<Box<Sleep>>>,
    /// Pieces that were sent in vain and go out again, ahead of the rest.
    again: VecDeque<Bytes>,
    is_read: bool,
}

/// What is known of a [`Flow`] from outside.
#[derive(Debug)]
pub(crate) struct Progress {
    begun: Instant,
    /// Milliseconds from the beginning to the last piece.
    moved_ms: AtomicU64,
    is_ended: AtomicBool,
    is_invited: AtomicBool,
    /// True when the answer came before the invitation: nobody wants the body any more.
    is_declined: AtomicBool,
    /// True while it is the client that we wait for.
    is_starved: AtomicBool,
}

/// The client paused for too long.
#[derive(Debug, Error)]
#[error("request body timed out")]
pub(crate) struct Stalled;

impl Flow {
    pub(crate) fn new<B>(body: B, pause_max: Duration, is_expecting: bool) -> Self
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<BoxError>,
    {
        let progress = Progress {
            begun: Instant::now(),
            moved_ms: AtomicU64::new(0),
            is_ended: AtomicBool::new(false),
            is_invited: AtomicBool::new(!is_expecting),
            is_declined: AtomicBool::new(false),
            is_starved: AtomicBool::new(false),
        };
        Self {
            body: Box::pin(body.map_err(Into::into)),
            idle: Idle::new(pause_max),
            progress: Arc::new(progress),
            invitation: is_expecting.then(|| Box::pin(sleep(INVITATION_WAIT))),
            again: VecDeque::new(),
            is_read: false,
        }
    }

    pub(crate) fn progress(&self) -> Arc<Progress> {
        self.progress.clone()
    }

    fn poll_invited(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(wait) = &mut self.invitation {
            if self.progress.is_declined.load(Ordering::Acquire) {
                return Poll::Pending;
            }
            if !self.progress.is_invited() {
                ready!(wait.as_mut().poll(cx));
                self.progress.invite();
            }
            self.invitation = None;
        }
        Poll::Ready(())
    }
}

impl Upload {
    /// Reads the rest if it is short, so that its client's connection can take another request.
    pub(crate) async fn waste(mut self) {
        let mut wasted = 0;
        let reading = async {
            while wasted < WASTE_BYTES_MAX
                && let Some(Ok(piece)) = self.frame().await
            {
                wasted += piece.data_ref().map_or(0, Bytes::len);
            }
        };
        // A client that takes longer has to connect again.
        let _ = timeout(WASTE_WAIT, reading).await;
    }

    /// The body as it was before `pieces` of it were sent.
    pub(crate) fn again(self, pieces: Vec<Bytes>) -> Self {
        match self {
            Self::None => Self::None,
            Self::Whole(_) => Self::Whole(Full::new(pieces.concat().into())),
            Self::Flow(mut flow) => {
                pieces
                    .into_iter()
                    .rev()
                    .for_each(|piece| flow.again.push_front(piece));
                Self::Flow(flow)
            }
        }
    }
}

/// Ready once the back end has had all that the client sent so far for `limit`.
pub(crate) fn poll_silence(
    mut deadline: Pin<&mut Sleep>,
    progress: Option<&Progress>,
    limit: Duration,
    cx: &mut Context<'_>,
) -> Poll<()> {
    while deadline.as_mut().poll(cx).is_ready() {
        let now = Instant::now();
        let due = progress.map_or(now, |progress| {
            progress.handed_over().unwrap_or(now) + limit
        });
        if due <= now {
            return Poll::Ready(());
        }
        deadline.as_mut().reset(due);
    }
    Poll::Pending
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.progress.is_ended.store(true, Ordering::Release);
    }
}

impl Progress {
    /// True when nothing of the body is left to send.
    pub(crate) fn is_ended(&self) -> bool {
        self.is_ended.load(Ordering::Acquire)
    }

    /// True if the client was, or may be, asked for its body.
    pub(crate) fn is_invited(&self) -> bool {
        self.is_invited.load(Ordering::Acquire)
    }

    /// Lets the body begin.
    pub(crate) fn invite(&self) {
        self.is_invited.store(true, Ordering::Release);
    }

    /// Keeps a body that has not begun from beginning; false if it has.
    pub(crate) fn decline(&self) -> bool {
        let is_early = !self.is_invited();
        self.is_declined.store(is_early, Ordering::Release);
        is_early
    }

    /// From when on the back end has had what there is; none while the client has to send more.
    pub(crate) fn handed_over(&self) -> Option<Instant> {
        let moved = Duration::from_millis(self.moved_ms.load(Ordering::Relaxed));
        let is_starved = self.is_starved.load(Ordering::Relaxed);
        (!is_starved).then_some(self.begun + moved)
    }

    fn record(&self, is_starved: bool) {
        self.is_starved.store(is_starved, Ordering::Relaxed);
        let moved = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.moved_ms.store(moved, Ordering::Relaxed);
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let flow = match self.get_mut() {
            Self::None => return Poll::Ready(None),
            Self::Whole(body) => return Pin::new(body).poll_frame(cx).map_err(Into::into),
            Self::Flow(flow) => flow,
        };
        ready!(flow.poll_invited(cx));
        if let Some(piece) = flow.again.pop_front() {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if flow.is_read {
            return Poll::Ready(None);
        }
        match flow.body.as_mut().poll_frame(cx) {
            Poll::Ready(piece) => {
                flow.is_read = piece.is_none();
                flow.idle.end_wait();
                flow.progress.record(false);
                Poll::Ready(piece)
            }
            Poll::Pending => {
                flow.progress.record(true);
                ready!(flow.idle.poll_too_long(cx));
                Poll::Ready(Some(Err(Stalled.into())))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::None => true,
            Self::Whole(body) => body.is_end_stream(),
            Self::Flow(flow) => flow.again.is_empty() && flow.body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::None => SizeHint::with_exact(0),
            Self::Whole(body) => body.size_hint(),
            Self::Flow(flow) if flow.again.is_empty() => flow.body.size_hint(),
            // The head says how long it is, or that it comes in chunks.
            Self::Flow(_) => SizeHint::default(),
        }
    }
}
