//! A response body that a worker writes like a socket, for streams over HTTP/2 or HTTP/1.0.
//!
//! Frames are shared, not copied. The queue is bounded in bytes rather than frames, so that a burst
//! of small frames does not make a healthy client look slow.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use tidings_http::answer::Cut;

/// The last frame may exceed this.
const QUEUED_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Default)]
struct Queue {
    frames: VecDeque<Bytes>,
    bytes: usize,
    is_started: bool,
    is_closed: bool,
    is_dropped: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// Either end of the queue. Dropping one closes it.
#[derive(Debug)]
pub(crate) struct BodyPipe(Arc<Mutex<Queue>>);

impl BodyPipe {
    pub(crate) fn pair() -> (Self, Self) {
        let queue = Arc::new(Mutex::new(Queue {
            frames: VecDeque::with_capacity(1),
            ..Queue::default()
        }));
        (Self(Arc::clone(&queue)), Self(queue))
    }

    pub(crate) fn poll_write(&self, cx: &Context<'_>, frame: &Bytes) -> Poll<io::Result<usize>> {
        let mut queue = self.lock();
        if queue.is_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if queue.bytes >= QUEUED_BYTES_MAX {
            queue.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        queue.bytes += frame.len();
        queue.frames.push_back(frame.clone());
        wake(&mut queue.reader);
        Poll::Ready(Ok(frame.len()))
    }

    /// Ready once the body was dropped. The first call completes [`Self::started`].
    pub(crate) fn poll_dropped(&self, cx: &Context<'_>) -> Poll<()> {
        let mut queue = self.lock();
        if !std::mem::replace(&mut queue.is_started, true) {
            wake(&mut queue.reader);
        }
        queue.writer = Some(cx.waker().clone());
        if queue.is_dropped {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Ends the body after the queued frames.
    pub(crate) fn close(&self) {
        let mut queue = self.lock();
        queue.is_closed = true;
        wake(&mut queue.reader);
    }

    /// Waits until a worker serves the stream. Returns false if none will.
    pub(crate) async fn started(&self) -> bool {
        let is_decided = |queue: &Queue| queue.is_started || queue.is_dropped;
        poll_fn(|cx| self.poll_until(cx, is_decided).map(|it| it.is_started)).await
    }

    fn poll_until(
        &self,
        cx: &Context<'_>,
        is_ready: fn(&Queue) -> bool,
    ) -> Poll<MutexGuard<'_, Queue>> {
        let mut queue = self.lock();
        if is_ready(&queue) {
            return Poll::Ready(queue);
        }
        queue.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        mutex::lock(&self.0)
    }
}

impl Body for BodyPipe {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        let mut queue = ready!(self.poll_until(cx, |it| it.is_closed || !it.frames.is_empty()));
        if queue.bytes >= QUEUED_BYTES_MAX {
            wake(&mut queue.writer);
        }
        let frame = queue.frames.pop_front();
        queue.bytes -= frame.as_ref().map_or(0, Bytes::len);
        Poll::Ready(frame.map(|frame| Ok(Frame::data(frame))))
    }
}

impl Drop for BodyPipe {
    fn drop(&mut self) {
        let mut queue = self.lock();
        (queue.is_closed, queue.is_dropped) = (true, true);
        wake(&mut queue.reader);
        wake(&mut queue.writer);
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
