//! A finite stream as a response body.
//!
//! The connection polls it directly. The shared delivery loop ends a stream by closing the socket,
//! and a client could not distinguish that from the end of the answer.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use fanout::{End, FrameKind};
use holds::finite::{Framing, Next, Reader};
use hyper::body::{Body, Frame};
use proxy::Cut;
use tokio::time::{Instant, Sleep, sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::format::TRANSPORT;
use crate::state::HoldProxy;

/// A comment without the blank line, on which Python's `openai` would fail.
const HEARTBEAT: Bytes = Bytes::from_static(b":\n");

/// An abort discards what hyper, a proxy or a browser has buffered. This lets the last events, such
/// as the application's error message, reach the page first.
const ABORT_DELAY: Duration = Duration::from_millis(250);

pub(super) struct FiniteBody {
    state: Arc<HoldProxy>,
    reader: Reader,
    preface: Bytes,
    /// The next heartbeat, or the abort.
    timer: Pin<Box<Sleep>>,
    is_aborting: bool,
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
    end: End,
    _drain: TaskTrackerToken,
}

impl FiniteBody {
    pub(super) fn new(state: &Arc<HoldProxy>, reader: Reader, preface: Bytes) -> Self {
        let context = &state.context;
        state.fanout.metrics().opened(TRANSPORT);
        Self {
            state: state.clone(),
            reader,
            preface,
            timer: Box::pin(sleep(context.limits.streams.heartbeat)),
            is_aborting: false,
            stopping: Box::pin(context.stopping.clone().cancelled_owned()),
            end: End::Left,
            _drain: context.finite.token(),
        }
    }

    /// The reader's next step, or else a heartbeat when one is due and it receives IDs.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Next> {
        let heartbeat = self.state.context.limits.streams.heartbeat;
        let (next, kind) = match self.reader.poll_next(cx) {
            Poll::Ready(next) => (next, FrameKind::Changes),
            Poll::Pending if self.stopping.as_mut().poll(cx).is_ready() => {
                return Poll::Ready(Next::Abort);
            }
            Poll::Pending if self.reader.framing() == Framing::Unchanged => return Poll::Pending,
            Poll::Pending => {
                ready!(self.timer.as_mut().poll(cx));
                (Next::Data(HEARTBEAT), FrameKind::Beat)
            }
        };
        if let Next::Data(_) = next {
            self.timer.as_mut().reset(Instant::now() + heartbeat);
            self.state.fanout.metrics().sent(TRANSPORT, kind, 1);
        }
        Poll::Ready(next)
    }
}

impl Body for FiniteBody {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        if !self.preface.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.preface)))));
        }
        if !self.is_aborting {
            match ready!(self.poll_next(cx)) {
                Next::Data(bytes) => return Poll::Ready(Some(Ok(Frame::data(bytes)))),
                Next::Close => {
                    self.end = End::Closed;
                    return Poll::Ready(None);
                }
                Next::Abort => {
                    self.end = End::Closed;
                    self.is_aborting = true;
                    self.timer.as_mut().reset(Instant::now() + ABORT_DELAY);
                }
            }
        }
        ready!(self.timer.as_mut().poll(cx));
        Poll::Ready(Some(Err(Cut::Broken(
            "the finite stream was aborted".into(),
        ))))
    }
}

impl Drop for FiniteBody {
    fn drop(&mut self) {
        self.state.fanout.metrics().closed(TRANSPORT, self.end);
    }
}
